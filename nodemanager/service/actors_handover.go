package service

import (
	"context"
	"fmt"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/peerref"
	"github.com/mobula-dev/mobula/nodemanager/recorder"
)

// actorHandover keeps the actors that this node runs for other owners independent of those owners (ADR 18). It claims
// each such actor in the control plane. If the owner's link closes, the actor keeps running until the owner reattaches
// it. If the owner dies or releases the handle, this node becomes the owner.
//
// Invariants:
//   - A named, detached or restartable actor starts only after its claim is granted. So no node takes it over while it
//     runs here.
//   - An actor whose claim is refused stops.
//
// watch runs without the lock.
type actorHandover struct {
	*shared
	loop     *eventLoop
	recorder *recorder.Recorder
	workers  *workerTable
	actors   *actorTable
	peers    *peerLinks
	settler  *deathSettler
	orphans  *orphanage
	records  *lineageRecords
}

// isRecorded reports whether the control plane gets a record of an actor.
func (a *actor) isRecorded() bool { return a.name != "" || !a.job.transient() }

// claim implements actorClaimer. The owner records an unnamed actor in the background, so this node does that too.
func (ah *actorHandover) claim(a *actor) {
	ah.dir.WatchHolders(a.handle)
	if !a.isRecorded() {
		return
	}
	waits := a.name != "" || a.detached() || a.Movable()
	if waits {
		a.creation.Await()
	}
	if a.name == "" && !a.detached() {
		// The answer to the claim decides.
		ah.actors.recordCreation(a, func(*mobulav1.CommandResult, *mobulav1.ErrorValue) {})
	}
	ah.send(a, &mobulav1.ClaimActor{
		Kind: mobulav1.ClaimActor_KIND_HOST, Incarnation: a.Incarnation(),
	}, func(code mobulav1.ResultCode) {
		// Without a record, for example above the limit on actors, no other node can restart the actor.
		granted := code == mobulav1.ResultCode_RESULT_CODE_OK ||
			code == mobulav1.ResultCode_RESULT_CODE_NOT_FOUND && a.name == "" && !a.detached()
		switch {
		case code == mobulav1.ResultCode_RESULT_CODE_ENDED,
			code == mobulav1.ResultCode_RESULT_CODE_STALE, waits && !granted:
			ah.stop(a)
		case waits:
			ah.lifecycle.ArgResolved(&a.creation.Task, false, ah.loop.now())
			ah.loop.applyLifecycleEffects()
		}
	})
}

// release implements actorClaimer.
func (ah *actorHandover) release(a *actor) {
	if a.isRecorded() {
		ah.send(a, &mobulav1.ClaimActor{Kind: mobulav1.ClaimActor_KIND_RELEASE}, func(mobulav1.ResultCode) {})
	}
}

// send records a claim. It calls then with the answer, unless the actor has died by then.
func (ah *actorHandover) send(a *actor, m *mobulav1.ClaimActor, then func(mobulav1.ResultCode)) {
	m.ActorId, m.Node = a.id[:], ah.nodeRef()
	ah.recorder.Record(&mobulav1.Command{
		Kind: &mobulav1.Command_ClaimActor{ClaimActor: m},
	}, func(r *mobulav1.CommandResult, _ *mobulav1.ErrorValue) {
		if a.State() != lifecycle.Dead && !ah.loop.closing() {
			then(r.GetCode())
		}
	})
}

// stop kills an actor that is recorded as dead, or as running elsewhere.
func (ah *actorHandover) stop(a *actor) {
	a.leaveDeathToPeer()
	death := a.Identity().OwnerDied()
	if l := a.creation.from.link; l != nil && !ah.peers.hasDied(l.ref()) {
		death = a.Identity().Stopped("the control plane has recorded its death, or has refused to record its node")
	}
	ah.actors.end(a, death, true)
}

// linkEnded watches for the death of a closed link's peer, if that peer owns actors on this node.
func (ah *actorHandover) linkEnded(l *link) {
	var hosted []*actor
	for _, aid := range ah.actors.sortedIDs() {
		if a := ah.actors.get(aid); a.id == aid && a.isOwnedOver(l) {
			hosted = append(hosted, a)
		}
	}
	if len(hosted) > 0 {
		ah.loop.goBackground(func() { ah.watch(l, hosted) })
	}
}

// isOwnedOver reports whether an actor is alive, and the peer of a link owns it.
func (a *actor) isOwnedOver(l *link) bool {
	return a.creation != nil && a.creation.from.link == l && a.State() != lifecycle.Dead
}

// watch returns when no actor belongs to a closed link any more.
func (ah *actorHandover) watch(l *link, hosted []*actor) {
	ah.settler.repeat(backoff.New(recordRetryMax/4, recordRetryMax), func(context.Context) bool {
		ah.loop.locked(func() {
			hosted = slices.DeleteFunc(hosted, func(a *actor) bool { return !a.isOwnedOver(l) })
			if ah.peers.hasDied(l.ref()) {
				for _, a := range hosted {
					ah.own(a, true)
				}
			}
		})
		return len(hosted) == 0
	})
}

// onReleased makes this node the owner of an actor that lives on although its owner has released the handle.
func (ah *actorHandover) onReleased(o *ownership.Object) {
	a := ah.actors.get(o.ID.Task())
	if a != nil && a.handle == o && o.Live() && a.creation != nil && a.creation.forwardedHere() &&
		a.State() != lifecycle.Dead && o.HeldBy(a.creation.from.id) == 0 {
		ah.own(a, ah.peers.hasDied(a.creation.from.link.ref()))
	}
}

