package state

import (
	"encoding/hex"
	"slices"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/keyspace"
)

// restorableActors has the transitions of the actors whose specs are keys in keyspace.RestorableActors. If such an
// actor is lost together with its owner, it waits for a node, and keeps its job open meanwhile. It is offered to one
// node after the other, until one of them inherits it.
//
// Invariants after each command:
//   - A dead actor has a spec exactly if it is waiting.
//   - A waiting actor is offered to a live node, unless every live node has declined it or is draining.
type restorableActors struct{ state *State }

func restorableOf(s *State) restorableActors { return restorableActors{s} }

// knowsWaiting reports whether the rules of the entry know waiting actors.
func (ra restorableActors) knowsWaiting() bool { return ra.state.version == 0 || ra.state.version >= 5 }

// specKey returns the key of an actor's spec in the table of keys.
func specKey(actor []byte) string { return pair(keyspace.RestorableActors, hex.EncodeToString(actor)) }

// deleteSpec deletes the spec of an actor, if there is one.
func (ra restorableActors) deleteSpec(actor []byte) {
	ra.state.deleteKey(&mobulav1.DeleteKey{Namespace: keyspace.RestorableActors, Key: hex.EncodeToString(actor)})
	replacementsOf(ra.state).deleteNextSpec(actor)
}

// loseActor marks an actor as lost with its node and its owner, and returns its record. The actor keeps its name.
func (ra restorableActors) loseActor(a *mobulav1.ActorRecord, cause *mobulav1.Cause) *mobulav1.ActorRecord {
	next := afterDeath(a, cause, ra.state.now, ra.state.advance())
	replacementsOf(ra.state).onLost(next)
	next.Waiting = ra.mayWait(next)
	ra.state.putActor(next)
	return next
}

// mayWait reports whether another node could restart a dead actor from its spec.
func (ra restorableActors) mayWait(a *mobulav1.ActorRecord) bool {
	return ra.knowsWaiting() && a.GetDetached() && a.GetCause().GetKind() == mobulav1.CauseKind_CAUSE_KIND_NODE_LOST &&
		ra.state.keys.has(specKey(a.GetActorId())) && mayRestart(a, lossOf(a, true).GetKind()) && ra.state.hasItsName(a)
}

// onKeyChanged notes the actor that a key may be the spec of.
func (ra restorableActors) onKeyChanged(namespace, key string) {
	if actor, err := hex.DecodeString(key); namespace == keyspace.RestorableActors && err == nil {
		ra.state.affectedActors = append(ra.state.affectedActors, string(actor))
	}
}

// onNodeLost notes the waiting actors, which may have been offered to that node.
func (ra restorableActors) onNodeLost() {
	ra.state.affectedActors = append(ra.state.affectedActors,
		ra.state.waitingActors.keys("", ra.state.waitingActors.len())...)
}

// onNodeRegistered notes every actor that has a spec. That includes the actors that were lost before version 5, which
// are not marked as waiting.
func (ra restorableActors) onNodeRegistered() {
	for _, name := range ra.state.keys.keys(pair(keyspace.RestorableActors, ""), ra.state.keys.len()) {
		key, _ := ra.state.keys.get(name)
		ra.onKeyChanged(key.GetNamespace(), key.GetKey())
	}
}

// reviewActors restores the invariants for the actors that the command has affected. It runs after the command, when
// the table of nodes is complete.
func (ra restorableActors) reviewActors() {
	if ra.knowsWaiting() {
		for _, id := range ra.state.affectedActors { // It does not visit what reviewActor appends.
			ra.reviewActor(id)
		}
	}
	ra.state.affectedActors = nil
}

func (ra restorableActors) reviewActor(id string) {
	a, exists := ra.state.actors.get(id)
	if exists && a.GetStatus() != mobulav1.ActorStatus_ACTOR_STATUS_DEAD {
		return
	}
	if ra.mayWait(a) {
		ra.offer(a)
		return
	}
	if ra.deleteSpec([]byte(id)); a.GetDetached() {
		checkpointsOf(ra.state).delete(id)
	}
	if a.GetWaiting() {
		ra.state.putActor(withoutOffer(a))
	}
}

