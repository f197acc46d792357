package artifact

import (
	"encoding/hex"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
	"time"
)

// keptContent returns the content of a kept program, or "" if there is none. The tests use names as hashes.
func keptContent(t *testing.T, c *Cache, name string) string {
	t.Helper()
	f, err := c.OpenKeptProgram([]byte(name))
	if err != nil {
		t.Fatal(err)
	}
	if f == nil {
		return ""
	}
	content, err := io.ReadAll(f)
	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
	return string(content)
}

func keep(t *testing.T, c *Cache, name string) {
	t.Helper()
	if err := c.KeepProgram([]byte(name), strings.NewReader("code")); err != nil {
		t.Fatal(err)
	}
}

func TestOnlyOldProgramsThatNoActorNeedsAreDeleted(t *testing.T) {
	t.Parallel()
	c := New(Config{NodeDir: t.TempDir(), Logger: slog.New(slog.DiscardHandler)})
	cutoff := time.Now().Add(-24 * time.Hour)
	old := cutoff.Add(-time.Hour)
	for _, name := range []string{"needed", "abandoned", "kept again"} {
		keep(t, c, name)
		if err := os.Chtimes(filepath.Join(c.keptDir(), hex.EncodeToString([]byte(name))), old, old); err != nil {
			t.Fatal(err)
		}
	}
	// The actors of these two programs are not recorded yet.
	keep(t, c, "kept again")
	keep(t, c, "new")

	if err := c.DropKeptPrograms(map[string]bool{hex.EncodeToString([]byte("needed")): true}, cutoff); err != nil {
		t.Fatal(err)
	}

	for name, want := range map[string]string{"needed": "code", "kept again": "code", "new": "code", "abandoned": ""} {
		if got := keptContent(t, c, name); got != want {
			t.Errorf("the program %q has the content %q, want %q", name, got, want)
		}
	}
}

func TestAProgramThatWasCopiedInPartIsNotKept(t *testing.T) {
	t.Parallel()
	c := New(Config{NodeDir: t.TempDir(), Logger: slog.New(slog.DiscardHandler)})
	broken := io.MultiReader(strings.NewReader("co"), iotest.ErrReader(io.ErrUnexpectedEOF))
	if err := c.KeepProgram([]byte("program"), broken); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("KeepProgram returned %v", err)
	}
	if files, err := os.ReadDir(c.keptDir()); err != nil || len(files) > 0 {
		t.Errorf("the directory has %v, %v", files, err)
	}
	keep(t, c, "program")
	if got := keptContent(t, c, "program"); got != "code" {
		t.Errorf("the second attempt has kept %q", got)
	}
}

func TestARestorableActorDoesNotNeedTheCopiesOfDownloadedArchives(t *testing.T) {
	t.Parallel()
	copied, sent := strings.Repeat("a", 32), strings.Repeat("b", 32)
	environment := `{"_fetched": {"key": "file:///node/runtime/` + copied + `/main.zip"}, ` +
		`"py_modules": ["file:///node/runtime/` + sent + `"], "working_dir": "https://example.com/main.zip"}`
	if got := SnapshotsOf(environment); len(got) != 1 || got[0] != sent {
		t.Errorf("the actor needs %q, want only %s", got, sent)
	}
}
