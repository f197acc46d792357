package service

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// remoteActors handles actors that involve two nodes.
//
// An actor that another node owns has an entry in this node's table of actors from its first call until its handle is
// freed. Aliases stand for that entry. It has no calls, because those are on the routes of callRouter.
//
// If an actor runs on a node other than its owner, that node reports each restart and the death to the owner.
// Invariant: the death notice follows the results of the actor's calls.
type remoteActors struct {
	*shared
	loop    *eventLoop
	answers *answerPacer
	actors  *actorTable

	notices []deathNotice // the deaths that have not been reported to the owners yet
}

// deathNotice records the final death of an actor that ran on this node for another owner.
type deathNotice struct {
	actor *actor
	death *mobulav1.ErrorValue
}

// add creates the entry of an actor whose handle is borrowed. It does nothing for another handle, or for the handle of
// an alias, whose release would not remove the entry.
func (ra *remoteActors) add(aid id.Actor, handle *ownership.Object, class string) {
	if b, ok := handle.Producer.(*borrowedObject); ok && handle.ID == aid.Object(0) {
		ra.actors.set(aid, newRemoteActor(aid, b.job, handle, class))
	}
}

// ofHandle returns the remote actor whose handle is o. It returns nil if there is none, or if nobody on this node has
// called it.
func (ra *remoteActors) ofHandle(o *ownership.Object) *actor {
	if a := ra.actors.get(o.ID.Task()); a != nil && a.Remote() && a.handle == o {
		return a
	}
	return nil
}

// handleFreed removes the record of a remote actor whose handle has been freed on this node.
func (ra *remoteActors) handleFreed(o *ownership.Object) {
	if a := ra.actors.get(o.ID.Task()); a != nil && a.handle == o {
		ra.actors.remove(a.id, a)
	}
}

// killAt tells a peer to kill an actor without a restart.
func (ra *remoteActors) killAt(l *link, aid id.Actor) {
	ra.loop.send(l.session, mobulav1.FrameKind_FRAME_KIND_KILL_ACTOR,
		&mobulav1.KillActor{ActorId: aid[:], NoRestart: true})
}

// reportRestart records that an actor restarts, and tells its owner if that is another node. If this node is lost
// later, the owner continues from that incarnation.
func (ra *remoteActors) reportRestart(a *actor, cause *mobulav1.ErrorValue) {
	ra.actors.recordDeath(a, cause, false)
	if l := a.creation.from.link; l != nil {
		ra.answers.sendInOrder(l.session, mobulav1.FrameKind_FRAME_KIND_ACTOR_GONE,
			&mobulav1.ActorGone{ActorId: a.id[:], Incarnation: a.Incarnation() + 1})
	}
}

// queueDeathNotice notes that a peer must be told of an actor's death, if that peer owns the actor.
func (ra *remoteActors) queueDeathNotice(a *actor, death *mobulav1.ErrorValue) {
	if !a.Remote() && a.creation.forwardedHere() {
		ra.notices = append(ra.notices, deathNotice{a, death})
	}
}

// sendDeathNotices sends the queued death notices. Call it after the results of the actors' calls have been sent.
func (ra *remoteActors) sendDeathNotices() {
	if len(ra.notices) > 0 {
		ra.peering.sendDeaths(ra)
	}
}

func (ra *remoteActors) sendQueuedNotices() {
	for _, d := range ra.notices {
		if s := d.actor.creation.from.link.session; s != nil && !ra.loop.closing() {
			ra.answers.sendInOrder(s, mobulav1.FrameKind_FRAME_KIND_ACTOR_GONE,
				&mobulav1.ActorGone{ActorId: d.actor.id[:], Incarnation: d.actor.Incarnation(), Death: d.death})
		}
	}
	clear(ra.notices)
	ra.notices = ra.notices[:0]
}

// onActorGone handles a peer's report that an actor which this node owns has restarted or died on that peer.
func (ra *remoteActors) onActorGone(s *session, m *mobulav1.ActorGone) error {
	aid, err := id.FromBytes[id.Actor](m.GetActorId())
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	a := ra.actors.get(aid)
	if a == nil || a.Remote() {
		return nil
	}
	hosts, starts := a.Executor() == &s.link.Executor, a.CreationTask().Executor() == &s.link.Executor
	if (hosts || starts) && m.GetIncarnation() > a.Incarnation() {
		a.SetIncarnation(m.GetIncarnation())
	}
	if hosts && m.GetDeath() != nil { // The death of an actor that starts arrives as the outcome of its constructor.
		a.leaveDeathToPeer()
		ra.actors.end(a, m.GetDeath(), false)
	}
	return nil
}

// holdLost returns the cause for a handle whose hold was lost with a link.
func holdLost() *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_NODE_LOST,
		Message:   "the node at which the handle was held was lost",
		Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
	}
}

// dropCallsOf drops the calls of a closed link that have not started. The peer retries them or reports them as failed,
// so they must not start after its later calls.
func (ra *remoteActors) dropCallsOf(l *link) {
	for _, aid := range ra.actors.sortedIDs() {
		if a := ra.actors.get(aid); a != nil && a.Waiting() > 0 {
			ra.lifecycle.Routing().RefuseQueued(&a.Actor, func(call *lifecycle.Task) bool {
				return taskBehind(call).from.link == l
			}, ra.loop.now())
		}
	}
	ra.loop.applyLifecycleEffects()
}
