package execution

import (
	"fmt"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/peerref"
)

// Restart runs the constructor of an actor's next incarnation, after a pause that is normally 0.
func (at *ActorTable) Restart(a *kernel.Actor, pause time.Duration) {
	if a.State() == lifecycle.Dead {
		return
	}
	prepareRestartHint(at.Loop, a)
	if !a.IsAway() && a.Checkpoint.IsCurrentFor(a.Incarnation()) {
		a.Checkpoint.NoteCurrentFor(a.Incarnation() + 1)
	}
	a.NoteAway(peerref.Ref{})
	t := at.tasks.newRestart(a)
	switch a.BeginRestart(&t.Task); {
	case pause > 0:
		at.announcePause(a)
		t.Await()
		t.StartTimer(pause, func() { at.Loop.Locked(func() { at.endPause(a, t) }) })
	case at.cannotRestart(a):
		at.Lifecycle.Fail(&t.Task, t.Template.Refused, at.Loop.Now())
	default:
		at.Lifecycle.ScheduleRestart(&a.Actor, at.Loop.Now())
	}
}

// cannotRestart reports whether an actor that ends only on request must not be scheduled, because its template was
// refused while another node ran it. The failure of its constructor ends it, unless it may have a state.
func (at *ActorTable) cannotRestart(a *kernel.Actor) bool {
	t := a.Template
	return t.Refused != nil && a.MustNotEnd(at.Shared) || t.RefusedForGood() && t.EndsOnlyOnRequest()
}

// announcePause tells the driver why an actor does not restart at once. The owner of an actor whose restart has failed
// learns that the actor is on this node, so that calls come here and get the reason for their wait.
func (at *ActorTable) announcePause(a *kernel.Actor) {
	what, hint := "crashes repeatedly, and restarts after growing pauses", ` If that is a call, "mobula cancel" stops it.`
	if a.RestartFails() {
		what, hint = "has failed to restart. It keeps its state, and tries again", ""
		if o := a.Creation.Object(); o.Value() == nil {
			at.objects.Resolve(o, objects.EmptyValue())
		}
	}
	at.jobs.WarnOnce(a.Job, fmt.Sprintf("Actor %s %s.", a, what), `"mobula list actors" shows the cause.`+hint)
}

// ReportDelay makes each call that waits for an actor's restart use a retry, or fail with e. The actor's owner keeps
// its calls until it has the outcome of the constructor, so it is told too.
func ReportDelay(sh *kernel.Shared, a *kernel.Actor, e *mobulav1.ErrorValue) {
	sh.Lifecycle.Routing().Unreached(&a.Actor, e, sh.Loop.Now())
	sh.Loop.ApplyLifecycleEffects()
	if l := a.Creation.From.Link; l != nil {
		sh.Loop.Send(l.Session, mobulav1.FrameKind_FRAME_KIND_ACTOR_GONE,
			&mobulav1.ActorGone{ActorId: a.ID[:], Incarnation: a.Incarnation(), Delay: e})
	}
}

// endPause schedules the constructor t. After a failed restart, it first checks what a new actor would need.
func (at *ActorTable) endPause(a *kernel.Actor, t *kernel.Task) {
	if at.Loop.Closing() || t.Done() {
		return
	}
	at.Lifecycle.ArgResolved(&t.Task, false, at.Loop.Now())
	if a.RestartFails() || at.cannotRestart(a) {
		if e := at.tasks.prepareAgain(t); e != nil {
			at.tasks.Fail(t, e)
			return
		}
	}
	at.Lifecycle.ScheduleRestart(&a.Actor, at.Loop.Now())
	at.Loop.ApplyLifecycleEffects()
}

// prepareAgain makes a constructor wait for its environment, or returns why it cannot run now.
func (ts *TaskTable) prepareAgain(t *kernel.Task) *mobulav1.ErrorValue {
	for _, o := range t.Refs[:t.Args] {
		if v := o.Value(); v == nil || v.Failed {
			return &mobulav1.ErrorValue{
				Kind: mobulav1.ErrorKind_ERROR_KIND_OBJECT_LOST, Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
				Message: fmt.Sprintf("the argument %v of its constructor has failed, or is missing", o.ID),
			}
		}
	}
	if e := t.Template.Refused; e != nil {
		return e
	}
	return ts.envs.Await(t)
}

// resumesState reports whether a task is the constructor with which this node takes over an actor that ends only on
// request. That actor must be added even if its template is refused, so that it can wait here.
func resumesState(t *kernel.Task) bool {
	return t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR && t.Template.EndsOnlyOnRequest() &&
		t.HasRun() && !t.ForwardedHere()
}
