//go:build !portable

package workerpool

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/mobula-dev/mobula/internal/takeover/guard"
)

// forksWorkers is true because this system has the parent-death signal, which zygotes need.
const forksWorkers = true

// adopt adds a process that a zygote has forked to the set. It checks that the PID still belongs to a child of the
// zygote, or of this process, which inherits the children of a dead zygote. A PID becomes free only when the parent
// reaps the child, and neither parent does that while children.mu is held.
//
// The pidfd is nil if pidfd_open is missing (before Linux 5.3) or a seccomp filter forbids it.
func (c *children) adopt(pid, zygote int) (pidfd *os.File, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if fd, err := openPidfd(pid, unix.PidfdOpen); err == nil {
		pidfd = os.NewFile(uintptr(fd), "pidfd")
	}
	if p, ok := guard.Lookup(pid); !ok || p.Parent != os.Getpid() && !isWithin(p.Parent, zygote) {
		return nil, errors.Join(fmt.Errorf("process %d is not the zygote's child (parent %d)", pid, p.Parent),
			closeAll([]*os.File{pidfd}))
	}
	c.pids[pid] = true
	return pidfd, nil
}

// wrappersMax is the largest number of processes between the node and a zygote.
const wrappersMax = 8

// isWithin reports whether pid is the process that the node has started for a zygote, or one of its descendants. A
// py_executable such as `uv run` stays the parent of its interpreter.
func isWithin(pid, started int) bool {
	for range wrappersMax {
		p, ok := guard.Lookup(pid)
		if pid == started || !ok {
			break
		}
		pid = p.Parent
	}
	return pid == started
}

// openPidfd returns a non-blocking pidfd for a process. open is the system call, which accepts PIDFD_NONBLOCK only
// since Linux 5.10.
func openPidfd(pid int, open func(pid, flags int) (int, error)) (int, error) {
	fd, err := open(pid, unix.PIDFD_NONBLOCK)
	if !errors.Is(err, unix.EINVAL) {
		return fd, err
	}
	if fd, err = open(pid, 0); err != nil {
		return -1, err
	}
	if err := unix.SetNonblock(fd, true); err != nil {
		return -1, errors.Join(err, unix.Close(fd))
	}
	return fd, nil
}

// awaitPidfd waits until the process has exited.
func awaitPidfd(f *os.File) {
	conn, err := f.SyscallConn()
	if err != nil {
		return
	}
	_ = conn.Read(func(fd uintptr) bool { // It fails only on a closed file.
		fds := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
		n, err := unix.Poll(fds, 0)
		return n > 0 || err != nil && !errors.Is(err, unix.EINTR)
	})
}

// wait4 reaps a child.
func wait4(pid int, status *unix.WaitStatus) (int, error) {
	for {
		got, err := unix.Wait4(pid, status, 0, nil)
		if !errors.Is(err, unix.EINTR) {
			return got, err
		}
	}
}
