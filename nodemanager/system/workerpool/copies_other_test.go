//go:build !linux || portable

package workerpool

import (
	"os"
	"testing"
)

func TestACopyOfADeletedExecutableLastsUntilItsLastWorkerExits(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	f, err := os.CreateTemp(dir, copyPattern) // It looks like the copy of a killed node, so it is deleted.
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close() //nolint:errcheck // The file is deleted.
	if _, err := f.WriteString("program"); err != nil {
		t.Fatal(err)
	}
	copies, spec := newExecutableCopies(dir), Spec{Executable: f}
	var releases [2]func()
	for i := range releases {
		if releases[i], err = copies.use(&spec, func() {}); err != nil {
			t.Fatal(err)
		}
	}
	for _, release := range releases {
		if text, err := os.ReadFile(spec.Path); string(text) != "program" {
			t.Fatalf("the copy has %q, %v", text, err)
		}
		release()
	}
	if left, err := os.ReadDir(dir); len(left) > 0 || err != nil {
		t.Errorf("%v are left: %v", left, err)
	}
}
