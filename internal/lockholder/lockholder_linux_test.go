//go:build !portable

package lockholder

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/mobula-dev/mobula/internal/descriptor"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

func create(t *testing.T) *os.File {
	t.Helper()
	f, err := os.Create(filepath.Join(t.TempDir(), "pid"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	return f
}

func TestOnlyAProcessThatHasTheFileIsSignalled(t *testing.T) {
	t.Parallel()
	own, other := create(t), create(t)
	child := exec.CommandContext(t.Context(), "sleep", "600")
	child.Stdout = own
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	if err := Signal(other.Name(), child.Process.Pid, syscall.SIGKILL); !errors.Is(err, ErrElsewhere) {
		t.Errorf("a process that has another file of the same name: %v", err)
	}
	if err := Signal(own.Name(), child.Process.Pid, syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if err := child.Wait(); err == nil || err.Error() != "signal: terminated" {
		t.Errorf("the holder has ended with %v", err)
	}
}

func TestTheKernelListsTheHolderOfALock(t *testing.T) {
	t.Parallel()
	f := create(t)
	info, err := f.Stat()
	if err != nil || isListed(os.Getpid(), info) {
		t.Fatalf("a file that is not locked is listed, or: %v", err)
	}
	if err := descriptor.Flock(f, syscall.LOCK_EX); err != nil {
		t.Fatal(err)
	}
	// The list may skip a line while other processes release locks.
	wait.Until(t, "the lock is listed", func() bool { return isListed(os.Getpid(), info) })
	if isListed(os.Getppid(), info) {
		t.Error("another process is listed")
	}
}
