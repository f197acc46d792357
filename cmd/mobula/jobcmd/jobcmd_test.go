package jobcmd

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

func TestAProgramMayHaveTheNameOfAShellKeyword(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "if"), []byte("#!/bin/sh\necho \"$@\"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	shell := exec.CommandContext(t.Context(), "/bin/sh", "-c", shellCommand([]string{"if", "then", "$HOME"}))
	shell.Env = []string{"PATH=" + dir}
	if out, err := shell.CombinedOutput(); err != nil || string(out) != "then $HOME\n" {
		t.Errorf("the program printed %q: %v", out, err)
	}
}
