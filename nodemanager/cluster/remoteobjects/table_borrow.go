package remoteobjects

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownertransfer"
)

// The methods in this file borrow the objects that peers name, and get their outcomes.

// OnNamed returns an object that the peer of a session has named, and borrows it if this node does not know it. If
// another job on this node has the object, the two jobs share it.
func (rt *Table) OnNamed(s *kernel.Session, oid id.Object, lent bool) *ownership.Object {
	o := rt.Dir.Lookup(oid)
	if o == nil {
		return rt.borrow(s, oid, lent)
	}
	if kernel.JobOf(o) != s.Job { // The peer has checked that the job may use it.
		kernel.Share(o)
	}
	rt.holdIfKept(s.Link, o, lent)
	return o
}

// borrow adds an object that a peer has named to the directory. If lent is set, the object is an argument of a
// forwarded task. The peer then holds the object until it has that task's outcome, and sends the value without a
// request.
func (rt *Table) borrow(s *kernel.Session, oid id.Object, lent bool) *ownership.Object {
	b := NewBorrowed(s.Job, lent)
	// This node has freed the object, and the peer has a copy.
	if b.SetOwner(announcedOwner(s.Link, oid)); b.Owner.Node == rt.ID {
		b.SetOwner(s.Link.Ref())
	}
	if err := rt.Dir.Create(&b.Object, oid); err != nil {
		panic("invariant: " + err.Error())
	}
	rt.locations.forget(oid) // the record of an object that was just freed
	x := rt.byID[oid]
	if x != nil && !x.Object.Live() { // The effect of the freed object will not find the record.
		rt.losses.BecameLocal(x.Object)
		// This node gives the actor up. Its host records the handle for a takeover only after a release or a new hold.
		if IsHandleOfLocal(x.Object) {
			rt.Release(oid)
			x = nil
		}
	}
	// Otherwise the object was just freed and the peer does not know yet, so the hold is reused.
	if x == nil || !x.Held {
		x = &Record{Link: s.Link}
		rt.byID[oid] = x
	}
	if x.Object, x.Lasting = &b.Object, !lent; !lent {
		rt.hold(oid)
	}
	rt.newlyBorrowed = append(rt.newlyBorrowed, &b.Object)
	return &b.Object
}

// DropTemporaryHolds drops the producer's holds on the objects that the current frame has borrowed. The objects that
// are needed have other holds by now.
func (rt *Table) DropTemporaryHolds() {
	for _, o := range rt.newlyBorrowed {
		rt.Dir.Drop(o)
	}
	clear(rt.newlyBorrowed)
	rt.newlyBorrowed = rt.newlyBorrowed[:0]
}

// RequestFromOwner requests the outcome of a borrowed object from its owner. It does nothing for other objects.
func (rt *Table) RequestFromOwner(o *ownership.Object) {
	b, ok := o.Producer.(*Borrowed)
	if !ok || b.requested || o.Value() != nil {
		return
	}
	b.SuppressRequests()
	rt.Loop.Send(rt.byID[o.ID].Link.Session, mobulav1.FrameKind_FRAME_KIND_GET, &mobulav1.Get{ObjectIds: o.ID[:]})
	rt.noteAwaited(o)
}

// Cancel passes the cancellation of a pending borrowed object to its upstream. No new owner runs its task again.
func (rt *Table) Cancel(o *ownership.Object, m *mobulav1.Cancel) {
	BorrowState(o).Apply(ownertransfer.Stop)
	if x := rt.byID[o.ID]; x != nil {
		rt.Loop.Send(x.Link.Session, mobulav1.FrameKind_FRAME_KIND_CANCEL, m)
	}
}

// requestAgainMax limits how often an outcome is requested again. Each time, the value may have been lost with yet
// another node.
const requestAgainMax = 10

// requestAgain requests the outcome of a borrowed object again after no source has had its bytes, and reports whether
// it did. The owner no longer has the bytes if gone is set, but it may reconstruct them. Otherwise the link may be
// about to close, which gets one more attempt.
func (rt *Table) requestAgain(o *ownership.Object, x *Record, gone bool) bool {
	b, ok := o.Producer.(*Borrowed)
	if !ok || b.requests == requestAgainMax || x.Link.Session == nil || !gone && x.unreachable {
		return false
	}
	x.unreachable = !gone
	rt.Dir.MarkLost(o)
	rt.Dir.Drop(o) // the object has no producer on this node
	b.allowRetry()
	rt.RequestFromOwner(o)
	return true
}

