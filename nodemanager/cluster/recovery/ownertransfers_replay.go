package recovery

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// replayTarget is the ownertransfer.Node on which one transfer replays its records.
type replayTarget struct {
	ownerTransfers *OwnerTransfers
	transfer       *ownerTransfer
}

// Has implements ownertransfer.Node.
func (r replayTarget) Has(oid id.Object) bool { return r.ownerTransfers.has(oid) }

// InOtherTransfer implements ownertransfer.Node.
func (r replayTarget) InOtherTransfer(oid id.Object) bool {
	return r.ownerTransfers.isBeingRecovered(oid)
}

// PutValue implements ownertransfer.Node.
func (r replayTarget) PutValue(oid id.Object, value []byte) bool {
	return r.ownerTransfers.replayValue(r.transfer.submitter, oid, value)
}

// ResubmitTask implements ownertransfer.Node.
func (r replayTarget) ResubmitTask(tid id.Task, m *mobulav1.Template, spec []byte) bool {
	return r.ownerTransfers.replayTask(r.transfer, tid, m, spec)
}

// RestartActor implements ownertransfer.Node.
func (r replayTarget) RestartActor(aid id.Actor, incarnation uint32, m *mobulav1.Template, spec []byte) bool {
	return r.ownerTransfers.replayActor(r.transfer, aid, incarnation, m, spec)
}

// has reports whether this node knows an object that does not wait for a new owner.
func (ow *OwnerTransfers) has(oid id.Object) bool {
	o := ow.Dir.Lookup(oid)
	return o != nil && !kernel.AwaitingOwner(o)
}

// isBeingRecovered reports whether a pending object waits for a renewal or a transfer, which will either find a source
// or fail the object.
func (ow *OwnerTransfers) isBeingRecovered(oid id.Object) bool {
	o := ow.Dir.Lookup(oid)
	if o == nil {
		return false
	}
	b, ok := o.Producer.(*remoteobjects.Borrowed)
	return ok && b.Renewing || kernel.AwaitingOwner(o)
}

// replayValue puts a recorded value, and reports whether that has succeeded.
func (ow *OwnerTransfers) replayValue(s *kernel.Session, oid id.Object, encoded []byte) bool {
	v, err := ow.objects.Decode(s, oid, encoded)
	if err != nil {
		return false
	}
	o, err := ow.objects.EnterPut(s, oid, 0)
	if err == nil {
		ow.objects.Resolve(o, v)
	}
	return err == nil
}

// restoreRef gives a session a hold on an object that the spec of a restorable actor names without its value. It
// returns the object if this node has no source for it, so that the caller must borrow it.
func (ow *OwnerTransfers) restoreRef(s *kernel.Session, oid id.Object) *ownership.Object {
	o := ow.Dir.Lookup(oid)
	created := o == nil
	if created {
		o = &remoteobjects.NewBorrowed(s.Job, true).Object
		if err := ow.Dir.Create(o, oid); err != nil {
			panic("invariant: " + err.Error())
		}
		defer ow.Dir.Drop(o) // Create has added a hold for a producer, and this node has none.
	}
	ow.Dir.Hold(o, s.ID)
	if o.SharedAcrossJobs = true; created || kernel.LostAsBorrowed(o) {
		return o
	}
	return nil
}

// restoreValue provides an argument or the code of a restorable actor. If another job on this node has the value, the
// two jobs share it.
func (ow *OwnerTransfers) restoreValue(s *kernel.Session, oid id.Object, encoded []byte) {
	old := ow.Dir.Lookup(oid)
	if old != nil {
		kernel.Share(old)
	}
	switch {
	case old == nil, kernel.LostAsBorrowed(old), kernel.AwaitingOwner(old):
	case old.Value() == nil && kernel.IsBorrowed(old):
		if v, err := ow.objects.Decode(s, oid, encoded); err == nil {
			ow.remote.ResolveBorrowed(old, v)
		}
		return
	case old.Value() == nil, !old.Value().Failed:
		return
	default:
		ow.replaceError(s, old, encoded)
		return
	}
	ow.replayValue(s, oid, encoded) // If this fails, the constructor fails and reports the missing object.
}

