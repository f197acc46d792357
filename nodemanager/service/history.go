package service

import (
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/activity"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
)

// historyMax is how many finished tasks the node remembers, over all jobs. They take about 2 MB.
const historyMax = 10_000 // limits.md: finishedTasks

// historyJobsMax is of how many finished jobs the node remembers tasks. It is also how many the control plane lists. A
// task keeps the records of its job and its worker, which take about 15 kB.
const historyJobsMax = 1000 // limits.md: finishedTaskJobs

const (
	// notableMax is how many tasks of each notable kind the node remembers beyond historyMax.
	notableMax = 256 // limits.md: notableTasks
	// failedMax is that number for failed tasks.
	failedMax = 1000 // limits.md: failedTasks
	// slowTask is the run time from which a task is notable.
	slowTask = time.Second
	// notableErrorMax is the size of an encoded error from which the error of a notable task is shortened.
	notableErrorMax = 8 << 10
)

// taskHistory remembers the most recently finished tasks for the state API, whether or not their results are still
// held. It has at most historyMax entries, and overwrites the oldest. It omits tasks with the option no_task_events,
// and forgets those of the oldest finished jobs. All of its methods need the node's lock.
//
// It keeps notable tasks for longer: failed tasks, slow tasks and constructors. It keeps the first failure of each
// function and of each group of failures for as long as the ledger counts them, so that a count of failed tasks always
// has a task to show.
type taskHistory struct {
	loop    *eventLoop
	running *runningTasks

	ring   []finishedTask
	newest int    // the index of the last entry that was written
	ended  []*job // the finished jobs whose tasks the ring may have, the oldest first

	failed, slow, constructors activity.Ring[finishedTask]
	examples                   []finishedTask
}

func newTaskHistory(loop *eventLoop, running *runningTasks) *taskHistory {
	ring := activity.NewRing[finishedTask](notableMax)
	return &taskHistory{
		loop: loop, running: running, failed: activity.NewRing[finishedTask](failedMax), slow: ring, constructors: ring,
	}
}

// finishedTask is an entry of the history. Its times are on the node's clock. It does not refer to the task's session,
// which would keep the connection's memory.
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
	name       string // the display name
	callSite   string
	submitted  int64
	argsReady  int64 // 0 if its arguments never became ready
	started    int64 // 0 if it did not run to completion
	finished   int64
	err        []byte // the encoded error, if the task failed
}

// add records a task whose results are resolved. last is the executor of its last attempt, or nil. ran is that
// attempt's duration in nanoseconds, or 0 if it did not run to completion.
func (th *taskHistory) add(t *task, last *lifecycle.Executor, ran int64) {
	if !t.tmpl.hasHistory() || t.Extra != nil && t.extend().returned {
		return
	}
	if len(th.ring) < historyMax {
		th.ring = append(th.ring, finishedTask{})
		th.newest = len(th.ring) - 1
	} else {
		th.newest = (th.newest + 1) % historyMax
	}
	e := &th.ring[th.newest]
	switch {
	case e.failed:
		th.failed.Add(e.shortened())
	case e.ofActor && e.actor == e.id:
		th.constructors.Add(*e)
	case e.started > 0 && e.finished-e.started >= int64(slowTask):
		th.slow.Add(*e)
	}
	*e = finishedTask{
		id:        t.id(),
		tmpl:      t.tmpl,
		forwarded: t.forwardedHere(),
		attempt:   t.Attempt(),
		callSite:  t.from.callSite(t.first.CallSite),
		name:      t.displayName(),
		submitted: t.submitted,
		argsReady: t.Ready,
		finished:  th.loop.now(),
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
	if v := t.failure(); v != nil {
		e.failed, e.err = true, v.Encoded
	}
}

// hasHistory reports whether the history records the tasks of a template.
func (t *template) hasHistory() bool { return !t.options.GetNoTaskEvents() && !t.job.transient() }

// onJobEnded forgets the tasks of the oldest tenth of the finished jobs, once there are more than historyJobsMax.
func (th *taskHistory) onJobEnded(j *job) {
	if j.transient() {
		return
	}
	if th.ended = append(th.ended, j); len(th.ended) <= historyJobsMax {
		return
	}
	old := make(map[*job]bool)
	for _, j := range th.ended[:historyJobsMax/10] {
		old[j] = true
	}
	th.ended = slices.Delete(th.ended, 0, historyJobsMax/10)
	oldest := min(th.newest+1, len(th.ring))
	th.ring = slices.DeleteFunc(slices.Concat(th.ring[oldest:], th.ring[:oldest]),
		func(e finishedTask) bool { return old[e.tmpl.job] })
	th.newest = len(th.ring) - 1
}

// keepAsExample keeps a task that add has just been given, because it is the first failure of its group or its
// function.
func (th *taskHistory) keepAsExample(t *task) {
	if t.tmpl.hasHistory() {
		th.examples = append(th.examples, th.ring[th.newest].shortened())
	}
}

// forgetExamples forgets the examples of the jobs that the ledger has forgotten.
func (th *taskHistory) forgetExamples(ledger *activity.Ledger) {
	th.examples = slices.DeleteFunc(th.examples, func(e finishedTask) bool { return ledger.Job(e.tmpl.job.id) == nil })
}

// appendFailures appends the failed tasks that are kept for longer. A task may occur twice, and may be among the recent
// entries too.
func (th *taskHistory) appendFailures(to []finishedTask) []finishedTask {
	for e := range th.failed.All() {
		to = append(to, *e)
	}
	return append(to, th.examples...)
}

// shortened returns a copy of the entry whose error has a bounded size.
func (e *finishedTask) shortened() finishedTask {
	short := *e
	if len(e.err) > notableErrorMax {
		short.err = errorvalue.Encode(activity.ShortenError(errorvalue.Decode(e.err)))
	}
	return short
}

// all returns a copy of the recent entries, in no particular order. It leaves room for appendFailures.
func (th *taskHistory) all() []finishedTask {
	return append(make([]finishedTask, 0, len(th.ring)+failedMax+len(th.examples)), th.ring...)
}

// find returns the latest entry of a finished task, or nil. A task has several entries if it was reconstructed, or is a
// restarted constructor.
func (th *taskHistory) find(tid id.Task) *finishedTask {
	var found *finishedTask
	consider := func(e *finishedTask) {
		if e.id == tid && (found == nil || e.finished > found.finished) {
			found = e
		}
	}
	for i := range th.ring {
		consider(&th.ring[i])
	}
	for i := range th.examples {
		consider(&th.examples[i])
	}
	for _, notable := range []*activity.Ring[finishedTask]{&th.failed, &th.slow, &th.constructors} {
		for e := range notable.All() {
			consider(e)
		}
	}
	return found
}

func (e *finishedTask) state() mobulav1.TaskState {
	if e.failed {
		return mobulav1.TaskState_TASK_STATE_FAILED
	}
	return mobulav1.TaskState_TASK_STATE_FINISHED
}
