//go:build !portable

package segment

import (
	"bytes"
	"errors"
	"runtime"
	"runtime/debug"
	"sync"
	"testing"
	"unsafe"
)

// faults reports whether f touches memory that it may not touch.
func faults(t *testing.T, m *Mapper, f func()) (faulted bool) {
	t.Helper()
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		switch v := recover().(type) {
		case nil:
		case interface{ Addr() uintptr }:
			faulted = true
			if !m.Lent(v.Addr()) {
				t.Errorf("a fault at %#x, which was never lent", v.Addr())
			}
		default:
			panic(v)
		}
	}()
	f()
	return false
}

func lend(t *testing.T, m *Mapper, b Block) *Loan {
	t.Helper()
	l, err := m.Lend(b)
	if errors.Is(err, ErrNotLent) {
		t.Skip(err)
	}
	must(t, err)
	return l
}

func TestAccessToAnEndedLoanAlwaysFaults(t *testing.T) {
	t.Parallel()
	const length = 16 << 20
	m, s := mapped(t, length)
	pattern(s.data, length)
	for _, b := range []Block{{1, 0, 1}, {1, PageBytes, 100_000}, {1, 3 * PageBytes, 5<<20 + 17}, {1, 0, length}} {
		want := s.data[b.Offset:b.End()]
		var kept [][]byte
		for range 3 {
			l := lend(t, m, b)
			lent := l.Bytes()
			if !bytes.Equal(lent, want) {
				t.Fatalf("block %v has other bytes when it is lent", b)
			}
			if !faults(t, m, func() { lent[len(lent)-1]++ }) {
				t.Errorf("block %v can be written to", b)
			}
			must(t, l.End())
			kept = append(kept, lent)
			for _, k := range kept {
				if !faults(t, m, func() { _ = bytes.Clone(k[len(k)-1:]) }) ||
					!faults(t, m, func() { _ = bytes.Clone(k[:1]) }) {
					t.Errorf("block %v can be read after its loan", b)
				}
			}
		}
	}
	v, err := m.View(Block{1, 0, length})
	must(t, err)
	if !bytes.Equal(v.Bytes(), s.data) {
		t.Error("the segment reads otherwise after its loans")
	}
	must(t, v.Release())
}

func TestLoansOfOneObjectEndIndependently(t *testing.T) {
	t.Parallel()
	const length = 8 << 20
	m, s := mapped(t, length)
	pattern(s.data, length)
	b := Block{1, PageBytes, 4 << 20}
	want := s.data[b.Offset:b.End()]
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for range 50 {
				l, err := m.Lend(b)
				if err != nil {
					if !errors.Is(err, ErrNotLent) {
						t.Error(err)
					}
					return
				}
				if !bytes.Equal(l.Bytes(), want) {
					t.Error("other bytes")
				}
				if err := l.End(); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
}

func TestLoanOutlivesItsSegment(t *testing.T) {
	t.Parallel()
	m, s := mapped(t, 4<<20)
	pattern(s.data, len(s.data))
	l := lend(t, m, Block{1, 0, 4 << 20})
	must(t, m.Drop(1))
	if !bytes.Equal(l.Bytes(), s.data) {
		t.Error("other bytes once the segment was dropped")
	}
	must(t, l.End())
	if _, err := m.Lend(Block{1, 0, 1}); !errors.Is(err, ErrUnknownSegment) {
		t.Errorf("lend from a segment that is gone: %v", err)
	}
}

func TestLoansUseWholePagesOfTheMachine(t *testing.T) {
	t.Parallel()
	const length, page = 1 << 20, 64 << 10
	m, s := mapped(t, length)
	pattern(s.data, length)
	m.lender.pageBytes = page
	blocks := []Block{
		{1, PageBytes, 1}, {1, 2 * PageBytes, page}, {1, page + 2*PageBytes, 100_000},
		{1, length - PageBytes, PageBytes},
	}
	var loans []*Loan
	for _, b := range blocks {
		loans = append(loans, lend(t, m, b))
	}
	for i, b := range blocks { // Adjacent blocks share a page, which must stay readable when one of their loans ends.
		lent, region := loans[i].Bytes(), m.lender.regions[0]
		if at := uint64(uintptr(unsafe.Pointer(&lent[0])) - uintptr(region.base)); at%page != b.Offset%page ||
			region.next%page != 0 {
			t.Errorf("block %v is lent at %#x of %#x bytes", b, at, region.next)
		}
		if !bytes.Equal(lent, s.data[b.Offset:b.End()]) {
			t.Errorf("block %v has other bytes when it is lent", b)
		}
		must(t, loans[i].End())
		if !faults(t, m, func() { _ = bytes.Clone(lent[len(lent)-1:]) }) {
			t.Errorf("block %v can be read after its loan", b)
		}
	}
}

// Other memory may take the address of a staging mapping that was given up, and a loan would then expose that memory.
func TestALoanFailsIfItsStagingMappingIsGivenUpMeanwhile(t *testing.T) {
	t.Parallel()
	m, _ := mapped(t, 1<<20)
	mp := (*m.table.Load())[1]
	m.lender.mu.Lock() // The loan waits here after it has created the staging mapping.
	result := make(chan error, 1)
	go func() {
		_, err := m.Lend(Block{1, 0, PageBytes})
		result <- err
	}()
	for givenUp := false; !givenUp && len(result) == 0; runtime.Gosched() {
		mp.stagingMu.Lock()
		if givenUp = mp.staging != nil; givenUp {
			mp.staging, mp.noStaging = nil, true
		}
		mp.stagingMu.Unlock()
	}
	m.lender.mu.Unlock()
	if err := <-result; !errors.Is(err, ErrNotLent) {
		t.Errorf("the error is %v, want ErrNotLent", err)
	}
}
