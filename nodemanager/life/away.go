package life

import (
	"fmt"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// Another node is an executor of which the scheduler knows nothing: it gives tasks up for it, and gets back what did not run there. That node follows
// them through a life of its own, with its own retries, and says how it ended.

// InitAway begins the life of an executor that is another node.
func (x *Executor) InitAway() { x.away = true }

// Away says that a function's task or a creation, which the scheduler has given up, goes to another node.
func (l *Life) Away(t *Task, x *Executor, now int64) {
	l.now = now
	t.on, t.phase = x, sent
	x.tasks++
}

// SentOff says that a function's task goes to another node without its turn here: it was just submitted, or waited for an argument that arrives now.
func (l *Life) SentOff(t *Task, x *Executor, now int64) {
	l.now, t.missing, t.Ready = now, 0, now
	l.sched.Cancel(&t.Sched, now)
	t.Sched.Class = t.Spec.Queue // should it come back
	l.Away(t, x, now)
}

// Drained says that the node behind an executor is about to leave. With last it only waits for the calls of its actors: those that can be made again
// elsewhere are sent no more, until the node has left or Drained says otherwise.
func (l *Life) Drained(x *Executor, last bool, now int64) {
	l.now, x.drained, x.last = now, true, last
	for _, a := range slices.Clone(x.actors) {
		l.pump(a)
	}
}

// Declined says that another node will not run a task, and has not begun it. It is queued here again, and Declined reports that; unless it was to end:
// then it has.
func (l *Life) Declined(t *Task, now int64) (queued bool) {
	l.now = now
	l.takeBack(t)
	if stopped := t.Stopped(); stopped != nil {
		l.fail(t, stopped)
		return false
	}
	l.sched.Requeue(&t.Sched, true, false, now)
	return true
}

// AwayGone says that another node can no longer be reached, and which tasks it had, in their order. What may run again does, at the cost of one of its
// retries: nobody knows whether it has run there.
func (l *Life) AwayGone(x *Executor, tasks []*Task, cause *mobulav1.ErrorValue, now int64) {
	l.now, x.gone = now, true
	for _, t := range slices.Backward(tasks) { // each goes to the front
		if t.phase == done || t.Spec.Kind == Call { // calls go with their actors
			continue
		}
		l.leave(t)
		switch {
		case t.Spec.Kind == Creation: // restarts are the actor's
			l.end(t)
			l.emitEnd(Effect{Kind: Drop, Task: t})
			l.lost(x, t.actor, cause)
		case t.Stopped() != nil:
			l.fail(t, t.Stopped())
		case t.retries == 0:
			l.fail(t, t.crashed(cause, true))
		default:
			if t.retries > 0 {
				t.retries--
			}
			t.attempt++
			l.sched.Requeue(&t.Sched, true, false, now)
		}
	}
	actors := x.actors
	x.actors = nil
	for _, a := range actors {
		l.lost(x, a, cause)
	}
}

// lost handles the loss of the node at which an actor lived, or was being made.
func (l *Life) lost(x *Executor, a *Actor, cause *mobulav1.ErrorValue) {
	if x.drained && a.state != Dead {
		a.spare(1)
	}
	l.crashed(a, cause)
}

// EndAway ends tasks that other nodes have, because their job has ended.
func (l *Life) EndAway(j *Job, tasks []*Task, now int64) {
	l.now = now
	for _, t := range tasks {
		if t.phase != done && t.Spec.Kind != Call {
			e := t.endedWhereItIs(j.gone())
			l.leave(t)
			l.fail(t, e)
		}
	}
}

// elsewhere is the class of all actors that are other nodes': what theirs says is decided there.
var elsewhere = Class{Capacity: Window}

// InitForeign begins the life of an actor for those who call it from here, while it is another node's. Without an executor it is suspended.
func (a *Actor) InitForeign(x *Executor, record fmt.Stringer) {
	a.Record, a.class, a.state, a.incarnation, a.on = record, &elsewhere, Alive, 1, x
	if x == nil {
		a.state = Restarting
		return
	}
	x.actors = append(x.actors, a)
}

// Foreign reports whether the actor is another node's: that decides what becomes of it.
func (a *Actor) Foreign() bool { return a.class == &elsewhere }

// Forgotten says that nobody here can call an actor any more that is another node's. It has no calls.
func (l *Life) Forgotten(a *Actor) {
	if a.state == Alive {
		a.on.actors = without(a.on.actors, a)
	}
	a.state, a.on = Dead, nil
}
