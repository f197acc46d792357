package service

import (
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
)

// A node may become the host or the owner of an actor while calls that it has forwarded are still at its peers. The peers then forward
// those calls back to it. The node declines them, because it cannot have two tasks with the same results. The decline passes through the same
// peers, so each of them forgets the call. When it arrives as the outcome of the node's own task, that task is queued at the actor. Until then,
// later calls of the same caller take the same route, so that they keep their order.
//
// The actor's new host may be one of the peers that have passed a decline on to its new owner. The host then declines that caller's later
// calls too, because they would otherwise run before those that wait at the owner.

// callCameBack is the message by which nodes recognise that decline. It is part of the protocol.
const callCameBack = "the call has come back to a node that forwarded it"

// actorRoute says where calls go that do not go to the actor itself.
type actorRoute struct {
	alias   *actor   // the actor that already had the name for which this actor asked
	aliases []*actor // for a remote actor: the actors whose alias it is
	// previous is the remote record through which this node called the actor before it became the actor's host or owner.
	// It is kept until the last of those calls has finished.
	previous *actor
	declined []lifecycle.Caller // the callers to which this node has passed a decline on
	// fence is set while the previous incarnation may still run on a lost peer. The next incarnation waits for it.
	fence *linkFence
}

// usesPrevious reports whether calls that go through the previous record are unfinished.
func (r *actorRoute) usesPrevious() bool {
	return r.previous != nil && r.previous.Waiting()+len(r.previous.InFlight()) > 0
}

// hasCallsOf reports whether a caller has calls on the previous route.
func (r *actorRoute) hasCallsOf(caller lifecycle.Caller) bool {
	for _, call := range slices.Backward(r.previous.InFlight()) {
		if taskBehind(call).from.caller().Session == caller.Session && callerOf(call) == caller {
			return true
		}
	}
	return r.previous.HasQueuedFrom(caller, callerOf)
}

// callTarget returns the record on which to queue a call of an actor that has a previous route.
func (a *actor) callTarget(machine *lifecycle.Machine, caller lifecycle.Caller) *actor {
	if a.route.hasCallsOf(caller) {
		return a.route.previous
	}
	if !a.route.usesPrevious() {
		a.route.dropPrevious(machine)
	}
	return a
}

// noteCameBack marks the call with that id if it is in flight on the previous route, and reports whether it is.
func (r *actorRoute) noteCameBack(tid id.Task) bool {
	if r.previous == nil {
		return false
	}
	for _, call := range r.previous.InFlight() {
		if t := taskBehind(call); t.id() == tid {
			t.markCameBack()
			return true
		}
	}
	return false
}

// callDecline returns the error with which a call is declined.
func callDecline() *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE, Message: callCameBack, Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
	}
}

// isCallDecline reports whether an error comes from callDecline.
func isCallDecline(e *mobulav1.ErrorValue) bool {
	return e.GetKind() == mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE && e.GetMessage() == callCameBack
}

// returnsToOwner reports whether the host of an actor must decline a call, because its caller's earlier calls have gone back to the owner.
// Only a detached actor gets a new owner while it has calls at peers.
func returnsToOwner(a *actor, t *task, m *mobulav1.Submit) bool {
	return len(a.route.declined) > 0 && a.detached() && a.creation.forwardedHere() && a.creation.from != t.from &&
		slices.Contains(a.route.declined, t.caller(m))
}

// requeues reports whether this node must queue a declined call at the actor. Otherwise the decline is meant for
// another node.
func (a *actor) requeues(t *task) bool {
	return t.extras().cameBack || a.route.previous == t.actor() && !a.creation.forwardedHere()
}

// noteDecline notes that this node passes a decline on to a caller.
func (r *actorRoute) noteDecline(caller lifecycle.Caller) {
	if !slices.Contains(r.declined, caller) {
		r.declined = append(r.declined, caller)
	}
}

// inheritDeclines takes over the declines of an earlier record of the same actor.
func (r *actorRoute) inheritDeclines(earlier *actor) { r.declined = earlier.route.declined }

// continueFrom makes the remote record through which this node has called the actor its previous route.
func (r *actorRoute) continueFrom(remote *actor) {
	r.previous = remote
	r.inheritDeclines(remote)
}

// dropPrevious forgets a previous route that has no calls.
func (r *actorRoute) dropPrevious(machine *lifecycle.Machine) {
	machine.RemoteActorReleased(&r.previous.Actor)
	r.previous = nil
}

// becomeAliasOf makes the actor stand for target, which already has the name for which the actor asked.
func (a *actor) becomeAliasOf(target *actor) {
	a.route.alias = target
	if target.Remote() {
		target.route.aliases = append(target.route.aliases, a)
	}
}

// leaveAliases removes an alias from the list of its target.
func (a *actor) leaveAliases() { a.route.alias.route.aliases = without(a.route.alias.route.aliases, a) }

// inheritRoute takes over the aliases and the declines of an earlier record of the same actor.
func (a *actor) inheritRoute(earlier *actor) {
	a.route.aliases = earlier.route.aliases
	for _, other := range a.route.aliases {
		other.route.alias = a
	}
	a.route.inheritDeclines(earlier)
}
