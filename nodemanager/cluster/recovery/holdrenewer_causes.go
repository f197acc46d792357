package recovery

import (
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownertransfer"
	"github.com/mobula-dev/mobula/nodemanager/pure/peerref"
)

// The methods in this file start renewals.

// LinkEnded renews the holds that this node had over a closed link. remoteobjects.Table.NodeLost handles the objects
// that remain.
func (hr *HoldRenewer) LinkEnded(l *kernel.Link, cause *mobulav1.ErrorValue) {
	for _, oid := range hr.remote.ObjectsAt(l) {
		x := hr.remote.Get(oid)
		b, ok := x.Object.Producer.(*remoteobjects.Borrowed)
		if v := x.Object.Value(); ok && (x.Lasting || v == nil || v.Stored) && hr.mayOutlast(x.Object) {
			hr.move(x, b, cause)
		}
	}
	for _, o := range hr.lenders.LentOver(l) {
		x := hr.lenders.Take(o)
		if earlier := hr.byObject[o]; earlier != nil {
			earlier.lasting = true
		} else if hr.mayOutlast(o) {
			hr.start(&renewal{object: o, owner: x.Owner, from: l, cause: cause, lasting: true})
		}
	}
	hr.Loop.ApplyLifecycleEffects()
	hr.settler.Check()
}

// mayOutlast reports whether an object may be needed after the end of a link.
func (hr *HoldRenewer) mayOutlast(o *ownership.Object) bool {
	// Another job may have got a ref to a value on another node, so the end of the job does not show that the value is
	// unused. The job's actors have ended with it.
	useless := kernel.JobOf(o).Ended() && !o.SharedAcrossJobs && hr.remoteActors.OfHandle(o) != nil
	return hr.isNeeded(o) && !useless && hr.Config.Network != nil && !hr.Loop.Closing()
}

// move separates a borrowed object from its upstream, and asks the owner for a hold.
func (hr *HoldRenewer) move(x *remoteobjects.Record, b *remoteobjects.Borrowed, cause *mobulav1.ErrorValue) {
	o := x.Object
	// A former owner may have a record that the last owner lacks. The last owner may have had only a copy of a large
	// result, its record may not be committed yet, or an argument may have used its last retry there. It has deleted
	// the former record of a task that must not run again. The record of an actor says whether the actor may restart.
	var lost []peerref.Ref
	if v := o.Value(); v == nil || v.Stored || kernel.MayBeHandle(o) {
		lost = b.FormerOwners()
	}
	hr.ownerTransfers.suspend(o, b)
	if earlier := hr.byObject[o]; earlier != nil { // It has found this upstream during its renewal.
		earlier.lasting = earlier.lasting || x.Lasting
		remoteobjects.ReleaseAt(hr.Loop, x.Link, o.ID)
		if earlier.suspended == b { // The object awaits an owner again, and still belongs to one renewal.
			b.State.Apply(ownertransfer.OwnerLost)
			b.State.Apply(ownertransfer.TransferEnded)
		}
		hr.suspend(earlier)
		return
	}
	hr.start(&renewal{object: o, owner: b.Owner, lost: lost, from: x.Link, cause: cause, lasting: x.Lasting})
}

// Bypass implements remoteobjects.HoldMover. The upstream may only be cut off from the owner.
func (hr *HoldRenewer) Bypass(x *remoteobjects.Record, loss *mobulav1.ErrorValue) {
	if b, ok := x.Object.Producer.(*remoteobjects.Borrowed); ok {
		b.Loss = loss
		hr.move(x, b, loss)
	}
}

// OnAwaited implements remoteobjects.HoldMover.
func (hr *HoldRenewer) OnAwaited(x *remoteobjects.Record) { hr.upstreams.add(x) }

