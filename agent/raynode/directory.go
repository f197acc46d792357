package raynode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mobula-dev/mobula/internal/lockholder"
	"github.com/mobula-dev/mobula/internal/registry"
)

const (
	// dirPrefix starts the name of each node's directory.
	dirPrefix = "mobula-ray-"
	// lockName is the file in a node's directory that the process of Run locks until it exits. The agent's own lock
	// does not serve, because a member that waits for its head has no agent. This is a POSIX record lock, so the system
	// tells others which process holds it.
	lockName = "ray-start.lock"
	// keptDirs is how many directories of stopped nodes are kept on a machine, for their logs.
	keptDirs = 5
	// killTimeout is how long a killed process may take to exit, and exitPoll how often that is checked.
	killTimeout, exitPoll = 30 * time.Second, 10 * time.Millisecond
	// exitingMax is how long a lock may outlast the descriptors of a process that exits.
	exitingMax = 3 * time.Second
)

// NewDir creates the directory of a node below parent. If parent is empty, it uses RAY_TMPDIR or the system's temporary
// directory. No two nodes get the same directory, even if machines share the file system.
func NewDir(parent string) (string, error) {
	parent, err := filepath.Abs(cmp.Or(parent, os.Getenv("RAY_TMPDIR"), os.TempDir()))
	if err == nil {
		err = os.MkdirAll(parent, 0o700)
	}
	dir := ""
	if err == nil {
		dir, err = os.MkdirTemp(parent, dirPrefix)
	}
	if err != nil {
		return "", fmt.Errorf("create the node's directory: %w", err)
	}
	return dir, nil
}

// claim locks a directory for the life of this process, and records it so that Stop finds it.
func claim(dir string) error {
	prune() // Closing any descriptor of a file releases this process's lock on it, so this must come first.
	fd, err := unix.Open(filepath.Join(dir, lockName), unix.O_RDWR|unix.O_CREAT|unix.O_CLOEXEC, 0o600)
	if err == nil {
		err = unix.FcntlFlock(uintptr(fd), unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK})
	}
	if errors.Is(err, unix.EAGAIN) {
		return fmt.Errorf("another head is using %s", dir)
	} else if err != nil {
		return fmt.Errorf("lock %s: %w", dir, err)
	}
	if err := registry.RecordRayStart(dir); err != nil {
		return fmt.Errorf(`record the node for "ray stop": %w`, err)
	}
	return nil
}

// holder reports whether a process has claimed a directory. pid is not positive if that process is in another PID
// namespace.
func holder(dir string) (pid int, held bool, err error) {
	fd, err := unix.Open(filepath.Join(dir, lockName), unix.O_RDWR|unix.O_CLOEXEC|unix.O_NOFOLLOW, 0)
	if err != nil {
		return 0, false, err
	}
	defer unix.Close(fd) //nolint:errcheck // nothing was written
	var file unix.Stat_t
	if err := unix.Fstat(fd, &file); err != nil {
		return 0, false, err
	}
	if int(file.Uid) != os.Geteuid() { // The directory was removed, and another user has created one with its name.
		return 0, false, os.ErrNotExist
	}
	lock := unix.Flock_t{Type: unix.F_WRLCK}
	if err := unix.FcntlFlock(uintptr(fd), unix.F_GETLK, &lock); err != nil {
		return 0, false, err
	}
	return int(lock.Pid), lock.Type != unix.F_UNLCK, nil
}

// prune removes the directories of stopped nodes, except the newest ones.
func prune() {
	stopped := 0
	for _, start := range registry.RayStarts() {
		switch _, held, err := holder(start.Dir); {
		case errors.Is(err, os.ErrNotExist), err == nil && !held && filepath.Base(start.Dir) == storedName:
			start.Forget()
		case err == nil && !held:
			stopped++
			if stopped > keptDirs && strings.HasPrefix(filepath.Base(start.Dir), dirPrefix) &&
				os.RemoveAll(start.Dir) == nil {
				start.Forget()
			}
		}
	}
}

// Stop stops this user's nodes of Run on this machine, and returns their number once they have exited. In a Slurm job
// it stops only the nodes of that job. A node that has not exited after the grace period is killed.
//
// The newest node goes first, so that a member usually leaves while its head still answers.
func Stop(ctx context.Context, grace time.Duration) (stopped int, err error) {
	var errs []error
	for _, start := range registry.RayStarts() {
		if start.OtherJob {
			continue
		}
		switch ran, err := StopDir(ctx, start.Dir, grace); {
		case err != nil:
			errs = append(errs, err)
		case ran:
			stopped++
		}
	}
	return stopped, errors.Join(errs...)
}

// StopDir stops the node in one directory like Stop, and reports whether it was running.
func StopDir(ctx context.Context, dir string, grace time.Duration) (ran bool, err error) {
	ran, err = signalHolder(ctx, dir, unix.SIGINT, grace) // SIGTERM may start a drain.
	if errors.Is(err, context.DeadlineExceeded) {
		_, err = signalHolder(ctx, dir, unix.SIGKILL, killTimeout)
	}
	if err != nil {
		return ran, fmt.Errorf("stop the node in %s: %w", dir, err)
	}
	return ran, nil
}

// signalHolder sends a signal to the process that has claimed a directory, and waits until it has exited.
func signalHolder(ctx context.Context, dir string, signal unix.Signal, timeout time.Duration) (sent bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for began := time.Now(); ; {
		switch pid, held, err := holder(dir); {
		case errors.Is(err, os.ErrNotExist):
			return sent, nil
		case err != nil || !held:
			return sent, err
		case pid <= 0:
			return sent, lockholder.ErrElsewhere
		case !sent:
			err := lockholder.Signal(filepath.Join(dir, lockName), pid, signal)
			if sent = err == nil; !sent &&
				(!errors.Is(err, lockholder.ErrElsewhere) || time.Since(began) > exitingMax) {
				return false, err
			}
		}
		select {
		case <-time.After(exitPoll):
		case <-ctx.Done():
			return sent, ctx.Err()
		}
	}
}
