package service

import (
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// remoteActors handles actors that involve two nodes.
//
// An actor that another node owns has a record on this node from its first call until its handle is freed. Calls wait here for their
// arguments, and are forwarded in each caller's order. The owner decides everything else.
//
// If an actor runs on a node other than its owner, that node reports each restart and the death to the owner. Invariant: the death notice
// follows the results of the actor's calls.
type remoteActors struct {
	*shared
	loop    *eventLoop
	answers *answerPacer
	objects *objectTable
	actors  *actorTable
	remote  *remoteObjects

	notices []deathNotice // the deaths that have not been reported to the owners yet
}

// deathNotice records the final death of an actor that ran on this node for another owner.
type deathNotice struct {
	actor *actor
	death *mobulav1.ErrorValue
}

// add creates the record of an actor whose handle is borrowed. It returns nil if the handle is not borrowed, or if it has no open link and
// does not await a new owner.
func (ra *remoteActors) add(aid id.Actor, handle *ownership.Object, class string) *actor {
	b, ok := handle.Producer.(*borrowedObject)
	var at *lifecycle.Executor
	if x := ra.remote.get(handle.ID); x != nil && x.link.session != nil {
		at = &x.link.Executor
	}
	if !ok || at == nil && !b.state.AwaitsOwner() {
		return nil
	}
	a := &actor{id: aid, job: b.job, handle: handle, tmpl: &template{
		job: b.job, name: class, kind: mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR, frame: &mobulav1.Template{Class: class}, options: new(mobulav1.Options),
	}}
	a.InitRemote(at, a)
	ra.actors.set(aid, a)
	return a
}

// ofHandle returns the remote actor whose handle is o. It returns nil if there is none, or if nobody on this node has called it.
func (ra *remoteActors) ofHandle(o *ownership.Object) *actor {
	if a := ra.actors.get(o.ID.Task()); a != nil && a.Remote() && a.handle == o {
		return a
	}
	return nil
}

// handleFreed removes the record of a remote actor whose handle has been freed on this node.
func (ra *remoteActors) handleFreed(o *ownership.Object) {
	if a := ra.actors.get(o.ID.Task()); a != nil && a.handle == o {
		ra.lifecycle.RemoteActorReleased(&a.Actor)
		ra.actors.remove(a.id, a)
	}
}

// killAt tells a peer to kill an actor without a restart.
func (ra *remoteActors) killAt(l *link, aid id.Actor) {
	ra.loop.send(l.session, mobulav1.FrameKind_FRAME_KIND_KILL_ACTOR, &mobulav1.KillActor{ActorId: aid[:], NoRestart: true})
}

// forwardKill forwards a kill request to the peer through which the actor is reached. It returns false if there is no such peer, if the
// request came from that peer, or if the session may not use the handle.
func (ra *remoteActors) forwardKill(s *session, m *mobulav1.KillActor, aid id.Actor) bool {
	x := ra.remote.get(aid.Object(0))
	if x == nil || x.link == s.link || ra.objects.lookup(s, aid.Object(0)) == nil {
		return false
	}
	if a := ra.actors.get(aid); a == nil || a.State() != lifecycle.Dead {
		ra.loop.send(x.link.session, mobulav1.FrameKind_FRAME_KIND_KILL_ACTOR, m)
	}
	return true
}

// reportRestart records that an actor restarts, and tells its owner if that is another node. If this node is lost later, the owner
// continues from that incarnation.
func (ra *remoteActors) reportRestart(a *actor, cause *mobulav1.ErrorValue) {
	ra.actors.recordDeath(a, cause, false)
	if l := a.creation.from.link; l != nil {
		ra.answers.sendInOrder(l.session, mobulav1.FrameKind_FRAME_KIND_ACTOR_GONE, &mobulav1.ActorGone{ActorId: a.id[:], Incarnation: a.Incarnation() + 1})
	}
}

// queueDeathNotice notes that the owner of an actor that ran on this node must be told of its death.
func (ra *remoteActors) queueDeathNotice(a *actor, death *mobulav1.ErrorValue) {
	ra.notices = append(ra.notices, deathNotice{a, death})
}

// sendDeathNotices sends the queued death notices. Call it after the results of the actors' calls have been sent.
func (ra *remoteActors) sendDeathNotices() {
	for _, d := range ra.notices {
		if s := d.actor.creation.from.link.session; s != nil && !ra.loop.closing() {
			ra.answers.sendInOrder(s, mobulav1.FrameKind_FRAME_KIND_ACTOR_GONE, &mobulav1.ActorGone{ActorId: d.actor.id[:], Incarnation: d.actor.Incarnation(), Death: d.death})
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

// routeLost returns the cause with which calls fail if the link to their actor has closed.
func routeLost() *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_NODE_LOST, Message: "the node through which the actor was reached was lost", Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
	}
}

// redirectCalls moves the calls and the aliases of an actor whose node was lost to the actor's next record.
func (ra *remoteActors) redirectCalls(previous, next *actor, options *mobulav1.Options, cause *mobulav1.ErrorValue) {
	for _, other := range previous.route.aliases {
		ra.actors.set(other.id, next)
	}
	next.inheritRoute(previous)
	if previous.State() == lifecycle.Restarting {
		ra.lifecycle.TransferCalls(&previous.Actor, &next.Actor, options.GetMaxTaskRetries(), cause, ra.loop.now())
		ra.loop.applyLifecycleEffects()
	}
}

// rerouteCalls moves the calls on previous routes over a closed link to their actors, if those actors are detached and
// so outlive the peer.
func (ra *remoteActors) rerouteCalls(l *link, cause *mobulav1.ErrorValue) {
	for _, remote := range slices.Clone(l.Actors()) {
		a := ra.actors.get(actorOf(remote).id)
		if a != nil && a.route.previous == actorOf(remote) && a.detached() && a.State() != lifecycle.Dead {
			ra.lifecycle.RerouteCalls(remote, &a.Actor, callerOf, cause, ra.loop.now())
			a.route.dropPrevious(ra.lifecycle)
		}
	}
	ra.loop.applyLifecycleEffects()
}