// OnLostNamed implements remoteobjects.HoldMover. The peer may reach an object that this node has lost, or may know its
// new owner.
func (hr *HoldRenewer) OnLostNamed(l *kernel.Link, o *ownership.Object, owner peerref.Ref, lent bool) {
	b, ok := o.Producer.(*remoteobjects.Borrowed)
	switch x := hr.byObject[o]; {
	case !ok || !hr.mayOutlast(o) || b.State.Stopped():
	case x != nil:
		if x.lasting = x.lasting || !lent; !slices.Contains(x.others, l.Ref()) {
			x.others = append(x.others, l.Ref())
		}
		hr.suspend(x)
	case kernel.OwnerLost(o), lent && kernel.MayBeHandle(o), owner.Node == hr.ID && o.Value() != nil:
		// In the last case, the peer holds the object here.
	default:
		hr.remote.Release(o.ID)
		// The peer's own hold ends with this frame.
		hr.Loop.Send(l.Session, mobulav1.FrameKind_FRAME_KIND_HOLD, &mobulav1.Hold{ObjectIds: o.ID[:]})
		b.SetOwner(owner)
		hr.start(&renewal{object: o, owner: owner, from: l, cause: holdLost(), lasting: true})
	}
}

// AskOwnerInstead implements remoteobjects.HoldMover. If the task has failed only because of that link, its owner may
// run it again. The readers on this node then wait for the owner.
func (hr *HoldRenewer) AskOwnerInstead(l *kernel.Link, t *kernel.Task, o *ownership.Object, failure []byte) bool {
	x, lent := hr.byObject[o], hr.lenders.Entry(o)
	cause := errorvalue.Decode(failure)
	interrupted := t.Returned() != mobulav1.CallReturn_CALL_RETURN_UNSPECIFIED || t.MustCommit() ||
		t.Stopped() != nil && cause.GetKind() == mobulav1.ErrorKind_ERROR_KIND_NODE_LOST
	if !interrupted || !hr.mayOutlast(o) || x == nil && lent.Link == nil && !hasReaders(t, o) {
		return false
	}
	b := remoteobjects.NewBorrowed(t.Template.Job, true)
	hr.Dir.Withdraw(o, t.From.ID)
	if o.Producer = b; x != nil {
		b.SetOwner(x.owner)
		hr.suspend(x)
	} else {
		if hr.lenders.Take(o); lent.Link == nil {
			lent = remoteobjects.Lender{Link: l, Owner: l.Ref()}
		}
		b.SetOwner(lent.Owner)
		hr.start(&renewal{object: o, owner: lent.Owner, from: lent.Link, cause: l.Lost(nil), lasting: true})
	}
	hr.Dir.Drop(o) // This node is no longer its producer.
	return true
}

// hasReaders reports whether anything but the task and its submitter holds the result of a task or a call. Such a
// result has no lasting hold if the submitter has died, or if a peer has lent it as the argument of another task.
func hasReaders(t *kernel.Task, o *ownership.Object) bool {
	sessions, internal := o.Holders()
	return t.Template.Kind != mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR &&
		(internal > 1 || slices.ContainsFunc(sessions, func(s ownership.Session) bool { return s != t.From.ID }))
}

// onPeerDraining handles the lasting holds at a draining peer on the values that this node has a copy of. The peer
// cannot leave before that. A hold moves to the owner, unless the peer is the owner. It returns the ids of the objects
// that stay held at the peer.
func (hr *HoldRenewer) onPeerDraining(l *kernel.Link) (copied []byte) {
	for _, o := range hr.lenders.LentOver(l) {
		switch v := o.Value(); {
		case v == nil || !v.Stored || hr.remote.UpstreamOf(o) != nil || hr.byObject[o] != nil:
		case hr.lenders.Entry(o).Owner.Node == l.Node:
			copied = append(copied, o.ID[:]...)
		default:
			hr.start(&renewal{object: o, owner: hr.lenders.Take(o).Owner, from: l, cause: l.Lost(nil), lasting: true})
		}
	}
	return copied
}
