//go:build !portable

package workerpool

import (
	"os"
	"os/exec"
	"testing"

	"golang.org/x/sys/unix"
)

// Answers of kernels that are not this one.

func TestWorkersAreWatchedOnKernelsWithoutNonblockingPidfds(t *testing.T) {
	t.Parallel()
	cmd := exec.CommandContext(t.Context(), "cat")
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	fd, err := openPidfd(cmd.Process.Pid, func(pid, flags int) (int, error) {
		if flags != 0 {
			return -1, unix.EINVAL // Linux 5.3 to 5.9
		}
		return unix.PidfdOpen(pid, flags)
	})
	if err != nil {
		t.Fatal(err)
	}
	f := os.NewFile(uintptr(fd), "pidfd")
	defer f.Close() //nolint:errcheck // nothing was written
	ended := make(chan struct{})
	go func() {
		awaitPidfd(f)
		close(ended)
	}()
	select {
	case <-ended:
		t.Error("a process that lives is taken for one that has ended")
	default:
	}
	if err := stdin.Close(); err != nil {
		t.Fatal(err)
	}
	<-ended
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
}

func TestTheOOMKillerPrefersWorkers(t *testing.T) {
	t.Parallel()
	for own, want := range map[string]int{"0\n": 500, "1000\n": 1000, "-998\n": -498, "700\n": 1000, "": 500} {
		if got := oomScoreAbove([]byte(own)); got != want {
			t.Errorf("workers of a node with the score %q have %d, want %d", own, got, want)
		}
	}
}
