package execution

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/kernel"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// An actor may save its state in an object after a call. The actor's node keeps the latest checkpoint. So does the
// actor's owner, which restarts the actor if the actor's node is lost. The checkpoint is one more argument of the
// constructor's next run, so it is pulled to whichever node that runs on.

// OnCheckpoint receives an actor's checkpoint from its worker.
func (at *ActorTable) OnCheckpoint(s *kernel.Session, m *mobulav1.Checkpoint) error {
	aid, o, err := at.FindCheckpoint(s, m)
	if err == nil {
		at.SaveCheckpoint(s, aid, o)
	}
	return err
}

// FindCheckpoint returns the actor and the object that a frame names. The object may be nil.
func (at *ActorTable) FindCheckpoint(s *kernel.Session, m *mobulav1.Checkpoint) (id.Actor, *ownership.Object, error) {
	aid, err := id.FromBytes[id.Actor](m.GetActorId())
	if err != nil {
		return aid, nil, &wire.ProtocolError{Reason: err.Error()}
	}
	oid, err := id.ObjectFromBytes(m.GetObjectId())
	if err != nil {
		return aid, nil, &wire.ProtocolError{Reason: err.Error()}
	}
	return aid, at.objects.Find(s, oid, true), nil
}

// SaveCheckpoint keeps a checkpoint from an actor's worker, or from the peer that hosts the actor.
func (at *ActorTable) SaveCheckpoint(s *kernel.Session, aid id.Actor, o *ownership.Object) {
	a := at.byID[aid]
	if o == nil || o.Value() == nil || a == nil || !a.MayRestart() || a.State() == lifecycle.Dead {
		return // The actor will never restart.
	}
	at.Cluster.Actors.CheckpointSaved(s, a, o)
	at.Dir.Retain(o)
	at.pullCheckpoint(a, o)
}

// pullCheckpoint keeps a checkpoint once its bytes are on this node. It pulls one checkpoint at a time. Of the
// checkpoints that are saved during a pull, it pulls only the latest.
func (at *ActorTable) pullCheckpoint(a *kernel.Actor, o *ownership.Object) {
	if a.Checkpoint.Pulling {
		at.dropCheckpoint(&a.Checkpoint.Next)
		a.Checkpoint.Next = o
		return
	}
	a.Checkpoint.Pulling = true
	then := func() {
		a.Checkpoint.Pulling = false
		at.keepCheckpoint(a, o)
		if newest := a.Checkpoint.Next; newest != nil {
			a.Checkpoint.Next = nil
			at.pullCheckpoint(a, newest)
		}
	}
	if !at.storage.Fetch(o, then) {
		then()
	}
}

// keepCheckpoint replaces an actor's previous checkpoint, unless the pull of the new one has failed.
func (at *ActorTable) keepCheckpoint(a *kernel.Actor, o *ownership.Object) {
	if a.State() == lifecycle.Dead || o.Value() == nil || o.Value().Failed ||
		at.Cluster.Objects.Source(o.ID).PullError != nil {
		at.Dir.Drop(o)
		return
	}
	first := a.Checkpoint.Saved == nil
	at.dropCheckpoint(&a.Checkpoint.Saved)
	a.Checkpoint.Saved = o
	at.Cluster.Actors.CheckpointKept(a, first)
}

// dropCheckpoint drops the hold on a checkpoint, if there is one, and clears the field.
func (at *ActorTable) dropCheckpoint(saved **ownership.Object) {
	if *saved != nil {
		at.Dir.Drop(*saved)
		*saved = nil
	}
}

// RestartSpec returns the constructor's spec and its refs, with the latest checkpoint added as an argument.
func RestartSpec(a *kernel.Actor) (spec []byte, refs []*ownership.Object, args uint16) {
	o := a.Checkpoint.Saved
	if o == nil || o.Value() == nil || o.Value().Failed {
		return a.Spec.Raw, append(refs, a.Spec.Refs...), a.Spec.Args
	}
	spec = kernel.AppendToSpec(a.Spec.Raw,
		&mobulav1.Submit{RefArgs: []*mobulav1.RefArg{{ObjectId: o.ID[:], Checkpoint: true}}})
	refs = append(append(append(refs, a.Spec.Refs[:a.Spec.Args]...), o), a.Spec.Refs[a.Spec.Args:]...)
	return spec, refs, a.Spec.Args + 1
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
	last := len(m.RefArgs) - 1
	if last < 0 || !m.RefArgs[last].GetCheckpoint() {
		return
	}
	m.RefArgs = m.RefArgs[:last]
	a.Checkpoint.Saved, a.Spec.Raw = a.Spec.Refs[last], kernel.MustEncode(m)
	a.Spec.Refs = append(a.Spec.Refs[:last], a.Spec.Refs[last+1:]...)
	a.Spec.Args--
}
