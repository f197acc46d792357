package segment

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"
)

// Defaults of WriterConfig.
const (
	// DefaultKeepWarmBytes lets two objects of a gigabyte alternate without ever touching a fresh page.
	DefaultKeepWarmBytes = 2 << 30
	// DefaultIdleAfter is longer than a typical pause between two steps of a program, but releases unused memory soon.
	DefaultIdleAfter = 30 * time.Second
	// DefaultPrefaultFrom is the smallest object size for which pre-faulting pays off.
	DefaultPrefaultFrom = 1 << 20
)

// Grant is the node manager's permission to create one segment.
type Grant struct {
	// Segment is the id of the new segment.
	Segment uint32
	// Length is the length of the new segment, in bytes.
	Length uint64
	// File is set if the store has no memory, and the node has created the segment on disk. Such a segment is not
	// announced. AddSegment takes the descriptor over.
	File *os.File
}

// Granter is the Writer's interface to the node manager. Its methods may be called concurrently, by the goroutines that
// call the Writer and by the Writer's idle timer. No lock is held during a call.
type Granter interface {
	// Grant asks for a segment with room for an object of size bytes, and waits for it. If ctx ends first, the request
	// is cancelled. A grant that arrives after the cancellation must be given back.
	Grant(ctx context.Context, size uint64) (Grant, error)
	// Announce passes the segment's descriptor to the node, before any later message. The Writer owns the descriptor
	// and may close it after the call. An implementation that sends it later must duplicate it.
	Announce(g Grant, f *os.File) error
	// GiveBack tells the node that the segment will not be used again. It must not call the Writer.
	GiveBack(segment uint32)
}

// WriterConfig has the settings of a Writer. The zero value means the defaults.
type WriterConfig struct {
	// Name is the start of the segments' names in /proc; "mobula" if empty.
	Name string
	// KeepWarmBytes limits the total length of empty segments. Above the limit, the segment that has been empty longest
	// is given back. A negative value keeps no empty segments.
	KeepWarmBytes int64
	// IdleAfter is the time after which an empty segment is given back. That can take up to twice as long.
	IdleAfter time.Duration
	// PrefaultFrom is the size of the smallest object that starts pre-faulting. A negative value disables pre-faulting.
	PrefaultFrom int64
}

func (c WriterConfig) withDefaults() WriterConfig {
	if c.Name == "" {
		c.Name = "mobula"
	}
	if c.KeepWarmBytes == 0 {
		c.KeepWarmBytes = DefaultKeepWarmBytes
	}
	if c.IdleAfter <= 0 {
		c.IdleAfter = DefaultIdleAfter
	}
	if c.PrefaultFrom == 0 {
		c.PrefaultFrom = DefaultPrefaultFrom
	}
	return c
}

// NeedGrantError means that no segment has room, so the node must grant one first. Writer.Acquire requests the grant
// itself.
type NeedGrantError struct {
	// Bytes is the size of the object.
	Bytes uint64
}

// Error implements error.
func (e *NeedGrantError) Error() string {
	return fmt.Sprintf("no segment has room for an object of %d bytes", e.Bytes)
}

// ErrNotAllocated means that a block is not one that the Writer handed out, or was freed before.
var ErrNotAllocated = errors.New("block is not allocated")

// Writer allocates objects in the segments of this process. All methods may be called from any goroutine.
//
// An object is first allocated, and the caller fills its buffer. It is then sealed, which ends the writing, and finally
// freed.
//
// Small objects share segments. If an object is longer than half of the segment that was granted for it, that segment
// only ever holds one object at a time. An empty segment stays mapped and keeps its pages for the next object, within
// the limits of KeepWarmBytes and IdleAfter.
type Writer struct {
	cfg     WriterConfig
	granter Granter
	create  func(name string, length uint64) (*Segment, error) // Create, unless a test replaces it

	mu         sync.Mutex
	arenas     []*arena            // oldest first; guarded by mu
	byID       map[uint32]*arena   // guarded by mu
	waiters    []*waiter           // oldest first; guarded by mu
	asking     bool                // a waiter asks for a segment that small objects share; guarded by mu
	emptyBytes uint64              // length of the empty segments; guarded by mu
	idle       *time.Timer         // runs while there are empty segments; guarded by mu
	ahead      *arena              // being pre-faulted; guarded by mu
	closed     bool                // guarded by mu
	background sync.WaitGroup      // counts the pre-faulting goroutine and the idle timer; Add is guarded by mu
	closing    map[*arena]struct{} // segments whose buffers were still being filled at Close; guarded by mu
}

// arena is a segment with its allocations. All fields except segment are guarded by Writer.mu.
type arena struct {
	id         uint32
	segment    *Segment
	space      *extents // nil for a segment with one large object
	solo       uint64   // size of that object, 0 when the segment is empty
	soloState  state
	objects    int
	filling    int // the number of objects that are not sealed yet
	emptySince time.Time
}

