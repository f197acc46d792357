package lifecycle

import (
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// A remote node is an executor that the scheduler does not know. The scheduler gives up the tasks that are forwarded,
// and gets back those that did not run remotely. The remote node tracks each task in its own Machine, announces each
// retry (attempts.go), and reports the outcome.

// InitRemote initializes an executor that is a remote node.
func (x *Executor) InitRemote() { x.remote = true }

// SetShutDown records that a remote node has announced its orderly shutdown. The event RemoteGone follows.
func (x *Executor) SetShutDown() { x.shutDown = true }

// Spares reports whether the loss of a remote node uses none of an actor's restarts.
func (x *Executor) Spares(a *Actor) bool { return x.draining || x.shutDown && a.class.Detached }

// Forwarded records that a function or creation task, which the scheduler has released, is forwarded to a remote node.
func (l *Machine) Forwarded(t *Task, x *Executor, now int64) {
	l.now = now
	t.executor, t.phase = x, sent
	x.tasks++
}

// ForwardedDirectly records that a function task is forwarded without being queued locally first. The task was just
// submitted, or its last missing argument has just been resolved.
func (l *Machine) ForwardedDirectly(t *Task, x *Executor, now int64) {
	if t.missing > 0 {
		t.stopAwaiting()
	}
	l.now, t.missing, t.Ready = now, 0, now
	l.sched.Cancel(&t.Sched, now)
	t.Sched.Class = t.Spec.Queue // needed if the task comes back
	l.Forwarded(t, x, now)
}

// Draining records that a remote node is about to leave the cluster. last means that the node waits only for the calls
// of its actors. Its restartable actors, and the actors that it owns, are then sent no more calls until the node has
// left or Draining is called without last.
func (l *Machine) Draining(x *Executor, last bool, now int64) {
	l.now, x.draining, x.onlyCallsLeft = now, true, last
	for _, a := range slices.Clone(x.actors) {
		l.sendCalls(a)
	}
}

// IsAboutToLeave reports whether a draining node waits only for the calls of its actors.
func (x *Executor) IsAboutToLeave() bool { return x.onlyCallsLeft }

// Declined records that a remote node has not started a task and will not run it. The task is queued locally again, and
// Declined returns true. If the task was stopped in the meantime, it fails instead.
func (l *Machine) Declined(t *Task, now int64) (queued bool) {
	l.now = now
	l.takeBack(t)
	if stopped := t.Stopped(); stopped != nil {
		l.fail(t, stopped)
		return false
	}
	l.requeue(t, placement{front: true})
	return true
}

// requeue queues a task again that was forwarded or paused. Its Spec may have got another queue in the meantime, and
// nothing serves the earlier one.
func (l *Machine) requeue(t *Task, p placement) {
	if !t.Sched.Class.Suspect() {
		t.Sched.Class = t.Spec.Queue
	}
	l.sched.Requeue(&t.Sched, p.front, p.isolate, l.now)
}

// RemoteGone records that a remote node is unreachable. tasks are the tasks that it had, in order. A task that was sent
// may have run on that node, so it is retried. That uses up a retry, unless the task is among unstarted or the node was
// draining. The node's actors may still run there, so they await their host.
func (l *Machine) RemoteGone(
	x *Executor, tasks []*Task, unstarted map[*Task]bool, cause *mobulav1.ErrorValue, now int64,
) {
	l.now, x.gone = now, true
	for _, t := range slices.Backward(tasks) { // backward, because each is queued at the front
		if t.phase == done || t.Spec.Kind == Call { // calls are handled with their actors
			continue
		}
		sent := t.Run != 0
		if l.unassign(t); sent && t.Spec.Kind == Function && (x.draining || unstarted[t]) {
			t.grantRetry()
		}
		switch {
		case t.Spec.Kind == Creation && sent: // it uses the actor's restarts instead of retries
			l.markDone(t)
			l.emitOutcome(Effect{Kind: Drop, Task: t})
			l.Routing().awaitHost(t.actor, cause)
		case t.Stopped() != nil:
			l.fail(t, t.Stopped())
		case !sent:
			l.requeue(t, placement{front: true})
		case !t.mayRetry():
			l.fail(t, t.crashError(cause, true))
		default:
			if t.retries > 0 {
				t.retries--
			}
			if l.nextAttempt(t, cause); l.cfg.announcesRetries(t) {
				l.pause(t, 0, placement{front: true})
			} else {
				l.requeue(t, placement{front: true})
			}
		}
	}
	for _, a := range slices.Clone(x.actors) {
		l.Routing().awaitHost(a, cause)
	}
}

// FailForwarded fails forwarded tasks because their job has finished.
func (l *Machine) FailForwarded(j *Job, tasks []*Task, now int64) {
	l.now = now
	for _, t := range tasks {
		if t.phase != done && t.Spec.Kind != Call {
			e := t.stoppedError(j.EndError())
			l.unassign(t)
			l.fail(t, e)
		}
	}
}

// Superseded fails a forwarded function task with e, because another attempt of it gives the results. It does not wait
// for the remote node, which may be silent.
func (l *Machine) Superseded(t *Task, e *mobulav1.ErrorValue, now int64) {
	l.now = now
	l.unassign(t)
	l.fail(t, e)
}
