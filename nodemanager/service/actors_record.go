package service

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
)

// isDurable reports whether an actor must survive the loss of its owner's node and of its own node.
func (ab *actorTable) isDurable(a *actor) bool {
	return keepsDetached(ab.shared) && a.detached() && a.Movable()
}

// fenceDetached kills an actor whose constructor returned after the control plane had marked the actor dead together with its owner. Another
// node may have restarted the actor. Otherwise no lookup finds it, and it would keep its resources for ever.
func (ab *actorTable) fenceDetached(a *actor, r *mobulav1.CommandResult) {
	code, l := r.GetCode(), a.creation.from.link
	if l == nil || a.State() == lifecycle.Dead {
		return
	}
	ended := code == mobulav1.ResultCode_RESULT_CODE_ENDED || code == mobulav1.ResultCode_RESULT_CODE_STALE
	// A named actor is recorded before it is forwarded, so its record can be missing only long after its death.
	forgotten := code == mobulav1.ResultCode_RESULT_CODE_NOT_FOUND && a.tmpl.options.GetName() != ""
	if l.session == nil && (ended || forgotten) || ended && a.job.transient() { // A dead owner's link may close a moment later.
		a.leaveDeathToPeer()
		ab.end(a, a.Identity().OwnerDied(), true)
	}
}

// reportDeath tells the control plane that an actor is permanently dead, unless another node decides that.
func (ab *actorTable) reportDeath(a *actor, death *mobulav1.ErrorValue) {
	if a.declined(death) || ab.loop.closing() && a.ownerMayRestart() {
		a.leaveDeathToPeer()
	}
	if a.deathRecordedByPeer {
		return
	}
	fenced := a.lineage.takenOver != nil && death.GetReason() == mobulav1.ErrorReason_ERROR_REASON_ACTOR_OWNER_DIED
	if !a.LivesRemotely() && !a.job.transient() && !fenced {
		ab.dead = appendBounded(ab.dead, a)
	}
	record := func() {
		if ab.isDurable(a) && (!ab.loop.closing() || a.killed) {
			ab.durable.forget(a.id)
		}
		if !a.LivesRemotely() {
			ab.recordDeath(a, death, true)
		}
	}
	switch {
	case fenced: // If the takeover has happened by then, the record is refused as outdated.
		ab.fencer.afterOwnerIsGone(a, a.lineage.takenOver, record)
	case a.lineage.hasRecord && !a.job.Driverless() && ab.jobs.presumedDead(a.job): // The new owner may restart the actor.
		ab.fencer.afterOwnerIsGone(a, a.job.newOwnerLink(), record)
	case !a.lostItsOwner(death) || !ab.fencer.afterOwnerIsGone(a, a.creation.from.link, record):
		record()
	}
}

// declined reports whether an actor has died on this node only because the node could not start it. Its owner then creates it elsewhere.
func (a *actor) declined(death *mobulav1.ErrorValue) bool {
	l := a.creation.from.link
	return l != nil && l.session != nil && a.lastWorker == nil && a.CreationTask() == &a.creation.Task && a.creation.Stopped() == nil && declines(death)
}

// ownerMayRestart reports whether another node owns an actor, and may restart it when this node is gone. The restarts that this node has
// left do not tell, because its shutdown uses one of them.
func (a *actor) ownerMayRestart() bool {
	return a.creation.from.link != nil && a.tmpl.options.GetMaxRestarts() != 0 && !a.killed
}

// lostItsOwner reports whether an actor was stopped because the link to its owner broke. If the owner is alive, it restarts the actor.
func (a *actor) lostItsOwner(death *mobulav1.ErrorValue) bool {
	l, kind := a.creation.from.link, death.GetKind()
	return l != nil && l.session == nil && !l.saidGoodbye && a.MayRestart() && (kind == mobulav1.ErrorKind_ERROR_KIND_SESSION_CLOSED ||
		kind == mobulav1.ErrorKind_ERROR_KIND_NODE_LOST)
}