// own asks the control plane to make this node an actor's owner. That is refused if the constructor has come through a
// third node, and the real owner is alive. If the owner has died and was not drained, the actor becomes an orphan.
func (ah *actorHandover) own(a *actor, died bool) {
	l := a.creation.from.link
	if ah.loop.closing() || !a.beginHandover() {
		return
	}
	ah.send(a, &mobulav1.ClaimActor{
		Kind: mobulav1.ClaimActor_KIND_OWN, PreviousOwner: l.ref().Record(),
	}, func(code mobulav1.ResultCode) {
		switch a.endHandover(); {
		case !a.isOwnedOver(l):
		case code == mobulav1.ResultCode_RESULT_CODE_ENDED,
			code == mobulav1.ResultCode_RESULT_CODE_NOT_FOUND && died && a.isRecorded():
			ah.stop(a)
		case code == mobulav1.ResultCode_RESULT_CODE_OK, code == mobulav1.ResultCode_RESULT_CODE_NOT_FOUND:
			a.creation.moveTo(ah.loop.internalSession(a.job))
			if a.handle.Live() { // The records of this node's values may name the previous owner.
				ah.records.write(a.handle)
			}
			if !l.draining && !a.detached() {
				a.noteCreator(l.ref())
				ah.checkCreator(a, nil)
			}
		}
	})
}

// onDeath orphans the actors that the dead nodes had left to this node while they were alive. records has the node
// records that have changed.
func (ah *actorHandover) onDeath(records map[id.Node]*mobulav1.NodeRecord) {
	for a := range ah.actors.values() {
		ah.checkCreator(a, records[a.placement.creator.Node])
	}
}

// checkCreator orphans an actor whose earlier owner has died, unless that node's record, which may be nil, shows an
// orderly exit.
func (ah *actorHandover) checkCreator(a *actor, record *mobulav1.NodeRecord) {
	if creator := a.placement.creator; !creator.Known() || !ah.peers.hasDied(creator) {
		return
	}
	if a.noteCreator(peerref.Ref{}); record.GetCause().GetKind() != mobulav1.CauseKind_CAUSE_KIND_EXITED {
		ah.orphans.add([]*task{a.creation}, nil)
	}
}

// moveTo makes a session the submitter of an actor's first constructor, and so the actor's owner.
func (t *task) moveTo(s *session) {
	if t.Done() {
		t.from = s
		return
	}
	t.tmpl.job.count(t, -1)
	t.from = s
	t.tmpl.job.count(t, 1)
}

// onReattach answers an owner whose earlier link has closed.
func (ah *actorHandover) onReattach(s *session, question []byte, r *mobulav1.Reply) {
	aid, err := id.FromBytes[id.Actor](question)
	if err != nil {
		r.Error = badRequest("the query reattach_actor is malformed")
		return
	}
	a := ah.find(aid)
	r.Location = &mobulav1.ActorLocation{ActorId: aid[:], State: mobulav1.ActorLocation_STATE_PENDING}
	switch {
	case a == nil:
		r.Location.State = mobulav1.ActorLocation_STATE_STOPPED
	case ah.loop.closing(), a.creation.forwardedHere() && a.creation.from.link.session != nil:
		// This node has not handled the end of that link.
	case a.State() != lifecycle.Dead && a.creation.Done() && a.job == s.job:
		r.Location.State, r.Location.Incarnation = mobulav1.ActorLocation_STATE_RUNNING, a.Incarnation()
		a.creation.moveTo(s)
		ah.dir.Hold(a.handle, s.id)
		if o := a.checkpoint.saved; o != nil {
			ah.actors.sendCheckpoint(a, o, s.link)
		}
	case a.State() != lifecycle.Dead:
	case !a.mayRunElsewhere() && !a.wasDeclined():
		r.Location.State, r.Location.Incarnation, r.Error = mobulav1.ActorLocation_STATE_DEAD,
			a.Incarnation(), a.Death()
	case ah.lingeringWorker(a) != nil:
		ah.workers.kill(ah.lingeringWorker(a), fmt.Sprintf("actor %s is restarted on another node", a))
	default:
		r.Location.State = mobulav1.ActorLocation_STATE_STOPPED
	}
}

// find returns this node's own record of an actor, which may be dead, or nil.
func (ah *actorHandover) find(aid id.Actor) *actor {
	if a := ah.actors.get(aid); a != nil && a.creation != nil {
		return a
	}
	for _, a := range slices.Backward(ah.actors.recentlyDead()) {
		if a.id == aid && ah.lingeringWorker(a) != nil {
			return a
		}
	}
	return nil
}

// lingeringWorker returns the worker in which code of a dead actor may still run, or nil.
func (ah *actorHandover) lingeringWorker(a *actor) *worker {
	if a.Lane() == nil {
		return nil
	}
	w, ok := a.Lane().Worker().Record.(*worker)
	if !ok || ah.workers.get(w.id) != w {
		return nil
	}
	busy := len(w.abandoned)+len(w.abandonedRefs) > 0 || !a.CreationTask().Done()
	if w.killed != "" || w.job.Ended() || busy || w.isolated && len(w.Actors()) == 0 && w.Tasks() == 0 {
		return w
	}
	return nil // A shared worker drops an idle actor when it is told to.
}