// OnOwnerResult handles the outcome of a borrowed object.
func (rt *Table) OnOwnerResult(s *kernel.Session, m *mobulav1.Result) error {
	oid, err := id.ObjectFromBytes(m.GetObjectId())
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	o := rt.Dir.Lookup(oid)
	if o == nil || o.Value() != nil {
		return nil // the object was freed, or already has its outcome
	}
	b, ok := o.Producer.(*Borrowed)
	if !ok || b.left == s.Link && rt.UpstreamOf(o) != s.Link {
		return nil
	}
	v, err := rt.objects.Decode(s, oid, m.GetValue())
	if err != nil {
		return err
	}
	for _, r := range v.Refs {
		if inner, ok := r.Producer.(*Borrowed); ok && inner.job.IsNodeJob() && r.Value() == nil {
			inner.MoveTo(b.job)
		}
	}
	if x := rt.byID[oid]; x != nil && x.Lasting && x.Link == s.Link && b.Owner.Known() &&
		b.Owner.Node != s.Link.Node && kernel.IsLossError(v) {
		rt.mover.Bypass(x, errorvalue.Decode(v.Encoded))
		return nil
	}
	if v.Stored {
		if b.Renewing && !v.AtSender {
			// The peer may expect the bytes to be on this node. The outcome is requested again once the hold is
			// renewed.
			return nil
		}
		if b.State.Apply(ownertransfer.CopyFound) == ownertransfer.UseCopy {
			rt.track(s.Link, o)
		}
		rt.hold(oid) // until the bytes are pulled
	}
	rt.ResolveBorrowed(o, v)
	return nil
}

// ClearLoss makes an object that is kernel.LostAsBorrowed pending again, without an upstream, and returns the error
// that it had.
func (rt *Table) ClearLoss(o *ownership.Object) *mobulav1.ErrorValue {
	encoded := o.Value().Encoded
	rt.overflow.Remove(kernel.JobOf(o), o.Value())
	rt.Release(o.ID)
	rt.Dir.MarkLost(o)
	rt.Dir.Drop(o) // the object has no producer on this node
	return errorvalue.Decode(encoded)
}

// ResolveBorrowed gives a borrowed object its outcome. Resolving drops the producer's hold, which a borrowed object
// does not have, so one is added first.
func (rt *Table) ResolveBorrowed(o *ownership.Object, v *ownership.Value) {
	rt.Dir.Retain(o)
	rt.objects.Resolve(o, v)
}

// AdoptResult turns an object that this node already knows into a result of a forwarded or replayed task, so that local
// waiters get the task's outcome. It reports whether it did. An object whose value is local usually stays as it is.
func (rt *Table) AdoptResult(t *kernel.Task, index uint32, o *ownership.Object) bool {
	creation := t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR
	// The owner reconstructs another result of the task, and relies on the bytes that this node already has.
	kept := t.From.Link != nil && t.Template.Returns > 1 && o.HeldBy(t.From.ID) > 0 && o.Value() != nil &&
		o.Value().Stored && rt.byID[o.ID] == nil
	switch m := o.Producer.(type) {
	case *Borrowed:
		switch v := o.Value(); {
		case kept:
		case v == nil:
			rt.Dir.Retain(o)
		case creation, v.Stored && rt.byID[o.ID] != nil: // the object was lost, and is being reconstructed
			if !v.Stored {
				rt.overflow.Remove(m.job, v)
			}
			rt.Dir.MarkLost(o)
		case t.From.Conn == nil: // a new owner replays the task for another of its results
		default:
			return false
		}
		if t.From.Link != nil || creation {
			rt.stopReading(o, m)
		} else {
			rt.Release(o.ID)
			rt.lenders.Release(o)
		}
	case *kernel.Put: // a new owner has restored the value, and replays the task for another of its results
		if t.From.Conn != nil {
			return false
		}
	case *kernel.Task:
		if !kept {
			return false
		}
	default:
		return false
	}
	// A restorable actor returns in another job than that of its callers.
	kernel.MarkShared(nil, t.Template.Job, []*ownership.Object{o})
	if v := o.Value(); v != nil {
		rt.overflow.Reassign(v, kernel.JobOf(o), t.Template.Job)
	}
	t.Adopt(index, o)
	o.Producer = t
	return true
}

// AdoptItem is AdoptResult for the item of a stream. It takes only a borrowed object without a local value.
func (rt *Table) AdoptItem(o *ownership.Object) bool {
	if !kernel.AwaitingOwner(o) &&
		(rt.UpstreamOf(o) == nil || kernel.TaskOfObject(o) != nil || o.Value() != nil && !o.Value().Stored) {
		return false
	}
	rt.Dir.MarkLost(o)
	rt.Release(o.ID)
	return true
}
