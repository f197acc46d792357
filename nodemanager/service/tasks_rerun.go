package service

import (
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// newRestart creates the constructor of an actor's next incarnation. The caller schedules it.
func (ts *taskTable) newRestart(a *actor) *task {
	t := &task{first: ownership.Object{CallSite: a.creation.first.CallSite}, parent: a.creation.parent}
	t.begin(a.id, a.tmpl, a.creation.from, ts.loop.now())
	t.raw, t.refs, t.Args = a.restartSpec()
	for _, r := range t.refs {
		ts.dir.Retain(r)
	}
	a.job.charge(len(t.raw))
	a.job.count(t, 1)
	ts.templates.retain(a.tmpl)
	if l := t.from.link; l != nil {
		l.take(a.tmpl)
	}
	return t
}

// newReconstruction creates a reconstruction of a task from its lineage. The caller schedules it.
func (ts *taskTable) newReconstruction(t *task) *task {
	run := &task{first: ownership.Object{CallSite: t.first.CallSite}}
	run.begin(t.id(), t.tmpl, t.from, ts.loop.now())
	lineage := t.recovery().Resubmit(run)
	run.raw, run.refs, run.Args = lineage.Spec, slices.Clone(lineage.Refs), lineage.Args
	run.extend().name = t.displayName()
	run.SetAttempt(lineage.Attempt)
	run.SetRetries(lineage.Retries)
	// After the driver's exit, only work that outlives it can need the result.
	run.OutlivesDriver = t.OutlivesDriver || t.tmpl.job.Driverless()
	run.shareRecovery(t)
	if t.Stream() != nil {
		run.extend().Stream = new(lifecycle.Stream)
	}
	t.tmpl.job.charge(len(run.raw))
	t.tmpl.job.count(t, 1)
	ts.templates.retain(t.tmpl)
	if t.tmpl.job.lineage.records.Len() > 0 {
		ts.lineageRecords.taskRepeated(run)
	}
	for i, r := range run.refs {
		ts.dir.Retain(r)
		if i < int(run.Args) && ts.dir.Wait(r, run) {
			run.Await()
		} else if i < int(run.Args) && r.Value().Failed {
			run.ArgFailed = true
		}
	}
	return run
}

// redirectCall makes the spec of a call name a replacement actor.
func (*taskTable) redirectCall(t *task, callee *actor) {
	t.tmpl.job.refund(len(t.raw))
	t.raw = appendToSpec(t.raw, &mobulav1.Submit{ActorId: callee.id[:]})
	t.tmpl.job.charge(len(t.raw))
}
