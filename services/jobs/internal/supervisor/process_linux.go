package supervisor

import (
	"fmt"
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/mobula-dev/mobula/internal/takeover/guard"
)

// adoptOrphans makes this process the parent of its orphaned descendants, so that no daemon of an entrypoint escapes a stop.
func adoptOrphans() error {
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return fmt.Errorf("become the parent of orphans: %w", err)
	}
	return nil
}

// signalDescendants signals all descendants of this process, parents first. If /proc cannot be read, it signals the process group of leader.
func signalDescendants(leader int, signal syscall.Signal) {
	processes, err := guard.Scan()
	if err != nil {
		_ = syscall.Kill(-leader, signal) // The group may be empty.
		return
	}
	children := make(map[int][]int)
	for _, p := range processes {
		children[p.Parent] = append(children[p.Parent], p.PID)
	}
	for queue := children[os.Getpid()]; len(queue) > 0; queue = queue[1:] {
		_ = syscall.Kill(queue[0], signal) // The process may have exited.
		queue = append(queue, children[queue[0]]...)
	}
}
