package execution

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/kernel"
)

// IsDurable reports whether an actor must survive the loss of its owner's node and of its own node.
func (ab *ActorTable) IsDurable(a *kernel.Actor) bool {
	return kernel.KeepsDetached(ab.Shared) && a.Detached() && a.Movable()
}

// reportDeath lists an actor as dead, and tells the control plane unless another node decides about that death.
func (ab *ActorTable) reportDeath(a *kernel.Actor, death *mobulav1.ErrorValue) {
	recorded := ab.Cluster.Actors.Died(a, death)
	if !a.DeathRecordedByPeer && !a.LivesRemotely() && !a.Job.Transient() {
		ab.dead = kernel.AppendBounded(ab.dead, a)
	}
	if !recorded {
		ab.RecordDeath(a, death, true)
	}
}

// outlivesDriver reports whether a record is that of a detached actor, or of a descendant of one.
func outlivesDriver(r *mobulav1.ActorRecord) bool { return r.GetDetached() || r.GetOutlivesDriver() }

// RecordCreation records that an actor is being created. If done is not nil, it gets the control plane's answer.
func (ab *ActorTable) RecordCreation(a *kernel.Actor, done func(*mobulav1.CommandResult, *mobulav1.ErrorValue)) {
	o := a.Template.Options
	m := &mobulav1.CreateActor{
		ActorId:        a.ID[:],
		JobId:          a.Job.ID[:],
		Class:          a.Template.Frame.GetClass(),
		MaxRestarts:    o.GetMaxRestarts(),
		Node:           ab.NodeRef(),
		Detached:       a.Detached(),
		OutlivesDriver: a.OutlivesDriver(),
	}
	ab.jobs.RecordRemoteStart(a.Job)
	ab.keepGroup(a)
	if l := a.Creation.From.Link; l != nil {
		m.Node = l.Ref().Record()
	}
	if a.Name != "" {
		m.Name, m.Namespace, m.GetIfExists = a.Name, a.Namespace, o.GetGetIfExists()
	}
	c := &mobulav1.Command{Kind: &mobulav1.Command_CreateActor{CreateActor: m}}
	if done == nil {
		ab.note(a, c)
		return
	}
	ab.recorder.Record(c, done)
}

// recordAlive records the node and the worker in which an actor runs.
func (ab *ActorTable) recordAlive(a *kernel.Actor) {
	ab.keepGroup(a) // The group may have had no record yet when the actor was created.
	c := &mobulav1.Command{Kind: &mobulav1.Command_MarkActorAlive{MarkActorAlive: &mobulav1.MarkActorAlive{
		ActorId:     a.ID[:],
		Incarnation: a.Incarnation(),
		Node:        ab.NodeRef(),
		WorkerId:    a.LastWorker.ID[:],
		Pid:         a.LastWorker.PID(),
	}}}
	if kernel.KeepsDetached(ab.Shared) && a.Detached() || a.Creation.ForwardedHere() && a.IsRecorded() {
		ab.recorder.Record(c, nil) // The loss of this node counts as a restart only after this record.
		return
	}
	ab.note(a, c)
}

// keepGroup records that an actor's placement group outlives the driver, if the actor does.
func (ab *ActorTable) keepGroup(a *kernel.Actor) {
	if group := a.Template.GroupID(); len(group) == 16 && a.OutlivesDriver() && ab.Config.Network != nil {
		ab.recorder.Record(&mobulav1.Command{Kind: &mobulav1.Command_KeepGroup{KeepGroup: group}}, nil)
	}
}

// RecordDeath records the end of an actor's incarnation. final says that no restart follows.
func (ab *ActorTable) RecordDeath(a *kernel.Actor, cause *mobulav1.ErrorValue, final bool) {
	if (a.Job.Ended() || a.Job.Driverless()) && !a.OutlivesDriver() {
		return // The control plane marked the actor dead when the job ended.
	}
	if ab.Loop.Closing() {
		maySurvive := a.Lineage.HasRecord || kernel.KeepsDetached(ab.Shared) && a.Detached()
		// Its cause only says that the shutdown dropped handles or stopped workers.
		stopsWithNode := ab.Config.Network != nil && !a.Killed
		if maySurvive || stopsWithNode {
			// A new owner or the actor's node takes over. Otherwise the actor is marked dead together with this node.
			return
		}
	}
	kind := a.TakeCauseKind(final)
	c := &mobulav1.Command{Kind: &mobulav1.Command_MarkActorDead{MarkActorDead: &mobulav1.MarkActorDead{
		ActorId: a.ID[:], Incarnation: a.Incarnation(), NoRestart: final,
		Cause: &mobulav1.Cause{Kind: kind, Message: cause.GetMessage(), Node: ab.NodeRef()},
	}}}
	if a.Name == "" && !a.OutlivesDriver() {
		ab.note(a, c)
		return
	}
	// This record must not be dropped: it frees a name, or ends an actor that outlives its job.
	ab.recorder.Record(c, nil)
}

// note sends a record of an actor that only listings need. The control plane would keep it long after a transient job.
func (ab *ActorTable) note(a *kernel.Actor, c *mobulav1.Command) {
	switch {
	case a.Job.Transient():
	case a.OutlivesDriver():
		ab.recorder.Record(c, nil) // It must not be dropped, because later jobs find the actor through it.
	default:
		ab.recorder.Note(c)
	}
}
