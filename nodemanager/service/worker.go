package service

import (
	"errors"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/activity"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/workerpool"
)

// worker is one worker process, from the decision to start it until its exit has been handled.
type worker struct {
	lifecycle.Executor
	id            id.Worker
	job           *job
	sched         *scheduler.Worker
	session       *session               // nil before Hello, and after the session has closed
	exit          *workerpool.ExitReason // set if the process has exited while its last frames are still being read
	process       process                // nil until the process has started
	reach         workerReach
	urgent        urgentFrames
	gpus          []uint32 // the value of Execute.gpus for its tasks and its constructor
	isolated      bool
	reportsStarts bool // it honours Execute.report_start
	cleansUp      bool // see Hello.cleans_up
	language      mobulav1.Language
	revoking      map[uint32]*scheduler.Lane // the lanes for which a Revoke is unanswered
	refused       bool                       // its session was refused; startErrors has the reason
	abandoned     map[uint64]*task           // abandoned tasks that may still run, by handle
	abandonedRefs map[uint64]abandonedRefs   // the objects that those tasks may still read, by handle
	started       time.Time
	ready         bool
	overflowed    bool        // the node has closed its session because it did not read
	killed        string      // why the node killed it, or ""
	lastDispatch  int64       // when it got its latest task or actor, on the node's clock
	hosted        hostedActor // the latest actor that it has hosted, by which that actor's logs are found
	// oomKilled says that the node killed the worker because memory was short.
	oomKilled bool
	// constructed is the actor of an isolated worker whose latest task was a constructor. actorKilled says that this
	// actor was killed.
	constructed *actor
	actorKilled bool
	// submitsWithoutParent says that the worker has submitted something outside its tasks.
	submitsWithoutParent bool
	// Its rows in the task stream, by the numbers of its lanes; nil for a lane that has run nothing.
	lanes []*activity.Lane
}

// pid returns the process id, or 0 if the process has not started.
func (w *worker) pid() int32 {
	if w.process == nil {
		return 0
	}
	return int32(w.process.PID())
}

// onProcessStarted records the worker's process. The goroutine that has started the process and the goroutine that
// serves its session both call it, in either order.
func (w *worker) onProcessStarted(p process) {
	if w.process == nil {
		w.process = p
	}
}

// onSessionOpened makes the worker ready.
func (w *worker) onSessionOpened(s *session, h *mobulav1.Hello) {
	w.session, w.ready, w.reportsStarts, w.cleansUp = s, true, h.GetReportsStarts(), h.GetCleansUp()
}

// onSessionClosed separates the worker from its session, which has closed with err.
func (w *worker) onSessionClosed(err error) {
	w.session, w.overflowed = nil, errors.Is(err, wire.ErrSlowPeer)
}

// onDispatch notes that the worker gets a function task or a constructor.
func (w *worker) onDispatch(t *task, now int64) {
	if w.lastDispatch = now; w.isolated {
		w.constructed, w.actorKilled = t.actor(), false
	}
}

// noteActorKilled notes that the actor of an isolated worker was killed, although the process may still send frames.
func (w *worker) noteActorKilled() { w.actorKilled = w.isolated }

// noteKilled records why the worker was killed. The first reason is kept.
func (w *worker) noteKilled(why string) {
	if w.killed == "" {
		w.killed = why
	}
}

// beginRevoke notes that the worker is asked to give back the tasks that are queued in a lane.
func (w *worker) beginRevoke(l *scheduler.Lane) { w.revoking[l.Number()] = l }

// endRevoke notes the worker's answer to a Revoke. It returns the lane, or nil if the worker was not asked.
func (w *worker) endRevoke(lane uint32) *scheduler.Lane {
	l := w.revoking[lane]
	delete(w.revoking, lane)
	return l
}

// abandon notes that the node no longer waits for a task that the worker may still run.
func (w *worker) abandon(t *task) { w.abandoned[t.Run] = t }

// forgetAbandoned notes that an abandoned task no longer runs.
func (w *worker) forgetAbandoned(handle uint64) { delete(w.abandoned, handle) }
