package observation

import (
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/activity"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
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

// TaskHistory remembers the most recently finished tasks for the state API, whether or not their results are still
// held. It has at most historyMax entries, and overwrites the oldest. It omits tasks with the option no_task_events,
// and forgets those of the oldest finished jobs. All of its methods need the node's lock.
//
// It keeps notable tasks for longer: failed tasks, slow tasks and constructors. It keeps the first failure of each
// function and of each group of failures for as long as the ledger counts them, so that a count of failed tasks always
// has a task to show.
type TaskHistory struct {
	loop    *kernel.Loop
	running *kernel.RunningTasks

	ring   []FinishedTask
	newest int           // the index of the last entry that was written
	ended  []*kernel.Job // the finished jobs whose tasks the ring may have, the oldest first

	failed, slow, constructors activity.Ring[FinishedTask]
	examples                   []FinishedTask
}

func newTaskHistory(loop *kernel.Loop, running *kernel.RunningTasks) *TaskHistory {
	ring := activity.NewRing[FinishedTask](notableMax)
	return &TaskHistory{
		loop: loop, running: running, failed: activity.NewRing[FinishedTask](failedMax), slow: ring, constructors: ring,
	}
}

// FinishedTask is an entry of the history. Its times are on the node's clock. It does not refer to the task's session,
// which would keep the connection's memory.
type FinishedTask struct {
	ID          id.Task
	Template    *kernel.Template
	Forwarded   bool           // a peer owns the task
	Worker      *kernel.Worker // the worker that had the task last, or nil
	RemoteNode  id.Node        // the peer that had the task last, or zero
	Parent      id.Task        // zero if a driver submitted the task, or if its parent finished first
	Actor       id.Actor
	OfActor     bool
	Failed      bool
	Attempt     uint32
	Speculation mobulav1.SpeculationReason
	Name        string // the display name
	CallSite    string
	Submitted   int64
	ArgsReady   int64 // 0 if its arguments never became ready
	Started     int64 // 0 if it did not run to completion
	Finished    int64
	Err         []byte        // the encoded error, if the task failed
	Use         *activity.Use // nil unless its last attempt was measured; it no longer changes
}

// State returns the task's state as the state API reports it.
func (e *FinishedTask) State() mobulav1.TaskState {
	if e.Failed {
		return mobulav1.TaskState_TASK_STATE_FAILED
	}
	return mobulav1.TaskState_TASK_STATE_FINISHED
}

// shortened returns a copy of the entry whose error has a bounded size.
func (e *FinishedTask) shortened() FinishedTask {
	short := *e
	if len(e.Err) > notableErrorMax {
		short.Err = errorvalue.Encode(activity.ShortenError(errorvalue.Decode(e.Err)))
	}
	return short
}

// Add records a task whose results are resolved. last is the executor of its last attempt, or nil. ran is that
// attempt's duration in nanoseconds, or 0 if it did not run to completion.
func (th *TaskHistory) Add(t *kernel.Task, last *lifecycle.Executor, ran int64) {
	if !hasHistory(t.Template) || t.Extra != nil && (t.Extend().Returned || t.Resultless()) {
		return
	}
	if len(th.ring) < historyMax {
		th.ring = append(th.ring, FinishedTask{})
		th.newest = len(th.ring) - 1
	} else {
		th.newest = (th.newest + 1) % historyMax
	}
	e := &th.ring[th.newest]
	switch {
	case e.Failed:
		th.failed.Add(e.shortened())
	case e.OfActor && e.Actor == e.ID:
		th.constructors.Add(*e)
	case e.Started > 0 && e.Finished-e.Started >= int64(slowTask):
		th.slow.Add(*e)
	}
	*e = FinishedTask{
		ID:        t.ID(),
		Template:  t.Template,
		Forwarded: t.ForwardedHere(),
		Attempt:   t.Attempt(),
		CallSite:  t.From.CallSite(t.First.CallSite),
		Name:      t.DisplayName(),
		Submitted: t.Submitted,
		ArgsReady: t.Ready,
		Finished:  th.loop.Now(),
		Use:       t.MeasuredUse(),
	}
	if t.Extra != nil {
		e.Speculation = t.Speculation().Reason
	}
	switch {
	case last == nil:
	case kernel.LinkBehind(last) != nil:
		e.RemoteNode = kernel.LinkBehind(last).Node
	default:
		e.Worker = kernel.WorkerBehind(last)
	}
	if ran > 0 {
		e.Started = th.loop.Now() - ran
	}
	if p := th.running.Get(t.Parent); p != nil {
		e.Parent = p.ID()
	}
	if t.Target() != nil {
		e.Actor, e.OfActor = t.Target().ID, true
	}
	if v := t.Failure(); v != nil {
		e.Failed, e.Err = true, v.Encoded
	}
}

// hasHistory reports whether the history records the tasks of a template.
func hasHistory(t *kernel.Template) bool { return !t.Options.GetNoTaskEvents() && !t.Job.Transient() }

// OnJobEnded forgets the tasks of the oldest tenth of the finished jobs, once there are more than historyJobsMax.
func (th *TaskHistory) OnJobEnded(j *kernel.Job) {
	if j.Transient() {
		return
	}
	if th.ended = append(th.ended, j); len(th.ended) <= historyJobsMax {
		return
	}
	old := make(map[*kernel.Job]bool)
	for _, j := range th.ended[:historyJobsMax/10] {
		old[j] = true
	}
	th.ended = slices.Delete(th.ended, 0, historyJobsMax/10)
	oldest := min(th.newest+1, len(th.ring))
	th.ring = slices.DeleteFunc(slices.Concat(th.ring[oldest:], th.ring[:oldest]),
		func(e FinishedTask) bool { return old[e.Template.Job] })
	th.newest = len(th.ring) - 1
}

// keepAsExample keeps a task that add has just been given, because it is the first failure of its group or its
// function.
func (th *TaskHistory) keepAsExample(t *kernel.Task) {
	if hasHistory(t.Template) {
		th.examples = append(th.examples, th.ring[th.newest].shortened())
	}
}

// forgetExamples forgets the examples of the jobs that the ledger has forgotten.
func (th *TaskHistory) forgetExamples(ledger *activity.Ledger) {
	th.examples = slices.DeleteFunc(th.examples, func(e FinishedTask) bool {
		return ledger.Job(e.Template.Job.ID) == nil
	})
}

// AppendFailures appends the failed tasks that are kept for longer. A task may occur twice, and may be among the recent
// entries too.
func (th *TaskHistory) AppendFailures(to []FinishedTask) []FinishedTask {
	for e := range th.failed.All() {
		to = append(to, *e)
	}
	return append(to, th.examples...)
}

// All returns a copy of the recent entries, in no particular order. It leaves room for AppendFailures.
func (th *TaskHistory) All() []FinishedTask {
	return append(make([]FinishedTask, 0, len(th.ring)+failedMax+len(th.examples)), th.ring...)
}

// Find returns the latest entry of a finished task, or nil. A task has several entries if it was reconstructed, or is a
// restarted constructor.
func (th *TaskHistory) Find(tid id.Task) *FinishedTask {
	var found *FinishedTask
	consider := func(e *FinishedTask) {
		if e.ID == tid && (found == nil || e.Finished > found.Finished) {
			found = e
		}
	}
	for i := range th.ring {
		consider(&th.ring[i])
	}
	for i := range th.examples {
		consider(&th.examples[i])
	}
	for _, notable := range []*activity.Ring[FinishedTask]{&th.failed, &th.slow, &th.constructors} {
		for e := range notable.All() {
			consider(e)
		}
	}
	return found
}
