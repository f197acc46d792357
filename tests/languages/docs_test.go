package languages

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

// TestTheProgramOfAPageIsTheSameInAllLanguages runs the Python and JavaScript versions. tests/docs runs the Go version.
func TestTheProgramOfAPageIsTheSameInAllLanguages(t *testing.T) {
	t.Parallel()
	dir, env, python := setUp(t)
	const page, want = "start/first-program.md", "25\n"
	text, err := os.ReadFile(filepath.Join("..", "..", "docs", page))
	if err != nil {
		t.Fatal(err)
	}
	for _, form := range []struct{ language, file, runner string }{
		{"python", "words.py", python}, {"js", "words.js", "node"},
	} {
		found := regexp.MustCompile("(?s)```"+form.language+"\n(.*?)```").FindAllSubmatch(text, -1)
		if len(found) != 1 {
			t.Fatalf("%s has %d programs in %s, want 1", page, len(found), form.language)
		}
		if err := os.WriteFile(filepath.Join(dir, form.file), found[0][1], 0o600); err != nil {
			t.Fatal(err)
		}
		if out := run(t, dir, env, form.runner, form.file); out != want {
			t.Errorf("%s: the program in %s prints %q, want %q", page, form.language, out, want)
		}
	}
}
