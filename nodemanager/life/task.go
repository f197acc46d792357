package life

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

// Kind is what a task does.
type Kind uint8

const (
	// Function: it runs a function.
	Function Kind = iota + 1
	// Creation: it makes an actor.
	Creation
	// Call: it runs a method of an actor.
	Call
)

// Spec is what tasks have in common that run the same with the same options.
type Spec struct {
	// Name is for people.
	Name string
	Kind Kind
	// Job is whose they are.
	Job *Job
	// Retries is how often a task runs again; -1 is without limit.
	Retries int32
	// Inherit: a call runs again as often as the calls of its actor do, whatever Retries says.
	Inherit bool
	// Grace is how long a task may take to return when it is interrupted, in nanoseconds.
	Grace int64
	// Willful: a call that has begun and is cancelled may go on, as its executor decides.
	Willful bool
	// Backpressure: a stream waits for its reader.
	Backpressure bool
	// Queue is the scheduler's class of such tasks; a Call has none.
	Queue *scheduler.Class
	// Class is of the actors that a Creation makes.
	Class Class
}

// phase is where a task is in its life.
type phase uint8

const (
	waiting phase = iota // for arguments, for its turn, or for its outcome to be dealt with
	sent                 // an executor has it
	unsent               // it was given to an executor that ends, and never reached it
	done
)

// Task is the life of one submission, embedded in the owner's record. There may be millions: what few have is in Rare.
type Task struct {
	// Sched is the scheduler's part; its Record is the owner's record.
	Sched scheduler.Task
	// Spec never changes.
	Spec *Spec
	// Rare is what few tasks have; nil when this one has nothing of it.
	Rare *Rare
	// Run is the number that the owner gave to the run at the executor; 0 when no executor has the task.
	Run uint64
	// Ready is when it could have run first: when its arguments were there. 0 while they are not.
	Ready int64

	on      *Executor
	actor   *Actor // of a creation or a call
	attempt uint32
	retries int32 // left; -1 is without limit
	missing uint16

	// Args is how many arguments are refs. It is the owner's, and stands here because there is room; so does Outlives.
	Args uint16
	// Outlives says that the task outlives its driver.
	Outlives bool
	// Spoilt: an argument has failed. The task does not run: it fails when it is its turn.
	Spoilt  bool
	blocked bool // a call that waits in a get, given up or not
	phase   phase
}

// Rare is what few tasks have.
type Rare struct {
	// Record is the owner's.
	Record any
	// Deadline is the caller's; 0 is none.
	Deadline int64
	// Stream is of a task whose results are one; else nil.
	Stream *Stream
	// Spared is how many restarts of the actor that the task makes were for the sake of drained nodes.
	Spared    uint32
	stopped   *mobulav1.ErrorValue // why it was asked to end: its outcome, unless it succeeds
	suspected int32                // see tally
	shortages int32
	begun     bool // an earlier executor may have begun it, although that is not counted as an attempt
}

// extend returns what few tasks have, to be changed.
func (l *Life) extend(t *Task) *Rare {
	if t.Rare == nil {
		t.Rare = l.cfg.NewRare()
	}
	return t.Rare
}

// Init begins the life of a task, which Await, if it waits for something, and Schedule or Call follow.
func (t *Task) Init(spec *Spec) { t.Spec, t.attempt, t.retries = spec, 1, spec.Retries }

// Remakes says that the task is a later attempt of another, or makes a later incarnation of an actor that lived at another node. It follows Init.
func (t *Task) Remakes(incarnation uint32) { t.attempt = max(1, incarnation) }

// Await notes one more thing that must be there before the task can run: the event Arrived follows.
func (t *Task) Await() { t.missing++ }

// Missing returns how many arguments are not there.
func (t *Task) Missing() int { return int(t.missing) }

// Done reports whether the task has ended.
func (t *Task) Done() bool { return t.phase == done }

// Blocked reports whether this is a call that waits in a get.
func (t *Task) Blocked() bool { return t.blocked }

