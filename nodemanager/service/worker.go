package service

import (
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/activity"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/workerpool"
)

// workerStopGrace is how long a worker may take to exit after it has been asked to.
const workerStopGrace = 2 * time.Second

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
	lanes     []*activity.Lane // its rows in the task stream, by the numbers of its lanes; nil for a lane that has run nothing
}

// pid returns the process id, or 0 if the process has not started.
func (w *worker) pid() int32 {
	if w.process == nil {
		return 0
	}
	return int32(w.process.PID())
}
