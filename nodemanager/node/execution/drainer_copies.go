package execution

import (
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// PeerCopies has the holds of peers that do not delay this node's drain, because those peers have pulled the values.
// They keep their holds until this node has left. The objects therefore keep their lineage records, and their holders
// take them over as after any other death.
//
// Invariant: an entry is removed when its peer releases the object. The peer reports the copy again if it still has it.
type PeerCopies struct {
	*kernel.Shared

	bySession map[ownership.Session]map[id.Object]bool
}

// OnCopied notes that the peer of a session has pulled some of the objects that it holds.
func (pc *PeerCopies) OnCopied(s *kernel.Session, encoded []byte) error {
	ids, err := id.Objects(encoded)
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	if pc.bySession[s.ID] == nil {
		pc.bySession[s.ID] = make(map[id.Object]bool)
	}
	for oid := range ids {
		if o := pc.Dir.Lookup(oid); o != nil && o.HeldBy(s.ID) > 0 {
			pc.bySession[s.ID][oid] = true
		}
	}
	return nil
}

// Any reports whether the peer of a session has reported a copy.
func (pc *PeerCopies) Any(s *kernel.Session) bool { return len(pc.bySession[s.ID]) > 0 }

// OnReleased forgets the copies of the objects that a peer releases. It leaves malformed ids to the table of objects.
func (pc *PeerCopies) OnReleased(s *kernel.Session, encoded []byte) {
	if ids, err := id.Objects(encoded); err == nil {
		for oid := range ids {
			delete(pc.bySession[s.ID], oid)
		}
	}
}

// SessionGone forgets the copies of a closed link whose holds are dropped.
func (pc *PeerCopies) SessionGone(s *kernel.Session) { delete(pc.bySession, s.ID) }

func (pc *PeerCopies) has(s ownership.Session, oid id.Object) bool { return pc.bySession[s][oid] }
