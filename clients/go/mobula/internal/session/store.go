package session

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"sync/atomic"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/cause"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/segment"
	"github.com/mobula-dev/mobula/internal/wire"
)

// store is the process's part of the node's object store. It writes to its own segments and reads the segments of all
// processes. It is the writer's Granter: requests go to the node as frames, and answers come back through frameLocked.
type store struct {
	s      *Session
	writer *segment.Writer
	mapper *segment.Mapper

	// Guarded by the session's mu.
	requests map[uint64]chan grant
	nextID   uint64

	pace  uint64 // bytes of stored values that trigger a garbage collection; 0 until memory has been short
	since uint64 // bytes received since the last collection

	places map[id.Object]*place
	known  atomic.Int64 // len(places), readable without the lock

	collecting   atomic.Bool
	collectAfter atomic.Int64 // Unix nanoseconds; until then, garbage is collected only when the node asks
}

// grant is the node's answer to a request for room.
type grant struct {
	*mobulav1.Grant
	file *os.File // the segment, if it is on disk
}

func (st *store) init(s *Session) {
	st.s = s
	st.requests, st.places = make(map[uint64]chan grant), make(map[id.Object]*place)
	st.mapper = segment.NewMapper()
	st.writer = segment.NewWriter(segment.WriterConfig{}, st)
}

// close releases everything after the session has closed. A failure has no consequence: the process just keeps its
// mappings.
func (st *store) close() {
	st.s.arguments.reading.Wait()
	_ = st.writer.Close()
	_ = st.mapper.Close()
}

// failLocked wakes the goroutines that wait for a grant.
func (st *store) failLocked() {
	for id, ch := range st.requests {
		delete(st.requests, id)
		ch <- grant{Grant: &mobulav1.Grant{Id: id, Error: st.s.lostError()}}
	}
}

// grantGrace is how long a request for room still waits after its deadline. The node knows the deadline, and its answer
// says what fills the store. On a busy machine that answer can be late by several hundred milliseconds.
const grantGrace = time.Second

// GrantError is the node's refusal of room in the object store.
type GrantError struct {
	Value *mobulav1.ErrorValue
	// Cause is the error of the caller's context if that stopped the wait, and nil otherwise.
	Cause error
}

// Error implements error.
func (e *GrantError) Error() string { return e.Value.GetMessage() }

// Unwrap returns the cause.
func (e *GrantError) Unwrap() error { return e.Cause }

// Grant implements segment.Granter.
func (st *store) Grant(ctx context.Context, size uint64) (segment.Grant, error) {
	s := st.s
	ch := make(chan grant, 1)
	m := &mobulav1.GrantRequest{Bytes: size, TakesFile: true}
	if deadline, ok := ctx.Deadline(); ok {
		m.TimeoutNs = max(1, int64(time.Until(deadline)))
	}
	s.mu.Lock()
	if s.err != nil {
		s.mu.Unlock()
		return segment.Grant{}, &LostError{Value: s.lostError()}
	}
	st.nextID++
	m.Id = st.nextID
	st.requests[m.Id] = ch
	err := s.sendLocked(mobulav1.FrameKind_FRAME_KIND_GRANT_REQUEST, m)
	s.mu.Unlock()
	if err != nil {
		return segment.Grant{}, err
	}
	if err := s.conn.Flush(); err != nil {
		<-s.done // the reading goroutine answers every request
	}
	select {
	case g := <-ch:
		return granted(ctx, g)
	case <-ctx.Done():
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		select {
		case g := <-ch:
			return granted(ctx, g)
		case <-time.After(grantGrace):
		}
	}
	st.withdraw(m.Id, ch)
	return segment.Grant{}, cause.Of(ctx)
}

func granted(ctx context.Context, g grant) (segment.Grant, error) {
	if g.GetError() == nil {
		return segment.Grant{Segment: g.GetSegment(), Length: g.GetBytes(), File: g.file}, nil
	}
	if deadline, ok := ctx.Deadline(); ok && !time.Now().Before(deadline) {
		<-ctx.Done() // this returns soon: the node's clock was ahead of the context's timer
	}
	return segment.Grant{}, &GrantError{Value: g.GetError(), Cause: cause.Of(ctx)}
}

