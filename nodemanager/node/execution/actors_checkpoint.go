package execution

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// An actor may save its state in an object after a call. The actor's node keeps the latest checkpoint. So does the
// owner of an actor without durable calls, which holds the refs in it for a restart. The checkpoint is one more
// argument of the constructor's next run, so it is pulled to whichever node that runs on. Package checkpoints commits
// checkpoints, and replaces that argument if the control plane has a newer one.

// CheckpointGate sees the work of an actor before its worker does. Package checkpoints implements it.
type CheckpointGate interface {
	// DelaysConstructor reports whether a constructor must wait for its checkpoint. If so, it calls then afterwards.
	DelaysConstructor(t *kernel.Task, then func()) bool
	// Intercepts gets a task of an actor that has durable calls or is on trial. The task has a handle and the spec m.
	// If it returns true, the gate answers the task, and the worker must not get it.
	Intercepts(t *kernel.Task, m *mobulav1.Submit) bool
}

// FindCheckpoint returns the actor and the object that a frame names. The object may be nil.
func (at *ActorTable) FindCheckpoint(s *kernel.Session, m *mobulav1.Checkpoint) (id.Actor, *ownership.Object, error) {
	aid, err := id.FromBytes[id.Actor](m.GetActorId())
	if err != nil {
		return aid, nil, &wire.ProtocolError{Reason: err.Error()}
	}
	if m.GetReady() || m.GetError() != "" {
		return aid, nil, nil
	}
	oid, err := id.ObjectFromBytes(m.GetObjectId())
	if err != nil {
		return aid, nil, &wire.ProtocolError{Reason: err.Error()}
	}
	return aid, at.objects.Find(s, oid, true), nil
}

// SaveCheckpoint keeps a checkpoint from an actor's worker, or from the peer that hosts the actor.
func (at *ActorTable) SaveCheckpoint(
	s *kernel.Session, aid id.Actor, o *ownership.Object, version *mobulav1.CheckpointVersion,
) {
	a := at.byID[aid]
	if o == nil || o.Value() == nil || a == nil || !a.Movable() || a.State() == lifecycle.Dead {
		return // The actor will never restart.
	}
	at.Cluster.Actors.CheckpointSaved(s, a, o, version)
	at.Dir.Retain(o)
	at.pullCheckpoint(a, o, version)
}

// pullCheckpoint keeps a checkpoint once its bytes are on this node. It pulls one checkpoint at a time. Of the
// checkpoints that are saved during a pull, it pulls only the latest.
func (at *ActorTable) pullCheckpoint(a *kernel.Actor, o *ownership.Object, version *mobulav1.CheckpointVersion) {
	if a.Checkpoint.Pulling {
		at.dropCheckpoint(&a.Checkpoint.Next)
		a.Checkpoint.Next, a.Checkpoint.NextVersion = o, version
		return
	}
	a.Checkpoint.Pulling = true
	then := func() {
		a.Checkpoint.Pulling = false
		// A pull may end after a restart on this node, which has got a later checkpoint from the control plane.
		if o.Value() != nil && !o.Value().Failed && at.Cluster.Objects.Source(o.ID).PullError == nil &&
			(version.GetIncarnation() >= a.Incarnation() || !a.Checkpoint.IsCurrentFor(a.Incarnation())) {
			at.KeepCheckpoint(a, o, version)
		}
		at.Dir.Drop(o)
		if newest := a.Checkpoint.Next; newest != nil {
			a.Checkpoint.Next = nil
			at.pullCheckpoint(a, newest, a.Checkpoint.NextVersion)
		}
	}
	if !at.storage.Fetch(o, then) {
		then()
	}
}

// KeepCheckpoint replaces the previous checkpoint of an actor with an object whose bytes are on this node.
func (at *ActorTable) KeepCheckpoint(a *kernel.Actor, o *ownership.Object, version *mobulav1.CheckpointVersion) {
	if a.State() != lifecycle.Dead {
		at.Dir.Retain(o)
		at.dropCheckpoint(&a.Checkpoint.Saved)
		a.Checkpoint.Saved, a.Checkpoint.Version = o, version
	}
}

// dropCheckpoint drops the hold on a checkpoint, if there is one, and clears the field.
func (at *ActorTable) dropCheckpoint(saved **ownership.Object) {
	if *saved != nil {
		at.Dir.Drop(*saved)
		*saved = nil
	}
}

// RestartSpec returns the constructor's spec and its refs, with the latest checkpoint added as an argument. An actor
// with durable calls gets its checkpoint only on the node that runs the constructor.
func RestartSpec(a *kernel.Actor) (spec []byte, refs []*ownership.Object, args uint16) {
	if a.HasDurableCalls() {
		return specWith(a, nil)
	}
	return specWith(a, a.Checkpoint.Saved)
}

// specWith is RestartSpec for the actor's latest checkpoint o, or for none.
func specWith(a *kernel.Actor, o *ownership.Object) (spec []byte, refs []*ownership.Object, args uint16) {
	if o == nil || o.Value() == nil || o.Value().Failed {
		return a.Spec.Raw, append(refs, a.Spec.Refs...), a.Spec.Args
	}
	spec = kernel.AppendToSpec(a.Spec.Raw, &mobulav1.Submit{RefArgs: []*mobulav1.RefArg{
		{ObjectId: o.ID[:], Checkpoint: true, CheckpointVersion: a.Checkpoint.Version},
	}})
	refs = append(append(append(refs, a.Spec.Refs[:a.Spec.Args]...), o), a.Spec.Refs[a.Spec.Args:]...)
	return spec, refs, a.Spec.Args + 1
}

// PassCheckpoint gives a constructor that has not been sent to its worker the latest checkpoint of its actor.
func (ts *TaskTable) PassCheckpoint(t *kernel.Task) {
	earlier := t.Refs
	t.Template.Job.Refund(len(t.Raw))
	t.Raw, t.Refs, t.Args = specWith(t.Target(), t.Target().Checkpoint.Saved)
	t.Template.Job.Charge(len(t.Raw))
	for _, o := range t.Refs {
		ts.Dir.Retain(o)
	}
	for _, o := range earlier {
		ts.Dir.Drop(o)
	}
}

// retainSpec keeps the spec of the constructor t for restarts. If the actor ran on another node before, the spec may
// contain a checkpoint. retainSpec then undoes RestartSpec: it moves the checkpoint out of the spec.
func (at *ActorTable) retainSpec(a *kernel.Actor, t *kernel.Task) {
	a.Spec.Raw, a.Spec.Refs, a.Spec.Args = t.Raw, append([]*ownership.Object(nil), t.Refs...), t.Args
	for _, r := range a.Spec.Refs {
		at.Dir.Retain(r)
	}
	m := new(mobulav1.Submit)
	if err := m.UnmarshalVT(a.Spec.Raw); err != nil {
		panic("invariant: decode a spec that was decoded before: " + err.Error())
	}
	a.Checkpoint.NoteCurrentFor(m.GetStartsWithoutCheckpoint())
	a.SetOnTrial(t.HasRun() && m.GetTrialIncarnation() == a.Incarnation())
	last := len(m.RefArgs) - 1
	if last < 0 || !m.RefArgs[last].GetCheckpoint() {
		return
	}
	a.Checkpoint.Saved, a.Checkpoint.Version = a.Spec.Refs[last], m.RefArgs[last].GetCheckpointVersion()
	m.RefArgs = m.RefArgs[:last]
	a.Spec.Raw = kernel.MustEncode(m)
	a.Spec.Refs = append(a.Spec.Refs[:last], a.Spec.Refs[last+1:]...)
	a.Spec.Args--
}