// NewWriter returns a Writer without segments.
func NewWriter(cfg WriterConfig, g Granter) *Writer {
	return &Writer{
		cfg:     cfg.withDefaults(),
		granter: g,
		create:  Create,
		byID:    make(map[uint32]*arena),
		closing: make(map[*arena]struct{}),
	}
}

// Alloc allocates an object of size bytes in an existing segment. It returns the object's block and its memory, whose
// content is arbitrary. If there is no room, the error is a *NeedGrantError.
func (w *Writer) Alloc(size uint64) (Block, []byte, error) { return w.backAll(w.reserve(size)) }

// reserve places an object like Alloc, but allocates no memory for it.
func (w *Writer) reserve(size uint64) (*arena, Block, error) {
	if err := checkSize(size); err != nil {
		return nil, Block{}, err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		return nil, Block{}, ErrClosed
	}
	a, b, ok := w.place(size)
	if !ok {
		return nil, Block{}, &NeedGrantError{Bytes: size}
	}
	return a, b, nil
}

func checkSize(size uint64) error {
	if size == 0 || size > LengthMax {
		return fmt.Errorf("allocate object of %d bytes: not between 1 and %d", size, uint64(LengthMax))
	}
	return nil
}

// backAll allocates memory for a block that was just placed, and returns the block with its buffer. err is the error of
// placing it.
func (w *Writer) backAll(a *arena, b Block, err error) (Block, []byte, error) {
	if err != nil {
		return Block{}, nil, err
	}
	if err := a.segment.Back(b.End()); err != nil {
		err = errors.Join(fmt.Errorf("allocate object of %d bytes: %w", b.Size, err), w.Free(b))
		_, trimErr := w.Trim(0) // Release the memory that was backed, or the machine would stay full.
		return Block{}, nil, errors.Join(err, trimErr)
	}
	w.prefault(a, b.Size)
	return b, a.segment.bytes(b.Offset, b.Size), nil
}

// place finds space for an object. It prefers freed space in any segment to space that was never used. It tries the
// oldest segments first, so that newer segments can become empty. mu is held.
func (w *Writer) place(size uint64) (*arena, Block, bool) {
	pages := uint32(RoundUp(size) / PageBytes)
	var solo *arena
	for _, a := range w.arenas {
		if a.space == nil {
			if a.suits(size) && (solo == nil || a.segment.Len() < solo.segment.Len()) {
				solo = a
			}
		} else if a.fits(size) {
			if page, ok := a.space.reuse(pages); ok {
				return a, w.recordAllocation(a, page, size), true
			}
		}
	}
	if solo != nil {
		solo.solo, solo.soloState = size, filling
		return solo, w.recordAllocation(solo, 0, size), true
	}
	for _, a := range w.arenas {
		if a.space != nil && a.fits(size) {
			if page, ok := a.space.extend(pages); ok {
				return a, w.recordAllocation(a, page, size), true
			}
		}
	}
	return nil, Block{}, false
}

// fits reports whether an object of this size is small enough for a shared segment.
func (a *arena) fits(size uint64) bool { return size <= a.segment.Len()/2 }

// suits reports whether a single-object segment is empty, and an object of this size would fit and fill more than half
// of it.
func (a *arena) suits(size uint64) bool {
	return a.solo == 0 && size <= a.segment.Len() && size > a.segment.Len()/2
}

func (w *Writer) recordAllocation(a *arena, page uint32, size uint64) Block {
	if a.objects == 0 {
		w.emptyBytes -= a.segment.Len()
	}
	a.objects++
	a.filling++
	return Block{Segment: a.id, Offset: uint64(page) * PageBytes, Size: size}
}

// AddSegment creates the segment that the node granted for an object of size bytes, announces it, and serves waiters
// from it. If the segment cannot be created, the grant is given back.
func (w *Writer) AddSegment(g Grant, size uint64) error {
	var s *Segment
	var err error
	if g.File != nil {
		s, err = openFile(g.File, g.Length)
	} else {
		s, err = w.create(fmt.Sprintf("%s-%d", w.cfg.Name, g.Segment), g.Length)
	}
	if err != nil {
		w.granter.GiveBack(g.Segment)
		return err
	}
	if g.File == nil {
		if err := w.granter.Announce(g, s.File()); err != nil {
			return errors.Join(fmt.Errorf("announce segment %d: %w", g.Segment, err), s.Close())
		}
	}
	a := &arena{id: g.Segment, segment: s, emptySince: time.Now()}
	if size <= s.Len()/2 {
		a.space = newExtents(s.Len())
	}
	w.mu.Lock()
	if w.closed {
		w.mu.Unlock()
		return errors.Join(ErrClosed, s.Close())
	}
	w.arenas = append(w.arenas, a)
	w.byID[a.id] = a
	w.emptyBytes += s.Len()
	woken := w.serve()
	w.armIdle()
	w.mu.Unlock()
	wake(woken)
	return nil
}

