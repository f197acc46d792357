package service

import (
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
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
func (ab *actorTable) callTarget(a *actor, caller lifecycle.Caller) *actor {
	if a.route.hasCallsOf(caller) {
		return a.route.previous
	}
	if !a.route.usesPrevious() {
		ab.dropPreviousRoute(a)
	}
	return a
}

// declineIfOwn declines a peer's submission if it is a call that this node has forwarded, and reports whether it did.
func (ab *actorTable) declineIfOwn(s *session, m *mobulav1.Submit, results uint32) bool {
	if len(m.GetActorId()) != id.TaskSize {
		return false
	}
	a := ab.byID[id.Actor(m.GetActorId())]
	if a == nil || a.route.previous == nil {
		return false
	}
	for _, call := range a.route.previous.InFlight() {
		t := taskBehind(call)
		if t.id() != id.Task(m.GetTaskId()) {
			continue
		}
		t.extend().cameBack = true
		decline := errorvalue.Encode(callDecline())
		for i := range results {
			ab.answers.sendInOrder(s, mobulav1.FrameKind_FRAME_KIND_RESULT, &mobulav1.Result{Sequence: m.GetSequence(), Index: i, Value: decline})
		}
		return true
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

// requeueTarget returns the actor at which this node must queue a declined call, or nil if the decline is meant for another node.
func (ab *actorTable) requeueTarget(t *task) *actor {
	a := ab.byID[t.actor().id]
	if a != nil && (t.extras().cameBack || a.route.previous == t.actor() && !a.creation.forwardedHere()) {
		return a
	}
	return nil
}

// passDecline notes that a declined call returns to the peer that has forwarded it. The call must be failed next.
func (ab *actorTable) passDecline(t *task) {
	t.extend().returned = true
	if a, caller := ab.byID[t.actor().id], callerOf(&t.Task); a != nil && !slices.Contains(a.route.declined, caller) {
		a.route.declined = append(a.route.declined, caller)
	}
}

// dropPreviousRoute forgets a previous route that has no calls.
func (ab *actorTable) dropPreviousRoute(a *actor) {
	ab.lifecycle.RemoteActorReleased(&a.route.previous.Actor)
	a.route.previous = nil
}

// linkEnded moves the calls on previous routes over a closed link to their actors, if those actors are detached and so outlive the peer.
func (ab *actorTable) linkEnded(l *link, cause *mobulav1.ErrorValue) {
	for _, remote := range slices.Clone(l.Actors()) {
		if a := ab.byID[actorOf(remote).id]; a != nil && a.route.previous == actorOf(remote) && a.detached() && a.State() != lifecycle.Dead {
			ab.lifecycle.RerouteCalls(remote, &a.Actor, callerOf, cause, ab.loop.now())
			ab.dropPreviousRoute(a)
		}
	}
	ab.loop.applyLifecycleEffects()
}
