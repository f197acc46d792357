package segment

import (
	"errors"
	"fmt"
	"sync"
	"unsafe"
)

// ErrNotLent means that an object cannot be lent, because the kernel cannot move page tables or the process has used up
// its address space for loans. The caller should copy the object instead.
var ErrNotLent = errors.New("object cannot be read at an address of its own")

// Loan is a read-only view of an object that can be revoked. After End, every access to its memory faults, in any
// goroutine and at any later time. A stale slice never shows the bytes of another object, because no address is lent
// twice.
//
// A loan costs about twenty microseconds regardless of its length, because the object's pages are not faulted in again.
// The segment has a second mapping, the staging mapping. Lend moves the object's page tables from the staging mapping
// to the loan's address, and End moves them back.
type Loan struct {
	m      *mapping
	lender *lender
	offset uint64
	bytes  []byte
}

// Bytes returns the object. Writing to it causes a fault.
func (l *Loan) Bytes() []byte { return l.bytes }

// lender allocates the addresses of loans. The zero value is ready to use.
type lender struct {
	pageBytes uint64 // replaces the machine's page size in tests

	mu      sync.Mutex // guards the fields below
	regions []region   // new loans use the last region
	used    uint64     // the total size of the regions, in bytes
}

// region is a reserved range of address space. Only the parts that are currently lent are accessible.
type region struct {
	base unsafe.Pointer
	size uint64
	next uint64 // offset of the first byte that was never lent
}

const (
	// regionBytes is how much address space is reserved at a time. A reservation uses no memory, but ps counts it in
	// the virtual size of the process.
	regionBytes = 64 << 30
	// lentMax limits loans to half of the address space of a process. That is enough for about 65,000 loans of 1 GiB.
	lentMax = 64 << 40
	// tableBytes is the range that one page table maps. A large loan has the same offset in this range as its pages
	// have in the staging mapping, so that the kernel can move whole page tables.
	tableBytes = 2 << 20
)

// Lend returns a loan of a block. The caller must call End exactly once. If loans are unavailable, the error wraps
// ErrNotLent.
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

// End revokes the loan. If End fails, the memory may stay readable and may later hold other objects.
func (l *Loan) End() error {
	err := l.lender.takeBack(l.m, l.offset, l.bytes)
	l.bytes = nil
	return errors.Join(err, l.m.add(-1))
}

// Lent reports whether an address was ever part of a loan. A fault at such an address means that the program used a
// loan after End, or wrote to a loan.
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

// address returns n bytes of address space that have never been lent. If n is at least tableBytes, the result equals
// alignWith modulo tableBytes.
func (l *lender) address(n uint64, alignWith unsafe.Pointer) (unsafe.Pointer, error) {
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
		r.next += uint64(uintptr(alignWith)-uintptr(r.base)-uintptr(r.next)) % tableBytes
	}
	p := unsafe.Add(r.base, r.next)
	r.next += n
	return p, nil
}
