package kernel

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// collectHopsMax is how many nodes pass on one request to collect garbage. The holds on an object usually form a
// shallow tree. They can have a cycle, because the owner may hold the bytes on another node.
const collectHopsMax = 16

// CollectRequest asks processes to run their garbage collectors, so that they release the refs that they have dropped.
// It follows the holds on the awaited objects, because a ref can reach any node and any job.
type CollectRequest struct {
	// Awaited are the objects whose holders are asked.
	Awaited []*ownership.Object
	// Also selects further sessions. They may keep an awaited object through the value of another object.
	Also func(*Session) bool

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
		m, holds := &mobulav1.Collect{HeldBytes: r.HeldBytes}, len(held[number]) > 0
		switch {
		case s == r.From, s.Link != nil && r.Hops > collectHopsMax:
			continue
		case s.Link != nil:
			m.ObjectIds, m.Hops = held[number], r.Hops
		default:
			holds = holds && DropsRefsLate(s.language())
		}
		if holds || r.Also(s) {
			loop.Send(s, mobulav1.FrameKind_FRAME_KIND_COLLECT, m)
		}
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
