package lifecycle

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// Executor is the lifecycle state of a worker or remote node that runs tasks and hosts actors. The node manager embeds
// it in its own record.
type Executor struct {
	// Record is the node manager's record of the executor.
	Record any

	worker   *scheduler.Worker
	isolated bool
	remote   bool // the executor is a remote node
	draining bool // the remote node is leaving the cluster; restarts that this causes are not counted
	// The remote node was shut down in order; restarts of detached actors that this causes are not counted.
	shutDown      bool
	onlyCallsLeft bool // the draining node waits only for the calls of its actors
	tasks         int  // number of tasks that it has, excluding abandoned ones
	actors        []*Actor
	leftovers     map[uint64]bool      // run numbers of calls that it may still have although their actors are dead
	forced        *Task                // the task that was cancelled by killing the executor, or nil
	overrun       *mobulav1.ErrorValue // set if it was killed because its only task exceeded the time limit
	disconnected  bool                 // messages no longer reach it
	exiting       bool                 // it starts no more work and will exit
	retired       bool                 // it gets no new work because a stopped task or leftover call does not return
	gone          bool
	permits       permits
	producer
}

// Init initializes an executor that is one of the scheduler's workers. An isolated executor runs one task or hosts one
// actor at a time.
func (x *Executor) Init(w *scheduler.Worker, isolated bool) { x.worker, x.isolated = w, isolated }

// Tasks returns how many tasks the executor has, excluding abandoned ones.
func (x *Executor) Tasks() int { return x.tasks }

// Actors returns the actors that the executor hosts, in the order in which they started.
func (x *Executor) Actors() []*Actor { return x.actors }

// Retired reports whether the executor will be killed once its current work is finished.
func (x *Executor) Retired() bool { return x.retired }

// Exiting reports whether the executor is known to start no more work.
func (x *Executor) Exiting() bool { return x.exiting }

// Forced reports whether the executor was killed to cancel a task or to enforce its time limit.
func (x *Executor) Forced() bool { return x.forced != nil || x.overrun != nil }

// Disconnected records that messages no longer reach the executor. The event ExecutorGone follows.
func (l *Machine) Disconnected(x *Executor, now int64) {
	x.disconnected = true
	l.sched.Retire(x.worker, now) // it gets no new work, and the scheduler starts a replacement
}

// Exiting records that the executor accepts no more work and will exit. Tasks that it has not started are queued again
// after it exits.
func (l *Machine) Exiting(x *Executor, now int64) {
	x.exiting = true
	l.sched.Retire(x.worker, now)
}

// retire lets an executor finish its current work and then kills it.
func (l *Machine) retire(x *Executor, why string) {
	l.emit(Effect{Kind: Retire, Executor: x, Why: why})
	l.sched.Retire(x.worker, l.now)
	x.retired = true
	l.KillIfRetired(x)
}

// KillIfRetired kills a retired executor that has only abandoned work left.
func (l *Machine) KillIfRetired(x *Executor) {
	if x.retired && x.tasks == 0 && len(x.actors) == 0 {
		l.emit(Effect{Kind: Kill, Executor: x, Why: "it was retired because of a task that did not return"})
	}
}

// LeftoverReturned records that an executor has returned an abandoned run after runNs nanoseconds. t is the run's task,
// or nil for a call of a dead actor.
func (l *Machine) LeftoverReturned(x *Executor, run uint64, t *Task, runNs, now int64) {
	delete(x.leftovers, run)
	x.permits.forget(t)
	if t != nil && t.Spec.Kind != Call && l.sched.Done(&t.Sched, runNs, now) && t.Spec.Kind == Creation {
		l.sched.ActorGone(t.actor.lane, now)
	}
}

// LeftoverGraceExpired retires an executor if any of the given calls of a dead actor has still not returned.
func (l *Machine) LeftoverGraceExpired(x *Executor, a *Actor, leftovers []uint64, now int64) {
	l.now = now
	if !x.gone && slices.ContainsFunc(leftovers, func(run uint64) bool { return x.leftovers[run] }) {
		l.retire(x, fmt.Sprintf("a call of actor %s did not return after the actor died", a.Record))
	}
}

// Blocked records that a task is blocked in a get. back lists the tasks pipelined behind it that the executor gives
// back.
func (l *Machine) Blocked(t *Task, back []*scheduler.Task, now int64) {
	l.now = now
	if t.Spec.Kind != Call {
		l.takeAllBack(back)
		l.sched.Blocked(&t.Sched, back, now)
		l.failStopped(back)
		return
	}
	if !t.blocked {
		t.blocked = true
		t.actor.blocked++
		l.updateActorCPU(t.actor)
	}
}

// GivenBack records that the executor gives back tasks that were pipelined behind t, which keeps running.
func (l *Machine) GivenBack(t *Task, back []*scheduler.Task, now int64) {
	l.now = now
	l.takeAllBack(back)
	l.sched.Returned(&t.Sched, back, now)
	l.failStopped(back)
}

// Unblocked records that a task that was blocked in a get has resumed.
func (l *Machine) Unblocked(t *Task, now int64) {
	l.now = now
	if t.Spec.Kind != Call {
		l.sched.Unblocked(&t.Sched, now)
		return
	}
	t.unblock()
	l.updateActorCPU(t.actor)
}

// Revoked records which tasks of a lane the executor gives back.
func (l *Machine) Revoked(lane *scheduler.Lane, back []*scheduler.Task, now int64) {
	l.now = now
	l.takeAllBack(back)
	l.sched.Revoked(lane, back, now)
	l.failStopped(back)
}

