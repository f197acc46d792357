package state

import (
	"encoding/hex"
	"slices"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/keyspace"
)

// durableStates guards the states of the detached actors with the option durable. Nodes restart such an actor after any
// failure. If a node still gives it up, the actor waits for another node, or for new code.
//
// Invariant: once such an actor has a spec and a committed state, it keeps both until a command says that a program has
// killed it, or that it has asked to exit.
type durableStates struct{ state *State }

func durableStatesOf(s *State) durableStates { return durableStates{s} }

// guards reports whether an actor, which may be nil, has such a state.
func (ds durableStates) guards(a *mobulav1.ActorRecord) bool {
	s := ds.state
	if !s.knowsLastingStates() || !a.GetDetached() || !a.GetDurable() || a.GetMaxRestarts() >= 0 && !isTrying(a) {
		return false
	}
	checkpoint, _ := s.checkpoints.get(string(a.GetActorId()))
	return checkpoint.GetState() != nil && s.keys.has(specKey(a.GetActorId()))
}

// giveUp makes an actor wait that a node has given up, and returns its record. No node gets the actor twice before it
// has started again, because the nodes would otherwise pass it around without a pause.
func (ds durableStates) giveUp(a *mobulav1.ActorRecord, why string, by *mobulav1.NodeRef) *mobulav1.ActorRecord {
	waiting := replacementsOf(ds.state).wait(a, why)
	if by == nil || !sameCode(a, waiting) {
		return waiting
	}
	next := proto.CloneOf(waiting)
	next.Declined = append(slices.Clone(a.GetDeclined()), by)
	ds.state.putActor(next)
	return next
}

// sameCode reports whether two records of an actor have the same step of a replacement.
func sameCode(a, b *mobulav1.ActorRecord) bool { return phaseOf(a) == phaseOf(b) }

// deleteKey deletes a key, unless it is the spec of an actor with such a state.
func (ds durableStates) deleteKey(c *mobulav1.DeleteKey) *mobulav1.CommandResult {
	if id, err := hex.DecodeString(c.GetKey()); c.GetNamespace() == keyspace.RestorableActors && err == nil {
		if a, _ := ds.state.actors.get(string(id)); ds.guards(a) {
			return refuse(mobulav1.ResultCode_RESULT_CODE_CONFLICT,
				"actor %x has a durable state, and keeps its spec until it is killed or exits", id)
		}
	}
	return ds.state.deleteKey(c)
}
