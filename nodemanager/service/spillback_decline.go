package service

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

// Reported capacity is not reserved, so an actor or a placement group may take the resources while a forwarded task is
// on its way. Such a task is not forwarded a second time. It is returned to its owner, where it waits for any node that
// has room.

// declineQueued returns the queued tasks of a class to the peers that have forwarded them.
func (sb *spillback) declineQueued(c *scheduler.Class) {
	for _, s := range c.Job().Tasks(func(other *scheduler.Class) bool { return other == c }) {
		switch t := taskOf(s); {
		case s.State() != scheduler.Queued:
		case t.returnable():
			sb.decline(t, "actors or placement groups hold the resources that it needs")
		case t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION && t.Attempt() > 1 && t.from.link != nil:
			t.markReturned() // The resources were taken during the pause before its retry.
			sb.declineWith(t, &mobulav1.ErrorValue{
				Kind: mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE, Message: "the node cannot retry the task",
				Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
			})
		}
	}
}

// returnable reports whether a forwarded task has had no effect on this node. It must not have run here. If it creates
// an actor, nothing else on this node may hold the actor's handle.
func (t *task) returnable() bool {
	if t.tmpl.kind != mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
		return !t.HasRunHere()
	}
	a := t.actor()
	if a == nil || a.creation != t || a.handle != &t.first {
		return false
	}
	sessions, internal := a.handle.Holders()
	if a.retained {
		internal--
	}
	return len(sessions) == 1 && internal == 1 // the peer's session, and the task itself
}

// decline tells the owner of a forwarded task that the task will not run on this node.
func (sb *spillback) decline(t *task, why string) {
	sb.declineWith(t, &mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE,
		Message:   "the node cannot run the task: " + why,
		Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
	})
}

// declineWith returns a forwarded task to its owner with an error.
func (sb *spillback) declineWith(t *task, e *mobulav1.ErrorValue) {
	if a := t.actor(); a != nil && t.returnable() && declines(e) {
		a.decline()
		sb.actors.remove(a.id, a)
	}
	sb.tasks.fail(t, e)
}

// onDeclined queues a task again that a peer has not started. If the peer lacked resources, it is asked for a new
// capacity report later. If it had another reason, it gets no tasks of the template until the refusals expire.
func (sb *spillback) onDeclined(l *link, t *task, e *mobulav1.ErrorValue) {
	switch p := l.capacity[t.tmpl]; {
	case e.GetKind() == mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE:
		p.onFull()
		p.next = sb.loop.now() + int64(capacityRequestPause)
		t.tmpl.routing.unbatched++
	case refuses(e):
		sb.onRefused(l, t.tmpl, e)
	default:
		p.declined = true
		sb.log.Warn("a node cannot run a function, and gets none of its tasks for a while", "node", l.node, "function",
			t.tmpl.name, "reason", e.GetMessage())
		sb.expireRefusalsLater(t.tmpl)
	}
	sb.lifecycle.Declined(&t.Task, sb.loop.now())
	sb.loop.applyLifecycleEffects()
}

// onCallReturned handles a call that the actor's node has returned without an outcome.
func (sb *spillback) onCallReturned(t *task, why mobulav1.CallReturn, e *mobulav1.ErrorValue, ran int64) {
	switch why {
	case mobulav1.CallReturn_CALL_RETURN_RETRYABLE:
		sb.lifecycle.Returned(&t.Task, ran, sb.loop.now())
		sb.lifecycle.Failed(&t.Task, e, true, sb.loop.now())
	case mobulav1.CallReturn_CALL_RETURN_REFUSED:
		sb.lifecycle.Routing().CallReturned(&t.Task, nil, sb.loop.now())
	default:
		sb.lifecycle.Routing().CallReturned(&t.Task, e, sb.loop.now())
	}
	sb.loop.applyLifecycleEffects()
}
