package service

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/life"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// An actor may save its state after a call, as an object. The node where it lives keeps the latest one, and so does the node that had it made, which makes it
// again when the first is lost. To the constructor's next run the state is one more argument, so that it comes to wherever that is.

// onCheckpoint takes the state of an actor from its worker, or from the node where it lives.
func (n *Node) onCheckpoint(s *session, m *mobulav1.Checkpoint) error {
	aid, err := id.FromBytes[id.Actor](m.GetActorId())
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	oid, err := id.ObjectFromBytes(m.GetObjectId())
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	o := n.find(s, oid, true)
	if s.link != nil {
		defer n.send(s, mobulav1.FrameKind_FRAME_KIND_RELEASE, &mobulav1.Release{ObjectIds: m.GetObjectId()})
		if err := n.heard(s, &mobulav1.Result{ObjectId: m.GetObjectId(), Value: m.GetValue()}); err != nil {
			return err
		}
	}
	a := n.actors[aid]
	if o == nil || o.Value() == nil || a == nil || !a.MayRestart() || a.State() == life.Dead {
		return nil // nobody will need it
	}
	if l := a.creation.from.link; l != nil && l != s.link && l.session != nil {
		n.dir.Hold(o, l.session.id)
		n.cross(n.jobOf(o), l.job, o.Value().Refs)
		n.send(l.session, mobulav1.FrameKind_FRAME_KIND_CHECKPOINT, &mobulav1.Checkpoint{ActorId: m.GetActorId(), ObjectId: m.GetObjectId(), Value: awayValue(o.Value())})
	}
	n.dir.Retain(o)
	n.bringCheckpoint(a, o)
	return nil
}

// bringCheckpoint keeps a state when its bytes are here. One comes at a time, and of those that are saved meanwhile only the latest is brought.
func (n *Node) bringCheckpoint(a *actor, o *ownership.Object) {
	if a.saving {
		n.dropCheckpoint(&a.newest)
		a.newest = o
		return
	}
	a.saving = true
	then := func() {
		a.saving = false
		n.keepCheckpoint(a, o)
		if newest := a.newest; newest != nil {
			a.newest = nil
			n.bringCheckpoint(a, newest)
		}
	}
	if !n.bringFirst(o, then) {
		then()
	}
}

// keepCheckpoint replaces what an actor saved before, unless the new state did not come whole from another node.
func (n *Node) keepCheckpoint(a *actor, o *ownership.Object) {
	if a.State() == life.Dead || o.Value() == nil || o.Value().Failed || n.elsewhere(o) != nil {
		n.dir.Drop(o)
		return
	}
	if a.saved == nil && n.lasting(a) {
		n.eraseLasting(a.id)
	}
	n.dropCheckpoint(&a.saved)
	a.saved, a.bequeathed = o, false
	n.revokeWill(a.job, a.handle.ID) // an heir would begin without it
}

func (n *Node) dropCheckpoint(saved **ownership.Object) {
	if *saved != nil {
		n.dir.Drop(*saved)
		*saved = nil
	}
}

// resumed returns the constructor's spec with what it reads: as it was submitted, and the state that the actor saved last.
func (a *actor) resumed() (spec []byte, refs []*ownership.Object, args uint16) {
	o := a.saved
	if o == nil || o.Value() == nil || o.Value().Failed {
		return a.spec, append(refs, a.specRefs...), a.specArgs
	}
	spec = amended(a.spec, &mobulav1.Submit{RefArgs: []*mobulav1.RefArg{{ObjectId: o.ID[:], Checkpoint: true}}})
	refs = append(append(append(refs, a.specRefs[:a.specArgs]...), o), a.specRefs[a.specArgs:]...)
	return spec, refs, a.specArgs + 1
}

// takeCheckpoint separates the state of an actor that lived at another node from the spec of its creation.
func (a *actor) takeCheckpoint() {
	m := new(mobulav1.Submit)
	if err := m.UnmarshalVT(a.spec); err != nil {
		panic("invariant: a spec that was read once can be read again: " + err.Error())
	}
	last := len(m.RefArgs) - 1
	if last < 0 || !m.RefArgs[last].GetCheckpoint() {
		return
	}
	m.RefArgs = m.RefArgs[:last]
	a.saved, a.spec = a.specRefs[last], mustEncode(m)
	a.specRefs = append(a.specRefs[:last], a.specRefs[last+1:]...)
	a.specArgs--
}
