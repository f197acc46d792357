package kernel

import (
	"context"
	"errors"
	"iter"
	"maps"
	"sync"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// ErrShutdown is the error for sessions and work that stop because the node closes.
var ErrShutdown = errors.New("the node is shutting down")

// Loop serializes the node's events. It owns the node's one lock, the table of open sessions, and the background
// goroutines. It has no goroutine of its own: an event runs on the goroutine that noticed it.
//
// Invariants:
//   - When an event releases the lock, no state machine has a pending effect.
//   - Every session to which an event has appended a frame is flushed at the end of that event.
//   - An event that begins after the node's lease has expired finds all links closed, so it sends nothing to a peer.
//   - No background goroutine starts after BeginClose, so StopBackground waits for all of them.
//
// The methods need the lock, except those that take it and StopBackground.
type Loop struct {
	*Shared

	router Router

	stop       context.CancelFunc // cancels Shared.Ctx
	background sync.WaitGroup
	dismissed  chan struct{} // closed when the closing node has told its drivers that it shuts down

	mu          sync.Mutex // guards the fields below, the state machines, and the fields of all components
	eventTime   int64      // when the current event began, on the node's clock
	closed      bool
	cutOff      bool       // the lease is over, and the links were closed
	applying    bool       // ApplyLifecycleEffects is running
	dirty       []*Session // the sessions that have frames to flush
	sessions    map[ownership.Session]*Session
	nextSession ownership.Session
}

// Router passes the frames, the effects and the clean-up of a node to its components. Package service implements it,
// because only that package knows all of them. The methods need the lock, except for SessionEnded.
type Router interface {
	// Frames handles the frames of an inbox, up to the first one that fails or must wait.
	Frames(s *Session, in *Inbox) error
	// ApplyEffects applies the effects of the directory, the scheduler and the store until none is left.
	ApplyEffects()
	// LifecycleEffect applies one effect of the lifecycle machine.
	LifecycleEffect(e lifecycle.Effect)
	// SessionEnded drops what a closed session held.
	SessionEnded(s *Session, err error)
}

// Locked runs f as an event. It takes the lock, calls f, applies all effects, releases the lock, and flushes the frames
// that f caused.
func (lp *Loop) Locked(f func()) {
	lp.BeginEvent()
	f()
	lp.ApplyEffects()
	dirty := lp.TakeDirty(nil)
	lp.mu.Unlock()
	for _, d := range dirty {
		d.Conn.TryFlush()
	}
}

// BeginEvent takes the lock and sets the time of the event. It is for callers that cannot use Locked.
func (lp *Loop) BeginEvent() {
	lp.mu.Lock()
	lp.eventTime = lp.Clock()
	if lp.Lease.IsOverAt(lp.eventTime) && !lp.cutOff {
		lp.cutOff = true
		for _, s := range lp.sessions {
			if s.Link != nil {
				s.Conn.Fail(ErrLeaseOver)
			}
		}
	}
}

// AwaitCloseIfLeaseIsOver is called without the lock, before the end of a session is handled. If the lease is over, the
// end of a link or of a worker is only a consequence of that. Handling it would retry work and report deaths, so it
// waits until the node closes.
func (lp *Loop) AwaitCloseIfLeaseIsOver(s *Session) {
	if (s.Link != nil || s.Worker != nil) && LeaseIsOver(lp.Shared) {
		<-lp.dismissed
	}
}

// Dismiss ends the waits of AwaitCloseIfLeaseIsOver. It is called once, without the lock.
func (lp *Loop) Dismiss() { close(lp.dismissed) }

// FlushEvent applies all pending effects and flushes the sessions that have new frames. The caller keeps the lock.
func (lp *Loop) FlushEvent() {
	lp.ApplyEffects()
	for _, d := range lp.TakeDirty(nil) {
		d.Conn.TryFlush()
	}
}

// Lock takes the lock for work that causes no effects and sends no frames.
func (lp *Loop) Lock() { lp.mu.Lock() }

// Unlock releases the lock after Lock or BeginEvent.
func (lp *Loop) Unlock() { lp.mu.Unlock() }

// Now returns the time of the current event, on the node's clock.
func (lp *Loop) Now() int64 { return lp.eventTime }

// ApplyEffects applies the effects of the directory, the scheduler and the store until none is left.
func (lp *Loop) ApplyEffects() { lp.router.ApplyEffects() }

// ApplyLifecycleEffects applies the effects of the lifecycle machine until none is left. Call it after giving the
// machine an event.
func (lp *Loop) ApplyLifecycleEffects() {
	if lp.applying {
		return // An effect has caused this event. The outer call applies the new effects, in order.
	}
	lp.applying = true
	for e, ok := lp.Lifecycle.Next(); ok; e, ok = lp.Lifecycle.Next() {
		lp.router.LifecycleEffect(e)
	}
	lp.applying = false
}

// GoBackground runs f on a new goroutine, for which StopBackground waits. If the node is closing, it does not run f
// and returns false.
func (lp *Loop) GoBackground(f func()) bool {
	if lp.closed {
		return false
	}
	lp.background.Go(f)
	return true
}

// Closing reports whether BeginClose has been called.
func (lp *Loop) Closing() bool { return lp.closed }

// BeginClose marks the node as closing, and returns the open sessions. first is false if the node was closing already.
func (lp *Loop) BeginClose() (open []*Session, first bool) {
	if lp.closed {
		return nil, false
	}
	lp.closed = true
	for _, s := range lp.sessions {
		open = append(open, s)
	}
	return open, true
}

// StopBackground cancels the node's context and waits for all background goroutines. The caller must not hold the lock.
func (lp *Loop) StopBackground() {
	lp.stop()
	lp.background.Wait()
}

// AddSession numbers a session and enters it into the table of open sessions.
func (lp *Loop) AddSession(s *Session) {
	lp.nextSession++
	s.ID = lp.nextSession
	lp.sessions[s.ID] = s
}

// RemoveSession takes a closed session out of the table.
func (lp *Loop) RemoveSession(s *Session) { delete(lp.sessions, s.ID) }

// Session returns the open session with that number, or nil.
func (lp *Loop) Session(number ownership.Session) *Session { return lp.sessions[number] }

// AllSessions yields the open sessions in no particular order.
func (lp *Loop) AllSessions() iter.Seq2[ownership.Session, *Session] {
	return maps.All(lp.sessions)
}

// InternalSession returns a session without a connection, through which the node itself submits tasks and holds
// objects. The session is not in the table. The caller must drop its holds.
func (lp *Loop) InternalSession(j *Job) *Session {
	lp.nextSession++
	return &Session{ID: lp.nextSession, Job: j}
}

// Send appends a frame to a session's buffer, and never blocks. It does nothing if s is nil.
// It reports no error, because the session's reader notices a failed connection.
func (lp *Loop) Send(s *Session, kind mobulav1.FrameKind, m wire.Message) {
	if s == nil {
		return
	}
	if s.Held != nil {
		s.Held.add(kind, m)
		return
	}
	if err := s.Conn.Send(kind, m); err != nil {
		if errors.Is(err, wire.ErrFrameTooLarge) {
			lp.Log.Error("frame dropped", "session", s.String(), "error", err)
		}
		return
	}
	lp.MarkDirty(s)
}

// SendAndSignal is Send for a worker that may be running user code. A Python worker does not read its socket while it
// runs a task, so it also gets a signal.
func (lp *Loop) SendAndSignal(w *Worker, kind mobulav1.FrameKind, m wire.Message) {
	p := w.Process
	if w.Session == nil || p == nil || w.Language != mobulav1.Language_LANGUAGE_PYTHON {
		lp.Send(w.Session, kind, m)
		return
	}
	if w.Urgent.Send(w.Session.Conn, p, kind, m) == nil { // The session's reader notices a failed connection.
		lp.MarkDirty(w.Session)
	}
}

// MarkDirty notes that a session has frames to flush.
func (lp *Loop) MarkDirty(s *Session) {
	if !s.dirty {
		s.dirty = true
		lp.dirty = append(lp.dirty, s)
	}
}

// TakeDirty appends the sessions that have frames to flush to buf, and forgets them.
func (lp *Loop) TakeDirty(buf []*Session) []*Session {
	for _, s := range lp.dirty {
		s.dirty = false
		buf = append(buf, s)
	}
	lp.dirty = lp.dirty[:0]
	return buf
}
