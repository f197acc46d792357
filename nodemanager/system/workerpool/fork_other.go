//go:build !linux || portable

package workerpool

import (
	"errors"
	"fmt"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/mobula-dev/mobula/internal/descriptor"
)

// fork starts the program by its path. This system has no parent-death signal, so a worker exits on its own when its
// role connection closes.
func fork(p program, _ bool) (pid int, err error) {
	err = descriptor.UseAll(p.files, func(fds []int) (err error) {
		attr := &syscall.ProcAttr{Dir: p.dir, Env: p.env, Sys: &syscall.SysProcAttr{Setpgid: true}}
		for _, fd := range fds {
			attr.Files = append(attr.Files, uintptr(fd))
		}
		pid, err = syscall.ForkExec(p.path, p.args, attr)
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("start program %q: %w", p.args[0], err)
	}
	return pid, nil
}

// awaitExit waits for the child, reaps it, and returns a function that returns its status. There is no portable way to
// wait without reaping. Unlike on Linux, the PID may therefore be reused as soon as awaitExit returns.
func awaitExit(pid int) (reap func() (unix.WaitStatus, error)) {
	var status unix.WaitStatus
	_, err := unix.Wait4(pid, &status, 0, nil)
	for errors.Is(err, unix.EINTR) {
		_, err = unix.Wait4(pid, &status, 0, nil)
	}
	if err != nil {
		err = fmt.Errorf("reap process %d: %w", pid, err)
	}
	return func() (unix.WaitStatus, error) { return status, err }
}
