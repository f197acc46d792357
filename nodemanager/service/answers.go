package service

import "github.com/mobula-dev/mobula/nodemanager/ownership"

const (
	// backlogMax is how many bytes may wait for a session before the node postpones the inline values that it can send later. It is an
	// eighth of wire.DefaultOutMax, which leaves room for pushed results (64 MiB) and for the inline arguments of 1,024 calls (100 MiB).
	backlogMax = 32 << 20
	// postponedMax is how many answers of a session are postponed. Further answers are sent at once, so wire.DefaultOutMax limits them.
	postponedMax = 1 << 24
)

// answerPacer sends the answers to Get no faster than their session reads them. One Get may ask for more inline values than a connection
// can buffer.
//
// Invariants:
//   - The object of a postponed answer is retained until the answer is sent or the session closes.
//   - While a session has postponed answers, an event is due that calls resume: a write, a commit, or a Credit frame.
type answerPacer struct {
	*shared
	loop *eventLoop

	send func(s *session, e ownership.Effect) // sends an answer now
}

// postponedAnswers are the objects whose values a session has asked for and has not been sent, oldest first.
type postponedAnswers struct {
	objects    []*ownership.Object
	awaitWrite bool // a goroutine waits until the connection has written its frames
}

// postpone queues the answer about an object if the session is behind, and reports whether it did.
func (ap *answerPacer) postpone(s *session, o *ownership.Object) bool {
	waiting := len(s.postponed.objects)
	if !o.Live() || waiting == postponedMax || waiting == 0 && !ap.mustWait(s) {
		return false
	}
	ap.dir.Retain(o)
	s.postponed.objects = append(s.postponed.objects, o)
	return true
}

// resume sends postponed answers until none is left or the session is behind again.
func (ap *answerPacer) resume(s *session) {
	p := &s.postponed
	for len(p.objects) > 0 && !ap.mustWait(s) {
		o := p.objects[0]
		p.objects[0], p.objects = nil, p.objects[1:]
		ap.send(s, ownership.Effect{Kind: ownership.Deliver, Object: o, Session: s.id})
		ap.dir.Drop(o)
	}
	if len(p.objects) == 0 {
		p.objects = nil
	}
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
	for _, o := range s.postponed.objects {
		ap.dir.Drop(o)
	}
	s.postponed.objects = nil
}
