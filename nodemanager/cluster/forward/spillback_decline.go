package forward

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// Reported capacity is not reserved, so an actor or a placement group may take the resources while a forwarded task is
// on its way. Such a task is not forwarded a second time. It is returned to its owner, where it waits for any node that
// has room.

// DeclineQueued returns the queued tasks of a class to the peers that have forwarded them.
func (sb *Spillback) DeclineQueued(c *scheduler.Class) {
	for _, s := range c.Job().Tasks(func(other *scheduler.Class) bool { return other == c }) {
		switch t := kernel.TaskOf(s); {
		case s.State() != scheduler.Queued:
		case isReturnable(t):
			sb.decliner.decline(t, "actors or placement groups hold the resources that it needs")
		case t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION && t.Attempt() > 1 && t.From.Link != nil:
			t.MarkReturned() // The resources were taken during the pause before its retry.
			sb.decliner.declineWith(t, &mobulav1.ErrorValue{
				Kind: mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE, Message: "the node cannot retry the task",
				Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
			})
		}
	}
}

// onDeclined queues a task again that a peer has not started. If the peer lacked resources, it is asked for a new
// capacity report later. If it had another reason, it gets no tasks of the template until the refusals expire.
func (sb *Spillback) onDeclined(l *kernel.Link, t *kernel.Task, e *mobulav1.ErrorValue) {
	switch p := forwardingOf(l).capacity[t.Template]; {
	case e.GetKind() == mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE:
		p.onFull()
		p.pauseUntil(sb.Loop.Now() + int64(capacityRequestPause))
		searchOf(t.Template).unbatched++
	case refuses(e):
		sb.onRefused(l, t.Template, e)
	default:
		p.declined = true
		sb.Log.Warn("a node cannot run a function, and gets none of its tasks for a while", "node", l.Node, "function",
			t.Template.Name, "reason", e.GetMessage())
		sb.expireRefusalsLater(t.Template)
	}
	if t.OtherAttempt() != nil {
		sb.arbiter.onDeclined(t)
	} else {
		sb.Lifecycle.Declined(&t.Task, sb.Loop.Now())
	}
	sb.Loop.ApplyLifecycleEffects()
}

// onCallReturned handles a call that the actor's node has returned without an outcome.
func (sb *Spillback) onCallReturned(t *kernel.Task, why mobulav1.CallReturn, e *mobulav1.ErrorValue, ran int64) {
	switch why {
	case mobulav1.CallReturn_CALL_RETURN_RETRYABLE:
		sb.Lifecycle.Returned(&t.Task, ran, sb.Loop.Now())
		sb.Lifecycle.Failed(&t.Task, e, true, sb.Loop.Now())
	case mobulav1.CallReturn_CALL_RETURN_REFUSED:
		sb.Lifecycle.Routing().CallReturned(&t.Task, nil, sb.Loop.Now())
	default:
		sb.Lifecycle.Routing().CallReturned(&t.Task, e, sb.Loop.Now())
	}
	sb.Loop.ApplyLifecycleEffects()
}