// Attempt counts the runs of the task, from 1.
func (t *Task) Attempt() uint32 { return t.attempt }

// MayRunAgain reports whether the task may run more than once.
func (t *Task) MayRunAgain() bool { return t.Repeats() != 0 }

// Repeats returns how often a task runs again by its own options, or, for a call without any, by those of its actor; -1 is without limit.
func (t *Task) Repeats() int32 {
	if t.Spec.Inherit && t.actor != nil {
		return t.actor.class.CallRetries
	}
	return t.Spec.Retries
}

// HasRun reports whether the task may have begun before the present attempt.
func (t *Task) HasRun() bool { return t.attempt > 1 || t.Rare != nil && t.Rare.begun }

// Executor returns who has the task, or nil.
func (t *Task) Executor() *Executor { return t.on }

// Actor returns the actor that the task makes or calls, or nil.
func (t *Task) Actor() *Actor { return t.actor }

// Stopped returns why the task was asked to end, or nil.
func (t *Task) Stopped() *mobulav1.ErrorValue {
	if t.Rare == nil {
		return nil
	}
	return t.Rare.stopped
}

func (t *Task) expiredBy(now int64) bool {
	return t.Rare != nil && t.Rare.Deadline != 0 && now >= t.Rare.Deadline
}

func (t *Task) self() *Task { return t }

// taskOf is the life of a scheduler's task, nil when that is none of a Life.
func taskOf(s *scheduler.Task) *Task {
	if r, ok := s.Record.(interface{ self() *Task }); ok {
		return r.self()
	}
	return nil
}

// Schedule gives a function's task or a creation to the scheduler, where it waits for its arguments. One with a failed argument fails at once, whatever
// the others do.
func (l *Life) Schedule(t *Task, now int64) {
	l.now = now
	if t.Spoilt {
		l.fail(t, nil)
		return
	}
	if t.missing == 0 {
		t.Ready = now
	}
	l.submit(t)
}

func (l *Life) submit(t *Task) {
	t.Sched.Class = t.Spec.Queue
	l.sched.Submit(&t.Sched, int(t.missing), l.now)
}

// Arrived says that one more argument has its outcome, which may be an error.
func (l *Life) Arrived(t *Task, failed bool, now int64) {
	l.now = now
	if t.phase == done {
		return
	}
	t.missing--
	if failed {
		l.Fail(t, nil, now)
		return
	}
	if t.missing == 0 {
		t.Ready = now
	}
	switch {
	case t.Spec.Kind != Call:
		l.sched.ArgReady(&t.Sched, now) // nothing happens to an actor that waits for its name: it is scheduled later
	case t.missing == 0:
		l.pump(t.actor)
	}
}

// Dispatched says that the scheduler has given a task to an executor. It reports whether the task is to be sent: not when it was stopped
// meanwhile.
func (l *Life) Dispatched(t *Task, x *Executor, lane *scheduler.Lane, now int64) bool {
	l.now = now
	if t.phase == done { // with its job, which has taken the lane along
		return false
	}
	if t.actor != nil {
		t.actor.lane = lane
	}
	if e := t.Stopped(); e != nil {
		l.unsendable(t, e)
		return false
	}
	t.on, t.phase = x, sent
	x.tasks++
	return true
}

// Lost says that a task, which its executor was to get, does not reach it because that is ending: its end decides.
func (t *Task) Lost() { t.phase = unsent }

// Reaches says that a task that was Lost reaches its executor after all.
func (t *Task) Reaches() { t.phase = sent }

// Unsendable says that a task cannot be sent to any executor.
func (l *Life) Unsendable(t *Task, e *mobulav1.ErrorValue, now int64) {
	l.now = now
	l.takeBack(t)
	if t.Spec.Kind == Call {
		t.actor.flying = without(t.actor.flying, t)
		l.Fail(t, e, now)
		return
	}
	l.unsendable(t, e)
}

