package kernel

import (
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

const (
	// collectHopsMax is how many nodes pass on one request to collect garbage. The holds on an object usually form a
	// shallow tree. They can have a cycle, because the owner may hold the bytes on another node.
	collectHopsMax = 16
	// collectRelayPause is the least time between two requests for handles that a node passes on to one session. Every
	// node with queued work sends such requests, and repeats them.
	collectRelayPause = time.Second
)

// CollectRequest asks processes to run their garbage collectors, so that they release the refs that they have dropped.
// It follows the holds on the awaited objects, because a ref can reach any node and any job.
type CollectRequest struct {
	// Awaited are the objects whose holders are asked.
	Awaited []*ownership.Object
	// Also selects further sessions. They may keep an awaited object through the value of another object.
	Also func(*Session) bool
	// ForHandles marks the requests that continue for as long as work is queued. They leave out the clients that drop
	// their refs at once.
	ForHandles bool

	// These are set if a peer has sent the request.
	From      *Session
	Hops      uint32
	HeldBytes uint64
}

// Send sends one Collect to each session that the request concerns.
func (r CollectRequest) Send(loop *Loop) {
	held := make(map[ownership.Session][]byte) // the packed ids of the awaited objects that each session holds
	for _, o := range r.Awaited {
		holders, _ := o.Holders()
		for _, number := range holders {
			if len(held[number]) < wire.RefsPerFrame*id.ObjectSize {
				held[number] = append(held[number], o.ID[:]...)
			}
		}
	}
	for number, s := range loop.AllSessions() {
		if len(held[number]) == 0 && !r.Also(s) || !r.admits(s, loop.Now()) {
			continue
		}
		m := &mobulav1.Collect{HeldBytes: r.HeldBytes}
		if s.Link != nil {
			m.ObjectIds, m.Hops, m.ForHandles = held[number], r.Hops, r.ForHandles
		}
		if r.ForHandles && r.From != nil {
			s.nextCollect = loop.Now() + int64(collectRelayPause)
		}
		loop.Send(s, mobulav1.FrameKind_FRAME_KIND_COLLECT, m)
	}
}

// admits reports whether the request may go to a session now.
func (r CollectRequest) admits(s *Session, now int64) bool {
	switch {
	case s == r.From, r.ForHandles && r.From != nil && now < s.nextCollect:
		return false
	case s.Link != nil:
		return r.Hops <= collectHopsMax
	default:
		return !r.ForHandles || DropsRefsLate(s.language())
	}
}

// DropsRefsLate reports whether a language drops a ref or a handle only when its garbage collector runs.
func DropsRefsLate(language mobulav1.Language) bool {
	return language == mobulav1.Language_LANGUAGE_GO || language == mobulav1.Language_LANGUAGE_TYPESCRIPT
}

// language returns the language of a client.
func (s *Session) language() mobulav1.Language {
	if s.Worker != nil {
		return s.Worker.Language
	}
	return s.Job.Language
}
