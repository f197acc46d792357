//go:build !portable

package spill

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/mobula-dev/mobula/internal/descriptor"
)

// createUnnamed creates a file without a name.
func createUnnamed(dir string) (*os.File, error) {
	fd, err := unix.Open(dir, unix.O_TMPFILE|unix.O_RDWR|unix.O_CLOEXEC, 0o600)
	if err != nil { // the file system may not support O_TMPFILE
		return createAndUnlink(dir)
	}
	return os.NewFile(uintptr(fd), dir+"/values"), nil
}

// reopen opens a file again with other flags. The file need not have a name.
func reopen(f *os.File, flag int) (*os.File, error) {
	return descriptor.Get(f, func(fd int) (*os.File, error) {
		return os.OpenFile(fmt.Sprintf("/proc/self/fd/%d", fd), flag, 0)
	})
}

func readOnly(f *os.File) (*os.File, error) { return reopen(f, os.O_RDONLY) }
func writable(f *os.File) (*os.File, error) { return reopen(f, os.O_WRONLY) }

// OnDisk reports whether a directory exists and is on a disk. Files on tmpfs and ramfs use memory.
func OnDisk(dir string) bool {
	var fs unix.Statfs_t
	return unix.Statfs(dir, &fs) == nil && fs.Type != unix.TMPFS_MAGIC && fs.Type != unix.RAMFS_MAGIC
}

// allocate reserves disk space before anything is written, so that a full disk fails at once. It does nothing on file
// systems that do not support this.
func allocate(f *os.File, length uint64) error {
	err := descriptor.Use(f, func(fd int) error { return unix.Fallocate(fd, 0, 0, int64(length)) })
	if errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.EINTR) {
		return nil
	}
	return os.NewSyscallError("fallocate", err)
}

func punch(f *os.File, offset, n uint64) error {
	err := descriptor.Use(f, func(fd int) error {
		return unix.Fallocate(fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, int64(offset), int64(n))
	})
	if errors.Is(err, unix.EOPNOTSUPP) {
		return nil // the space is released when the file is closed
	}
	return os.NewSyscallError("fallocate", err)
}

// flush starts writing the file to disk. It returns when the writes are queued, which blocks while the disk is busy.
func flush(f *os.File) {
	// An error is harmless, because the kernel writes the file later in any case.
	_ = descriptor.Use(f, func(fd int) error { return unix.SyncFileRange(fd, 0, 0, unix.SYNC_FILE_RANGE_WRITE) })
}

// readAhead asks the kernel to prefetch a range of the file.
func readAhead(f *os.File, offset, n uint64) {
	// It is only advice.
	_ = descriptor.Use(f, func(fd int) error { return unix.Fadvise(fd, int64(offset), int64(n), unix.FADV_WILLNEED) })
}
