package objects

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

const (
	// postponedMax is how many answers of a session are postponed. Further answers are sent at once, so
	// wire.DefaultOutMax limits them.
	postponedMax = 1 << 24
	// loadCountMax and loadBytesMax limit the answers whose spilled values are read in one step.
	loadCountMax, loadBytesMax = 1024, 4 << 20
)

// AnswerPacer sends the answers to Get, and the results of forwarded tasks, no faster than their session reads them.
// One Get may ask for more inline values than a connection can buffer, and an actor may return them faster than a
// network carries them.
//
// Invariants:
//   - The results of an actor's calls, and those of a stream, keep their order.
//   - The object of a postponed answer is retained until the answer is sent or the session closes.
//   - While a session has postponed answers, an event is due that calls Resume: a write, a read from disk, a commit, or
//     a Credit frame.
type AnswerPacer struct {
	*kernel.Shared
	overflow *Overflow

	send func(s *kernel.Session, e ownership.Effect) // sends an answer now

	declines []queuedDecline // empty between events
}

// queuedDecline is a result of a declined call that has not been sent to its peer.
type queuedDecline struct {
	to     *kernel.Session
	result *mobulav1.Result
}

// postponedAnswers are the answers that a session has not been sent, oldest first.
type postponedAnswers struct {
	queue      []postponedAnswer
	awaitWrite bool // a goroutine waits until the connection has written its frames
	loading    bool // a goroutine reads the spilled values of the first answers
}

// postponedOf returns the postponed answers of a session.
func postponedOf(s *kernel.Session) *postponedAnswers {
	return kernel.StateOf[postponedAnswers](&s.Postponed)
}

// CountPostponed returns how many answers of a session are postponed.
func CountPostponed(s *kernel.Session) int { return len(postponedOf(s).queue) }

// postponedAnswer is the outcome of an object, or a frame that must follow the outcomes before it.
type postponedAnswer struct {
	object   *ownership.Object // nil for a frame
	sequence uint64            // the forwarded task of which the object is a result; 0 for an answer to Get
	kind     mobulav1.FrameKind
	frame    wire.Message
}

// postpone queues the delivery of an outcome if the session is behind or the value is on disk, and reports whether it
// did.
func (ap *AnswerPacer) postpone(s *kernel.Session, e ownership.Effect) bool {
	o, p := e.Object, postponedOf(s)
	v, waiting := o.Value(), len(p.queue)
	if v == nil || e.ReadyOnly || e.Sequence == 0 && v.Stored || e.Sequence != 0 && s.Link == nil {
		return false
	}
	if !o.Live() || waiting >= postponedMax || waiting == 0 && !ap.overflow.OnDisk(v) && !ap.mustWait(s) ||
		e.Sequence != 0 && skipsQueue(o) {
		return false
	}
	ap.Dir.Retain(o)
	p.queue = append(p.queue, postponedAnswer{object: o, sequence: e.Sequence})
	if waiting == 0 && ap.overflow.OnDisk(v) {
		ap.load(s)
	}
	return true
}

// skipsQueue reports whether the result of a forwarded task is sent at once. That holds for the error of a declined
// task, which must be freed before a ref finds it. It also holds for the outcome of a constructor, which is small and
// may decline its actor. And it holds for an attempt that may lose, whose outcome must be freed before a ref finds it.
func skipsQueue(o *ownership.Object) bool {
	t, ok := o.Producer.(*kernel.Task)
	if !ok || t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD {
		return false
	}
	return t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR || t.MustCommit() && !t.Committed() ||
		o.Value().Failed && kernel.Declines(errorvalue.Decode(o.Value().Encoded))
}

// SendInOrder sends a frame after the session's postponed answers. The caller must not reuse the message.
func (ap *AnswerPacer) SendInOrder(s *kernel.Session, kind mobulav1.FrameKind, m wire.Message) {
	if s == nil || CountPostponed(s) == 0 {
		ap.Loop.Send(s, kind, m)
		return
	}
	p := postponedOf(s)
	p.queue = append(p.queue, postponedAnswer{kind: kind, frame: m})
}

// QueueDecline delays a result of a declined call until the end of the event. The peer forgets the call at its first
// result, so it must already have the call's items and this node's holds on the other results. Declines keep their
// order.
func (ap *AnswerPacer) QueueDecline(s *kernel.Session, m *mobulav1.Result) {
	ap.declines = append(ap.declines, queuedDecline{s, m})
}

// SendDeclines sends the queued declines. Call it after the event's other results have been sent.
func (ap *AnswerPacer) SendDeclines() {
	for _, d := range ap.declines {
		ap.SendInOrder(d.to, mobulav1.FrameKind_FRAME_KIND_RESULT, d.result)
	}
	ap.declines = nil
}

// Resume sends postponed answers until none is left or the session is behind again.
func (ap *AnswerPacer) Resume(s *kernel.Session) {
	p := postponedOf(s)
	for len(p.queue) > 0 && !ap.mustWait(s) {
		next := p.queue[0]
		if next.object != nil && ap.overflow.OnDisk(next.object.Value()) {
			ap.load(s)
			return
		}
		p.queue[0], p.queue = postponedAnswer{}, p.queue[1:]
		if next.object == nil {
			ap.Loop.Send(s, next.kind, next.frame)
			continue
		}
		ap.send(s, ownership.Effect{
			Kind: ownership.Deliver, Object: next.object, Session: s.ID, Sequence: next.sequence,
		})
		ap.Dir.Drop(next.object)
	}
	if len(p.queue) == 0 {
		p.queue = nil
	}
}

// load reads the spilled values of a session's first postponed answers, and then calls Resume.
func (ap *AnswerPacer) load(s *kernel.Session) {
	p := postponedOf(s)
	if p.loading {
		return
	}
	var objects []*ownership.Object
	size := uint64(0)
	for _, a := range p.queue[:min(len(p.queue), loadCountMax)] {
		if size < loadBytesMax && a.object != nil && ap.overflow.OnDisk(a.object.Value()) {
			objects, size = append(objects, a.object), size+a.object.Value().Size
		}
	}
	p.loading = true
	ap.overflow.load(objects, func() {
		p.loading = false
		ap.Resume(s)
	})
}

// isBehind reports whether an answer to a session would be postponed.
func (ap *AnswerPacer) isBehind(s *kernel.Session) bool {
	return CountPostponed(s) > 0 || ap.mustWait(s)
}

// mustWait reports whether a session is behind. If so, Resume is called when that may have changed.
func (ap *AnswerPacer) mustWait(s *kernel.Session) bool {
	limit := ap.Limits.Backlog
	switch {
	case s.RemoteDriver() && s.Flow.PushedBytes > s.Flow.MayPushBytes+uint64(limit):
		return true // The gateway reads everything at once, so only the driver's credit shows how far it is.
	case s.Held != nil && s.Held.Bytes > limit:
		return true
	case s.Conn.Backlog() <= limit:
		return false
	}
	if p := postponedOf(s); !p.awaitWrite {
		p.awaitWrite = ap.Loop.GoBackground(func() {
			s.Conn.AwaitWritten()
			ap.Loop.Locked(func() {
				p.awaitWrite = false
				ap.Resume(s)
			})
		})
	}
	return true
}

// SessionGone drops the postponed answers of a closed session.
func (ap *AnswerPacer) SessionGone(s *kernel.Session) {
	p := postponedOf(s)
	for _, a := range p.queue {
		if a.object != nil {
			ap.Dir.Drop(a.object)
		}
	}
	p.queue = nil
}
