package service

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// replayTarget is the ownertransfer.Node on which one transfer replays its records.
type replayTarget struct {
	ownerTransfers *ownerTransfers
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
func (ow *ownerTransfers) has(oid id.Object) bool {
	o := ow.dir.Lookup(oid)
	return o != nil && !awaitingOwner(o)
}

// isBeingRecovered reports whether a pending object waits for a renewal or a transfer, which will either find a source
// or fail the object.
func (ow *ownerTransfers) isBeingRecovered(oid id.Object) bool {
	o := ow.dir.Lookup(oid)
	if o == nil {
		return false
	}
	b, ok := o.Producer.(*borrowedObject)
	return ok && b.renewing || awaitingOwner(o)
}

// replayValue puts a recorded value, and reports whether that has succeeded.
func (ow *ownerTransfers) replayValue(s *session, oid id.Object, encoded []byte) bool {
	v, err := ow.objects.decode(s, oid, encoded)
	if err != nil {
		return false
	}
	o, err := ow.objects.enterPut(s, oid, 0)
	if err == nil {
		ow.objects.resolve(o, v)
	}
	return err == nil
}

// restoreRef gives a session a hold on an object that the spec of a durable actor names without its value. It returns
// the object if this node has no source for it, so that the caller must borrow it.
func (ow *ownerTransfers) restoreRef(s *session, oid id.Object) *ownership.Object {
	o := ow.dir.Lookup(oid)
	created := o == nil
	if created {
		o = &newBorrowedObject(s.job, true).object
		if err := ow.dir.Create(o, oid); err != nil {
			panic("invariant: " + err.Error())
		}
		defer ow.dir.Drop(o) // Create has added a hold for a producer, and this node has none.
	}
	ow.dir.Hold(o, s.id)
	if o.SharedAcrossJobs = true; created || lostAsBorrowed(o) {
		return o
	}
	return nil
}

// restoreValue provides an argument or the code of a durable actor. If another job on this node has the value, the two
// jobs share it.
func (ow *ownerTransfers) restoreValue(s *session, oid id.Object, encoded []byte) {
	old := ow.dir.Lookup(oid)
	if old != nil {
		share(old)
	}
	switch {
	case old == nil, lostAsBorrowed(old), awaitingOwner(old):
	case old.Value() == nil && isBorrowed(old):
		if v, err := ow.objects.decode(s, oid, encoded); err == nil {
			ow.remote.resolveBorrowed(old, v)
		}
		return
	case old.Value() == nil, !old.Value().Failed:
		return
	default:
		ow.dir.Supersede(old)
	}
	ow.replayValue(s, oid, encoded) // If this fails, the constructor fails and reports the missing object.
}

// replayTask submits a task of the lost owner again, which uses a retry, and reports whether it did.
func (ow *ownerTransfers) replayTask(x *ownerTransfer, tid id.Task, m *mobulav1.Template, spec []byte) bool {
	tmpl := ow.acquireTemplate(x, m)
	defer ow.templates.release(tmpl)
	for i := range tmpl.returns {
		if o := ow.dir.Lookup(tid.Object(i)); o != nil && o.Value() == nil && !awaitingOwner(o) {
			return false // The result already has a producer.
		}
	}
	ow.log.Info("resubmitting a task because its owner was lost", "function", tmpl.name, "task", tid)
	return ow.tasks.resubmit(x.submitter, tmpl, spec, 2) != nil
}

// replayActor submits the next incarnation of an actor, and reports whether it did.
func (ow *ownerTransfers) replayActor(
	x *ownerTransfer, aid id.Actor, incarnation uint32, m *mobulav1.Template, spec []byte,
) bool {
	tmpl := ow.acquireTemplate(x, m)
	defer ow.templates.release(tmpl)
	previous := ow.actors.get(aid)
	if previous != nil && !previous.Remote() && previous.State() != lifecycle.Dead {
		return false // This node already owns the actor.
	}
	if handle := ow.dir.Lookup(aid.Object(0)); handle != nil {
		// A handle that has a link belongs to another owner. Only a durable actor is taken from that owner.
		if state := borrowState(handle); state == nil || state.Stopped() ||
			ow.remote.get(handle.ID) != nil && x.link != nil {
			return false
		}
		ow.remote.release(handle.ID)
	}
	t := ow.tasks.resubmit(x.submitter, tmpl, spec, incarnation)
	if t == nil || t.actor() == nil {
		return false
	}
	if !t.actor().detached() {
		ow.orphans.add([]*task{t}, nil)
	}
	ow.log.Info("restarting an actor because its owner was lost", "actor", t.actor().String())
	return true
}

// acquireTemplate registers a recorded template on this node. The caller must release it.
func (ow *ownerTransfers) acquireTemplate(x *ownerTransfer, m *mobulav1.Template) *template {
	if env := m.GetOptions().GetRuntimeEnv(); env != "" {
		m.Options.RuntimeEnv = ow.artifacts.Localize(env)
	}
	delete(m.GetOptions().GetEnv(), timeLimitGuard)
	tmpl := ow.templates.intern(x.submitter, m)
	ow.templates.retain(tmpl)
	return tmpl
}
