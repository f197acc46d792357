package lifecycle

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// Kind is the kind of a task.
type Kind uint8

const (
	// Function tasks run a function.
	Function Kind = iota + 1
	// Creation tasks run the constructor of an actor.
	Creation
	// Call tasks run a method of an actor.
	Call
)

// Spec holds the properties shared by tasks that run the same code with the same options.
type Spec struct {
	// Name identifies the code in messages.
	Name string
	Kind Kind
	// Job is the job that the tasks belong to.
	Job *Job
	// Retries is how many times a task may be retried; -1 means no limit.
	Retries int32
	// InheritRetries means that a call uses its actor's Class.CallRetries instead of Retries.
	InheritRetries bool
	// RetryDelay is the pause before a retry after an error of the user's code, in nanoseconds.
	RetryDelay int64
	// RetryDelayMax is the limit up to which that pause backs off; 0 means that the pause is constant.
	RetryDelayMax int64
	// RetriesErrors means that some errors of the user's code are retried.
	RetriesErrors bool
	// RetryOverrun means that a task that exceeds its time limit is retried.
	RetryOverrun bool
	// Grace is how long a task may take to return when it is interrupted, in nanoseconds.
	Grace int64
	// CooperativeCancel means that the executor decides whether a cancelled call that has started keeps running.
	CooperativeCancel bool
	// Backpressure means that a stream's producer waits for its reader.
	Backpressure bool
	// Queue is the scheduler's class for these tasks. It is nil for a Call.
	Queue *scheduler.Class
	// Class holds the options of the actors that a Creation creates.
	Class Class

	awaiting       int   // the number of unfinished tasks whose dependencies are not all resolved
	latestAwaiting *Task // the task that joined them last, or nil if that task has left them
}

// Awaiting returns how many unfinished tasks wait for dependencies. latest is the task that began to wait last, or nil
// if it waits no more.
func (s *Spec) Awaiting() (count int, latest *Task) { return s.awaiting, s.latestAwaiting }

// phase is the state of a task. The package comment shows the transitions.
type phase uint8

const (
	waiting phase = iota // waiting for arguments, for its turn, or for its outcome to be processed
	sent                 // an executor has it
	unsent               // assigned to an executor that has not received it
	done
)

// Task is the lifecycle state of one submitted task. The node manager embeds it in its own record. A node may have
// millions of tasks, so rarely used fields are in Extra.
type Task struct {
	// Sched is the scheduler's state of the task. Its Record is the node manager's record.
	Sched scheduler.Task
	// Spec never changes.
	Spec *Spec
	// Extra holds rarely used fields. It is nil if the task uses none of them.
	Extra *Extra
	// Run is the number that the node manager gave to the current run at the executor, or 0 if no executor has the
	// task.
	Run uint64
	// Ready is the time at which the task's arguments were all ready, or 0 if some are missing.
	Ready int64

	executor *Executor
	actor    *Actor // set for a creation or a call
	attempt  uint32
	retries  int32 // retries that remain; -1 means no limit
	missing  uint16

	// Args is the number of arguments that are refs. The node manager sets it. Args and OutlivesDriver are stored here
	// because they fit into the struct's padding.
	Args uint16
	// OutlivesDriver means that the task keeps running after its driver exits.
	OutlivesDriver bool
	// ArgFailed means that an argument has failed. The task does not run, and fails when its turn comes.
	ArgFailed bool
	blocked   bool // the task is a call that is blocked in a get, whether or not it was abandoned
	phase     phase
}

// Extra holds the fields that few tasks need.
type Extra struct {
	// Record is for the node manager's use.
	Record any
	// Deadline is the caller's deadline, or 0 if there is none.
	Deadline int64
	// Stream is set if the task streams its results.
	Stream *Stream
	// UncountedRestarts is set for a creation task. It is how many of the actor's restarts were caused by draining
	// nodes.
	UncountedRestarts uint32
	// LineageOrder is set for a call that reconstructs lost results. It sorts such calls in the order in which they
	// first finished, from 1.
	LineageOrder uint64
	stopped      *mobulav1.ErrorValue // why the task was stopped; its outcome unless it succeeds
	// why a call that awaits a new route was interrupted; nil if it has not started
	interruption    *mobulav1.ErrorValue
	returned        mobulav1.CallReturn // why a peer's call goes back to that peer
	laterAttempts   []*Task             // the retries of a peer's call that wait until this attempt has ended
	sentAt          int64               // see SentAt
	suspected       int32               // see attempts
	oomKills        int32
	earlierAttempts uint32 // the attempts of a forwarded function task before it arrived
	pause           pauseState
	forced          bool // the task was stopped by force
	begun           bool // an earlier executor may have started the task, although that was not counted as an attempt
}

