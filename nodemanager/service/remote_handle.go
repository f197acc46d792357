package service

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// An owner may place an actor on a node that has already borrowed the actor's handle, from the owner or from any other peer. That peer is
// the lender. The owner then holds the handle on the actor's node, whose own hold leads back to the owner through the lender. The actor's
// node must release that hold, or the holds form a cycle and the actor never stops.

// adoptHandle makes a borrowed handle local, because this node has received the actor's constructor. The hold at the lender stays until
// releaseLenderIfUnused or releaseLender drops it.
func (ro *remoteObjects) adoptHandle(o *ownership.Object) {
	x := ro.byID[o.ID]
	if x == nil {
		return
	}
	ro.forget(o.ID)
	if x.held {
		ro.lenders[o] = x.link
	}
}

// releaseLenderIfUnused calls releaseLender, unless a peer owns the actor and the constructor has not finished.
func (ro *remoteObjects) releaseLenderIfUnused(o *ownership.Object) {
	if ro.lenders[o] == nil {
		return
	}
	if t, ok := o.Producer.(*task); ok && t.from.link != nil && o.Value() == nil {
		return
	}
	ro.releaseLender(o)
}

// releaseLender drops this node's hold at the lender of an adopted handle. It does nothing for other objects.
func (ro *remoteObjects) releaseLender(o *ownership.Object) {
	if l := ro.lenders[o]; l != nil {
		delete(ro.lenders, o)
		ro.loop.send(l.session, mobulav1.FrameKind_FRAME_KIND_RELEASE, &mobulav1.Release{ObjectIds: o.ID[:]})
	}
}
