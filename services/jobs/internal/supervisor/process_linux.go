//go:build !portable

package supervisor

import (
	"errors"
	"os"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mobula-dev/mobula/internal/takeover/guard"
)

// adoptOrphans makes this process the parent of its orphaned descendants, so that no daemon of an entrypoint escapes a
// stop.
func adoptOrphans() {
	// Older versions of gVisor refuse. Orphans are then found by their process group.
	_ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
}

// lacksSubreapers reports whether this system cannot adopt orphans. If it can, it rejects the null pointer with EFAULT.
func lacksSubreapers() bool {
	return !errors.Is(unix.Prctl(unix.PR_GET_CHILD_SUBREAPER, 0, 0, 0, 0), unix.EFAULT)
}

// awaitOrphans waits for the processes in the group of leader that this process could not adopt.
func awaitOrphans(leader int) {
	for lacksSubreapers() {
		// Without /proc, zombies cannot be told from running processes, so this does not wait.
		processes, _ := guard.Scan()
		if !slices.ContainsFunc(processes, func(p guard.Process) bool { return p.Group == leader && p.State != 'Z' }) {
			return
		}
		time.Sleep(killInterval)
	}
}

// signalDescendants signals all descendants of this process, parents first. If /proc cannot be read, it signals the
// process group of leader.
func signalDescendants(leader int, signal syscall.Signal) {
	processes, err := guard.Scan()
	if err != nil {
		_ = syscall.Kill(-leader, signal) // The group may be empty.
		return
	}
	children := make(map[int][]int)
	byGroup := lacksSubreapers()
	for _, p := range processes {
		if byGroup && p.Group == leader {
			p.Parent = os.Getpid() // It may be an orphan.
		}
		children[p.Parent] = append(children[p.Parent], p.PID)
	}
	for queue := children[os.Getpid()]; len(queue) > 0; queue = queue[1:] {
		_ = syscall.Kill(queue[0], signal) // The process may have exited.
		queue = append(queue, children[queue[0]]...)
	}
}

// killWithSupervisor does nothing, because the node finds the orphans of a supervisor by their marks.
func killWithSupervisor(*processTree) error { return nil }