// withdraw cancels a request. If the node has granted it meanwhile, the grant is returned.
func (st *store) withdraw(id uint64, ch chan grant) {
	s := st.s
	s.mu.Lock()
	_, open := st.requests[id]
	delete(st.requests, id)
	if open {
		// fails only with the session
		_ = s.conn.Send(mobulav1.FrameKind_FRAME_KIND_GRANT_REQUEST, &mobulav1.GrantRequest{Id: id, Withdraw: true})
	}
	s.mu.Unlock()
	s.conn.Kick()
	select {
	case g := <-ch:
		st.giveBackUnused(g)
	default:
	}
}

// giveBackUnused returns the segment of a request that was withdrawn.
func (st *store) giveBackUnused(g grant) {
	if g.file != nil {
		_ = g.file.Close() // Nothing was written.
	}
	if g.GetError() == nil {
		st.GiveBack(g.GetSegment())
	}
}

// Announce implements segment.Granter.
func (st *store) Announce(g segment.Grant, f *os.File) error {
	f, err := wire.Dup(f)
	if err != nil {
		return err
	}
	return st.s.conn.SendFile(mobulav1.FrameKind_FRAME_KIND_SEGMENT,
		&mobulav1.Segment{Segment: g.Segment, Size: g.Length}, f)
}

// GiveBack implements segment.Granter.
func (st *store) GiveBack(id uint32) {
	if st.s.conn.Send(mobulav1.FrameKind_FRAME_KIND_SEGMENT_GONE, &mobulav1.SegmentGone{Segment: id}) == nil {
		st.s.conn.Kick()
	}
}

// frameLocked handles the frames of the object store.
func (st *store) frameLocked(kind mobulav1.FrameKind, payload []byte) error {
	switch kind {
	case mobulav1.FrameKind_FRAME_KIND_GRANT:
		g := grant{Grant: new(mobulav1.Grant)}
		err := g.UnmarshalVT(payload)
		if err == nil && g.GetFile() {
			g.file, err = st.s.conn.TakeFile()
		}
		if err != nil {
			return err
		}
		if ch := st.requests[g.GetId()]; ch != nil {
			delete(st.requests, g.GetId())
			ch <- g
		} else {
			st.giveBackUnused(g)
		}
		return nil
	case mobulav1.FrameKind_FRAME_KIND_SEGMENT:
		var m mobulav1.Segment
		if err := m.UnmarshalVT(payload); err != nil {
			return err
		}
		f, err := st.s.conn.TakeFile()
		if err != nil {
			return err
		}
		if m.GetFile() {
			return st.mapper.AddFile(m.GetSegment(), f, m.GetSize())
		}
		return st.mapper.Add(m.GetSegment(), f, m.GetSize())
	case mobulav1.FrameKind_FRAME_KIND_FREED:
		var m mobulav1.Freed
		if err := m.UnmarshalVT(payload); err != nil {
			return err
		}
		for _, b := range m.GetBlocks() {
			if st.s.arguments.freedLocked(blockOf(b)) {
				continue
			}
			if err := st.writer.Free(blockOf(b)); err != nil {
				return err
			}
		}
		if m.GetGiveBack() {
			_, err := st.writer.Trim(0)
			return err
		}
		return nil
	case mobulav1.FrameKind_FRAME_KIND_SEGMENT_GONE:
		var m mobulav1.SegmentGone
		if err := m.UnmarshalVT(payload); err != nil {
			return err
		}
		return st.mapper.Drop(m.GetSegment())
	case mobulav1.FrameKind_FRAME_KIND_COLLECT:
		var m mobulav1.Collect
		if err := m.UnmarshalVT(payload); err != nil {
			return err
		}
		if m.GetHeldBytes() > 0 {
			st.pace, st.since = max(paceMin, m.GetHeldBytes()/paceParts), 0
		} else if time.Now().UnixNano() < st.collectAfter.Load() {
			return nil // Memory is not short: the node looks for dropped actors, and it will ask again.
		}
		st.collect()
		return nil
	default:
		return fmt.Errorf("object store does not know frame %v", kind)
	}
}

const (
	// paceParts divides the bytes that a client held when memory was short. The client collects garbage unasked each
	// time it has received one such part.
	paceParts = 4
	// paceMin is the smallest such part.
	paceMin = 8 << 20
	// collectRest is the minimum pause after a collection, as a multiple of the collection's duration. It limits the
	// time spent on collections.
	collectRest = 10
)

