package service

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

const (
	// backlogMax is how many bytes may wait for a session before the node postpones the inline values that it can send
	// later. It is an eighth of wire.DefaultOutMax, which leaves room for pushed results (64 MiB) and for the inline
	// arguments of 1,024 calls (100 MiB).
	backlogMax = 32 << 20 // limits.md: driverBacklog
	// postponedMax is how many answers of a session are postponed. Further answers are sent at once, so
	// wire.DefaultOutMax limits them.
	postponedMax = 1 << 24
	// loadCountMax and loadBytesMax limit the answers whose spilled values are read in one step.
	loadCountMax, loadBytesMax = 1024, 4 << 20
)

// answerPacer sends the answers to Get, and the results of forwarded tasks, no faster than their session reads them.
// One Get may ask for more inline values than a connection can buffer, and an actor may return them faster than a
// network carries them.
//
// Invariants:
//   - The results of an actor's calls, and those of a stream, keep their order.
//   - The object of a postponed answer is retained until the answer is sent or the session closes.
//   - While a session has postponed answers, an event is due that calls resume: a write, a read from disk, a commit, or
//     a Credit frame.
type answerPacer struct {
	*shared
	loop     *eventLoop
	overflow *overflowStore

	send func(s *session, e ownership.Effect) // sends an answer now

	declines []queuedDecline // empty between events
}

// queuedDecline is a result of a declined call that has not been sent to its peer.
type queuedDecline struct {
	to     *session
	result *mobulav1.Result
}

// postponedAnswers are the answers that a session has not been sent, oldest first.
type postponedAnswers struct {
	queue      []postponedAnswer
	awaitWrite bool // a goroutine waits until the connection has written its frames
	loading    bool // a goroutine reads the spilled values of the first answers
}

// postponedAnswer is the outcome of an object, or a frame that must follow the outcomes before it.
type postponedAnswer struct {
	object   *ownership.Object // nil for a frame
	sequence uint64            // the forwarded task of which the object is a result; 0 for an answer to Get
	kind     mobulav1.FrameKind
	frame    wire.Message
}

// postpone queues the delivery of an outcome if the session is behind or the value is on disk, and reports whether it
// did.
func (ap *answerPacer) postpone(s *session, e ownership.Effect) bool {
	o, waiting := e.Object, len(s.postponed.queue)
	v := o.Value()
	if v == nil || e.ReadyOnly || e.Sequence == 0 && v.Stored || e.Sequence != 0 && s.link == nil {
		return false
	}
	if !o.Live() || waiting >= postponedMax || waiting == 0 && !ap.overflow.onDisk(v) && !ap.mustWait(s) ||
		e.Sequence != 0 && skipsQueue(o) {
		return false
	}
	ap.dir.Retain(o)
	s.postponed.queue = append(s.postponed.queue, postponedAnswer{object: o, sequence: e.Sequence})
	if waiting == 0 && ap.overflow.onDisk(v) {
		ap.load(s)
	}
	return true
}

// skipsQueue reports whether the result of a forwarded task is sent at once. That holds for the error of a declined
// task, which must be freed before a ref finds it. It also holds for the outcome of a constructor, which is small and
// may decline its actor.
func skipsQueue(o *ownership.Object) bool {
	t, ok := o.Producer.(*task)
	if !ok || t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD {
		return false
	}
	return t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR ||
		o.Value().Failed && declines(errorvalue.Decode(o.Value().Encoded))
}

// sendInOrder sends a frame after the session's postponed answers. The caller must not reuse the message.
func (ap *answerPacer) sendInOrder(s *session, kind mobulav1.FrameKind, m wire.Message) {
	if s == nil || len(s.postponed.queue) == 0 {
		ap.loop.send(s, kind, m)
		return
	}
	s.postponed.queue = append(s.postponed.queue, postponedAnswer{kind: kind, frame: m})
}

// queueDecline delays a result of a declined call until the end of the event. The peer forgets the call at its first
// result, so it must already have the call's items and this node's holds on the other results. Declines keep their
// order.
func (ap *answerPacer) queueDecline(s *session, m *mobulav1.Result) {
	ap.declines = append(ap.declines, queuedDecline{s, m})
}

// sendDeclines sends the queued declines. Call it after the event's other results have been sent.
func (ap *answerPacer) sendDeclines() {
	for _, d := range ap.declines {
		ap.sendInOrder(d.to, mobulav1.FrameKind_FRAME_KIND_RESULT, d.result)
	}
	ap.declines = nil
}

// resume sends postponed answers until none is left or the session is behind again.
func (ap *answerPacer) resume(s *session) {
	p := &s.postponed
	for len(p.queue) > 0 && !ap.mustWait(s) {
		next := p.queue[0]
		if next.object != nil && ap.overflow.onDisk(next.object.Value()) {
			ap.load(s)
			return
		}
		p.queue[0], p.queue = postponedAnswer{}, p.queue[1:]
		if next.object == nil {
			ap.loop.send(s, next.kind, next.frame)
			continue
		}
		ap.send(s, ownership.Effect{
			Kind: ownership.Deliver, Object: next.object, Session: s.id, Sequence: next.sequence,
		})
		ap.dir.Drop(next.object)
	}
	if len(p.queue) == 0 {
		p.queue = nil
	}
}

// load reads the spilled values of a session's first postponed answers, and then calls resume.
func (ap *answerPacer) load(s *session) {
	p := &s.postponed
	if p.loading {
		return
	}
	var objects []*ownership.Object
	size := uint64(0)
	for _, a := range p.queue[:min(len(p.queue), loadCountMax)] {
		if size < loadBytesMax && a.object != nil && ap.overflow.onDisk(a.object.Value()) {
			objects, size = append(objects, a.object), size+a.object.Value().Size
		}
	}
	p.loading = true
	ap.overflow.load(objects, func() {
		p.loading = false
		ap.resume(s)
	})
}

// mustWait reports whether a session is behind. If so, resume is called when that may have changed.
func (ap *answerPacer) mustWait(s *session) bool {
	limit := ap.limits.backlog
	switch {
	case s.remoteDriver() && s.flow.pushedBytes > s.flow.mayPushBytes+uint64(limit):
		return true // The gateway reads everything at once, so only the driver's credit shows how far it is.
	case s.held != nil && s.held.bytes > limit:
		return true
	case s.conn.Backlog() <= limit:
		return false
	}
	if !s.postponed.awaitWrite {
		s.postponed.awaitWrite = ap.loop.goBackground(func() {
			s.conn.AwaitWritten()
			ap.loop.locked(func() {
				s.postponed.awaitWrite = false
				ap.resume(s)
			})
		})
	}
	return true
}

// sessionGone drops the postponed answers of a closed session.
func (ap *answerPacer) sessionGone(s *session) {
	for _, a := range s.postponed.queue {
		if a.object != nil {
			ap.dir.Drop(a.object)
		}
	}
	s.postponed.queue = nil
}
