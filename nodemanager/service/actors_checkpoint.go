package service

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// An actor may save its state in an object after a call. The actor's node keeps the latest checkpoint. So does the
// actor's owner, which restarts the actor if the actor's node is lost. The checkpoint is one more argument of the
// constructor's next run, so it is pulled to whichever node that runs on.

// onCheckpoint receives an actor's checkpoint from its worker, or from the peer that hosts the actor.
func (ab *actorTable) onCheckpoint(s *session, m *mobulav1.Checkpoint) error {
	aid, err := id.FromBytes[id.Actor](m.GetActorId())
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	oid, err := id.ObjectFromBytes(m.GetObjectId())
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	o := ab.objects.find(s, oid, true)
	if s.link != nil {
		defer ab.loop.send(s, mobulav1.FrameKind_FRAME_KIND_RELEASE, &mobulav1.Release{ObjectIds: m.GetObjectId()})
		if err := ab.remote.onOwnerResult(s,
			&mobulav1.Result{ObjectId: m.GetObjectId(), Value: m.GetValue()}); err != nil {
			return err
		}
	}
	a := ab.byID[aid]
	if o == nil || o.Value() == nil || a == nil || !a.MayRestart() || a.State() == lifecycle.Dead {
		return nil // The actor will never restart.
	}
	if l := a.creation.from.link; l != nil && l != s.link && l.session != nil {
		ab.sendCheckpoint(a, o, l)
	}
	ab.dir.Retain(o)
	ab.pullCheckpoint(a, o)
	return nil
}

// sendCheckpoint gives an actor's checkpoint to its owner, which is the peer of an open link.
func (ab *actorTable) sendCheckpoint(a *actor, o *ownership.Object, l *link) {
	ab.dir.Hold(o, l.session.id)
	markShared(jobOf(o), l.job, o.Value().Refs)
	ab.remote.announceOwners(l, o.Value().Refs...)
	ab.loop.send(l.session, mobulav1.FrameKind_FRAME_KIND_CHECKPOINT,
		&mobulav1.Checkpoint{ActorId: a.id[:], ObjectId: o.ID[:], Value: ab.remote.encodeFor(l, o)})
}

// pullCheckpoint keeps a checkpoint once its bytes are on this node. It pulls one checkpoint at a time. Of the
// checkpoints that are saved during a pull, it pulls only the latest.
func (ab *actorTable) pullCheckpoint(a *actor, o *ownership.Object) {
	if a.checkpoint.pulling {
		ab.dropCheckpoint(&a.checkpoint.next)
		a.checkpoint.next = o
		return
	}
	a.checkpoint.pulling = true
	then := func() {
		a.checkpoint.pulling = false
		ab.keepCheckpoint(a, o)
		if newest := a.checkpoint.next; newest != nil {
			a.checkpoint.next = nil
			ab.pullCheckpoint(a, newest)
		}
	}
	if !ab.remote.pull(o, then) {
		then()
	}
}

// keepCheckpoint replaces an actor's previous checkpoint, unless the pull of the new one has failed.
func (ab *actorTable) keepCheckpoint(a *actor, o *ownership.Object) {
	if a.State() == lifecycle.Dead || o.Value() == nil || o.Value().Failed || ab.remote.pullError(o) != nil {
		ab.dir.Drop(o)
		return
	}
	if a.checkpoint.saved == nil && ab.isDurable(a) {
		ab.durable.onFirstCheckpoint(a)
	}
	ab.dropCheckpoint(&a.checkpoint.saved)
	a.checkpoint.saved = o
	a.lineage.recordRevoked()
	ab.lineageRecords.revoke(a.job, a.handle.ID) // A new owner would restart the actor without the checkpoint.
}

// dropCheckpoint drops the hold on a checkpoint, if there is one, and clears the field.
func (ab *actorTable) dropCheckpoint(saved **ownership.Object) {
	if *saved != nil {
		ab.dir.Drop(*saved)
		*saved = nil
	}
}

// restartSpec returns the constructor's spec and its refs, with the latest checkpoint added as an argument.
func (a *actor) restartSpec() (spec []byte, refs []*ownership.Object, args uint16) {
	o := a.checkpoint.saved
	if o == nil || o.Value() == nil || o.Value().Failed {
		return a.spec.raw, append(refs, a.spec.refs...), a.spec.args
	}
	spec = appendToSpec(a.spec.raw,
		&mobulav1.Submit{RefArgs: []*mobulav1.RefArg{{ObjectId: o.ID[:], Checkpoint: true}}})
	refs = append(append(append(refs, a.spec.refs[:a.spec.args]...), o), a.spec.refs[a.spec.args:]...)
	return spec, refs, a.spec.args + 1
}

// retainSpec keeps the spec of the constructor t for restarts. If the actor ran on another node before, the spec may
// contain a checkpoint. retainSpec then undoes restartSpec: it moves the checkpoint out of the spec.
func (ab *actorTable) retainSpec(a *actor, t *task) {
	a.spec.raw, a.spec.refs, a.spec.args = t.raw, append([]*ownership.Object(nil), t.refs...), t.Args
	for _, r := range a.spec.refs {
		ab.dir.Retain(r)
	}
	m := new(mobulav1.Submit)
	if err := m.UnmarshalVT(a.spec.raw); err != nil {
		panic("invariant: decode a spec that was decoded before: " + err.Error())
	}
	last := len(m.RefArgs) - 1
	if last < 0 || !m.RefArgs[last].GetCheckpoint() {
		return
	}
	m.RefArgs = m.RefArgs[:last]
	a.checkpoint.saved, a.spec.raw = a.spec.refs[last], mustEncode(m)
	a.spec.refs = append(a.spec.refs[:last], a.spec.refs[last+1:]...)
	a.spec.args--
}
