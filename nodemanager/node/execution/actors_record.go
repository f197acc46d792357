package execution

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// IsRestorable reports whether an actor must survive the loss of its owner's node and of its own node.
func (at *ActorTable) IsRestorable(a *kernel.Actor) bool {
	return kernel.KeepsDetached(at.Shared) && a.Detached() && a.Movable()
}

// reportDeath lists an actor as dead, and tells the control plane unless another node decides about that death.
func (at *ActorTable) reportDeath(a *kernel.Actor, death *mobulav1.ErrorValue) {
	recorded := at.Cluster.Actors.Died(a, death)
	if !a.DeathRecordedByPeer && !a.LivesRemotely() && !a.Job.Transient() {
		at.dead = kernel.AppendBounded(at.dead, a)
	}
	if !recorded {
		at.RecordDeath(a, death, true)
	}
}

// outlivesDriver reports whether a record is that of a detached actor, or of a descendant of one.
func outlivesDriver(r *mobulav1.ActorRecord) bool { return r.GetDetached() || r.GetOutlivesDriver() }

// RecordCreation records that an actor is being created. If done is not nil, it gets the control plane's answer.
func (at *ActorTable) RecordCreation(a *kernel.Actor, done func(*mobulav1.CommandResult, *mobulav1.ErrorValue)) {
	o := a.Template.Options
	m := &mobulav1.CreateActor{
		ActorId:        a.ID[:],
		JobId:          a.Job.ID[:],
		Class:          a.Template.Frame.GetClass(),
		MaxRestarts:    o.GetMaxRestarts(),
		Node:           at.NodeRef(),
		Detached:       a.Detached(),
		OutlivesDriver: a.OutlivesDriver(),
	}
	at.jobs.RecordRemoteStart(a.Job)
	at.keepGroup(a)
	if l := a.Creation.From.Link; l != nil {
		m.Node = l.Ref().Record()
	}
	if a.Name != "" {
		m.Name, m.Namespace, m.GetIfExists = a.Name, a.Namespace, o.GetGetIfExists() || o.GetReplace()
	}
	c := &mobulav1.Command{Kind: &mobulav1.Command_CreateActor{CreateActor: m}}
	if done == nil {
		at.note(a, c)
	} else {
		at.recorder.Record(c, done)
	}
	a.Recorded = c.GetSequence()
}

// recordAlive records the node and the worker in which an actor runs.
func (at *ActorTable) recordAlive(a *kernel.Actor) {
	at.keepGroup(a) // The group may have had no record yet when the actor was created.
	c := &mobulav1.Command{Kind: &mobulav1.Command_MarkActorAlive{MarkActorAlive: &mobulav1.MarkActorAlive{
		ActorId:     a.ID[:],
		Incarnation: a.Incarnation(),
		Node:        at.NodeRef(),
		WorkerId:    a.LastWorker.ID[:],
		Pid:         a.LastWorker.PID(),
	}}}
	if kernel.KeepsDetached(at.Shared) && a.Detached() || a.Creation.ForwardedHere() && a.IsRecorded() {
		at.recorder.Record(c, nil) // The loss of this node counts as a restart only after this record.
		return
	}
	at.note(a, c)
}

// keepGroup records that an actor's placement group outlives the driver, if the actor does.
func (at *ActorTable) keepGroup(a *kernel.Actor) {
	if group := a.Template.GroupID(); len(group) == 16 && a.OutlivesDriver() && at.Config.Network != nil {
		at.recorder.Record(&mobulav1.Command{Kind: &mobulav1.Command_KeepGroup{KeepGroup: group}}, nil)
	}
}

// RecordDeath records the end of an actor's incarnation. final says that no restart follows.
func (at *ActorTable) RecordDeath(a *kernel.Actor, cause *mobulav1.ErrorValue, final bool) {
	if (a.Job.Ended() || a.Job.Driverless()) && !a.OutlivesDriver() {
		return // The control plane marked the actor dead when the job ended.
	}
	if at.Loop.Closing() {
		maySurvive := a.Lineage.HasRecord || kernel.KeepsDetached(at.Shared) && a.Detached()
		// Its cause only says that the shutdown dropped handles or stopped workers.
		stopsWithNode := at.Config.Network != nil && !a.Killed
		if maySurvive || stopsWithNode {
			// A new owner or the actor's node takes over. Otherwise the actor is marked dead together with this node.
			return
		}
	}
	kind := a.TakeCauseKind(final)
	c := &mobulav1.Command{Kind: &mobulav1.Command_MarkActorDead{MarkActorDead: &mobulav1.MarkActorDead{
		ActorId: a.ID[:], Incarnation: a.Incarnation(), NoRestart: final, Requested: final && a.EndIsRequested(),
		Cause: &mobulav1.Cause{Kind: kind, Message: cause.GetMessage(), Node: at.NodeRef()},
	}}}
	if a.Name == "" && !a.OutlivesDriver() {
		at.note(a, c)
		return
	}
	// This record must not be dropped: it frees a name, or ends an actor that outlives its job.
	at.recorder.Record(c, nil)
}

// note sends a record of an actor that only listings need. The control plane would keep it long after a transient job.
func (at *ActorTable) note(a *kernel.Actor, c *mobulav1.Command) {
	switch {
	case a.Job.Transient():
	case a.OutlivesDriver():
		at.recorder.Record(c, nil) // It must not be dropped, because later jobs find the actor through it.
	default:
		at.recorder.Note(c)
	}
}
