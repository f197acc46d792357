package service

import (
	"context"
	"errors"
	"iter"
	"maps"
	"sync"

	"google.golang.org/grpc/status"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// eventLoop serializes the node's events. It owns the node's one lock, the table of open sessions, and the background
// goroutines. It has no goroutine of its own: an event runs on the goroutine that noticed it.
//
// Invariants:
//   - When an event releases the lock, no state machine has a pending effect.
//   - Every session to which an event has appended a frame is flushed at the end of that event.
//   - An event that begins after the node's lease has expired finds all links closed, so it sends nothing to a peer.
//   - No background goroutine starts after beginClose, so stopBackground waits for all of them.
//
// The methods need the lock, except those that take it and stopBackground.
type eventLoop struct {
	*shared

	// Node routes effects to the components through these functions.
	// applies the effects of the directory, the scheduler and the store until none is left
	applyEffects    func()
	lifecycleEffect func(e lifecycle.Effect) // applies one effect of the lifecycle machine

	stop       context.CancelFunc // cancels shared.ctx
	background sync.WaitGroup
	dismissed  chan struct{} // closed when Node.Close has told the drivers that the node shuts down

	mu          sync.Mutex // guards the fields below, the state machines, and the fields of all components
	eventTime   int64      // when the current event began, on the node's clock
	closed      bool
	cutOff      bool       // the lease is over, and the links were closed
	applying    bool       // applyLifecycleEffects is running
	dirty       []*session // the sessions that have frames to flush
	sessions    map[ownership.Session]*session
	nextSession ownership.Session
}

var errShutdown = errors.New("the node is shutting down")

// locked runs f as an event. It takes the lock, calls f, applies all effects, releases the lock, and flushes the frames
// that f caused.
func (el *eventLoop) locked(f func()) {
	el.beginEvent()
	f()
	el.applyEffects()
	dirty := el.takeDirty(nil)
	el.mu.Unlock()
	for _, d := range dirty {
		d.conn.TryFlush()
	}
}

// beginEvent takes the lock and sets the time of the event. It is for callers that cannot use locked.
func (el *eventLoop) beginEvent() {
	el.mu.Lock()
	el.eventTime = el.clock()
	if el.lease.isOverAt(el.eventTime) && !el.cutOff {
		el.cutOff = true
		for _, s := range el.sessions {
			if s.link != nil {
				s.conn.Fail(errLeaseOver)
			}
		}
	}
}

// awaitCloseIfLeaseIsOver is called without the lock, before the end of a session is handled. If the lease is over, the
// end of a link or of a worker is only a consequence of that. Handling it would retry work and report deaths, so it
// waits until the node closes.
func (el *eventLoop) awaitCloseIfLeaseIsOver(s *session) {
	if (s.link != nil || s.worker != nil) && leaseIsOver(el.shared) {
		<-el.dismissed
	}
}

// dismiss ends the waits of awaitCloseIfLeaseIsOver. It is called once, without the lock.
func (el *eventLoop) dismiss() { close(el.dismissed) }

// flushEvent applies all pending effects and flushes the sessions that have new frames. The caller keeps the lock.
func (el *eventLoop) flushEvent() {
	el.applyEffects()
	for _, d := range el.takeDirty(nil) {
		d.conn.TryFlush()
	}
}

// lock takes the lock for work that causes no effects and sends no frames.
func (el *eventLoop) lock() { el.mu.Lock() }

// unlock releases the lock after lock or beginEvent.
func (el *eventLoop) unlock() { el.mu.Unlock() }

// now returns the time of the current event, on the node's clock.
func (el *eventLoop) now() int64 { return el.eventTime }

// applyLifecycleEffects applies the effects of the lifecycle machine until none is left. Call it after giving the
// machine an event.
func (el *eventLoop) applyLifecycleEffects() {
	if el.applying {
		return // An effect has caused this event. The outer call applies the new effects, in order.
	}
	el.applying = true
	for e, ok := el.lifecycle.Next(); ok; e, ok = el.lifecycle.Next() {
		el.lifecycleEffect(e)
	}
	el.applying = false
}

// goBackground runs f on a new goroutine, for which Node.Close waits. If the node is closing, it does not run f and
// returns false.
func (el *eventLoop) goBackground(f func()) bool {
	if el.closed {
		return false
	}
	el.background.Go(f)
	return true
}

// closing reports whether Node.Close has been called.
func (el *eventLoop) closing() bool { return el.closed }

// beginClose marks the node as closing, and returns the open sessions. first is false if the node was closing already.
func (el *eventLoop) beginClose() (open []*session, first bool) {
	if el.closed {
		return nil, false
	}
	el.closed = true
	for _, s := range el.sessions {
		open = append(open, s)
	}
	return open, true
}

// stopBackground cancels the node's context and waits for all background goroutines. The caller must not hold the lock.
func (el *eventLoop) stopBackground() {
	el.stop()
	el.background.Wait()
}

// addSession numbers a session and enters it into the table of open sessions.
func (el *eventLoop) addSession(s *session) {
	el.nextSession++
	s.id = el.nextSession
	el.sessions[s.id] = s
}

// removeSession takes a closed session out of the table.
func (el *eventLoop) removeSession(s *session) { delete(el.sessions, s.id) }

// session returns the open session with that number, or nil.
func (el *eventLoop) session(number ownership.Session) *session { return el.sessions[number] }

// allSessions yields the open sessions in no particular order.
func (el *eventLoop) allSessions() iter.Seq2[ownership.Session, *session] {
	return maps.All(el.sessions)
}

// internalSession returns a session without a connection, through which the node itself submits tasks and holds
// objects. The session is not in the table. The caller must drop its holds.
func (el *eventLoop) internalSession(j *job) *session {
	el.nextSession++
	return &session{id: el.nextSession, job: j}
}

// send appends a frame to a session's buffer, and never blocks. It does nothing if s is nil.
// It reports no error, because the session's reader notices a failed connection.
func (el *eventLoop) send(s *session, kind mobulav1.FrameKind, m wire.Message) {
	if s == nil {
		return
	}
	if s.held != nil {
		s.held.add(kind, m)
		return
	}
	if err := s.conn.Send(kind, m); err != nil {
		if errors.Is(err, wire.ErrFrameTooLarge) {
			el.log.Error("frame dropped", "session", s.String(), "error", err)
		}
		return
	}
	el.markDirty(s)
}

// sendAndSignal is send for a worker that may be running user code. A Python worker does not read its socket while it
// runs a task, so it also gets a signal.
func (el *eventLoop) sendAndSignal(w *worker, kind mobulav1.FrameKind, m wire.Message) {
	p := w.process
	if w.session == nil || p == nil || w.language != mobulav1.Language_LANGUAGE_PYTHON {
		el.send(w.session, kind, m)
		return
	}
	if w.urgent.send(w.session.conn, p, kind, m) == nil { // The session's reader notices a failed connection.
		el.markDirty(w.session)
	}
}

// markDirty notes that a session has frames to flush.
func (el *eventLoop) markDirty(s *session) {
	if !s.dirty {
		s.dirty = true
		el.dirty = append(el.dirty, s)
	}
}

// takeDirty appends the sessions that have frames to flush to buf, and forgets them.
func (el *eventLoop) takeDirty(buf []*session) []*session {
	for _, s := range el.dirty {
		s.dirty = false
		buf = append(buf, s)
	}
	el.dirty = el.dirty[:0]
	return buf
}

// scan calls visit for each item under the node's lock. It releases the lock after every piece of items, so that a long
// list does not delay tasks, and calls between there unless that is nil. The items and all other state may change
// between two calls of visit.
func scan[T any](
	ctx context.Context, el *eventLoop, items iter.Seq[T], piece int, visit func(T), between func(),
) error {
	el.lock()
	defer el.unlock()
	i := 0
	for item := range items {
		if i++; i%piece == 0 {
			el.unlock()
			err := ctx.Err()
			if between != nil {
				between()
			}
			el.lock()
			if err != nil {
				return status.FromContextError(err).Err()
			}
		}
		visit(item)
	}
	return nil
}
