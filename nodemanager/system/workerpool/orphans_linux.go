//go:build !portable

package workerpool

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mobula-dev/mobula/internal/takeover"
	"github.com/mobula-dev/mobula/internal/takeover/guard"
)

// orphans manages the subprocesses of workers whose parents have exited. This process is the subreaper, so it becomes
// their parent. An orphan is reaped when it exits, and killed when the worker that it descends from has exited. If the
// orphan has left its group and session and cleared its environment, its worker is unknown, and it is killed when no
// worker remains. If its environment lets it outlive its worker, it is killed when the pool closes.
type orphans struct {
	pool     string
	children *children
	// alive reports whether the worker with the given hexadecimal id is running. For "" it reports whether any worker
	// is running.
	alive func(worker string) bool
	kick  chan struct{} // capacity 1
}

// setSubreaper sets whether this process becomes the parent of its orphaned descendants.
func setSubreaper(on bool) error {
	var arg uintptr
	if on {
		arg = 1
	}
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, arg, 0, 0, 0); err != nil {
		return fmt.Errorf("become the parent of orphans: %w", err)
	}
	return nil
}

// run sweeps whenever a child exits or a sweep is requested, until ctx is cancelled.
func (o *orphans) run(ctx context.Context) {
	ended := make(chan os.Signal, 1)
	signal.Notify(ended, unix.SIGCHLD)
	defer signal.Stop(ended)
	for {
		select {
		case <-ctx.Done():
			return
		case <-ended:
		case <-o.kick:
		}
		o.sweep(takeover.OutlivesWorker)
	}
}

// requestSweep asks for a sweep soon.
func (o *orphans) requestSweep() {
	select {
	case o.kick <- struct{}{}:
	default: // A sweep is already pending and will see the current state.
	}
}

// sweep reaps the orphans that have exited and kills those whose worker has exited, unless stays accepts their
// environment. It returns how many running orphans it found.
func (o *orphans) sweep(stays func(environment []string) bool) int {
	procs, err := guard.Children()
	if err != nil {
		return 0 // Without /proc, orphans are left to the kernel, which reaps them after this process exits.
	}
	self, seen := os.Getpid(), 0
	for _, p := range procs {
		if p.Parent == self && !o.children.has(p.PID) && o.reapOrKill(self, p.PID, stays) {
			seen++
		}
	}
	return seen
}

// reapOrKill reaps or kills one child if it is an orphan, and reports whether it found a running orphan. It checks the
// process again under the lock. Only then is the PID certain to name the same process, because an orphan's PID becomes
// free only when it is reaped here.
func (o *orphans) reapOrKill(self, pid int, stays func([]string) bool) bool {
	worker, _ := guard.Mark(pid, o.pool)
	mustStop := !o.alive(worker) && !stays(guard.Environment(pid))
	o.children.mu.Lock()
	defer o.children.mu.Unlock()
	p, ok := guard.Lookup(pid)
	if !ok || p.Parent != self || o.children.pids[pid] || o.children.tools[pid] > 0 {
		return false
	}
	switch {
	case p.State == 'Z':
		_, _ = unix.Wait4(pid, nil, unix.WNOHANG, nil) // The status is not needed.
		return false
	case mustStop:
		_ = unix.Kill(pid, unix.SIGKILL) // It may have exited already. Its exit triggers the next sweep.
	}
	return true
}

// has reports whether the pool forked the process. It waits for a fork that is in progress.
func (c *children) has(pid int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.pids[pid] || c.tools[pid] > 0
}

// sweepAll sweeps until no orphan is left, or until the deadline.
func (o *orphans) sweepAll(deadline time.Time) error {
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	none := func([]string) bool { return false }
	left := o.sweep(none)
	for ; left > 0 && time.Now().Before(deadline); left = o.sweep(none) {
		<-tick.C
	}
	if left > 0 {
		return fmt.Errorf("%d subprocesses of workers have not exited", left)
	}
	return nil
}