// cameLocked counts a stored value that has arrived. If memory has been short before, the client collects garbage
// whenever enough has arrived to make another shortage likely. A shortage would make other processes wait too.
func (st *store) cameLocked(size uint64) {
	if st.pace == 0 {
		return
	}
	if st.since += size; st.since >= st.pace && time.Now().UnixNano() >= st.collectAfter.Load() {
		st.since = 0
		st.collect()
	}
}

// collect runs the garbage collector, because unreachable handles may keep memory that the node needs. Only one
// collection runs at a time.
func (st *store) collect() {
	if st.collecting.Swap(true) {
		return
	}
	go func() { // exits when the collection is done
		defer st.collecting.Store(false)
		begin := time.Now()
		defer func() { st.collectAfter.Store(time.Now().Add(collectRest * time.Since(begin)).UnixNano()) }()
		st.forgetUnread()
		runtime.GC() // finds the handles
		runtime.GC() // finds the handles that the cleanups of the first run have dropped
		st.s.releases.flush()
		if _, err := st.writer.Trim(0); err != nil && st.s.Err() == nil {
			st.s.conn.Fail(fmt.Errorf("give back memory: %w", err))
		}
	}()
}

func blockOf(b *mobulav1.Block) segment.Block {
	return segment.Block{Segment: b.GetSegment(), Offset: b.GetOffset(), Size: b.GetSize()}
}

// grantBlockDelay is how long a task keeps its CPU while it waits for room. The node usually has room, and answers
// sooner.
const grantBlockDelay = time.Millisecond

// releaseCPULater notifies the blocker if a wait lasts longer than grantBlockDelay. The caller calls over when the wait
// is over. A nil Blocker is allowed.
func (s *Session) releaseCPULater(b Blocker) (over func()) {
	if b == nil {
		return func() {}
	}
	told := make(chan struct{})
	t := time.AfterFunc(grantBlockDelay, func() {
		b.Block(nil)
		s.conn.Kick()
		close(told)
	})
	return func() {
		if !t.Stop() {
			<-told
			b.Unblock(nil)
		}
	}
}

// Store writes an object of size bytes into shared memory and returns its block. It waits for room until ctx is done.
func (s *Session) Store(
	ctx context.Context, size int, write func(dst []byte) error, b Blocker,
) (*mobulav1.Block, error) {
	w := s.store.writer
	block, dst, err := w.Alloc(uint64(size))
	if _, full := errors.AsType[*segment.NeedGrantError](err); full {
		over := s.releaseCPULater(b)
		block, dst, err = w.Acquire(ctx, uint64(size))
		over()
	}
	if err != nil {
		return nil, s.ended(err)
	}
	if err := write(dst); err != nil {
		return nil, errors.Join(err, w.Free(block))
	}
	if err := w.Seal(block); err != nil {
		return nil, err
	}
	return &mobulav1.Block{Segment: block.Segment, Offset: block.Offset, Size: block.Size}, nil
}

// Discard frees the block of an object that Store has written and that was never sent to the node.
func (s *Session) Discard(b *mobulav1.Block) error {
	if s.remote != nil { // An uploaded value has a segment of its own.
		s.store.GiveBack(b.GetSegment())
		return nil
	}
	s.mu.Lock()
	s.arguments.freedLocked(blockOf(b)) // No call has offered the value, so nothing reads it.
	s.mu.Unlock()
	return s.store.writer.Free(blockOf(b))
}

// Mapped returns a view of a stored object; the caller releases it when no slice of it is used any more.
func (s *Session) Mapped(b *mobulav1.Block) (segment.View, error) {
	v, err := s.store.mapper.View(blockOf(b))
	return v, s.ended(err)
}

// Lend maps a stored object at an address that is never reused for another object; see segment.Loan.
func (s *Session) Lend(b *mobulav1.Block) (*segment.Loan, error) {
	l, err := s.store.mapper.Lend(blockOf(b))
	return l, s.ended(err)
}

// Lent reports whether an address was ever part of a loan.
func (s *Session) Lent(address uintptr) bool { return s.store.mapper.Lent(address) }

// ended replaces an error that the closing of the session caused with the session's own error.
func (s *Session) ended(err error) error {
	if err == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.endedLocked(err)
}

func (s *Session) endedLocked(err error) error {
	if s.err == nil && s.conn.Err() == nil {
		return err
	}
	return &LostError{Value: s.lostError()}
}
