// Package descriptor gives system calls the descriptor number of a file, and keeps the file open while they use it.
//
// The number that os.File.Fd returns is valid only until the file is closed. If another goroutine closes the file, the
// kernel gives the number to the next file that is opened, and the system call changes that file instead. Therefore
// only this package calls Fd. A rule in tests/importrules enforces that.
package descriptor

import (
	"fmt"
	"os"
)

// Use calls use with the descriptor number of f and returns its error. If f is closed meanwhile, the descriptor stays
// open until use returns. use must not keep the number. If f is already closed, Use does not call use, and returns an
// error that wraps os.ErrClosed.
//
// Like os.File.Fd, Use puts a pipe into blocking mode, which a process that inherits the pipe expects.
func Use(f *os.File, use func(fd int) error) error {
	raw, err := f.SyscallConn()
	if err != nil {
		return fmt.Errorf("use the descriptor of a file: %w", err)
	}
	if raw.Control(func(fd uintptr) {
		f.Fd() // This sets blocking mode.
		err = use(int(fd))
	}) != nil {
		return &os.PathError{Op: "use descriptor", Path: f.Name(), Err: os.ErrClosed}
	}
	return err
}

// Get is Use for a function that returns a value.
func Get[T any](f *os.File, get func(fd int) (T, error)) (value T, err error) {
	err = Use(f, func(fd int) (err error) {
		value, err = get(fd)
		return err
	})
	return value, err
}

// UseAll is Use for several files. The numbers are in the order of the files.
func UseAll(files []*os.File, use func(fds []int) error) error {
	return useRest(files, make([]int, 0, len(files)), use)
}

func useRest(files []*os.File, fds []int, use func(fds []int) error) error {
	if len(files) == 0 {
		return use(fds)
	}
	return Use(files[0], func(fd int) error { return useRest(files[1:], append(fds, fd), use) })
}

// Publish returns the descriptor number of f for another process, which opens it as /proc/PID/fd/N. The caller must
// keep f open for as long as that process may use the number.
func Publish(f *os.File) (uint32, error) {
	return Get(f, func(fd int) (uint32, error) { return uint32(fd), nil })
}
