package kernel

import (
	"errors"
	"net"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/takeover"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/pure/activity"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/system/workerpool"
)

// Worker is one worker process, from the decision to start it until its exit has been handled.
type Worker struct {
	lifecycle.Executor
	ID            id.Worker
	Job           *Job
	Sched         *scheduler.Worker
	Session       *Session               // nil before Hello, and after the session has closed
	Exit          *workerpool.ExitReason // set if the process has exited while its last frames are still being read
	Process       Process                // nil until the process has started
	Reach         WorkerReach
	Urgent        UrgentFrames
	Limits        WorkerLimits
	Limiting      Part     // of package workers
	Metering      Part     // of package execution
	GPUs          []uint32 // the value of Execute.gpus for its tasks and its constructor
	Isolated      bool     // it runs one task or one actor at a time
	ReportsStarts bool     // it honours Execute.report_start
	CleansUp      bool     // see Hello.cleans_up
	Language      mobulav1.Language
	ActorRepr     string                     // the value of ActorInfo.repr_name
	Revoking      map[uint32]*scheduler.Lane // the lanes for which a Revoke is unanswered
	Refused       bool                       // its session was refused; workers.Table has the reason
	Abandoned     map[uint64]*Task           // abandoned tasks that may still run, by handle
	AbandonedRefs map[uint64]AbandonedRefs   // the objects that those tasks may still read, by handle
	Started       time.Time
	Ready         bool        // its session has opened; this stays set after the session has closed
	Overflowed    bool        // the node has closed its session because it did not read
	Killed        string      // why the node killed it, or ""
	LastDispatch  int64       // when it got its latest task or actor, on the node's clock
	Hosted        HostedActor // the latest actor that it has hosted, by which that actor's logs are found
	// OOMKilled says that the node killed the worker because memory was short.
	OOMKilled bool
	// Constructed is the actor of an isolated worker whose latest task was a constructor. ActorKilled says that this
	// actor was killed.
	Constructed *Actor
	ActorKilled bool
	// SubmitsWithoutParent says that the worker has submitted something outside its tasks.
	SubmitsWithoutParent bool
	// Its rows in the task stream, by the numbers of its lanes; nil for a lane that has run nothing.
	Lanes []*activity.Lane
}

// Process is a worker process: a workerpool.Process, whose methods these are, or a fake in tests.
type Process interface {
	Worker() id.Worker
	PID() int
	Secret() takeover.Secret
	Conn() net.Conn
	Served()
	Orphaned() bool
	Signal()
}

// WorkerReach is what the search for unreachable actors remembers of a worker's actor.
type WorkerReach struct {
	Received    uint64 // the session's Flow.ReceivedCount at the last search
	Unreachable int    // how many searches in a row have found the actor unreachable
}

// PID returns the process id, or 0 if the process has not started.
func (w *Worker) PID() int32 {
	if w.Process == nil {
		return 0
	}
	return int32(w.Process.PID())
}

// OnProcessStarted records the worker's process. The goroutine that has started the process and the goroutine that
// serves its session both call it, in either order.
func (w *Worker) OnProcessStarted(p Process) {
	if w.Process == nil {
		w.Process = p
	}
}

// OnSessionOpened makes the worker ready.
func (w *Worker) OnSessionOpened(s *Session, h *mobulav1.Hello) {
	w.Session, w.Ready, w.ReportsStarts, w.CleansUp = s, true, h.GetReportsStarts(), h.GetCleansUp()
}

// OnSessionClosed separates the worker from its session, which has closed with err.
func (w *Worker) OnSessionClosed(err error) {
	w.Session, w.Overflowed = nil, errors.Is(err, wire.ErrSlowPeer)
}

// NoteKilled records why the worker was killed. The first reason is kept.
func (w *Worker) NoteKilled(why string) {
	if w.Killed == "" {
		w.Killed = why
	}
}

// OnDispatch notes that the worker gets a function task or a constructor.
func (w *Worker) OnDispatch(t *Task, now int64) {
	if w.LastDispatch = now; w.Isolated {
		w.Constructed, w.ActorKilled = t.Target(), false
	}
}

// BegunTasks yields the tasks that the worker has begun. It leaves out those that wait for their turn in the worker.
func (w *Worker) BegunTasks(yield func(*Task) bool) {
	begun := func(t *Task) bool { return t.Run != 0 && !t.Done() && t.Executor() == &w.Executor }
	for s := range w.Sched.Heads {
		if t := TaskOf(s); begun(t) && !yield(t) {
			return
		}
	}
	for _, a := range w.Actors() {
		for _, call := range CallsWithRoom(a) {
			if t := TaskBehind(call); begun(t) && !yield(t) {
				return
			}
		}
	}
}

// BeginRevoke notes that the worker is asked to give back the tasks that are queued in a lane.
func (w *Worker) BeginRevoke(l *scheduler.Lane) { w.Revoking[l.Number()] = l }

// EndRevoke notes the worker's answer to a Revoke. It returns the lane, or nil if the worker was not asked.
func (w *Worker) EndRevoke(lane uint32) *scheduler.Lane {
	l := w.Revoking[lane]
	delete(w.Revoking, lane)
	return l
}

// AbandonedRefs are the objects that an abandoned task may still read.
type AbandonedRefs struct {
	Refs []*ownership.Object // held by the node
	Lent []*ownership.Object // the arguments among Refs, which are also pinned
}

// Abandon notes that the node no longer waits for a task that the worker may still run.
func (w *Worker) Abandon(t *Task) { w.Abandoned[t.Run] = t }

// ForgetAbandoned notes that an abandoned task no longer runs.
func (w *Worker) ForgetAbandoned(handle uint64) { delete(w.Abandoned, handle) }

// SoleActor returns the actor that has an isolated worker to itself, even if its constructor still runs, or nil.
func (w *Worker) SoleActor() *Actor {
	if a := w.Constructed; a != nil && (a.Executor() == &w.Executor || a.CreationTask().Executor() == &w.Executor) {
		return a
	}
	return nil
}

// NoteActorKilled notes that the actor of an isolated worker was killed, although the process may still send frames.
func (w *Worker) NoteActorKilled() { w.ActorKilled = w.Isolated }

// HostedActor says from when a worker's output belongs to an actor.
type HostedActor struct {
	Actor id.Actor
	Since int64 // Unix time in nanoseconds; 0 if the worker is shared, so that all its output may be the actor's
}

// Hosting describes the actor whose constructor is the worker's latest task. The worker may have run other tasks before
// it.
func (w *Worker) Hosting(sh *Shared, aid id.Actor) HostedActor {
	if !w.Isolated {
		return HostedActor{Actor: aid}
	}
	return HostedActor{aid, time.Now().UnixNano() - (sh.Clock() - w.LastDispatch)}
}
