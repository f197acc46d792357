package forward

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// decliner returns the tasks that a peer has forwarded to this node, and that have not started here. Spillback decides
// when that happens (spillback_decline.go and spillback_recall.go). It has no state.
type decliner struct {
	*kernel.Shared
	tasks  *execution.TaskTable
	actors *execution.ActorTable
}

// decline tells the owner of a forwarded task that the task will not run on this node.
func (dc *decliner) decline(t *kernel.Task, why string) {
	dc.declineWith(t, &mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE,
		Message:   "the node cannot run the task: " + why,
		Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
	})
}

// declineWith returns a forwarded task to its owner with an error.
func (dc *decliner) declineWith(t *kernel.Task, e *mobulav1.ErrorValue) {
	if a := t.Target(); a != nil && isReturnable(t) && kernel.Declines(e) {
		a.Decline()
		dc.actors.Remove(a.ID, a)
	}
	dc.tasks.Fail(t, e)
}

// onRecall returns the tasks of a template that a peer has forwarded and that wait for resources. The newest goes
// first, because the owner puts each one at the front of its queue.
func (dc *decliner) onRecall(s *kernel.Session, t *kernel.Template) {
	if t.Class == nil || !t.Class.Spec().Forwarded {
		return
	}
	patient := t.Class.Standby(dc.Sched, dc.Loop.Now()).WaitNs < int64(localityWait)
	for _, queued := range t.Class.Surplus(recallMax) {
		if w := kernel.TaskOf(queued); queued.State() == scheduler.Queued && w.From == s && mayLeave(w, patient) {
			w.MarkReturned()
			dc.decline(w, "its owner has recalled it")
		}
	}
	// This sends the errors and frees the results. Otherwise a ref in the next frame could find an error as its value.
	dc.Loop.FlushEvent()
}

// mayLeave reports whether a recall returns a queued task. If patient is set, a task stays with its large arguments.
func mayLeave(t *kernel.Task, patient bool) bool {
	if !isReturnable(t) || patient && hasLargeLocalArgs(t) {
		return false
	}
	return t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR || heldOnlyByOwner(t)
}

// heldOnlyByOwner reports whether nothing on this node waits for the results of a forwarded task. Such a waiter would
// have to get them through the owner.
func heldOnlyByOwner(t *kernel.Task) bool {
	if len(t.Extras().Adopted) > 0 {
		return false
	}
	for o := range t.Results {
		if !kernel.HeldOnlyBy(t.From, o) {
			return false
		}
	}
	return true
}

// isReturnable reports whether a forwarded task has had no effect on this node. It must not have run here. If it
// creates an actor, nothing else on this node may hold the actor's handle.
func isReturnable(t *kernel.Task) bool {
	if t.Template.Kind != mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
		return !t.HasRunHere()
	}
	a := t.Target()
	if a == nil || a.Creation != t || a.Handle != &t.First {
		return false
	}
	sessions, internal := a.Handle.Holders()
	if a.Retained {
		internal--
	}
	return len(sessions) == 1 && internal == 1 // the peer's session, and the task itself
}