// Seal marks an object as complete. Its memory must not be written afterwards.
func (w *Writer) Seal(b Block) error {
	w.mu.Lock()
	a := w.arenaOf(b)
	ok := a != nil && a.sealBlock(b)
	if ok {
		a.filling--
	}
	last := ok && w.lastOfClosing(a)
	w.mu.Unlock()
	switch {
	case !ok:
		return fmt.Errorf("seal block %v: %w", b, ErrNotAllocated)
	case last:
		return a.segment.Close()
	}
	return nil
}

func (a *arena) sealBlock(b Block) bool {
	page, pages, ok := b.pages()
	switch {
	case !ok:
		return false
	case a.space != nil:
		return a.space.sealAt(page, pages)
	case page != 0 || a.solo != b.Size || a.soloState != filling:
		return false
	}
	a.soloState = sealed
	return true
}

// pages returns the block's place in pages.
func (b Block) pages() (first, n uint32, ok bool) {
	if b.Size == 0 || b.Size > LengthMax || b.Offset > LengthMax || b.Offset%PageBytes != 0 {
		return 0, 0, false
	}
	return uint32(b.Offset / PageBytes), uint32(RoundUp(b.Size) / PageBytes), true
}

// Free releases an object's space for reuse. Call it when the node reports that the object is freed, or to abandon an
// unsealed object that is no longer being written. Free may give empty segments back to the Granter.
func (w *Writer) Free(b Block) error {
	w.mu.Lock()
	a := w.arenaOf(b)
	was := free
	if a != nil {
		was = a.freeBlock(b)
	}
	if was == free {
		closed := w.closed
		w.mu.Unlock()
		if closed {
			return nil // nothing is left to free
		}
		return fmt.Errorf("free block %v: %w", b, ErrNotAllocated)
	}
	if was == filling {
		a.filling--
	}
	a.objects--
	if w.closed {
		last := w.lastOfClosing(a)
		w.mu.Unlock()
		if last {
			return a.segment.Close()
		}
		return nil
	}
	if a.objects == 0 {
		w.emptyBytes += a.segment.Len()
		a.emptySince = time.Now()
	}
	woken := w.serve()
	gone := w.takeEmpty(uint64(max(w.cfg.KeepWarmBytes, 0)), time.Time{})
	w.armIdle()
	w.mu.Unlock()
	wake(woken)
	_, err := w.giveBack(gone)
	return err
}

func (a *arena) freeBlock(b Block) state {
	page, pages, ok := b.pages()
	switch {
	case !ok:
		return free
	case a.space != nil:
		return a.space.release(page, pages)
	case page != 0 || a.solo == 0 || a.solo != b.Size:
		return free
	}
	was := a.soloState
	a.solo, a.soloState = 0, free
	return was
}

// arenaOf returns the arena of a block, also after Close. mu is held.
func (w *Writer) arenaOf(b Block) *arena { return w.byID[b.Segment] }

// Segments returns the number of the Writer's segments, their total length, and the total length of the empty ones. The
// lengths are in bytes.
func (w *Writer) Segments() (n int, length, empty uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, a := range w.arenas {
		length += a.segment.Len()
	}
	return len(w.arenas), length, w.emptyBytes
}

// Close closes the Writer and unmaps its segments. Waiting calls get ErrClosed. A segment with buffers that are still
// being filled is unmapped when the last of them is sealed or freed. The Granter is not notified, because its session
// is over. Close returns the joined errors of all segments.
func (w *Writer) Close() error {
	w.mu.Lock()
	if w.closed {
		w.mu.Unlock()
		w.background.Wait()
		return nil
	}
	w.closed = true
	if w.idle != nil && w.idle.Stop() {
		w.background.Done()
	}
	w.idle = nil
	woken := w.waiters
	w.waiters = nil
	for _, wt := range woken {
		wt.reply = reply{err: ErrClosed}
	}
	var unused []*arena
	for _, a := range w.arenas {
		if a.filling > 0 {
			w.closing[a] = struct{}{}
		} else {
			unused = append(unused, a)
			delete(w.byID, a.id)
		}
	}
	w.arenas, w.emptyBytes = nil, 0
	w.mu.Unlock()
	wake(woken)
	w.background.Wait()
	var errs []error
	for _, a := range unused {
		errs = append(errs, a.segment.Close())
	}
	return errors.Join(errs...)
}

// lastOfClosing reports whether a segment that outlived Close has no unsealed objects left. If so, it removes the
// segment, so it returns true only once. mu is held.
func (w *Writer) lastOfClosing(a *arena) bool {
	if _, ok := w.closing[a]; !ok || a.filling > 0 {
		return false
	}
	delete(w.closing, a)
	delete(w.byID, a.id)
	return true
}

// remove takes a segment out of the Writer. mu is held.
func (w *Writer) remove(a *arena) {
	w.arenas = slices.DeleteFunc(w.arenas, func(b *arena) bool { return a == b })
	delete(w.byID, a.id)
	w.emptyBytes -= a.segment.Len()
}
