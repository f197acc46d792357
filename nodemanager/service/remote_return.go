package service

import (
	"cmp"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// returnResult turns a result of a forwarded task that has failed on this node into a borrowed object, and reports
// whether it did. The owner may run the task elsewhere, so local waiters must get the outcome from the owner.
func (ro *remoteObjects) returnResult(t *task, o *ownership.Object, failure []byte) bool {
	switch l := t.from.link; {
	case l == nil || o.Value() != nil:
		return false
	case o.Producer != t: // The task has reached this node a second time, and its other copy has taken the result.
		return false
	case l.session == nil:
		return ro.peering.returnUnlinked(ro.renewer, l, t, o, failure)
	case t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION:
		return ro.peering.returnTask(ro, l, t, o, failure)
	case t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD &&
		t.whyReturned(failure) != mobulav1.CallReturn_CALL_RETURN_UNSPECIFIED:
		return ro.peering.returnCall(ro, l, t, o, failure)
	default:
		return false
	}
}

// returnFunctionResult is returnResult for a function. The result is borrowed if adoptResult has adopted it, or if the
// task was declined and something on this node holds the result.
func (ro *remoteObjects) returnFunctionResult(l *link, t *task, o *ownership.Object, failure []byte) bool {
	borrow := t.hasAdopted(o) || !heldOnlyBy(t.from, o) && declines(errorvalue.Decode(failure))
	if !borrow {
		return false
	}
	t.markReturned()
	answer := ro.withdrawResult(l, t, o, failure)
	ro.borrowResult(l, t, o)
	ro.answers.sendInOrder(l.session, mobulav1.FrameKind_FRAME_KIND_RESULT, answer)
	ro.awaitOwner(o)
	return true
}

// returnCallResult is returnResult for a call that goes back to its caller. It always answers the peer. The result is
// borrowed if adoptResult has adopted it, or if something on this node holds it.
func (ro *remoteObjects) returnCallResult(l *link, t *task, o *ownership.Object, failure []byte) bool {
	borrow := t.hasAdopted(o) || !heldOnlyBy(t.from, o)
	answer := ro.withdrawResult(l, t, o, failure)
	answer.Returned = t.whyReturned(failure)
	t.markReturned()
	ro.answers.queueDecline(l.session, answer)
	if borrow {
		ro.borrowResult(l, t, o)
		ro.awaitOwner(o)
	}
	return borrow
}

// withdrawResult withdraws a result from the peer's session. It returns the answer that the caller must send instead.
func (ro *remoteObjects) withdrawResult(l *link, t *task, o *ownership.Object, failure []byte) *mobulav1.Result {
	m := &ro.scratchSubmit
	resetSubmit(m)
	if err := m.UnmarshalVTUnsafe(t.raw); err != nil {
		panic("invariant: decode a spec that was decoded before: " + err.Error())
	}
	ro.dir.Withdraw(o, l.session.id)
	return &mobulav1.Result{Sequence: m.GetSequence(), Index: o.ID.Index(), Value: failure}
}

// borrowResult makes a result a borrowed object, and holds it at the peer.
func (ro *remoteObjects) borrowResult(l *link, t *task, o *ownership.Object) {
	o.Producer = &borrowedObject{job: t.tmpl.job, owner: cmp.Or(ro.ownerElsewhere(o), l.ref())}
	ro.track(l, o)
	ro.byID[o.ID].lasting = ro.lenders.linkOf(o) == nil
	ro.hold(o.ID)
}

// awaitOwner requests the outcome of a returned result, and drops the hold that this node had as its producer.
func (ro *remoteObjects) awaitOwner(o *ownership.Object) {
	ro.requestFromOwner(o)
	ro.dir.Drop(o)
}

// whyReturned says why a peer's call that has failed goes back to that peer, or is zero. A call does not fail with an
// actor that another node may restart.
func (t *task) whyReturned(failure []byte) mobulav1.CallReturn {
	switch a := t.actor(); {
	case t.Returned() != mobulav1.CallReturn_CALL_RETURN_UNSPECIFIED || a == nil ||
		!a.mayRunElsewhere() || t.Stopped() != nil:
		return t.Returned()
	case errorvalue.Decode(failure).GetExecution() != mobulav1.Execution_EXECUTION_NOT_EXECUTED:
		return mobulav1.CallReturn_CALL_RETURN_INTERRUPTED
	default:
		return mobulav1.CallReturn_CALL_RETURN_REFUSED
	}
}
