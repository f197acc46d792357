package checkpointfiles

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// The sample is a folder of version 1 of the format. It must never change.
func TestAStoredFileIsFoundAndCheckedAgainstItsDigest(t *testing.T) {
	t.Parallel()
	cp := &Copier{Shared: new(kernel.Shared), disk: directory("testdata/version-1")}
	f := file{id.Actor{0: 0xab, 15: 0xcd}, &mobulav1.CheckpointVersion{Incarnation: 2, Sequence: 31}}
	names, err := cp.disk.List()
	if err != nil || len(names) != 1 {
		t.Fatalf("the sample has the files %q: %v", names, err)
	}
	if parsed, ok := parseName(names[0]); !ok || parsed.key() != f.key() {
		t.Errorf("the name %s stands for %v", names[0], parsed)
	}
	digest, _ := hex.DecodeString("1f515d206ee3c859dc87257490d473b770e66b7726dd6df122bf6c92b16ca0d7")
	if data, err := cp.readOwn(f, digest); err != nil || len(data) != 131 {
		t.Errorf("the file has %d bytes: %v", len(data), err)
	}
	if _, err := cp.readOwn(f, make([]byte, sha256.Size)); !errors.Is(err, errDamaged) {
		t.Errorf("a file with another digest is read with the error %v", err)
	}
}

func TestOtherNamesAreNotCheckpoints(t *testing.T) {
	t.Parallel()
	actor := strings.Repeat("ab", len(id.Actor{}))
	for _, name := range []string{
		"notes.txt", actor + "-1-2.v2", actor + "-1-2.v1.bak", actor + "-01-2.v1", "ab-1-2.v1",
	} {
		if _, ok := parseName(name); ok {
			t.Errorf("%s is taken for a checkpoint", name)
		}
	}
}

func TestAnIncompleteFileIsNeverListedAndIsDeletedLater(t *testing.T) {
	t.Parallel()
	d := directory(filepath.Join(t.TempDir(), "checkpoints"))
	if err := d.Write("failed", iotest.ErrReader(os.ErrClosed)); !errors.Is(err, os.ErrClosed) {
		t.Fatalf("a write without content returns %v", err)
	}
	crashed, old := filepath.Join(string(d), partialPrefix+"1"), time.Now().Add(-2*partialAge)
	if err := errors.Join(d.Write("whole", strings.NewReader("state")), os.WriteFile(crashed, nil, 0o600),
		os.Chtimes(crashed, old, old)); err != nil {
		t.Fatal(err)
	}
	if names, err := d.List(); err != nil || !slices.Equal(names, []string{"whole"}) {
		t.Errorf("the folder lists %q: %v", names, err)
	}
	if entries, err := os.ReadDir(string(d)); err != nil || len(entries) != 1 {
		t.Errorf("the folder has %v: %v", entries, err)
	}
}
