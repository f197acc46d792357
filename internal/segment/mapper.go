package segment

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"sync"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/mobula-dev/mobula/internal/descriptor"
)

var (
	// ErrUnknownSegment means that a block's segment was never added to the Mapper, or was dropped.
	ErrUnknownSegment = errors.New("unknown segment")
	// ErrOutOfBounds means that a block extends beyond its segment.
	ErrOutOfBounds = errors.New("block reaches beyond its segment")
)

// Mapper maps the segments that a process reads. Each segment is mapped once, and is read-only. All methods may be
// called from any goroutine.
type Mapper struct {
	// table is copied and replaced when a segment is added or dropped, so that a lookup takes no lock.
	table atomic.Pointer[map[uint32]*mapping]

	mu     sync.Mutex // held while table is replaced
	closed bool       // guarded by mu

	lender lender
}

// mapping is one mapped segment. It is unmapped when it was dropped and no view remains.
type mapping struct {
	data []byte
	// views counts the views and loans. Dropping the segment adds the constant dropped, which makes the count negative.
	views atomic.Int64
	// unmapped ensures that the segment is unmapped only once. A refused view increments and decrements views, so the
	// count can reach dropped more than once.
	unmapped atomic.Bool

	stagingMu sync.Mutex     // guards the fields below
	staging   unsafe.Pointer // the staging mapping (see Loan); nil before the first loan
	noStaging bool           // set when the segment can no longer have a staging mapping
}

// dropped is so negative that no number of views can make the sum positive.
const dropped = math.MinInt64 / 2

// View gives read-only access to an object. Its memory stays mapped until Release.
type View struct {
	m     *mapping
	bytes []byte
}

// NewMapper returns a Mapper without segments.
func NewMapper() *Mapper {
	m := new(Mapper)
	m.table.Store(&map[uint32]*mapping{})
	return m
}

// Add checks the descriptor of a segment that another process created, and maps the segment. It always closes the
// descriptor. Adding a segment again does nothing, because segment ids are never reused.
func (m *Mapper) Add(segment uint32, f *os.File, length uint64) error {
	return m.mapFile(segment, f, length, Check)
}

// AddFile is like Add for a file on disk, which cannot be sealed. It relies on the node that created the file never to
// truncate it.
func (m *Mapper) AddFile(segment uint32, f *os.File, length uint64) error {
	return m.mapFile(segment, f, length, checkFile)
}

func (m *Mapper) mapFile(segment uint32, f *os.File, length uint64, check func(*os.File, uint64) error) (err error) {
	defer func() { err = errors.Join(err, f.Close()) }()
	if err := check(f, length); err != nil {
		return fmt.Errorf("map segment %d: %w", segment, err)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return ErrClosed
	}
	if _, ok := (*m.table.Load())[segment]; ok {
		return nil
	}
	data, err := mapShared(f, length, unix.PROT_READ)
	if err != nil {
		return fmt.Errorf("map segment %d: %w", segment, os.NewSyscallError("mmap", err))
	}
	advise(data)
	m.replace(func(t map[uint32]*mapping) { t[segment] = &mapping{data: data} })
	return nil
}

// mapShared maps the first length bytes of a file.
func mapShared(f *os.File, length uint64, protection int) ([]byte, error) {
	return descriptor.Get(f, func(fd int) ([]byte, error) {
		return unix.Mmap(fd, 0, int(length), protection, unix.MAP_SHARED)
	})
}

// replace changes a copy of the table. mu is held.
func (m *Mapper) replace(change func(map[uint32]*mapping)) {
	old := *m.table.Load()
	t := make(map[uint32]*mapping, len(old)+1)
	maps.Copy(t, old)
	change(t)
	m.table.Store(&t)
}

// View returns a view of a block. The caller must call Release exactly once. The garbage collector does not track the
// memory, so no slice of it may be used after Release.
func (m *Mapper) View(b Block) (View, error) {
	mp, err := m.find(b)
	if err != nil {
		return View{}, err
	}
	return View{m: mp, bytes: mp.data[b.Offset:b.End():b.End()]}, nil
}

// find returns the mapping of a block and increments its view count. The caller must decrement the count.
func (m *Mapper) find(b Block) (*mapping, error) {
	mp := (*m.table.Load())[b.Segment]
	if mp == nil {
		return nil, fmt.Errorf("view block %v: %w", b, ErrUnknownSegment)
	}
	if length := uint64(len(mp.data)); b.Offset > length || b.Size > length-b.Offset {
		return nil, fmt.Errorf("view block %v: %w of %d bytes", b, ErrOutOfBounds, length)
	}
	if ok, err := mp.begin(); !ok {
		return nil, errors.Join(fmt.Errorf("view block %v: %w", b, ErrUnknownSegment), err)
	}
	return mp, nil
}

// Bytes returns the object. Writing to it crashes the process.
func (v View) Bytes() []byte { return v.bytes }

// Release releases the view. If this is the last view of a dropped segment, Release unmaps the segment and returns any
// error from that.
func (v View) Release() error {
	if v.m == nil {
		return nil
	}
	return v.m.add(-1)
}

// begin counts a view, unless the segment was dropped since it was found in the table.
func (mp *mapping) begin() (ok bool, err error) {
	if mp.views.Add(1) < 0 {
		return false, mp.add(-1)
	}
	return true, nil
}

// add changes the view count. If the segment was dropped and no view remains, add unmaps it.
func (mp *mapping) add(n int64) error {
	if mp.views.Add(n) != dropped || !mp.unmapped.CompareAndSwap(false, true) {
		return nil
	}
	return errors.Join(mp.closeStaging(), os.NewSyscallError("munmap", unix.Munmap(mp.data)))
}

// Drop removes a segment that the node has reported as gone. Its memory stays mapped until its last view is released.
func (m *Mapper) Drop(segment uint32) error {
	m.mu.Lock()
	mp := (*m.table.Load())[segment]
	if mp == nil {
		m.mu.Unlock()
		return nil
	}
	m.replace(func(t map[uint32]*mapping) { delete(t, segment) })
	m.mu.Unlock()
	if err := mp.add(dropped); err != nil {
		return fmt.Errorf("drop segment %d: %w", segment, err)
	}
	return nil
}

// Len returns how many segments are mapped and not dropped.
func (m *Mapper) Len() int { return len(*m.table.Load()) }

// Close drops all segments. Existing views stay valid until they are released.
func (m *Mapper) Close() error {
	m.mu.Lock()
	m.closed = true
	all := *m.table.Load()
	m.table.Store(&map[uint32]*mapping{})
	m.mu.Unlock()
	var errs []error
	for _, mp := range all {
		errs = append(errs, mp.add(dropped))
	}
	return errors.Join(errs...)
}
