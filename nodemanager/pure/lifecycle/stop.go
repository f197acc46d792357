package lifecycle

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// Stop fails a task with the error e. If no executor has the task, it fails at once. Otherwise it fails when the
// executor returns it or its grace period expires. With force, the executor is killed if it runs the task.
func (l *Machine) Stop(t *Task, e *mobulav1.ErrorValue, force bool, now int64) {
	l.now = now
	if t.phase == done {
		return
	}
	// This includes a task that has succeeded in spite of an earlier Stop, and awaits its commit.
	if t.executor == nil && t.Sched.State() != scheduler.Dispatched {
		l.Fail(t, t.stoppedError(e), now)
		return
	}
	if t.Stopped() != nil && !force {
		return
	}
	outcome := t.stoppedError(e)
	l.extra(t).stopped = outcome
	if t.executor == nil {
		return // The scheduler's Dispatch effect is still pending, so Dispatched fails the task.
	}
	t.retries = 0
	if t.executor.remote {
		// The remote node reports the outcome.
		l.emit(Effect{Kind: Interrupt, Task: t, Executor: t.executor, Error: e, Force: force})
		return
	}
	if force {
		l.force(t, e)
		return
	}
	grace := t.Spec.Grace
	if t.Spec.CooperativeCancel && e.GetKind() == mobulav1.ErrorKind_ERROR_KIND_CANCELLED {
		grace = 0
	}
	l.emit(Effect{Kind: Interrupt, Task: t, Executor: t.executor, Error: e, Delay: grace})
}

// forceGraceMax limits the grace period of a queued task that is stopped by force, in nanoseconds. The task may in fact
// be running, because the outcomes before it may be in flight.
const forceGraceMax = 1e9

// force kills the worker that runs a task. A task that waits in the worker is interrupted instead, so that the running
// task is spared.
func (l *Machine) force(t *Task, e *mobulav1.ErrorValue) {
	x := t.executor
	t.Extra.forced = true
	interrupt := Effect{Kind: Interrupt, Task: t, Executor: x, Error: e, Delay: min(t.Spec.Grace, forceGraceMax)}
	switch {
	case x.permits.cover(t):
		if x.permits.first() != t {
			l.emit(interrupt)
		}
		l.killUnwanted(x, false)
	case t.Sched.Pipelined():
		l.emit(interrupt)
	default:
		l.killFor(t, x)
	}
}

// killFor kills a worker to stop a task that was cancelled by force or abandoned.
func (l *Machine) killFor(t *Task, x *Executor) {
	why := "task " + t.Spec.Name + " did not return after it was stopped"
	if t.forced() {
		x.forced, why = t, "task "+t.Spec.Name+" was cancelled by force"
	}
	l.emit(Effect{Kind: Kill, Executor: x, Why: why})
	l.sched.Retire(x.worker, l.now) // an outcome in flight must not let the lane take another task
}

func (t *Task) forced() bool { return t.Extra != nil && t.Extra.forced }

// Expire stops a task whose deadline has passed. A running task learns of it through its context.
func (l *Machine) Expire(t *Task, now int64) { l.Stop(t, t.deadlineError(), false, now) }

// GraceExpired abandons a task that was interrupted and has not returned. Unless the task is an actor call, its
// executor is retired.
func (l *Machine) GraceExpired(t *Task, now int64) {
	l.now = now
	if t.phase == done || t.executor == nil {
		return
	}
	x, stopped := t.executor, t.Stopped()
	l.unassign(t)
	if t.Spec.Kind == Call {
		// The method still occupies the actor, so later calls wait behind it.
		t.actor.inFlight = without(t.actor.inFlight, t)
		l.Fail(t, stopped, now)
		return
	}
	l.fail(t, stopped) // the scheduler keeps the lane until the task returns or the executor exits
	if t.forced() && !x.permits.cover(t) {
		l.killFor(t, x)
		return
	}
	l.retire(x, t.Spec.Name+" did not return after it was stopped")
	if x.tasks > 0 {
		l.killUnwanted(x, false) // the tasks behind it must not wait for it
	}
}

// Overran kills the worker of a function task that has exceeded its time limit. The worker must have no other task.
// When the worker has exited, the task fails with the error e or is retried, so two attempts never overlap. An outcome
// that arrives before the exit is kept.
func (l *Machine) Overran(t *Task, e *mobulav1.ErrorValue, now int64) {
	x := t.executor
	l.now, x.overrun = now, e
	l.emit(Effect{Kind: Kill, Executor: x, Why: e.GetMessage()})
	l.sched.Retire(x.worker, now)
}
