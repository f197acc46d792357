package life

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

// Stop ends a task with an error: at once when no executor has it; else when its executor returns it, or after its grace. With force its executor is
// killed.
func (l *Life) Stop(t *Task, e *mobulav1.ErrorValue, force bool, now int64) {
	l.now = now
	if t.phase == done || t.Stopped() != nil && !force {
		return
	}
	outcome := t.endedWhereItIs(e)
	if t.on == nil {
		if t.Sched.State() == scheduler.Dispatched {
			l.extend(t).stopped = outcome // the effect that sends it to an executor is still to be carried out: it ends there
			return
		}
		l.Fail(t, outcome, now)
		return
	}
	l.extend(t).stopped = outcome
	t.retries = 0
	if t.on.away {
		l.emit(Effect{Kind: Interrupt, Task: t, Executor: t.on, Error: e, Force: force}) // it will say how that went
		return
	}
	if force {
		t.on.forced = t
		l.emit(Effect{Kind: Kill, Executor: t.on, Why: "task " + t.Spec.Name + " was cancelled by force"})
		l.sched.Retire(t.on.worker, now) // the task's outcome may be on its way, and would free its place
		return
	}
	grace := t.Spec.Grace
	if t.Spec.Willful && e.GetKind() == mobulav1.ErrorKind_ERROR_KIND_CANCELLED {
		grace = 0
	}
	l.emit(Effect{Kind: Interrupt, Task: t, Executor: t.on, Error: e, Delay: grace})
}

// Expire ends a task whose deadline has passed. One that runs is told through its context.
func (l *Life) Expire(t *Task, now int64) { l.Stop(t, t.expired(), false, now) }

// Overdue gives up a task that was interrupted and does not return. Its executor takes nothing new and ends with its last other task.
func (l *Life) Overdue(t *Task, now int64) {
	l.now = now
	if t.phase == done || t.on == nil {
		return
	}
	x, stopped := t.on, t.Stopped()
	l.leave(t)
	if t.Spec.Kind == Call {
		t.actor.flying = without(t.actor.flying, t) // the actor's lane stays busy until the method returns; its other calls wait behind it
		l.Fail(t, stopped, now)
		return
	}
	l.fail(t, stopped) // the scheduler keeps its lane until the executor has ended
	l.retire(x, t.Spec.Name+" does not return although it was stopped")
}