func (l *Life) unsendable(t *Task, e *mobulav1.ErrorValue) {
	l.sched.Done(&t.Sched, 1, l.now)
	if t.actor != nil {
		l.sched.ActorGone(t.actor.lane, l.now)
	}
	l.fail(t, e)
}

// Returned says that an executor has given a task back, after runNs nanoseconds. Finished or Failed follows.
func (l *Life) Returned(t *Task, runNs, now int64) {
	l.now = now
	l.takeBack(t)
	l.last.ran = max(1, runNs)
	if t.Spec.Kind == Call {
		t.actor.flying = without(t.actor.flying, t)
		l.lend(t.actor)
		return
	}
	l.sched.Done(&t.Sched, runNs, now)
}

// takeBack is leave without the effect: the owner knows.
func (l *Life) takeBack(t *Task) {
	if t.on == nil {
		return
	}
	x := t.on
	l.last = stay{task: t, with: x}
	x.tasks--
	t.unblock()
	t.on, t.Run, t.phase = nil, 0, waiting
	if t.Stream() != nil {
		l.streamLeft(x, t)
	}
}

// unblock forgets that a call waits.
func (t *Task) unblock() {
	if t.blocked {
		t.blocked = false
		t.actor.blocked--
	}
}

// leave takes a task from its executor and reports whether it had never reached it.
func (l *Life) leave(t *Task) (wasUnsent bool) {
	if t.on == nil {
		return false
	}
	wasUnsent = t.phase == unsent
	l.emit(Effect{Kind: Leave, Task: t, Executor: t.on, Run: t.Run, Runs: !wasUnsent && !t.on.gone})
	l.takeBack(t)
	return wasUnsent
}

// Finished says that a task has succeeded: its results are resolved. x is the executor that ran it, nil when none did.
func (l *Life) Finished(t *Task, x *Executor, now int64) {
	l.now = now
	l.end(t)
	switch {
	case t.Spec.Kind == Call:
		l.pump(t.actor)
	case t.Spec.Kind == Creation && x != nil:
		l.made(t.actor, x)
	}
}

// Failed says that a task has ended with an error at its executor; nil is one that cannot be read. again says that the task's options ask for another
// run after such an error. It reports false, and nothing has happened, when the error is needed and cannot be read.
func (l *Life) Failed(t *Task, e *mobulav1.ErrorValue, again bool, now int64) bool {
	l.now = now
	a := t.actor
	switch stopped := t.Stopped(); {
	case stopped != nil && !t.Spec.Willful:
		l.fail(t, unlessItNeverBegan(stopped, e))
	case t.expiredBy(now): // the task noticed before the owner's timer did
		l.fail(t, unlessItNeverBegan(t.expired(), e))
	case again && t.retries != 0:
		l.again(t)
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
		l.pump(a)
	case Function:
	}
	return true
}

// again runs a task once more after a failure that its options say is worth it.
func (l *Life) again(t *Task) {
	if t.retries > 0 {
		t.retries--
	}
	t.attempt++
	t.Ready, l.last.ran = l.now, 0 // this run was not its last
	if t.Spec.Kind == Call {
		t.actor.front.push(t)
		t.actor.waiting++
		l.pump(t.actor)
		return
	}
	l.submit(t)
}

// Fail ends a task that does not run, or not any more.
func (l *Life) Fail(t *Task, e *mobulav1.ErrorValue, now int64) {
	l.now = now
	l.fail(t, e)
	if t.Spec.Kind == Call && t.actor != nil {
		l.pump(t.actor) // those behind it wait no longer
	}
}

func (l *Life) fail(t *Task, e *mobulav1.ErrorValue) {
	l.sched.Cancel(&t.Sched, l.now)
	l.end(t)
	t.Spoilt = e == nil
	l.emitEnd(Effect{Kind: Fail, Task: t, Error: e})
}

func (l *Life) end(t *Task) {
	if t.phase == done {
		panic("invariant: task " + t.Spec.Name + " ended twice")
	}
	t.phase = done
}
