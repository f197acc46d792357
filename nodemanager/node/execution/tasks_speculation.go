package execution

import (
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// NewExtraAttempt creates the record of an attempt that runs beside the current one of a task. All arguments must have
// their values. The record has the task's parent and deadline, so it can take the task's place. The caller schedules or
// forwards it.
func (ts *TaskTable) NewExtraAttempt(t *kernel.Task, reason mobulav1.SpeculationReason) *kernel.Task {
	run := &kernel.Task{
		First: ownership.Object{CallSite: t.First.CallSite}, Raw: t.Raw, Refs: slices.Clone(t.Refs), Parent: t.Parent,
	}
	run.Begin(t.ID(), t.Template, t.From, t.Submitted)
	run.Args, run.OutlivesDriver, run.Extend().Name = t.Args, t.OutlivesDriver, t.Extras().Name
	run.Extend().More = make([]ownership.Object, t.Template.Returns-1)
	run.RunBeside(&t.Task)
	run.BeginBeside(t, reason, ts.Loop.Now())
	for _, o := range run.Refs {
		ts.Dir.Retain(o)
	}
	t.Template.Job.Charge(len(run.Raw))
	t.Template.Job.Count(run, 1)
	ts.templates.Retain(t.Template)
	if f, ok := ts.children[t.Parent]; ok {
		f.children = append(f.children, run)
		ts.children[t.Parent] = f
	}
	if deadline := t.Extras().Deadline; deadline != 0 {
		run.Extend().Deadline = deadline
		ts.setDeadline(run, time.Duration(deadline-ts.Loop.Now()))
	}
	return run
}

// settleAttempt prepares the results of an attempt that a worker has returned, if other attempts may exist. It reports
// whether the results may be resolved now. Otherwise it has discarded them, or has passed them on to be committed.
func (dp *Dispatcher) settleAttempt(
	t *kernel.Task, w *kernel.Worker, runNs int64, results []kernel.ParsedValue,
) (resolve bool, err error) {
	if t.OtherAttempt() != nil {
		dp.Cluster.Tasks.AttemptWon(t)
	}
	switch {
	case t.Resultless(): // It has been cancelled.
		for i := range results {
			dp.storage.DiscardValue(w.Session, results[i].Value.Encoded)
		}
		dp.Lifecycle.Failed(&t.Task, nil, false, dp.Loop.Now())
		return false, nil
	case !t.MustCommit() || dp.objects.OnlyOwnerReads(t, results):
		return true, nil
	}
	values, err := dp.objects.AdmitResults(w.Session, t, results)
	if err != nil {
		return false, err
	}
	dp.Cluster.Tasks.Commit(t, values, func() {
		dp.Lifecycle.Finished(&t.Task, &w.Executor, dp.Loop.Now())
		dp.tasks.Finish(t, &w.Executor, max(1, runNs))
	})
	return false, nil
}

// commitsFailure has the owner of a forwarded attempt accept an exception with stored parts, and reports whether the
// error is one. This node keeps such an error until the owner has borrowed the parts, so a reader could find it here.
func (ts *TaskTable) commitsFailure(t *kernel.Task, e lifecycle.Effect, why *mobulav1.ErrorValue, encoded []byte) bool {
	if t.Resultless() || len(failedValueWithParts(ts.Dir, t, why, encoded).Refs) == 0 {
		return false
	}
	values := make([]*ownership.Value, t.Template.Returns)
	for o := range t.Results {
		values[o.ID.Index()] = failedValueWithParts(ts.Dir, t, why, encoded)
	}
	ts.Cluster.Tasks.Commit(t, values, func() { ts.finishWith(t, e.Executor, e.Ran, encoded) })
	return true
}
