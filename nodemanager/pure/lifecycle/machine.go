package lifecycle

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// Config configures a Machine. Scheduler is required.
type Config struct {
	// Scheduler places the tasks. The Machine gives it every task except actor calls.
	Scheduler *scheduler.Scheduler
	// OOMRetry applies to tasks that are killed for lack of memory.
	OOMRetry OOMRetryPolicy
	// StoreBytes is the capacity of the object store.
	StoreBytes uint64
	// LeftoverCallGrace is how long running calls may take to return after their actor has died, in nanoseconds.
	LeftoverCallGrace int64
	// NewExtra allocates an Extra, which lets the node manager embed it in a larger record. Nil means new(Extra).
	NewExtra func() *Extra
	// FromPeer reports whether a remote node has sent a task. That node alone retries a call, and it must count each
	// retry of a function task. Nil means that there are no remote nodes.
	FromPeer func(t *Task) bool
	// Recorded reports whether a new owner could run a function task again from a record, which must then count each
	// retry. It may be nil.
	Recorded func(t *Task) bool
	// RepeatsRestart reports whether an actor restarts again after its constructor has failed with e, which is nil if
	// an argument has failed. It may be nil.
	RepeatsRestart func(a *Actor, e *mobulav1.ErrorValue) bool
	// Seed returns a number that differs between tasks, and is the same in each attempt. The jitter of retries is
	// derived from it. Only a Spec with RetryDelayMax needs it.
	Seed func(t *Task) uint64
}

// Machine is the lifecycle state machine. The node manager reports one event at a time, and applies its effects in
// order before the next event.
type Machine struct {
	cfg     Config
	sched   *scheduler.Scheduler
	now     int64 // time of the current event
	effects []Effect
	next    int // index of the effect that Next returns
	last    lastRun
}

// New returns a Machine without tasks.
func New(cfg Config) *Machine {
	if cfg.NewExtra == nil {
		cfg.NewExtra = func() *Extra { return new(Extra) }
	}
	if cfg.FromPeer == nil {
		cfg.FromPeer = func(*Task) bool { return false }
	}
	return &Machine{cfg: cfg, sched: cfg.Scheduler}
}

// EffectKind identifies the action that an Effect requests.
type EffectKind uint8

const (
	// Fail: Task has failed. Resolve its results to Error, and release what it holds. A nil Error stands for the error
	// of its failed argument. Executor is the executor that had the task last, or nil. Ran is the run time if the
	// executor returned the task. For a creation task, the event CreationFailed must follow.
	Fail EffectKind = iota + 1
	// Drop: Task has completed without an outcome, because another task replaces it. Release what it holds. Executor
	// had it last.
	Drop
	// Unassign: Task is no longer assigned to Executor, where its run number was Run. StillRunning means that it may
	// keep running there, although nothing waits for it.
	Unassign
	// Send: send Task, an actor call, to Executor.
	Send
	// Interrupt: tell Executor to stop Task because of Error. If Delay is not 0, report GraceExpired after Delay. Force
	// is set only for a remote node, and asks that node to kill the process that runs the task.
	Interrupt
	// Kill: kill Executor at once. Why is the reason.
	Kill
	// Retire: Executor gets no new work. Why is the reason. Kill follows when it has no work left.
	Retire
	// Pause: report Resume for Task after Delay.
	Pause
	// Alias: Holder already has the name of Actor and replaces it. Report RedirectCalls for the calls of Actor, and
	// Finished for its creation task.
	Alias
	// ActorStarted: Actor is alive in Executor.
	ActorStarted
	// RestartActor: create a new constructor task for Actor, and pass it to BeginRestart. Report ScheduleRestart after
	// Delay, which is 0 unless the actor crashes repeatedly or its latest restart has failed.
	RestartActor
	// RestartRemotely: tell Executor, a remote node that runs the constructor of Actor, to kill that incarnation and
	// start the next.
	RestartRemotely
	// ActorCrashed: the process of Actor has died because of Error. RestartActor follows.
	ActorCrashed
	// ForgetActor: tell Executor to discard Actor. If StillRunning is set, calls of the actor are still at the
	// executor. In that case, report LeftoverGraceExpired for LeftoverRuns after Delay.
	ForgetActor
	// ActorDied: Actor is permanently dead because of Error. Release what it holds.
	ActorDied
	// Progress: tell Executor that Count items of Task's stream have been read.
	Progress
	// Grant: tell Executor that it may yield a total of Count bytes of items.
	Grant
	// DetachJob: the driver of Job has exited, but a detached actor is still alive. Report JobDetached.
	DetachJob
	// EndJob: Job has neither a driver nor a detached actor. Report JobEnding, and then JobGone.
	EndJob
	// Retry: an attempt of Task has failed at Executor because of Error, which may be nil, and the task will run again.
	// Ran is the run time if the executor returned the task. The effect needs no action.
	Retry
	// AwaitPermit: report PermitDue for Executor after Delay.
	AwaitPermit
	// Reroute: the remote node of Actor has returned all calls that it had, and their route is outdated. Report
	// MoveCalls, or Suspend if another node owns the actor.
	Reroute
	// AnnounceRetry: have the next attempt of Task, a paused function task, counted by the remote node that has sent
	// it, or in its record. Report RetryCounted or Fail.
	AnnounceRetry
)

// Effect is an action that the node manager must perform.
type Effect struct {
	Kind         EffectKind
	StillRunning bool
	Force        bool
	Task         *Task
	Actor        *Actor
	Holder       *Actor
	Executor     *Executor
	Job          *Job
	Run          uint64
	Error        *mobulav1.ErrorValue
	Why          string
	Delay        int64 // nanoseconds
	Ran          int64 // nanoseconds
	Count        uint64
	LeftoverRuns []uint64
}

// lastRun records the task that most recently left an executor.
type lastRun struct {
	task     *Task
	executor *Executor
	ran      int64 // nanoseconds; 0 if the executor did not return the task
}

// emitOutcome emits a Fail or Drop effect, adding the executor that had the task last and the run time.
func (l *Machine) emitOutcome(e Effect) {
	if l.last.task == e.Task {
		e.Executor, e.Ran = l.last.executor, l.last.ran
	}
	l.last = lastRun{}
	l.emit(e)
}

func (l *Machine) emit(e Effect) { l.effects = append(l.effects, e) }

// effectsKept is the largest capacity of an effect buffer that is reused.
const effectsKept = 1 << 12

// Next returns the next effect to apply. It returns false if there is none.
func (l *Machine) Next() (Effect, bool) {
	if l.next == len(l.effects) {
		if l.effects = l.effects[:0]; cap(l.effects) > effectsKept {
			l.effects = nil
		}
		l.next = 0
		return Effect{}, false
	}
	e := l.effects[l.next]
	l.effects[l.next] = Effect{}
	l.next++
	return e, true
}
