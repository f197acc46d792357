package service

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// isDurable reports whether an actor must survive the loss of its owner's node and of its own node.
func (ab *actorTable) isDurable(a *actor) bool {
	return keepsDetached(ab.shared) && a.detached() && a.Movable()
}

// reportDeath tells the control plane that an actor is permanently dead, unless another node decides that.
func (ab *actorTable) reportDeath(a *actor, death *mobulav1.ErrorValue) {
	if a.isDeclinedBy(death) {
		a.decline()
	}
	if a.wasDeclined() {
		ab.handover.release(a)
	}
	// In the second case, the host becomes the owner.
	if ab.loop.closing() && (a.ownerMayRestart() || a.isAway() && !a.killed) {
		a.leaveDeathToPeer()
	}
	if a.deathRecordedByPeer {
		return
	}
	if !a.LivesRemotely() && !a.job.transient() {
		ab.dead = appendBounded(ab.dead, a)
	}
	if ab.isDurable(a) && (!ab.loop.closing() || a.killed) {
		ab.durable.forget(a.id)
	}
	switch {
	case a.LivesRemotely():
		// Otherwise the loss of the host would make the control plane wait for this node to restart the actor.
		if a.Movable() && !ab.endsWithItsJob(a) {
			ab.handover.release(a)
		}
	case a.isAway() && (a.killed || death.GetReason() == mobulav1.ErrorReason_ERROR_REASON_ACTOR_KILLED):
		// The kill may not reach the host.
		ab.peering.recordKill(ab.kills, a.id)
	default:
		ab.recordDeath(a, death, true)
	}
}

// endsWithItsJob reports whether the exit of the driver, which this node has seen, ends an actor's record. That exit
// first drops the driver's handles, and only then ends the job.
func (ab *actorTable) endsWithItsJob(a *actor) bool {
	j := a.job
	return !a.OutlivesDriver() &&
		(j.Ended() || j.Driverless() || j.driverLink == nil && j.driver != nil && ab.loop.session(j.driver.id) == nil)
}

// isDeclinedBy reports whether an actor has died on this node only because the node could not start it. Its owner then
// creates it elsewhere.
func (a *actor) isDeclinedBy(death *mobulav1.ErrorValue) bool {
	return a.creation.forwardedHere() && a.lastWorker == nil && a.CreationTask() == &a.creation.Task &&
		a.creation.Stopped() == nil && declines(death)
}

// ownerMayRestart reports whether another node owns an actor, and may restart it when this node is gone. The restarts
// that this node has left do not tell, because its shutdown uses one of them.
func (a *actor) ownerMayRestart() bool {
	return a.creation.from.link != nil && a.tmpl.options.GetMaxRestarts() != 0 && !a.killed
}

// outlivesDriver reports whether a record is that of a detached actor, or of a descendant of one.
func outlivesDriver(r *mobulav1.ActorRecord) bool { return r.GetDetached() || r.GetOutlivesDriver() }

// recordCreation records that an actor is being created. If done is not nil, it gets the control plane's answer.
func (ab *actorTable) recordCreation(a *actor, done func(*mobulav1.CommandResult, *mobulav1.ErrorValue)) {
	o := a.tmpl.options
	m := &mobulav1.CreateActor{
		ActorId:        a.id[:],
		JobId:          a.job.id[:],
		Class:          a.tmpl.frame.GetClass(),
		MaxRestarts:    o.GetMaxRestarts(),
		Node:           ab.nodeRef(),
		Detached:       a.detached(),
		OutlivesDriver: a.OutlivesDriver(),
	}
	ab.jobs.recordRemoteStart(a.job)
	a.keepGroup(ab.shared, ab.recorder)
	if l := a.creation.from.link; l != nil {
		m.Node = l.ref().Record()
	}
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
		ActorId:     a.id[:],
		Incarnation: a.Incarnation(),
		Node:        ab.nodeRef(),
		WorkerId:    a.lastWorker.id[:],
		Pid:         a.lastWorker.pid(),
	}}}
	if keepsDetached(ab.shared) && a.detached() || a.creation.forwardedHere() && a.isRecorded() {
		ab.recorder.Record(c, nil) // The loss of this node counts as a restart only after this record.
		return
	}
	ab.note(a, c)
}

// recordDeath records the end of an actor's incarnation. final says that no restart follows.
func (ab *actorTable) recordDeath(a *actor, cause *mobulav1.ErrorValue, final bool) {
	if (a.job.Ended() || a.job.Driverless()) && !a.OutlivesDriver() {
		return // The control plane marked the actor dead when the job ended.
	}
	if ab.loop.closing() {
		maySurvive := a.lineage.hasRecord || keepsDetached(ab.shared) && a.detached()
		// Its cause only says that the shutdown dropped handles or stopped workers.
		stopsWithNode := ab.cfg.Network != nil && !a.killed
		if maySurvive || stopsWithNode {
			// A new owner or the actor's node takes over. Otherwise the actor is marked dead together with this node.
			return
		}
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
	// This record must not be dropped: it frees a name, or ends an actor that outlives its job.
	ab.recorder.Record(c, nil)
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
