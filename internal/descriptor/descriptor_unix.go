//go:build unix

package descriptor

import (
	"os"

	"golang.org/x/sys/unix"
)

// Flock applies or removes an advisory lock on f, as flock(2) does.
func Flock(f *os.File, how int) error {
	return Use(f, func(fd int) error { return unix.Flock(fd, how) })
}

// Fcntl runs a command of fcntl(2) that takes an integer.
func Fcntl(f *os.File, command, arg int) (int, error) {
	return Get(f, func(fd int) (int, error) { return unix.FcntlInt(uintptr(fd), command, arg) })
}

// Dup returns a second descriptor for the open file f. Child processes do not inherit it.
func Dup(f *os.File) (*os.File, error) {
	fd, err := Fcntl(f, unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("fcntl", err)
	}
	return os.NewFile(uintptr(fd), f.Name()), nil
}
