package workerpool

import (
	"sync"

	"golang.org/x/sys/unix"
)

// children is the set of processes that the pool has forked and not yet reaped. Code that kills or reaps other children
// of this process holds mu, so that a process that is being forked or was just reaped is never mistaken for an orphan.
type children struct {
	mu   sync.Mutex
	pids map[int]bool // guarded by mu
	// tools counts the programs of StartTool by their PIDs. Package exec reaps them, so a PID may be reused before its
	// entry is removed.
	tools map[int]int // guarded by mu
}

// fork starts a program and adds it to the set. It runs on the forker's thread.
func (c *children) fork(p program, dieWithParent bool) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	pid, err := fork(p, dieWithParent)
	if pid != 0 {
		c.pids[pid] = true
	}
	return pid, err
}

// reap removes a process from the set and calls the given function, which frees the PID.
func (c *children) reap(pid int, reap func() (unix.WaitStatus, error)) (unix.WaitStatus, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.pids, pid)
	return reap()
}
