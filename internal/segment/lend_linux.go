//go:build !portable

package segment

import (
	"errors"
	"fmt"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// dontUnmap is MREMAP_DONTUNMAP: the pages move, and the old addresses stay mapped, to fault them in anew. For shared memory it needs
// Linux 5.13.
const dontUnmap = 4

const nobody = unix.MAP_PRIVATE | unix.MAP_ANON | unix.MAP_NORESERVE

// reserve returns address space that nothing can be read from, and that the system gives to nobody else.
func reserve(n uint64) (unsafe.Pointer, error) {
	p, err := unix.MmapPtr(-1, 0, nil, uintptr(n), unix.PROT_NONE, nobody)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNotLent, os.NewSyscallError("mmap", err))
	}
	return p, nil
}

// pagesOf widens a block to the machine's pages, which may be longer than PageBytes. It returns the bytes before the block, and the whole length.
func (l *lender) pagesOf(offset, size uint64) (lead uint64, n uintptr) {
	page := l.pageBytes
	if page == 0 {
		page = uint64(os.Getpagesize())
	}
	lead = offset % page
	return lead, uintptr((lead + size + page - 1) &^ (page - 1))
}

// lend moves the pages of a block to an address of their own.
func (l *lender) lend(mp *mapping, b Block) ([]byte, error) {
	bench, err := mp.lending()
	if err != nil {
		return nil, err
	}
	lead, n := l.pagesOf(b.Offset, b.Size)
	from := unsafe.Add(bench, b.Offset-lead)
	to, err := l.address(uint64(n), from)
	if err != nil {
		return nil, err
	}
	if _, err := unix.MremapPtr(from, n, to, n, unix.MREMAP_MAYMOVE|unix.MREMAP_FIXED|dontUnmap); err != nil {
		// The address may be free for others now. Nobody was told of it, and it is never touched again.
		return nil, errors.Join(fmt.Errorf("%w: %w", ErrNotLent, os.NewSyscallError("mremap", err)), mp.closeBench())
	}
	return unsafe.Slice((*byte)(unsafe.Add(to, lead)), b.Size), nil
}

// takeBack moves the pages of a loan to the bench and makes its address inaccessible for ever.
func (l *lender) takeBack(mp *mapping, offset uint64, lent []byte) error {
	lead, n := l.pagesOf(offset, uint64(len(lent)))
	at := unsafe.Add(unsafe.Pointer(unsafe.SliceData(lent)), -int(lead))
	mp.benchMu.Lock()
	if mp.bench != nil {
		// What was faulted in meanwhile at the bench, for another loan of the same object, gives way.
		if _, err := unix.MremapPtr(at, n, unsafe.Add(mp.bench, offset-lead), n, unix.MREMAP_MAYMOVE|unix.MREMAP_FIXED|dontUnmap); err != nil {
			mp.bench, mp.noBench = nil, true // it may have a hole now, which is not ours any more
		}
	}
	mp.benchMu.Unlock()
	return revoke(at, n)
}

// revoke makes addresses inaccessible, and keeps them.
func revoke(p unsafe.Pointer, n uintptr) error {
	_, err := unix.MmapPtr(-1, 0, p, n, unix.PROT_NONE, nobody|unix.MAP_FIXED)
	return os.NewSyscallError("mmap", err)
}

// lending returns the bench, a second mapping of the segment from which pages are lent, so that what reads the first is never disturbed.
func (mp *mapping) lending() (unsafe.Pointer, error) {
	mp.benchMu.Lock()
	defer mp.benchMu.Unlock()
	if mp.noBench {
		return nil, ErrNotLent
	}
	if mp.bench == nil {
		// An old length of 0 makes a second mapping of the same memory.
		p, err := unix.MremapPtr(unsafe.Pointer(unsafe.SliceData(mp.data)), 0, nil, uintptr(len(mp.data)), unix.MREMAP_MAYMOVE)
		if err != nil {
			mp.noBench = true
			return nil, fmt.Errorf("%w: %w", ErrNotLent, os.NewSyscallError("mremap", err))
		}
		mp.bench = p
	}
	return mp.bench, nil
}

// closeBench unmaps the bench when the segment has gone and nothing is lent.
func (mp *mapping) closeBench() error {
	mp.benchMu.Lock()
	defer mp.benchMu.Unlock()
	p := mp.bench
	mp.bench, mp.noBench = nil, true
	if p == nil {
		return nil
	}
	return os.NewSyscallError("munmap", unix.MunmapPtr(p, uintptr(len(mp.data))))
}