// disown leaves an actor's record to its owner, which has replaced the actor or recorded its death. This node no longer lists the actor.
func (ab *actorTable) disown(a *actor) {
	a.leaveDeathToPeer()
	ab.dead = without(ab.dead, a)
}

// outlivesDriver reports whether a record is that of a detached actor, or of a descendant of one.
func outlivesDriver(r *mobulav1.ActorRecord) bool { return r.GetDetached() || r.GetOutlivesDriver() }

// recordCreation records that an actor is being created. If done is not nil, it gets the control plane's answer.
func (ab *actorTable) recordCreation(a *actor, done func(*mobulav1.CommandResult, *mobulav1.ErrorValue)) {
	o := a.tmpl.options
	m := &mobulav1.CreateActor{
		ActorId: a.id[:], JobId: a.job.id[:], Class: a.tmpl.frame.GetClass(), MaxRestarts: o.GetMaxRestarts(), Node: ab.nodeRef(),
		Detached: a.detached(), OutlivesDriver: a.OutlivesDriver(),
	}
	ab.jobs.recordRemoteStart(a.job)
	a.keepGroup(ab.shared, ab.recorder)
	if a.name != "" {
		m.Name, m.Namespace, m.GetIfExists = a.name, a.namespace, o.GetGetIfExists()
	}
	c := &mobulav1.Command{Kind: &mobulav1.Command_CreateActor{CreateActor: m}}
	if done == nil {
		ab.note(a, c)
		return
	}
	ab.recorder.Record(c, done)
}

// recordAlive records the node and the worker in which an actor runs.
func (ab *actorTable) recordAlive(a *actor) {
	a.keepGroup(ab.shared, ab.recorder) // The group may have had no record yet when the actor was created.
	c := &mobulav1.Command{Kind: &mobulav1.Command_MarkActorAlive{MarkActorAlive: &mobulav1.MarkActorAlive{
		ActorId: a.id[:], Incarnation: a.Incarnation(), Node: ab.nodeRef(), WorkerId: a.lastWorker.id[:], Pid: a.lastWorker.pid(),
	}}}
	if !keepsDetached(ab.shared) || !a.detached() {
		ab.note(a, c)
		return
	}
	// Without this record, the actor would be marked dead together with its owner's node.
	ab.recorder.Record(c, func(r *mobulav1.CommandResult, _ *mobulav1.ErrorValue) { ab.fenceDetached(a, r) })
}

// recordDeath records the end of an actor's incarnation. final says that no restart follows.
func (ab *actorTable) recordDeath(a *actor, cause *mobulav1.ErrorValue, final bool) {
	if (a.job.Ended() || a.job.Driverless()) && !a.OutlivesDriver() {
		return // The control plane marked the actor dead when the job ended.
	}
	if ab.loop.closing() && (a.lineage.hasRecord || keepsDetached(ab.shared) && a.detached()) {
		return // A new owner or the actor's node takes over. Otherwise the actor is marked dead together with this node.
	}
	kind := a.takeCauseKind(final)
	c := &mobulav1.Command{Kind: &mobulav1.Command_MarkActorDead{MarkActorDead: &mobulav1.MarkActorDead{
		ActorId: a.id[:], Incarnation: a.Incarnation(), NoRestart: final,
		Cause: &mobulav1.Cause{Kind: kind, Message: cause.GetMessage(), Node: ab.nodeRef()},
	}}}
	if a.name == "" && !a.OutlivesDriver() {
		ab.note(a, c)
		return
	}
	ab.recorder.Record(c, nil) // This record must not be dropped: it frees a name, or ends an actor that outlives its job.
}

// note sends a record of an actor that only listings need. The control plane would keep it long after a transient job.
func (ab *actorTable) note(a *actor, c *mobulav1.Command) {
	switch {
	case a.job.transient():
	case a.OutlivesDriver():
		ab.recorder.Record(c, nil) // It must not be dropped, because later jobs find the actor through it.
	default:
		ab.recorder.Note(c)
	}
}