// extra returns the task's Extra, and allocates it if necessary.
func (l *Machine) extra(t *Task) *Extra {
	if t.Extra == nil {
		t.Extra = l.cfg.NewExtra()
	}
	return t.Extra
}

// Init initializes a task. The node manager then calls Await for each missing argument, and finally Schedule or Call.
func (t *Task) Init(spec *Spec) { t.Spec, t.attempt, t.retries = spec, 1, spec.Retries }

// SetAttempt marks the task as a later attempt of an earlier task, or as the constructor of a later incarnation of an
// actor that ran on another node. It must be called after Init.
func (t *Task) SetAttempt(incarnation uint32) { t.attempt = max(1, incarnation) }

// Await adds one dependency that must be resolved before the task can run. The event ArgResolved follows.
func (t *Task) Await() {
	if t.missing++; t.missing == 1 && t.phase != done {
		t.Spec.awaiting++
		t.Spec.latestAwaiting = t
	}
}

// stopAwaiting takes a task out of its Spec's count of tasks that wait for dependencies.
func (t *Task) stopAwaiting() {
	t.Spec.awaiting--
	if t.Spec.latestAwaiting == t {
		t.Spec.latestAwaiting = nil
	}
}

// Missing returns the number of unresolved arguments.
func (t *Task) Missing() int { return int(t.missing) }

// Done reports whether the task has completed.
func (t *Task) Done() bool { return t.phase == done }

// Blocked reports whether the task is a call that is blocked in a get.
func (t *Task) Blocked() bool { return t.blocked }

// Attempt returns the number of the task's current attempt, counted from 1.
func (t *Task) Attempt() uint32 { return t.attempt }

// MayRunAgain reports whether the task may run more than once.
func (t *Task) MayRunAgain() bool { return t.MaxRetries() != 0 }

// MaxRetries returns how many times the task may be retried; -1 means no limit. A call without its own setting uses
// that of its actor.
func (t *Task) MaxRetries() int32 { return t.retriesAt(t.actor) }

// retriesAt is MaxRetries for a call of a, which may be nil.
func (t *Task) retriesAt(a *Actor) int32 {
	if t.Spec.InheritRetries && a != nil {
		return a.class.CallRetries
	}
	return t.Spec.Retries
}

// HasRun reports whether the task may have started before the current attempt.
func (t *Task) HasRun() bool { return t.attempt > 1 || t.Extra != nil && t.Extra.begun }

// Executor returns the executor that has the task, or nil.
func (t *Task) Executor() *Executor { return t.executor }

// Actor returns the actor that the task creates or calls, or nil.
func (t *Task) Actor() *Actor { return t.actor }

// Stopped returns the reason why the task was stopped, or nil.
func (t *Task) Stopped() *mobulav1.ErrorValue {
	if t.Extra == nil {
		return nil
	}
	return t.Extra.stopped
}

func (t *Task) expiredBy(now int64) bool {
	return t.Extra != nil && t.Extra.Deadline != 0 && now >= t.Extra.Deadline
}

func (t *Task) self() *Task { return t }

// taskOf returns the Task that contains a scheduler task, or nil if the scheduler task's record does not embed a Task.
func taskOf(s *scheduler.Task) *Task {
	if r, ok := s.Record.(interface{ self() *Task }); ok {
		return r.self()
	}
	return nil
}

// Schedule gives a function or creation task to the scheduler, where it waits for its arguments. A task with a failed
// argument fails at once, without waiting for its other arguments.
func (l *Machine) Schedule(t *Task, now int64) {
	l.now = now
	if t.ArgFailed {
		l.fail(t, nil)
		return
	}
	if t.missing == 0 {
		t.Ready = now
	}
	l.submit(t)
}

func (l *Machine) submit(t *Task) {
	t.Sched.Class = t.Spec.Queue
	l.sched.Submit(&t.Sched, int(t.missing), l.now)
}

