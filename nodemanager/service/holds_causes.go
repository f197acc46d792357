package service

import (
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/ownertransfer"
	"github.com/mobula-dev/mobula/nodemanager/peerref"
)

// The methods in this file start renewals.

// linkEnded renews the holds that this node had over a closed link. remoteObjects.nodeLost handles the objects that
// remain.
func (hr *holdRenewer) linkEnded(l *link, cause *mobulav1.ErrorValue) {
	for _, oid := range hr.remote.objectsAt(l) {
		x := hr.remote.get(oid)
		b, ok := x.object.Producer.(*borrowedObject)
		if v := x.object.Value(); ok && (x.lasting || v == nil || v.Stored) && hr.mayOutlast(x.object) {
			hr.move(x, b, cause)
		}
	}
	for _, o := range hr.lenders.lentOver(l) {
		x := hr.lenders.take(o)
		if earlier := hr.byObject[o]; earlier != nil {
			earlier.lasting = true
		} else if hr.mayOutlast(o) {
			hr.start(&renewal{object: o, owner: x.owner, from: l, cause: cause, lasting: true})
		}
	}
	hr.loop.applyLifecycleEffects()
	hr.settler.check()
}

// mayOutlast reports whether an object may be needed after the end of a link.
func (hr *holdRenewer) mayOutlast(o *ownership.Object) bool {
	// Another job may have got a ref to a value on another node, so the end of the job does not show that the value is
	// unused. The job's actors have ended with it.
	useless := jobOf(o).Ended() && !o.SharedAcrossJobs && hr.remoteActors.ofHandle(o) != nil
	return hr.isNeeded(o) && !useless && hr.cfg.Network != nil && !hr.loop.closing()
}

// move separates a borrowed object from its upstream, and asks the owner for a hold.
func (hr *holdRenewer) move(x *remoteObject, b *borrowedObject, cause *mobulav1.ErrorValue) {
	o := x.object
	hr.ownerTransfers.suspend(o, b)
	if earlier := hr.byObject[o]; earlier != nil { // It has found this upstream during its renewal.
		earlier.lasting = earlier.lasting || x.lasting
		releaseAt(hr.loop, x.link, o.ID)
		if earlier.suspended == b { // The object awaits an owner again, and still belongs to one renewal.
			b.state.Apply(ownertransfer.OwnerLost)
			b.state.Apply(ownertransfer.TransferEnded)
		}
		hr.suspend(earlier)
		return
	}
	hr.start(&renewal{object: o, owner: b.owner, from: x.link, cause: cause, lasting: x.lasting})
}

// bypass implements holdMover. The upstream may only be cut off from the owner.
func (hr *holdRenewer) bypass(x *remoteObject, loss *mobulav1.ErrorValue) {
	if b, ok := x.object.Producer.(*borrowedObject); ok {
		b.loss = loss
		hr.move(x, b, loss)
	}
}

// onLostNamed implements holdMover. The peer may reach an object that this node has lost, or may know its new owner.
func (hr *holdRenewer) onLostNamed(l *link, o *ownership.Object, owner peerref.Ref, lent bool) {
	b, ok := o.Producer.(*borrowedObject)
	switch x := hr.byObject[o]; {
	case !ok || !hr.mayOutlast(o) || b.state.Stopped():
	case x != nil:
		if x.lasting = x.lasting || !lent; !slices.Contains(x.others, l.ref()) {
			x.others = append(x.others, l.ref())
		}
		hr.suspend(x)
	case ownerLost(o), lent && mayBeHandle(o), owner.Node == hr.id && o.Value() != nil:
		// In the last case, the peer holds the object here.
	default:
		hr.remote.release(o.ID)
		// The peer's own hold ends with this frame.
		hr.loop.send(l.session, mobulav1.FrameKind_FRAME_KIND_HOLD, &mobulav1.Hold{ObjectIds: o.ID[:]})
		b.setOwner(owner)
		hr.start(&renewal{object: o, owner: owner, from: l, cause: holdLost(), lasting: true})
	}
}

// askOwnerInstead implements holdMover. If the task has failed only because of that link, its owner may run it again.
// The readers on this node then wait for the owner.
func (hr *holdRenewer) askOwnerInstead(l *link, t *task, o *ownership.Object, failure []byte) bool {
	x, lent := hr.byObject[o], hr.lenders.entry(o)
	cause := errorvalue.Decode(failure)
	interrupted := t.Returned() != mobulav1.CallReturn_CALL_RETURN_UNSPECIFIED ||
		t.Stopped() != nil && cause.GetKind() == mobulav1.ErrorKind_ERROR_KIND_NODE_LOST
	if !interrupted || x == nil && lent.link == nil || !hr.mayOutlast(o) {
		return false
	}
	b := newBorrowedObject(t.tmpl.job, true)
	hr.dir.Withdraw(o, t.from.id)
	if o.Producer = b; x != nil {
		b.setOwner(x.owner)
		hr.suspend(x)
	} else {
		b.setOwner(hr.lenders.take(o).owner)
		hr.start(&renewal{object: o, owner: lent.owner, from: lent.link, cause: l.lost(nil), lasting: true})
	}
	hr.dir.Drop(o) // This node is no longer its producer.
	return true
}

// onPeerDraining gives up the lasting holds at a draining peer on the values that this node has a copy of. The peer
// cannot leave before that.
func (hr *holdRenewer) onPeerDraining(l *link) {
	for _, o := range hr.lenders.lentOver(l) {
		if v := o.Value(); v == nil || !v.Stored || hr.remote.upstreamOf(o) != nil || hr.byObject[o] != nil {
			continue
		}
		if x := hr.lenders.take(o); x.owner.Node != l.node {
			hr.start(&renewal{object: o, owner: x.owner, from: l, cause: l.lost(nil), lasting: true})
			continue
		}
		releaseAt(hr.loop, l, o.ID)
		if b, ok := o.Producer.(*borrowedObject); ok {
			b.setOwner(peerref.Ref{})
		}
	}
}
