package client

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// sentFiles creates a tree with ignore files and empty files, and returns the empty files that walk visits.
func sentFiles(t *testing.T, ignoreFiles map[string]string, files []string, excludes ...string) (sent []string) {
	t.Helper()
	root := t.TempDir()
	write := func(name, text string) {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for name, text := range ignoreFiles {
		write(name, text)
	}
	for _, name := range files {
		write(name, "")
	}
	err := walk(root, excludes, func(name string, _ os.FileInfo) error {
		if slices.Contains(files, name) {
			sent = append(sent, name)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	slices.Sort(sent)
	return sent
}

func TestAnUploadHasTheFilesThatGitKeeps(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../../../tests/vectors/gitignore.json")
	if err != nil {
		t.Fatal(err)
	}
	var cases []struct {
		Patterns      map[string]string
		Kept, Ignored []string
	}
	if err := json.Unmarshal(text, &cases); err != nil || len(cases) == 0 {
		t.Fatalf("%d cases, %v", len(cases), err)
	}
	for _, c := range cases {
		if got := sentFiles(t, c.Patterns, slices.Concat(c.Kept, c.Ignored)); !slices.Equal(got, c.Kept) {
			t.Errorf("%q keeps %q, but git keeps %q", c.Patterns, got, c.Kept)
		}
	}
}

func TestGitignoreOverridesNeitherRayignoreNorExcludes(t *testing.T) {
	t.Parallel()
	ignoreFiles := map[string]string{".rayignore": "a", "d/.gitignore": "!a\n!b"}
	if got := sentFiles(t, ignoreFiles, []string{"d/a", "d/b", "d/c"}, "b"); !slices.Equal(got, []string{"d/c"}) {
		t.Errorf("the upload has %q", got)
	}
}

func TestAnIndentedPatternApplies(t *testing.T) {
	t.Parallel()
	if got := sentFiles(t, map[string]string{".gitignore": "  secret\t"}, []string{"secret"}); len(got) > 0 {
		t.Errorf("the upload has %q", got)
	}
}