// ArgResolved records that one more argument of a task has a value or has failed.
func (l *Machine) ArgResolved(t *Task, failed bool, now int64) {
	l.now = now
	if t.phase == done {
		return
	}
	if t.missing--; t.missing == 0 {
		t.stopAwaiting()
	}
	if failed {
		l.Fail(t, nil, now)
		return
	}
	if t.missing == 0 {
		t.Ready = now
	}
	switch {
	case t.Spec.Kind != Call:
		l.sched.ArgReady(&t.Sched, now) // no effect while an actor waits for its name; it is scheduled later
	case t.missing == 0:
		l.sendCalls(t.actor)
	}
}

// Dispatched records that the scheduler has assigned a task to an executor. It reports whether to send the task, which
// is false if the task was stopped in the meantime.
func (l *Machine) Dispatched(t *Task, x *Executor, lane *scheduler.Lane, now int64) bool {
	l.now = now
	if t.phase == done { // its job has finished, which also disposes of the lane
		return false
	}
	if t.actor != nil {
		t.actor.lane = lane
	}
	if e := t.Stopped(); e != nil {
		l.unsendable(t, e)
		return false
	}
	t.executor, t.phase = x, sent
	x.tasks++
	return true
}

// MarkUnsent records that the task is assigned to an executor but has not been sent to it. If the executor exits now,
// the task counts as not executed.
func (t *Task) MarkUnsent() { t.phase = unsent }

// MarkSent reverses MarkUnsent when the task is sent after all.
func (t *Task) MarkSent() { t.phase = sent }

// Postpone takes back a function task or a call that its executor has not received, because arguments were lost after
// they had been ready. The node manager first calls Await for each of them. The task must not wait at its executor,
// because the reconstruction may need the same resources or the same actor. callerOf returns the caller of an
// unfinished call.
func (l *Machine) Postpone(t *Task, callerOf func(*Task) Caller, now int64) {
	l.now, t.Ready = now, 0
	if t.Spec.Kind == Call {
		l.postponeCall(t, callerOf)
		return
	}
	l.takeBack(t)
	l.sched.Done(&t.Sched, 1, now)
	l.submit(t)
}

// Unsendable fails a task that cannot be sent to any executor.
func (l *Machine) Unsendable(t *Task, e *mobulav1.ErrorValue, now int64) {
	l.now = now
	l.takeBack(t)
	if t.Spec.Kind == Call {
		t.actor.inFlight = without(t.actor.inFlight, t)
		l.Fail(t, e, now)
		return
	}
	l.unsendable(t, e)
}

func (l *Machine) unsendable(t *Task, e *mobulav1.ErrorValue) {
	l.sched.Done(&t.Sched, 1, l.now)
	if t.actor != nil {
		l.sched.ActorGone(t.actor.lane, l.now)
	}
	l.fail(t, e)
}

// Returned records that an executor has returned a task after runNs nanoseconds. The event Finished or Failed follows.
func (l *Machine) Returned(t *Task, runNs, now int64) {
	l.now = now
	if t.executor != nil {
		t.executor.permits.forget(t)
	}
	l.takeBack(t)
	l.last.ran = max(1, runNs)
	if t.Spec.Kind == Call {
		t.actor.inFlight, t.actor.served = without(t.actor.inFlight, t), true
		l.updateActorCPU(t.actor)
		return
	}
	l.sched.Done(&t.Sched, runNs, now)
}

// takeBack is like unassign but emits no effect, because the node manager already knows.
func (l *Machine) takeBack(t *Task) {
	if t.executor == nil {
		return
	}
	x := t.executor
	l.last = lastRun{task: t, executor: x}
	x.tasks--
	t.unblock()
	t.executor, t.Run, t.phase = nil, 0, waiting
	if t.Stream() != nil {
		l.streamLeft(x, t)
	}
}

// unblock clears the blocked state of a call.
func (t *Task) unblock() {
	if t.blocked {
		t.blocked = false
		t.actor.blocked--
	}
}

// unassign takes a task from its executor and reports whether the executor had never received it.
func (l *Machine) unassign(t *Task) (wasUnsent bool) {
	if t.executor == nil {
		return false
	}
	wasUnsent = t.phase == unsent
	l.emit(Effect{
		Kind: Unassign, Task: t, Executor: t.executor, Run: t.Run, StillRunning: !wasUnsent && !t.executor.gone,
	})
	l.takeBack(t)
	return wasUnsent
}

