package workerpool

import (
	"os"

	"golang.org/x/sys/unix"
)

// forked is a worker that a zygote has forked.
type forked struct {
	zygote *zygote
	pid    int
	pidfd  *os.File // nil if the kernel has no pidfds
	exited chan unix.WaitStatus
}

// awaitExit waits until the worker has exited, and returns a function that reaps it. Until that function is called, the
// PID cannot be reused.
func (c *forked) awaitExit() (reap func() (unix.WaitStatus, error)) {
	z := c.zygote
	select {
	case status := <-c.exited:
		return c.reaper(status)
	case <-z.lost:
	}
	select {
	case status := <-c.exited:
		return c.reaper(status)
	default:
	}
	<-z.gone // The worker has now received its parent-death signal and has been reparented.
	if c.pidfd != nil {
		awaitPidfd(c.pidfd)
	} else {
		_ = waitid(c.pid) // This fails if another process inherited the worker, but the signal kills it in any case.
	}
	return func() (unix.WaitStatus, error) {
		defer c.onReaped()
		var status unix.WaitStatus
		if _, err := wait4(c.pid, &status); err != nil {
			// Another process inherited the worker, so the signal must have killed it.
			return unix.WaitStatus(unix.SIGKILL), nil
		}
		return status, nil
	}
}

// reaper returns the function that reaps a worker whose status the zygote has reported.
func (c *forked) reaper(status unix.WaitStatus) func() (unix.WaitStatus, error) {
	return func() (unix.WaitStatus, error) {
		defer c.onReaped()
		if err := c.zygote.write(zygoteMessage{Op: opReap, PID: c.pid}, nil); err != nil {
			// The worker is now a child of this process, or will become one and be reaped as an orphan.
			_, _ = wait4(c.pid, nil)
		}
		return status, nil
	}
}

// onReaped removes a reaped worker from its zygote.
func (c *forked) onReaped() {
	if c.pidfd != nil {
		_ = c.pidfd.Close() // Nothing was written.
	}
	z := c.zygote
	z.mu.Lock()
	defer z.mu.Unlock()
	delete(z.children, c.pid)
	z.live--
	z.onIdle()
}

// orphaned reports whether the connection to a forked worker's zygote is lost.
func (c *forked) orphaned() bool {
	if c == nil {
		return false
	}
	select {
	case <-c.zygote.lost:
		return true
	default:
		return false
	}
}