func (l *Machine) takeAllBack(back []*scheduler.Task) {
	for _, s := range back {
		t := taskOf(s)
		if t.executor != nil {
			t.executor.permits.forget(t)
		}
		l.takeBack(t)
		if e := t.Stopped(); e != nil {
			t.Extra.stopped = t.stoppedError(e) // it is now known not to have started
		}
	}
}

// failStopped fails the given-back tasks that were stopped in the meantime.
func (l *Machine) failStopped(back []*scheduler.Task) {
	for _, s := range back {
		if t := taskOf(s); t.Stopped() != nil && t.phase != done && l.sched.Cancel(s, l.now) {
			l.fail(t, t.Stopped())
		}
	}
}

// ExecutorGone records that a worker has exited. cause is the error for the work that it ran. ordered is set if the
// node manager killed the worker for a reason of its own, so that no task is blamed.
func (l *Machine) ExecutorGone(x *Executor, cause *mobulav1.ErrorValue, ordered bool, now int64) {
	l.now, x.gone = now, true
	x.permits.markUnstarted()
	gone := l.sched.WorkerGone(x.worker, now)
	for _, s := range slices.Backward(gone.Pipelined) { // backward, because each is queued at the front
		l.recoverPipelined(taskOf(s), x, cause)
	}
	for _, s := range gone.Started {
		l.recoverStarted(taskOf(s), x, cause, crash{
			Alone: len(gone.Started) == 1, Isolated: x.isolated, Blameless: x.forced != nil || ordered,
			OOM:       cause.GetKind() == mobulav1.ErrorKind_ERROR_KIND_OUT_OF_MEMORY,
			OverLimit: cause.GetMemoryLimitBytes() > 0,
		})
	}
	if len(x.actors) > 1 {
		cause = proto.CloneOf(cause)
		cause.Message += fmt.Sprintf("; it was one of %d actors in that process, "+
			"any of which may be the cause (isolation=process gives an actor a process of its own)", len(x.actors))
	}
	actors := x.actors
	x.actors = nil
	for _, a := range actors {
		l.processDied(a, x, cause)
	}
}

// recoverPipelined requeues or fails a task that was pipelined behind another one in a dead executor. The task is not
// known to have started. However, the executor may have started it while the previous task's outcome was in flight, so
// a task that must run at most once fails, unless permits rule that out.
func (l *Machine) recoverPipelined(t *Task, x *Executor, cause *mobulav1.ErrorValue) {
	neverSent := l.unassign(t) || x.exiting
	switch {
	case t.phase == done:
	case t.Stopped() != nil:
		l.fail(t, t.Stopped())
	case neverSent:
		l.sched.Requeue(&t.Sched, true, false, l.now)
	case t.Spec.Retries == 0:
		l.fail(t, t.crashError(cause, x.isolated && !x.permits.framesLost))
	default:
		l.extra(t).begun = true
		l.sched.Requeue(&t.Sched, true, false, l.now)
	}
}

// recoverStarted retries or fails a task that a dead executor had started.
func (l *Machine) recoverStarted(t *Task, x *Executor, cause *mobulav1.ErrorValue, c crash) {
	if t.phase == done {
		return // already abandoned
	}
	neverSent := l.unassign(t) || x.exiting
	switch stopped := t.Stopped(); {
	case stopped != nil:
		l.fail(t, stopped)
	case x.overrun != nil && t.Spec.RetryOverrun && t.mayRetry():
		l.retry(t, x.overrun)
	case x.overrun != nil:
		l.fail(t, x.overrun)
	case neverSent:
		l.sched.Requeue(&t.Sched, true, false, l.now)
	case t.actor == nil:
		c.Blameless = c.Blameless && x.forced != t
		l.retryOrFail(t, cause, c)
	case t.actor.state == Dead:
		l.fail(t, t.actor.DeathError(mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED))
	default: // a constructor, which uses the actor's restarts instead of retries
		l.markDone(t)
		l.emitOutcome(Effect{Kind: Drop, Task: t})
		l.processDied(t.actor, x, cause)
	}
}

// retryOrFail applies attempts.blame to a function task that a dead executor had started, and retries or fails the
// task.
func (l *Machine) retryOrFail(t *Task, cause *mobulav1.ErrorValue, c crash) {
	was := attempts{Once: t.Spec.Retries == 0, Retries: t.retries}
	if t.Extra != nil {
		was.Suspected, was.OOMKills = t.Extra.suspected, t.Extra.oomKills
	}
	verdict, is := was.blame(c, l.cfg.OOMRetry)
	if t.retries = is.Retries; is.Suspected != was.Suspected || is.OOMKills != was.OOMKills {
		r := l.extra(t)
		r.suspected, r.oomKills = is.Suspected, is.OOMKills
	}
	switch {
	case !verdict.Retry || t.streamStopped():
		l.fail(t, t.crashError(cause, c.Alone))
	case verdict.Pause > 0 || l.cfg.announcesRetries(t):
		l.nextAttempt(t, cause)
		l.pause(t, verdict.Pause, placement{front: verdict.Pause == 0, isolate: verdict.Isolate})
	default:
		l.nextAttempt(t, cause)
		l.sched.Requeue(&t.Sched, true, verdict.Isolate, l.now)
	}
}

// RunsLeftover reports whether a run is a call that continues in the executor although its actor's incarnation has
// ended.
func (x *Executor) RunsLeftover(run uint64) bool { return x.leftovers[run] }
