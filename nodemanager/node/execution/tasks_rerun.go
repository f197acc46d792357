package execution

import (
	"cmp"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// Resubmit submits a task again through an internal session. attempt is the number of the new attempt, unless the spec
// counts later ones, or of the actor's new incarnation. It returns nil if the spec cannot be decoded or its results
// cannot be entered. If a function has a limit on its retries, counted is called before the task starts.
func (ts *TaskTable) Resubmit(
	s *kernel.Session, tmpl *kernel.Template, spec []byte, attempt uint32, counted func(*kernel.Task),
) *kernel.Task {
	m := new(mobulav1.Submit)
	if m.UnmarshalVT(spec) != nil || len(m.GetTaskId()) != id.TaskSize {
		return nil
	}
	t := &kernel.Task{Raw: spec}
	t.Begin(id.Task(m.GetTaskId()), tmpl, s, ts.Loop.Now())
	t.OutlivesDriver = m.GetOutlivesDriver() || tmpl.Job.Driverless()
	t.SetAttempt(max(attempt, m.GetAttempts().GetAttempt()+1))
	if tmpl.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION && t.MaxRetries() > 0 {
		t.SetRetries(cmp.Or(m.GetAttempts().GetRetries(), t.MaxRetries()) - 1) // A task without a retry has no record.
	}
	if ts.enter(s, t, 0) != nil {
		return nil
	}
	if tmpl.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION && t.MaxRetries() >= 0 {
		counted(t)
	}
	m.TimeoutNs = 0
	ts.start(s, t, m)
	return t
}

// Pause delays the retry of a task.
func (ts *TaskTable) Pause(t *kernel.Task, d time.Duration) {
	attempt := t.Attempt()
	ts.paused[t] = time.AfterFunc(d, func() {
		ts.Loop.Locked(func() {
			if ts.paused[t] == nil || t.Attempt() != attempt && t.PausedUntil() != 0 {
				return // The task has finished meanwhile, or has begun a later pause.
			}
			delete(ts.paused, t)
			ts.Lifecycle.Resume(&t.Task, ts.Loop.Now())
			ts.Loop.ApplyLifecycleEffects()
		})
	})
}

// endPause stops the pause timer of a finished task.
func (ts *TaskTable) endPause(t *kernel.Task) {
	if timer := ts.paused[t]; timer != nil {
		timer.Stop()
		delete(ts.paused, t)
	}
}

// newRestart creates the constructor of an actor's next incarnation. The caller schedules it.
func (ts *TaskTable) newRestart(a *kernel.Actor) *kernel.Task {
	t := &kernel.Task{First: ownership.Object{CallSite: a.Creation.First.CallSite}, Parent: a.Creation.Parent}
	t.Begin(a.ID, a.Template, a.Creation.From, ts.Loop.Now())
	t.Raw, t.Refs, t.Args = RestartSpec(a)
	for _, r := range t.Refs {
		ts.Dir.Retain(r)
	}
	a.Job.Charge(len(t.Raw))
	a.Job.Count(t, 1)
	ts.templates.Retain(a.Template)
	if t.ForwardedHere() {
		ts.Cluster.Tasks.Entered(t)
	}
	return t
}

// NewReconstruction creates a reconstruction of a task from its lineage. The caller schedules it.
func (ts *TaskTable) NewReconstruction(t *kernel.Task) *kernel.Task {
	run := &kernel.Task{First: ownership.Object{CallSite: t.First.CallSite}}
	run.Begin(t.ID(), t.Template, t.From, ts.Loop.Now())
	lineage := t.Recovery().Resubmit(run)
	run.Raw, run.Refs, run.Args = lineage.Spec, slices.Clone(lineage.Refs), lineage.Args
	run.Extend().Name = t.DisplayName()
	run.SetAttempt(lineage.Attempt)
	run.SetRetries(lineage.Retries)
	// After the driver's exit, only work that outlives it can need the result.
	run.OutlivesDriver = t.OutlivesDriver || t.Template.Job.Driverless()
	run.ShareRecovery(t)
	if t.Stream() != nil {
		run.Extend().Stream = new(lifecycle.Stream)
	}
	t.Template.Job.Charge(len(run.Raw))
	t.Template.Job.Count(t, 1)
	ts.templates.Retain(t.Template)
	for i, r := range run.Refs {
		ts.Dir.Retain(r)
		if i < int(run.Args) && ts.Dir.Wait(r, run) {
			run.Await()
		} else if i < int(run.Args) && r.Value().Failed {
			run.ArgFailed = true
		}
	}
	return run
}

// RedirectCall makes the spec of a call name a replacement actor.
func (*TaskTable) RedirectCall(t *kernel.Task, callee *kernel.Actor) {
	t.Template.Job.Refund(len(t.Raw))
	t.Raw = kernel.AppendToSpec(t.Raw, &mobulav1.Submit{ActorId: callee.ID[:]})
	t.Template.Job.Charge(len(t.Raw))
}