// withoutOffer returns a copy of a record that is not waiting.
func withoutOffer(a *mobulav1.ActorRecord) *mobulav1.ActorRecord {
	next := proto.CloneOf(a)
	next.Waiting, next.OfferedTo, next.Declined = false, nil, nil
	return next
}

// offer asks the next node to restart an actor, unless a live node has been asked and has not answered.
func (ra restorableActors) offer(a *mobulav1.ActorRecord) {
	if ra.isLive(a.GetOfferedTo()) {
		return
	}
	node := ra.chooseRestorer(a)
	if node == nil && isTrying(a) {
		a = replacementsOf(ra.state).wait(a, "no node can run the new code; their logs say why")
		node = ra.chooseRestorer(a)
	}
	if node == nil && a.GetOfferedTo() == nil && a.GetWaiting() {
		return
	}
	next := proto.CloneOf(a)
	next.Waiting, next.OfferedTo = true, node
	next.Declined = slices.DeleteFunc(next.Declined, func(n *mobulav1.NodeRef) bool { return !ra.isLive(n) })
	ra.state.putActor(next)
	if node != nil {
		ra.state.addEffect(&mobulav1.Effect{Node: node, Kind: &mobulav1.Effect_PlaceActor{PlaceActor: a.GetActorId()}})
	}
}

func (ra restorableActors) isLive(node *mobulav1.NodeRef) bool {
	r, exists := ra.state.nodes.get(string(node.GetNodeId()))
	return exists && !dead(r) && r.GetRef().GetEpoch() == node.GetEpoch()
}

// chooseRestorer returns a node that has not declined a waiting actor, or nil. It prefers the node of a running driver,
// and then the nodes that have had the actor before they started again, because all of these have its program.
// Otherwise the oldest node is the likeliest to stay.
func (ra restorableActors) chooseRestorer(a *mobulav1.ActorRecord) *mobulav1.NodeRef {
	declined := make(map[string]bool)
	for _, node := range a.GetDeclined() {
		declined[epochKey(node)] = true
	}
	eligible := func(r *mobulav1.NodeRecord) bool {
		return r.GetStatus() == mobulav1.NodeStatus_NODE_STATUS_ALIVE && !declined[epochKey(r.GetRef())]
	}
	preferred := []*mobulav1.NodeRef{a.GetHome(), a.GetNode()}
	if job, _ := ra.state.jobs.get(string(a.GetJobId())); runs(job) {
		preferred = slices.Insert(preferred, 0, job.GetNode())
	}
	for _, node := range preferred {
		if r, _ := ra.state.nodes.get(string(node.GetNodeId())); eligible(r) {
			return r.GetRef()
		}
	}
	var oldest *mobulav1.NodeRecord
	for _, r := range ra.state.nodes.from("") {
		if eligible(r) && (oldest == nil || r.GetRegisteredUnixNs() < oldest.GetRegisteredUnixNs()) {
			oldest = r
		}
	}
	return oldest.GetRef()
}

// declineActor records that a node cannot restart the waiting actor that it was offered.
func (ra restorableActors) declineActor(id []byte, node *mobulav1.NodeRef) *mobulav1.CommandResult {
	a, _ := ra.state.actors.get(string(id))
	if !a.GetWaiting() || epochKey(a.GetOfferedTo()) != epochKey(node) {
		return refuse(mobulav1.ResultCode_RESULT_CODE_CONFLICT, "actor %x is not offered to %s", id, epochText(node))
	}
	next := proto.CloneOf(a)
	next.OfferedTo, next.Declined = nil, append(next.Declined, node)
	ra.state.putActor(next)
	return about(ok(), next)
}
