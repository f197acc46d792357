package lifecycle

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

// Stop fails a task with the error e. If no executor has the task, it fails at once. Otherwise it fails when the executor returns it or
// its grace period expires. With force, the executor is killed.
func (l *Machine) Stop(t *Task, e *mobulav1.ErrorValue, force bool, now int64) {
	l.now = now
	if t.phase == done || t.Stopped() != nil && !force {
		return
	}
	outcome := t.stoppedError(e)
	if t.executor == nil {
		if t.Sched.State() == scheduler.Dispatched {
			l.extra(t).stopped = outcome // the scheduler's Dispatch effect is still pending, so Dispatched fails the task
			return
		}
		l.Fail(t, outcome, now)
		return
	}
	l.extra(t).stopped = outcome
	t.retries = 0
	if t.executor.remote {
		l.emit(Effect{Kind: Interrupt, Task: t, Executor: t.executor, Error: e, Force: force}) // the remote node reports the outcome
		return
	}
	if force {
		t.executor.forced = t
		l.emit(Effect{Kind: Kill, Executor: t.executor, Why: "task " + t.Spec.Name + " was cancelled by force"})
		l.sched.Retire(t.executor.worker, now) // an outcome in flight must not let the lane take another task
		return
	}
	grace := t.Spec.Grace
	if t.Spec.CooperativeCancel && e.GetKind() == mobulav1.ErrorKind_ERROR_KIND_CANCELLED {
		grace = 0
	}
	l.emit(Effect{Kind: Interrupt, Task: t, Executor: t.executor, Error: e, Delay: grace})
}

// Expire stops a task whose deadline has passed. A running task learns of it through its context.
func (l *Machine) Expire(t *Task, now int64) { l.Stop(t, t.deadlineError(), false, now) }

// GraceExpired abandons a task that was interrupted and has not returned. Unless the task is an actor call, its executor is retired.
func (l *Machine) GraceExpired(t *Task, now int64) {
	l.now = now
	if t.phase == done || t.executor == nil {
		return
	}
	x, stopped := t.executor, t.Stopped()
	l.unassign(t)
	if t.Spec.Kind == Call {
		t.actor.inFlight = without(t.actor.inFlight, t) // the method still occupies the actor, so later calls wait behind it
		l.Fail(t, stopped, now)
		return
	}
	l.fail(t, stopped) // the scheduler keeps the lane until the task returns or the executor exits
	l.retire(x, t.Spec.Name+" did not return after it was stopped")
}
