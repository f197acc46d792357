package segment

import (
	"errors"
	"fmt"
	"sync"
	"unsafe"
)

// ErrNotLent means that an object cannot be lent here: the kernel cannot move page tables, or the process has used up its addresses.
// Whoever wants the object copies it.
var ErrNotLent = errors.New("object cannot be read at an address of its own")

// Loan is a read-only window on an object that ends for good: after End, whoever still reads its memory, in whatever goroutine and however
// much later, gets a fault and never the bytes of another object. No address is lent twice.
//
// A window costs some twenty microseconds whatever its length, because the pages of the object are not mapped anew: their page tables move
// from a second mapping of the segment, the bench, to the address that is lent, and back at the end.
type Loan struct {
	m      *mapping
	lender *lender
	offset uint64
	bytes  []byte
}

// Bytes returns the object. Writing to it is a fault.
func (l *Loan) Bytes() []byte { return l.bytes }

// lender hands out addresses. The zero lender is ready.
type lender struct {
	pageBytes uint64 // replaces the machine's page size in tests

	mu      sync.Mutex // guards the fields below
	regions []region   // the last is in use
	used    uint64     // bytes of all regions
}

// region is address space that is reserved and inaccessible but for what is lent at the moment.
type region struct {
	base unsafe.Pointer
	size uint64
	next uint64 // offset of the first byte that was never lent
}

const (
	// regionBytes is how much address space is reserved at a time; it costs nothing but numbers in the output of ps.
	regionBytes = 64 << 30
	// lentMax bounds the addresses that a process uses up, at half of what it has: 65,000 loans of 1 GiB each.
	lentMax = 64 << 40
	// tableBytes is what one page table maps. Windows lie in their tables as the segment does in its own, so that whole tables can move.
	tableBytes = 2 << 20
)

// Lend returns a window on a block, which the caller must End, once. Without such windows here the error is ErrNotLent.
func (m *Mapper) Lend(b Block) (*Loan, error) {
	mp, err := m.find(b)
	if err != nil {
		return nil, err
	}
	l := &Loan{m: mp, lender: &m.lender, offset: b.Offset}
	if l.bytes, err = m.lender.lend(mp, b); err != nil {
		return nil, errors.Join(err, mp.add(-1))
	}
	return l, nil
}

// End ends the loan. When it fails the memory may still be readable, and hold other objects later.
func (l *Loan) End() error {
	err := l.lender.takeBack(l.m, l.offset, l.bytes)
	l.bytes = nil
	return errors.Join(err, l.m.add(-1))
}

// Lent reports whether an address was ever part of a loan: a fault there is the fault of who kept a loan, or wrote to it.
func (m *Mapper) Lent(address uintptr) bool {
	m.lender.mu.Lock()
	defer m.lender.mu.Unlock()
	for _, r := range m.lender.regions {
		if offset := uint64(address - uintptr(r.base)); offset < r.next {
			return true
		}
	}
	return false
}

// address returns n bytes of address space that were never handed out before. Long ones lie in their page tables as like does.
func (l *lender) address(n uint64, like unsafe.Pointer) (unsafe.Pointer, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	need := n + tableBytes
	if len(l.regions) == 0 || l.regions[len(l.regions)-1].size-l.regions[len(l.regions)-1].next < need {
		size := max(regionBytes, need)
		if l.used+size > lentMax {
			return nil, fmt.Errorf("%w: %d bytes of address space are used up", ErrNotLent, l.used)
		}
		base, err := reserve(size)
		if err != nil {
			return nil, err
		}
		l.regions, l.used = append(l.regions, region{base: base, size: size}), l.used+size
	}
	r := &l.regions[len(l.regions)-1]
	if n >= tableBytes {
		r.next += uint64(uintptr(like)-uintptr(r.base)-uintptr(r.next)) % tableBytes
	}
	p := unsafe.Add(r.base, r.next)
	r.next += n
	return p, nil
}
