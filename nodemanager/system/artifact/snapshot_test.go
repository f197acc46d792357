package artifact

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestASnapshotLeavesOutHiddenEntries(t *testing.T) {
	t.Parallel()
	project := t.TempDir()
	copied := map[string]bool{
		"main.mjs":                      true,
		"node_modules/.pnpm/a/index.js": true,
		".env":                          false,
		"api/.env.local":                false,
		".aws/credentials":              false,
	}
	for name := range copied {
		file := filepath.Join(project, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, nil, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	dir, err := New(Config{NodeDir: t.TempDir()}).TakeSnapshot(project)
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range copied {
		if _, err := os.Stat(filepath.Join(dir, name)); (err == nil) != want {
			t.Errorf("%s was copied: %v", name, !want)
		}
	}
}

func TestTheHomeDirectoryIsNeverCopied(t *testing.T) {
	users := t.TempDir()
	home := filepath.Join(users, "someone")
	project := filepath.Join(home, "project")
	if err := os.MkdirAll(project, 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("HOME", home)
	c := New(Config{NodeDir: t.TempDir()})
	for _, dir := range []string{home, users} {
		if _, err := c.TakeSnapshot(dir); err == nil || !strings.Contains(err.Error(), "home directory") {
			t.Errorf("for %s, the error is %v", dir, err)
		}
	}
	if _, err := c.TakeSnapshot(project); err != nil {
		t.Error(err)
	}
}
