package session

import (
	"context"
	"errors"
	"runtime"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// nobodyReads is what a reader that will read no more says that it has read.
const nobodyReads = 1 << 63

// Stream is the reader's end of a streaming call. Object 0 of its task is its end; items are the objects from 1 on.
// When the last Stream is collected whose items are not all taken, the node hears that nobody reads them.
type Stream struct {
	*items

	loss *Loss // of the attempt that has made the call
}

// items are those of a stream that have come and were not taken. The session knows them, and not the Stream, until the
// stream has ended.
type items struct {
	end *Object

	// Guarded by the session's mu.
	came    []*Object
	taken   uint64
	waiters []*waiter
	closed  bool
}

// SubmitStream is Submit for a call whose results are a stream.
func (s *Session) SubmitStream(ctx context.Context, sub *Submission, b Blocker) (*Stream, error) {
	sub.Returns, sub.stream = 1, new(items)
	if _, err := s.Submit(ctx, sub, b); err != nil {
		return nil, err
	}
	st := &Stream{items: sub.stream, loss: sub.Loss}
	runtime.AddCleanup(st, func(i *items) { i.end.s.closeItems(i) }, st.items)
	return st, nil
}

// End returns the object that resolves when no more items come: to their number, or to the error that ended them.
func (st *Stream) End() *Object { return st.end }

// ErrStreamClosed means that a stream is read that was closed.
var ErrStreamClosed = errors.New("the stream has been read or closed: a stream can be read only once")

// Next waits for the next item and returns it; nil when there is none any more. A nil Blocker is allowed.
func (st *Stream) Next(ctx context.Context, b Blocker) (*Object, error) {
	defer runtime.KeepAlive(st)
	s := st.end.s
	for {
		s.mu.Lock()
		if len(st.came) > 0 {
			o := st.came[0]
			st.came[0], st.came = nil, st.came[1:]
			st.taken++
			if !st.end.Ready() { // else nobody waits to hear it
				s.consumedLocked(st.items, st.taken)
			}
			s.mu.Unlock()
			return o, nil
		}
		closed := st.closed
		if closed || st.end.Ready() {
			s.mu.Unlock()
			if closed {
				return nil, ErrStreamClosed
			}
			return nil, nil //nolint:nilnil // the end of the stream
		}
		w := &waiter{ch: make(chan struct{}), need: 1, on: Awaited{one: st.end}}
		st.waiters = addWaiter(st.waiters, w)
		st.end.addWaiterLocked(w)
		s.mu.Unlock()
		if err := s.wait(ctx, w, b); err != nil {
			return nil, err
		}
	}
}

// Close gives up the items that were not taken, and cancels the task if it still runs. The task of an
// attempt that has lost is not cancelled.
func (st *Stream) Close() {
	s := st.end.s
	ended := st.end.Ready()
	st.end.IgnoreError()
	s.closeItems(st.items)
	if !ended && !st.loss.Happened() {
		_ = s.Cancel(st.end, false, true) // it fails with the session, and the task ends with that
	}
}

// closeItems gives up what was not taken, and tells the node.
func (s *Session) closeItems(i *items) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i.closed {
		return
	}
	i.closed, i.came = true, nil // whose handles are collected
	i.tellLocked()
	if !i.end.Ready() {
		s.consumedLocked(i, nobodyReads)
	}
}

// consumedLocked tells the node how far a stream was read. A session that has ended has nobody to tell.
func (s *Session) consumedLocked(i *items, count uint64) {
	if s.conn.Send(mobulav1.FrameKind_FRAME_KIND_CONSUMED,
		&mobulav1.Consumed{ObjectId: i.end.id[:], Items: count}) == nil {
		s.conn.Kick()
	}
}

// itemLocked takes an item that the node has sent. Each comes once and in order, also when its task runs again.
func (s *Session) itemLocked(i *items, r *mobulav1.Result) {
	o := &s.newObjects(i.end.id.Task(), r.GetIndex(), 1)[0]
	s.completeLocked(o, r.GetValue(), s.storedLocked(o.id, r.GetValue()))
	if i.closed {
		return // nobody has the handle, so its hold goes when it is collected
	}
	i.came = append(i.came, o)
	i.tellLocked()
}

// tellLocked wakes who waits for an item.
func (i *items) tellLocked() {
	for _, w := range i.waiters {
		w.tell()
	}
	i.waiters = nil
}
