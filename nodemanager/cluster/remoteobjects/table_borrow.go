package remoteobjects

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/kernel"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/ownertransfer"
)

// The methods in this file borrow the objects that peers name, and get their outcomes.

// OnNamed returns an object that the peer of a session has named, and borrows it if this node does not know it. If
// another job on this node has the object, the two jobs share it.
func (ro *Table) OnNamed(s *kernel.Session, oid id.Object, lent bool) *ownership.Object {
	o := ro.Dir.Lookup(oid)
	if o == nil {
		return ro.borrow(s, oid, lent)
	}
	if kernel.JobOf(o) != s.Job { // The peer has checked that the job may use it.
		kernel.Share(o)
	}
	ro.holdIfKept(s.Link, o, lent)
	return o
}

// borrow adds an object that a peer has named to the directory. If lent is set, the object is an argument of a
// forwarded task. The peer then holds the object until it has that task's outcome, and sends the value without a
// request.
func (ro *Table) borrow(s *kernel.Session, oid id.Object, lent bool) *ownership.Object {
	b := NewBorrowed(s.Job, lent)
	// This node has freed the object, and the peer has a copy.
	if b.SetOwner(announcedOwner(s.Link, oid)); b.Owner.Node == ro.ID {
		b.SetOwner(s.Link.Ref())
	}
	if err := ro.Dir.Create(&b.Object, oid); err != nil {
		panic("invariant: " + err.Error())
	}
	ro.locations.forget(oid) // the record of an object that was just freed
	x := ro.byID[oid]
	if x != nil && !x.Object.Live() { // The effect of the freed object will not find the record.
		ro.losses.BecameLocal(x.Object)
	}
	// Otherwise the object was just freed and the peer does not know yet, so the hold is reused.
	if x == nil || !x.Held {
		x = &Record{Link: s.Link}
		ro.byID[oid] = x
	}
	if x.Object, x.Lasting = &b.Object, !lent; !lent {
		ro.hold(oid)
	}
	ro.newlyBorrowed = append(ro.newlyBorrowed, &b.Object)
	return &b.Object
}

// DropTemporaryHolds drops the producer's holds on the objects that the current frame has borrowed. The objects that
// are needed have other holds by now.
func (ro *Table) DropTemporaryHolds() {
	for _, o := range ro.newlyBorrowed {
		ro.Dir.Drop(o)
	}
	clear(ro.newlyBorrowed)
	ro.newlyBorrowed = ro.newlyBorrowed[:0]
}

// RequestFromOwner requests the outcome of a borrowed object from its owner. It does nothing for other objects.
func (ro *Table) RequestFromOwner(o *ownership.Object) {
	b, ok := o.Producer.(*Borrowed)
	if !ok || b.requested || o.Value() != nil {
		return
	}
	b.SuppressRequests()
	ro.Loop.Send(ro.byID[o.ID].Link.Session, mobulav1.FrameKind_FRAME_KIND_GET, &mobulav1.Get{ObjectIds: o.ID[:]})
}

// Cancel passes the cancellation of a pending borrowed object to its upstream. No new owner runs its task again.
func (ro *Table) Cancel(o *ownership.Object, m *mobulav1.Cancel) {
	BorrowState(o).Apply(ownertransfer.Stop)
	if x := ro.byID[o.ID]; x != nil {
		ro.Loop.Send(x.Link.Session, mobulav1.FrameKind_FRAME_KIND_CANCEL, m)
	}
}

// requestAgainMax limits how often an outcome is requested again. Each time, the value may have been lost with yet
// another node.
const requestAgainMax = 10

// requestAgain requests the outcome of a borrowed object again after no source has had its bytes, and reports whether
// it did. The owner no longer has the bytes if gone is set, but it may reconstruct them. Otherwise the link may be
// about to close, which gets one more attempt.
func (ro *Table) requestAgain(o *ownership.Object, x *Record, gone bool) bool {
	b, ok := o.Producer.(*Borrowed)
	if !ok || b.requests == requestAgainMax || x.Link.Session == nil || !gone && x.unreachable {
		return false
	}
	x.unreachable = !gone
	ro.Dir.MarkLost(o)
	ro.Dir.Drop(o) // the object has no producer on this node
	b.allowRetry()
	ro.RequestFromOwner(o)
	return true
}