// Finished records that a task has succeeded and its results are resolved. x is the executor that ran it, or nil if
// none did.
func (l *Machine) Finished(t *Task, x *Executor, now int64) {
	l.now = now
	l.markDone(t)
	switch {
	case t.Spec.Kind == Call:
		l.sendCalls(t.actor)
	case t.Spec.Kind == Creation && x != nil:
		l.actorStarted(t.actor, x)
	}
}

// Failed records that a task has failed at its executor. e is nil if the error cannot be decoded. again means that the
// task's options ask for a retry after this error. If the error is needed and is nil, Failed changes nothing and
// returns false.
func (l *Machine) Failed(t *Task, e *mobulav1.ErrorValue, again bool, now int64) bool {
	l.now = now
	a := t.actor
	switch stopped := t.Stopped(); {
	case stopped != nil && !t.Spec.CooperativeCancel:
		l.fail(t, withExecutionOf(stopped, e))
	case t.expiredBy(now): // the task noticed its deadline before the node's timer fired
		l.fail(t, withExecutionOf(t.deadlineError(), e))
	case again && t.mayRetry():
		l.retry(t, e)
		return true
	case e == nil:
		return false
	default:
		if e.GetExecution() == mobulav1.Execution_EXECUTION_UNSPECIFIED {
			e.Execution = mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED
		}
		l.fail(t, e)
	}
	switch t.Spec.Kind {
	case Creation:
		l.freeLane(a)
	case Call:
		l.sendCalls(a)
	case Function:
	}
	return true
}

// retry runs a task again after an error that its options declare retryable.
func (l *Machine) retry(t *Task, e *mobulav1.ErrorValue) {
	if t.Spec.Kind == Call && l.cfg.FromPeer(t) {
		l.Routing().returnCall(t, mobulav1.CallReturn_CALL_RETURN_RETRYABLE, e)
		l.sendCalls(t.actor)
		return
	}
	if t.retries > 0 {
		t.retries--
	}
	t.forgetSent()
	delay := t.Spec.RetryDelay
	if t.Spec.RetryDelayMax > 0 {
		delay = backoff(delay, t.Spec.RetryDelayMax, t.attempt, l.cfg.Seed(t))
	}
	l.nextAttempt(t, e)
	if delay > 0 || l.cfg.announcesRetries(t) {
		l.pause(t, delay, placement{})
		return
	}
	l.queueRetry(t)
}

// queueRetry queues a task for its next attempt.
func (l *Machine) queueRetry(t *Task) {
	t.Ready = l.now
	if t.Spec.Kind == Call {
		if t.reconstructs() {
			t.actor.queueReconstruction(t)
		} else {
			t.actor.front.push(t)
		}
		t.actor.waiting++
		l.sendCalls(t.actor)
		return
	}
	l.submit(t)
}

// nextAttempt counts an attempt that has failed because of cause. The task has just left its executor.
func (l *Machine) nextAttempt(t *Task, cause *mobulav1.ErrorValue) {
	t.attempt++
	e := Effect{Kind: Retry, Task: t, Error: cause}
	if l.last.task == t {
		e.Executor, e.Ran = l.last.executor, l.last.ran
		l.last.ran = 0 // This run was not the task's last.
	}
	l.emit(e)
}

// Fail fails a task that is not running.
func (l *Machine) Fail(t *Task, e *mobulav1.ErrorValue, now int64) {
	l.now = now
	l.fail(t, e)
	if t.Spec.Kind == Call && t.actor != nil {
		l.sendCalls(t.actor) // later calls no longer wait for this one
	}
}

func (l *Machine) fail(t *Task, e *mobulav1.ErrorValue) {
	l.sched.Cancel(&t.Sched, l.now)
	if l.markDone(t); l.repeatsRestart(t, e) {
		l.restartFailed(t, e)
		return
	}
	t.ArgFailed = e == nil
	l.emitOutcome(Effect{Kind: Fail, Task: t, Error: e})
}

func (l *Machine) markDone(t *Task) {
	if t.phase == done {
		panic("invariant: task " + t.Spec.Name + " ended twice")
	}
	t.phase = done
	if t.Extra != nil {
		if t.PausedUntil() != 0 {
			t.unpause()
		}
		t.queueLaterAttempts(l.now)
	}
	if t.missing > 0 {
		t.stopAwaiting()
	}
}
