package service

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
)

// historyMax is how many finished tasks the node remembers, over all jobs. They take about 2 MB.
const historyMax = 10_000

// taskHistory remembers the most recently finished tasks for the state API, whether or not their results are still held. It has at most
// historyMax entries, and overwrites the oldest. It omits tasks with the option no_task_events. All of its methods need the node's lock.
type taskHistory struct {
	loop    *eventLoop
	running *runningTasks

	ring   []finishedTask
	newest int // the index of the last entry that was written
}

// finishedTask is an entry of the history. Its times are on the node's clock. It does not refer to the task's session, which
// would keep the connection's memory.
type finishedTask struct {
	id         id.Task
	tmpl       *template
	forwarded  bool    // a peer owns the task
	worker     *worker // the worker that had the task last, or nil
	remoteNode id.Node // the peer that had the task last, or zero
	parent     id.Task // zero if a driver submitted the task, or if its parent finished first
	actor      id.Actor
	ofActor    bool
	failed     bool
	attempt    uint32
	callSite   string
	submitted  int64
	argsReady  int64 // 0 if its arguments never became ready
	started    int64 // 0 if it did not run to completion
	finished   int64
	err        []byte // the encoded error, if the task failed
}

// add records a task whose results are resolved. last is the executor of its last attempt, or nil. ran is that attempt's duration in
// nanoseconds, or 0 if it did not run to completion.
func (th *taskHistory) add(t *task, last *lifecycle.Executor, ran int64) {
	if t.tmpl.options.GetNoTaskEvents() {
		return
	}
	if len(th.ring) < historyMax {
		th.ring = append(th.ring, finishedTask{})
		th.newest = len(th.ring) - 1
	} else {
		th.newest = (th.newest + 1) % historyMax
	}
	e := &th.ring[th.newest]
	*e = finishedTask{
		id: t.id(), tmpl: t.tmpl, forwarded: t.forwardedHere(), attempt: t.Attempt(), callSite: t.from.callSite(t.first.CallSite),
		submitted: t.submitted, argsReady: t.Ready, finished: th.loop.now(),
	}
	switch {
	case last == nil:
	case linkBehind(last) != nil:
		e.remoteNode = linkBehind(last).node
	default:
		e.worker = workerBehind(last)
	}
	if ran > 0 {
		e.started = th.loop.now() - ran
	}
	if p := th.running.get(t.parent); p != nil {
		e.parent = p.id()
	}
	if t.actor() != nil {
		e.actor, e.ofActor = t.actor().id, true
	}
	if v := t.object().Value(); v != nil && v.Failed {
		e.failed, e.err = true, v.Encoded
	}
}

// all returns a copy of the entries, in no particular order.
func (th *taskHistory) all() []finishedTask { return append([]finishedTask(nil), th.ring...) }

// find returns the entry of a finished task, or nil.
func (th *taskHistory) find(tid id.Task) *finishedTask {
	for i := range th.ring {
		if e := &th.ring[i]; e.id == tid {
			return e
		}
	}
	return nil
}

func (e *finishedTask) state() mobulav1.TaskState {
	if e.failed {
		return mobulav1.TaskState_TASK_STATE_FAILED
	}
	return mobulav1.TaskState_TASK_STATE_FINISHED
}
