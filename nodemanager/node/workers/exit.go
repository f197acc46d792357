package workers

import (
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/system/workerpool"
)

// Exit is a worker and the reason for its exit, for listings.
type Exit struct {
	Worker *kernel.Worker
	Reason workerpool.ExitReason
}

// Ended reports whether the worker has exited. Listings also wrap running workers in an Exit.
func (e Exit) Ended() bool { return !e.Reason.Ended.IsZero() }

// State returns the worker's state for listings.
func (e Exit) State() mobulav1.WorkerState {
	w := e.Worker
	switch {
	case e.Ended():
		return mobulav1.WorkerState_WORKER_STATE_ENDED
	case w.Retired() || w.Killed != "" || w.Ready && (w.Session == nil || w.Sched.State() != "ready"):
		return mobulav1.WorkerState_WORKER_STATE_ENDING
	case !w.Ready:
		return mobulav1.WorkerState_WORKER_STATE_STARTING
	case w.Sched.Lanes() > 0:
		return mobulav1.WorkerState_WORKER_STATE_BUSY
	default:
		return mobulav1.WorkerState_WORKER_STATE_IDLE
	}
}

// ExitType classifies the exit for listings.
func (e Exit) ExitType() mobulav1.ExitType {
	switch k := e.Reason.Kind; {
	case overLimit(e.Worker, e.Reason):
		return mobulav1.ExitType_EXIT_TYPE_USER_ERROR
	case e.Worker.OOMKilled || k == workerpool.OOMSuspected || e.Reason.Cause == workerpool.CauseMemory:
		return mobulav1.ExitType_EXIT_TYPE_NODE_OUT_OF_MEMORY
	case e.Worker.Forced() || k == workerpool.Killed:
		return mobulav1.ExitType_EXIT_TYPE_INTENDED_SYSTEM_EXIT
	case k == workerpool.Clean:
		return mobulav1.ExitType_EXIT_TYPE_INTENDED_USER_EXIT
	case k == workerpool.UserExit:
		return mobulav1.ExitType_EXIT_TYPE_USER_ERROR
	default:
		return mobulav1.ExitType_EXIT_TYPE_SYSTEM_ERROR
	}
}

// RecentExits returns a copy of the list of workers that have exited, the newest last.
func (wt *Table) RecentExits() []Exit { return slices.Clone(wt.exits) }

// recentlyExited returns a worker that has exited recently, or nil.
func (wt *Table) recentlyExited(wid id.Worker) *kernel.Worker {
	for _, x := range slices.Backward(wt.exits) {
		if x.Worker.ID == wid {
			return x.Worker
		}
	}
	return nil
}
