//go:build !portable

package segment

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/mobula-dev/mobula/internal/descriptor"
)

// neededSeals are the seals that protect readers. If a file shrinks, a process that reads beyond its new end gets
// SIGBUS.
const neededSeals = unix.F_SEAL_SHRINK | unix.F_SEAL_GROW | unix.F_SEAL_SEAL

// kernel describes the features of the running kernel, which are probed once.
type kernel struct {
	// flags are the supported flags of memfd_create.
	flags int
	// seals are the seals that can be set while a writable mapping exists. Without F_SEAL_FUTURE_WRITE (before Linux
	// 5.1, or on gVisor), readers are kept from writing only by the protection of their own mappings.
	seals int
	// hugeByFault means that only a fault on an advised mapping allocates huge pages, and fallocate does not.
	hugeByFault bool
}

var probe = sync.OnceValues(func() (kernel, error) {
	k := kernel{flags: unix.MFD_CLOEXEC | unix.MFD_ALLOW_SEALING | unix.MFD_NOEXEC_SEAL}
	fd, err := memfd("mobula-probe", k.flags)
	if errors.Is(err, unix.EINVAL) { // before Linux 6.3
		k.flags &^= unix.MFD_NOEXEC_SEAL
		fd, err = memfd("mobula-probe", k.flags)
	}
	if err != nil {
		return k, fmt.Errorf("%w: %w", ErrUnsupported, os.NewSyscallError("memfd_create", err))
	}
	f := os.NewFile(uintptr(fd), "mobula-probe")
	defer f.Close() //nolint:errcheck // the file is empty, so no data can be lost
	k.seals = neededSeals | unix.F_SEAL_FUTURE_WRITE
	if setSeals(f, unix.F_SEAL_FUTURE_WRITE) != nil {
		k.seals = neededSeals
	}
	if err := setSeals(f, neededSeals); err != nil {
		return k, fmt.Errorf("%w: %w", ErrUnsupported, err)
	}
	policy, err := os.ReadFile("/sys/kernel/mm/transparent_hugepage/shmem_enabled")
	k.hugeByFault = err == nil && bytes.Contains(policy, []byte("[advise]"))
	return k, nil
})

// memfd calls memfd_create, and retries if a signal interrupts it.
func memfd(name string, flags int) (fd int, err error) {
	err = retry(func() error {
		fd, err = unix.MemfdCreate(name, flags)
		return err
	})
	return fd, err
}

func createFile(name string) (*os.File, error) {
	k, err := probe()
	if err != nil {
		return nil, err
	}
	fd, err := memfd(name, k.flags)
	if err != nil {
		return nil, os.NewSyscallError("memfd_create", err)
	}
	return os.NewFile(uintptr(fd), name), nil
}

func seal(f *os.File) error {
	k, err := probe()
	if err != nil {
		return err
	}
	return setSeals(f, k.seals)
}

func setSeals(f *os.File, seals int) error {
	_, err := descriptor.Fcntl(f, unix.F_ADD_SEALS, seals)
	return os.NewSyscallError("fcntl F_ADD_SEALS", err)
}

// finish seals a file against all writes, through any descriptor.
func finish(f *os.File) error { return setSeals(f, neededSeals|unix.F_SEAL_WRITE) }

// checkSeals refuses a file whose length or writability may still change. It also refuses files outside tmpfs, because
// on hugetlbfs a read can fail for lack of pages although the file is sealed.
func checkSeals(f *os.File) error {
	k, err := probe()
	if err != nil {
		return err
	}
	seals, err := descriptor.Fcntl(f, unix.F_GET_SEALS, 0)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrUntrusted, os.NewSyscallError("fcntl F_GET_SEALS", err))
	}
	if seals&unix.F_SEAL_WRITE != 0 {
		seals |= unix.F_SEAL_FUTURE_WRITE // F_SEAL_WRITE is the stronger seal.
	}
	if missing := k.seals &^ seals; missing != 0 {
		return fmt.Errorf("%w: seals are %#x, without %#x", ErrUntrusted, seals, missing)
	}
	var fs unix.Statfs_t
	if err := descriptor.Use(f, func(fd int) error {
		return retry(func() error { return unix.Fstatfs(fd, &fs) })
	}); err != nil {
		return fmt.Errorf("%w: %w", ErrUntrusted, os.NewSyscallError("fstatfs", err))
	}
	if fs.Type != unix.TMPFS_MAGIC {
		return fmt.Errorf("%w: it is on a file system of type %#x", ErrUntrusted, fs.Type)
	}
	return nil
}

// advise asks for huge pages. If the administrator has enabled them for shared memory, the first puts are four times as
// fast. Otherwise the call has no effect, so its error is ignored.
func advise(data []byte) { _ = unix.Madvise(data, unix.MADV_HUGEPAGE) }

// back allocates memory for [offset, offset+n) of the file and faults it in, so that no later access fails or is slow.
// Calling fallocate first takes 10 to 20 percent less CPU time than the faults alone. It is skipped where it would
// prevent huge pages.
func back(f *os.File, data []byte, offset, n uint64) error {
	k, err := probe()
	if err != nil {
		return err
	}
	if k.hugeByFault && populate(data, offset, n) == nil {
		return nil
	}
	err = descriptor.Use(f, func(fd int) error {
		return retry(func() error { return unix.Fallocate(fd, 0, int64(offset), int64(n)) })
	})
	if err != nil {
		return fmt.Errorf("%w: %w", ErrNoMemory, os.NewSyscallError("fallocate", err))
	}
	// Kernels before 5.14 return EINVAL. The memory is already allocated, and the first access maps it.
	if err := populate(data, offset, n); err != nil && !errors.Is(err, unix.EINVAL) {
		return fmt.Errorf("%w: %w", ErrNoMemory, os.NewSyscallError("madvise MADV_POPULATE_WRITE", err))
	}
	return nil
}

// populate maps the pages of [offset, offset+n) writable. The range is widened to the machine's pages, which may be
// longer than PageBytes.
func populate(data []byte, offset, n uint64) error {
	page := uint64(os.Getpagesize())
	from := offset &^ (page - 1)
	return retry(func() error { return unix.Madvise(data[from:offset+n], unix.MADV_POPULATE_WRITE) })
}

// retry repeats a system call that a signal interrupts; the runtime sends itself signals all the time.
func retry(call func() error) error {
	for {
		if err := call(); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}