// replaceError puts a recorded value in the place of an object that has failed. Sessions release by id, so their holds
// move to the new object.
func (ow *OwnerTransfers) replaceError(s *kernel.Session, old *ownership.Object, encoded []byte) {
	v, err := ow.objects.Decode(s, old.ID, encoded)
	if err != nil {
		return
	}
	p := &kernel.Put{Job: s.Job, From: s}
	o := &p.Object
	ow.Dir.Supersede(old)
	if err := ow.Dir.Create(o, old.ID); err != nil {
		panic("invariant: " + err.Error())
	}
	o.Producer, o.SharedAcrossJobs = p, old.SharedAcrossJobs
	ow.Dir.MoveHolds(old, o)
	ow.Dir.Hold(o, s.ID)
	ow.objects.Resolve(o, v)
}

// replayTask submits a task of the lost owner again, which uses a retry, and reports whether it did.
func (ow *OwnerTransfers) replayTask(x *ownerTransfer, tid id.Task, m *mobulav1.Template, spec []byte) bool {
	tmpl := ow.acquireTemplate(x, m)
	defer ow.templates.Release(tmpl)
	for i := range tmpl.Returns {
		if o := ow.Dir.Lookup(tid.Object(i)); o != nil && o.Value() == nil && !kernel.AwaitingOwner(o) {
			return false // The result already has a producer.
		}
	}
	ow.Log.Info("resubmitting a task because its owner was lost", "function", tmpl.Name, "task", tid)
	// The same event calls CountReplay.
	return ow.tasks.Resubmit(x.submitter, tmpl, spec, 2, ow.lineage.AwaitCount) != nil
}

// replayActor submits the next incarnation of an actor, and reports whether it did.
func (ow *OwnerTransfers) replayActor(
	x *ownerTransfer, aid id.Actor, incarnation uint32, m *mobulav1.Template, spec []byte,
) bool {
	tmpl := ow.acquireTemplate(x, m)
	defer ow.templates.Release(tmpl)
	previous := ow.actors.Get(aid)
	if previous != nil && !previous.Remote() && previous.State() != lifecycle.Dead {
		return false // This node already owns the actor.
	}
	if handle := ow.Dir.Lookup(aid.Object(0)); handle != nil {
		// A handle that has a link belongs to another owner. Only a restorable actor is taken from that owner.
		if state := remoteobjects.BorrowState(handle); state == nil || state.Stopped() ||
			ow.remote.Get(handle.ID) != nil && x.link != nil {
			return false
		}
		ow.remote.Release(handle.ID)
	}
	t := ow.tasks.Resubmit(x.submitter, tmpl, spec, incarnation, ow.lineage.AwaitCount)
	if t == nil || t.Target() == nil {
		return false
	}
	if !t.Target().Detached() {
		ow.orphans.Add([]*kernel.Task{t}, nil)
	}
	ow.Log.Info("restarting an actor because its owner was lost", "actor", t.Target().String())
	return true
}

// timeLimitGuard is a malformed environment variable that version 0.2.0 has added to the lineage record of a template
// with a time limit. A replay removes it.
const timeLimitGuard = "time_limit=needs a newer node"

// acquireTemplate registers a recorded template on this node. The caller must release it.
func (ow *OwnerTransfers) acquireTemplate(x *ownerTransfer, m *mobulav1.Template) *kernel.Template {
	if env := m.GetOptions().GetRuntimeEnv(); env != "" {
		m.Options.RuntimeEnv = ow.artifacts.Localize(env)
	}
	delete(m.GetOptions().GetEnv(), timeLimitGuard)
	tmpl := ow.templates.Intern(x.submitter, m, nil)
	ow.templates.Retain(tmpl)
	return tmpl
}