// OnOwnerResult handles the outcome of a borrowed object.
func (ro *Table) OnOwnerResult(s *kernel.Session, m *mobulav1.Result) error {
	oid, err := id.ObjectFromBytes(m.GetObjectId())
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	o := ro.Dir.Lookup(oid)
	if o == nil || o.Value() != nil {
		return nil // the object was freed, or already has its outcome
	}
	b, ok := o.Producer.(*Borrowed)
	if !ok {
		return nil
	}
	v, err := ro.objects.Decode(s, oid, m.GetValue())
	if err != nil {
		return err
	}
	for _, r := range v.Refs {
		if inner, ok := r.Producer.(*Borrowed); ok && inner.job.IsNodeJob() && r.Value() == nil {
			inner.MoveTo(b.job)
		}
	}
	if x := ro.byID[oid]; x != nil && x.Lasting && x.Link == s.Link && b.Owner.Known() &&
		b.Owner.Node != s.Link.Node && kernel.IsLossError(v) {
		ro.mover.Bypass(x, errorvalue.Decode(v.Encoded))
		return nil
	}
	if v.Stored {
		if b.Renewing && !v.AtSender {
			// The peer may expect the bytes to be on this node. The outcome is requested again once the hold is
			// renewed.
			return nil
		}
		if b.State.Apply(ownertransfer.CopyFound) == ownertransfer.UseCopy {
			ro.track(s.Link, o)
		}
		ro.hold(oid) // until the bytes are pulled
	}
	ro.ResolveBorrowed(o, v)
	return nil
}

// ClearLoss makes an object that is kernel.LostAsBorrowed pending again, without an upstream, and returns the error
// that it had.
func (ro *Table) ClearLoss(o *ownership.Object) *mobulav1.ErrorValue {
	encoded := o.Value().Encoded
	ro.overflow.Remove(kernel.JobOf(o), o.Value())
	ro.Release(o.ID)
	ro.Dir.MarkLost(o)
	ro.Dir.Drop(o) // the object has no producer on this node
	return errorvalue.Decode(encoded)
}

// ResolveBorrowed gives a borrowed object its outcome. Resolving drops the producer's hold, which a borrowed object
// does not have, so one is added first.
func (ro *Table) ResolveBorrowed(o *ownership.Object, v *ownership.Value) {
	ro.Dir.Retain(o)
	ro.objects.Resolve(o, v)
}

// AdoptResult turns an object that this node already knows into a result of a forwarded or replayed task, so that local
// waiters get the task's outcome. It reports whether it did. An object whose value is local usually stays as it is.
func (ro *Table) AdoptResult(t *kernel.Task, index uint32, o *ownership.Object) bool {
	creation := t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR
	// The owner reconstructs another result of the task, and relies on the bytes that this node already has.
	kept := t.From.Link != nil && t.Template.Returns > 1 && o.HeldBy(t.From.ID) > 0 && o.Value() != nil &&
		o.Value().Stored && ro.byID[o.ID] == nil
	switch m := o.Producer.(type) {
	case *Borrowed:
		switch v := o.Value(); {
		case kept:
		case v == nil:
			ro.Dir.Retain(o)
		case creation, v.Stored && ro.byID[o.ID] != nil: // the object was lost, and is being reconstructed
			if !v.Stored {
				ro.overflow.Remove(m.job, v)
			}
			ro.Dir.MarkLost(o)
		case t.From.Conn == nil: // a new owner replays the task for another of its results
		default:
			return false
		}
		if t.From.Link != nil || creation {
			ro.stopReading(o, m)
		} else {
			ro.Release(o.ID)
			ro.lenders.Release(o)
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
	x := t.Extend()
	if x.Adopted == nil {
		x.Adopted = make(map[uint32]*ownership.Object)
	}
	// A durable actor returns in another job than that of its callers.
	kernel.MarkShared(nil, t.Template.Job, []*ownership.Object{o})
	if v := o.Value(); v != nil {
		ro.overflow.Reassign(v, kernel.JobOf(o), t.Template.Job)
	}
	x.Adopted[index], o.Producer = o, t
	return true
}

// AdoptItem is AdoptResult for the item of a stream. It takes only a borrowed object without a local value.
func (ro *Table) AdoptItem(o *ownership.Object) bool {
	if !kernel.AwaitingOwner(o) &&
		(ro.UpstreamOf(o) == nil || kernel.TaskOfObject(o) != nil || o.Value() != nil && !o.Value().Stored) {
		return false
	}
	ro.Dir.MarkLost(o)
	ro.Release(o.ID)
	return true
}
