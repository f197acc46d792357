//go:build !portable

package segment

import (
	"errors"
	"fmt"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// dontUnmap is MREMAP_DONTUNMAP. The pages move, but the old addresses stay mapped, and an access there faults the
// pages in again. For shared memory, the flag needs Linux 5.13.
const dontUnmap = 4

const reserveFlags = unix.MAP_PRIVATE | unix.MAP_ANON | unix.MAP_NORESERVE

// reserve returns n bytes of inaccessible address space, which the kernel will not use for other mappings.
func reserve(n uint64) (unsafe.Pointer, error) {
	p, err := unix.MmapPtr(-1, 0, nil, uintptr(n), unix.PROT_NONE, reserveFlags)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNotLent, os.NewSyscallError("mmap", err))
	}
	return p, nil
}

// pagesOf widens a block to the machine's pages, which may be longer than PageBytes. It returns the bytes before the
// block, and the whole length.
func (l *lender) pagesOf(offset, size uint64) (lead uint64, n uintptr) {
	page := l.pageBytes
	if page == 0 {
		page = uint64(os.Getpagesize())
	}
	lead = offset % page
	return lead, uintptr((lead + size + page - 1) &^ (page - 1))
}

// lend moves the pages of a block from the staging mapping to a new address.
func (l *lender) lend(mp *mapping, b Block) ([]byte, error) {
	staging, err := mp.stagingMapping()
	if err != nil {
		return nil, err
	}
	lead, n := l.pagesOf(b.Offset, b.Size)
	from := unsafe.Add(staging, b.Offset-lead)
	to, err := l.address(uint64(n), from)
	if err != nil {
		return nil, err
	}
	if err := mp.moveFromStaging(from, to, n); err != nil {
		// The failed call may have unmapped the target range, so other mappings may reuse it. No caller has seen the
		// address, and the lender never uses it again.
		return nil, errors.Join(err, mp.closeStaging())
	}
	return unsafe.Slice((*byte)(unsafe.Add(to, lead)), b.Size), nil
}

// moveFromStaging moves n bytes out of the staging mapping. It fails if another loan has closed or abandoned that
// mapping, because from may then be the address of other memory.
func (mp *mapping) moveFromStaging(from, to unsafe.Pointer, n uintptr) error {
	mp.stagingMu.Lock()
	defer mp.stagingMu.Unlock()
	if mp.noStaging {
		return ErrNotLent
	}
	if _, err := unix.MremapPtr(from, n, to, n, unix.MREMAP_MAYMOVE|unix.MREMAP_FIXED|dontUnmap); err != nil {
		return fmt.Errorf("%w: %w", ErrNotLent, os.NewSyscallError("mremap", err))
	}
	return nil
}

// takeBack moves the pages of a loan back to the staging mapping, and makes the loan's address permanently
// inaccessible.
func (l *lender) takeBack(mp *mapping, offset uint64, lent []byte) error {
	lead, n := l.pagesOf(offset, uint64(len(lent)))
	at := unsafe.Add(unsafe.Pointer(unsafe.SliceData(lent)), -int(lead))
	mp.stagingMu.Lock()
	if mp.staging != nil {
		// This replaces any pages that another loan of the same object has moved back meanwhile.
		if _, err := unix.MremapPtr(at, n, unsafe.Add(mp.staging, offset-lead), n,
			unix.MREMAP_MAYMOVE|unix.MREMAP_FIXED|dontUnmap); err != nil {
			// The staging mapping may now have a hole that other mappings reuse, so it must be neither used nor
			// unmapped.
			mp.staging, mp.noStaging = nil, true
		}
	}
	mp.stagingMu.Unlock()
	return revoke(at, n)
}

// revoke makes a range of addresses inaccessible, and keeps the range reserved.
func revoke(p unsafe.Pointer, n uintptr) error {
	_, err := unix.MmapPtr(-1, 0, p, n, unix.PROT_NONE, reserveFlags|unix.MAP_FIXED)
	return os.NewSyscallError("mmap", err)
}

// stagingMapping returns the segment's second mapping, and creates it on first use. Loans take their pages from this
// mapping, so that they do not cause page faults for readers of the first mapping.
func (mp *mapping) stagingMapping() (unsafe.Pointer, error) {
	mp.stagingMu.Lock()
	defer mp.stagingMu.Unlock()
	if mp.noStaging {
		return nil, ErrNotLent
	}
	if mp.staging == nil {
		// An old length of 0 makes a second mapping of the same memory.
		p, err := unix.MremapPtr(unsafe.Pointer(unsafe.SliceData(mp.data)), 0, nil, uintptr(len(mp.data)),
			unix.MREMAP_MAYMOVE)
		if err != nil {
			mp.noStaging = true
			return nil, fmt.Errorf("%w: %w", ErrNotLent, os.NewSyscallError("mremap", err))
		}
		mp.staging = p
	}
	return mp.staging, nil
}

// closeStaging unmaps the staging mapping, and prevents further loans from the segment. It is called when the segment
// is unmapped, and when the kernel refuses to move pages for a loan.
func (mp *mapping) closeStaging() error {
	mp.stagingMu.Lock()
	defer mp.stagingMu.Unlock()
	p := mp.staging
	mp.staging, mp.noStaging = nil, true
	if p == nil {
		return nil
	}
	return os.NewSyscallError("munmap", unix.MunmapPtr(p, uintptr(len(mp.data))))
}
