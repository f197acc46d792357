package remoteobjects

import (
	"cmp"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// ReturnResult turns a result of a forwarded task that has failed on this node into a borrowed object, and reports
// whether it did. The owner may run the task elsewhere, so local waiters must get the outcome from the owner.
func (rt *Table) ReturnResult(t *kernel.Task, o *ownership.Object, failure []byte) bool {
	creation := t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR && t.Target() != nil
	switch l := t.From.Link; {
	case l == nil || o.Value() != nil:
		return false
	case o.Producer != t: // The task has reached this node a second time, and its other copy has taken the result.
		return false
	case creation && t.Target().WasDeclined():
		rt.returner.withdrawHandle(l, t, o, failure)
		return false
	case l.Session == nil:
		return rt.mover.AskOwnerInstead(l, t, o, failure)
	case creation && t.Target().ReturnsToOwner(errorvalue.Decode(failure)):
		rt.returner.returnAndBorrow(l, t, o, failure)
		return true
	case t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION:
		return rt.returner.returnFunctionResult(l, t, o, failure)
	case t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD &&
		whyReturned(t, failure) != mobulav1.CallReturn_CALL_RETURN_UNSPECIFIED:
		return rt.returner.returnCallResult(l, t, o, failure)
	default:
		return false
	}
}

// borrowResult makes a result a borrowed object, and holds it at the peer.
func (rt *Table) borrowResult(l *kernel.Link, t *kernel.Task, o *ownership.Object) {
	o.Producer = &Borrowed{job: t.Template.Job, Owner: cmp.Or(rt.OwnerElsewhere(o), l.Ref())}
	rt.track(l, o)
	rt.byID[o.ID].Lasting = rt.lenders.LinkOf(o) == nil
	rt.hold(o.ID)
}

// resultReturner answers the peer that has forwarded a task which goes back to it, and has Table borrow the results
// that this node still needs.
type resultReturner struct {
	*kernel.Shared
	answers *objects.AnswerPacer
	remote  *Table

	scratchSubmit mobulav1.Submit // is reused, so that a returned task needs no allocation for its spec
}

// returnFunctionResult is ReturnResult for a function. The result is borrowed if AdoptResult has adopted it, or if
// something on this node holds it and the task was declined or may have another attempt.
func (rr *resultReturner) returnFunctionResult(
	l *kernel.Link,
	t *kernel.Task,
	o *ownership.Object,
	failure []byte,
) bool {
	borrow := t.HasAdopted(o) ||
		!kernel.HeldOnlyBy(t.From, o) && (t.MustCommit() || kernel.Declines(errorvalue.Decode(failure)))
	if borrow {
		rr.returnAndBorrow(l, t, o, failure)
	}
	return borrow
}

// returnAndBorrow answers the peer with a failure, and waits for the outcome of the peer's next attempt.
func (rr *resultReturner) returnAndBorrow(l *kernel.Link, t *kernel.Task, o *ownership.Object, failure []byte) {
	t.MarkReturned()
	answer := rr.withdrawResult(t, o, failure)
	rr.remote.borrowResult(l, t, o)
	rr.answers.SendInOrder(l.Session, mobulav1.FrameKind_FRAME_KIND_RESULT, answer)
	rr.awaitOwner(o)
}

// returnCallResult is ReturnResult for a call that goes back to its caller. It always answers the peer. The result is
// borrowed if AdoptResult has adopted it, or if something on this node holds it.
func (rr *resultReturner) returnCallResult(l *kernel.Link, t *kernel.Task, o *ownership.Object, failure []byte) bool {
	borrow := t.HasAdopted(o) || !kernel.HeldOnlyBy(t.From, o)
	answer := rr.withdrawResult(t, o, failure)
	answer.Returned = whyReturned(t, failure)
	t.MarkReturned()
	rr.answers.QueueDecline(l.Session, answer)
	if borrow {
		rr.remote.borrowResult(l, t, o)
		rr.awaitOwner(o)
	}
	return borrow
}

// withdrawHandle answers the owner of a declined actor, and drops that owner's hold, which is the only one. The handle
// is then freed in this event. A ref or a lookup that found the error in it would take the actor for dead.
func (rr *resultReturner) withdrawHandle(l *kernel.Link, t *kernel.Task, o *ownership.Object, failure []byte) {
	if answer := rr.withdrawResult(t, o, failure); l.Session != nil {
		rr.answers.SendInOrder(l.Session, mobulav1.FrameKind_FRAME_KIND_RESULT, answer)
	}
}

// withdrawResult withdraws a result from the peer's session. It returns the answer that the caller must send instead.
func (rr *resultReturner) withdrawResult(t *kernel.Task, o *ownership.Object, failure []byte) *mobulav1.Result {
	m := &rr.scratchSubmit
	execution.ResetSubmit(m)
	if err := m.UnmarshalVTUnsafe(t.Raw); err != nil {
		panic("invariant: decode a spec that was decoded before: " + err.Error())
	}
	rr.Dir.Withdraw(o, t.From.ID)
	return &mobulav1.Result{Sequence: m.GetSequence(), Index: o.ID.Index(), Value: failure}
}

// awaitOwner requests the outcome of a returned result, and drops the hold that this node had as its producer.
func (rr *resultReturner) awaitOwner(o *ownership.Object) {
	rr.remote.RequestFromOwner(o)
	rr.Dir.Drop(o)
}

// whyReturned says why a peer's call that has failed goes back to that peer, or is zero. A call does not fail with an
// actor that another node may restart.
func whyReturned(t *kernel.Task, failure []byte) mobulav1.CallReturn {
	switch a := t.Target(); {
	case t.Returned() != mobulav1.CallReturn_CALL_RETURN_UNSPECIFIED || a == nil ||
		!a.MayRunElsewhere() || t.Stopped() != nil:
		return t.Returned()
	case errorvalue.Decode(failure).GetExecution() != mobulav1.Execution_EXECUTION_NOT_EXECUTED:
		return mobulav1.CallReturn_CALL_RETURN_INTERRUPTED
	default:
		return mobulav1.CallReturn_CALL_RETURN_REFUSED
	}
}
