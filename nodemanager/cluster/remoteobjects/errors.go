package remoteobjects

import (
	"cmp"
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/errorreason"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// lostObjectHint is the usual hint in the error of a lost object.
const lostObjectHint = "submit the task that created the object again, or put the value again"

// LostWithNodeError returns the error of an object that was lost with the peer of a link.
func LostWithNodeError(o *ownership.Object, l *kernel.Link, cause *mobulav1.ErrorValue) *mobulav1.ErrorValue {
	if b, ok := o.Producer.(*Borrowed); ok {
		return OwnerLostError(o, b, l.Node, cause)
	}
	e := errorreason.ObjectLost(o.ID, "was lost with its node: %s", cause.GetMessage())
	e.Reason = mobulav1.ErrorReason_ERROR_REASON_OBJECT_NOT_RECONSTRUCTED
	e.Hint = lostObjectHint
	if t, ok := o.Producer.(*kernel.Task); ok && t.Target() != nil &&
		t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD {
		e.Hint = whyNotReconstructed(t.Target(), t)
	}
	e.Node, e.Cause, e.Hint = l.Node.String(), cause, errorreason.Hint(cause, e.GetHint())
	return e
}

// OwnerLostError returns the error of a borrowed object that was lost with its owner. This node does not know how the
// object was created, so the hint can name only the function that returned a ref to it.
func OwnerLostError(
	o *ownership.Object, b *Borrowed, owner id.Node, cause *mobulav1.ErrorValue,
) *mobulav1.ErrorValue {
	e := errorreason.ObjectLost(o.ID,
		"was lost with its owner, the node on which a task had put it or submitted its task: %s", cause.GetMessage())
	e.Reason = mobulav1.ErrorReason_ERROR_REASON_OBJECT_OWNER_DIED
	hint := fmt.Sprintf(
		"run %s again to get a new ref; if a value must outlive its node, return the value instead of a ref",
		cmp.Or(b.returnedBy, "the task"),
	)
	e.Node, e.Cause, e.Hint = owner.String(), cause, errorreason.Hint(cause, hint)
	return e
}

// UnrecordedError is OwnerLostError for an object without a record, whose owner has had no room for some records.
func UnrecordedError(o *ownership.Object, b *Borrowed, owner id.Node, cause *mobulav1.ErrorValue) *mobulav1.ErrorValue {
	e := OwnerLostError(o, b, owner, cause)
	e.Hint = "the object had no record, and the job's budget for records had been full on that node; " +
		"keep fewer of a node's refs on other nodes, or start the nodes with a larger --job-bytes"
	return e
}

// whyNotReconstructed returns the hint for a lost result of a call that is not repeated. The record of another node's
// actor does not know the actor's max_restarts.
func whyNotReconstructed(a *kernel.Actor, t *kernel.Task) string {
	const keepHandle = "keep a handle to the actor for as long as its results are needed"
	lacksRestarts := !a.Remote() && !a.Movable()
	dead := t.Template.Name + " cannot be called again because its actor is dead; "
	switch {
	case stoppedOnRequest(a):
		return t.Template.Name + " cannot be called again because its actor was killed or has exited; " +
			"get the results of an actor before it stops"
	case t.MaxRetries() == 0 && lacksRestarts:
		return t.Template.Name + " runs at most once; set max_task_retries and the actor's max_restarts " +
			"to repeat the call when its result is lost"
	case t.MaxRetries() == 0 && a.Remote():
		return t.Template.Name + " runs at most once; set max_task_retries to repeat the call " +
			"when its result is lost, which needs an actor with restarts"
	case t.MaxRetries() == 0:
		return t.Template.Name + " runs at most once; set max_task_retries to repeat the call when its result is lost"
	case a.Callable() || a.Reconstructible(): // The error says that the call lacks retries or lineage.
		return "call the method again"
	case lacksRestarts && a.Name != "" && !a.Handle.Live(): // A named actor gets no replacement.
		return dead + "set max_restarts, and " + keepHandle
	case lacksRestarts:
		return dead + "set max_restarts to restart the actor on another node"
	case !a.Remote() && !a.MayRestart():
		return dead + errorreason.RestartsHint(a.Template.Options.GetMaxRestarts(), true)
	case !a.Handle.Live():
		return t.Template.Name + " cannot be called again because this node has no handle to its actor; " + keepHandle +
			", and leave it a restart"
	default:
		return dead + "create the actor again, and call the method again"
	}
}

// stoppedOnRequest reports whether the actor was killed for good, was stopped by an operator, or has asked to exit.
func stoppedOnRequest(a *kernel.Actor) bool {
	reason := a.Death().GetReason()
	return reason == mobulav1.ErrorReason_ERROR_REASON_ACTOR_KILLED ||
		reason == mobulav1.ErrorReason_ERROR_REASON_ACTOR_STOPPED ||
		reason == mobulav1.ErrorReason_ERROR_REASON_ACTOR_EXITED
}

// pullFailedError returns the error of an object that could not be pulled and cannot be reconstructed.
func pullFailedError(oid id.Object, l *kernel.Link, err error) *mobulav1.ErrorValue {
	e := errorreason.ObjectLost(oid, "could not be pulled from %s: %v", l.Name(), err)
	e.Reason = mobulav1.ErrorReason_ERROR_REASON_OBJECT_UNREACHABLE
	e.Node, e.Hint = l.Node.String(), lostObjectHint
	return e
}
