//go:build !portable

package guard

import (
	"os"
	"os/exec"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

func TestChildrenAreListedAliveOrEndedAndAreNotReaped(t *testing.T) {
	t.Parallel()
	child := exec.CommandContext(t.Context(), "cat")
	input, err := child.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	check := func() {
		t.Helper()
		listed, err := Children()
		has := func(pid int) bool { return slices.ContainsFunc(listed, func(p Process) bool { return p.PID == pid }) }
		if err != nil || !has(child.Process.Pid) || has(os.Getpid()) {
			t.Errorf("the child is %d; listed are %v, %v", child.Process.Pid, listed, err)
		}
	}
	check()
	if err := input.Close(); err != nil {
		t.Fatal(err)
	}
	// If the wait is interrupted, the test checks a live child again.
	_ = unix.Waitid(unix.P_PID, child.Process.Pid, nil, unix.WEXITED|unix.WNOWAIT, nil)
	check()
	if err := child.Wait(); err != nil {
		t.Error(err)
	}
}
