package execution

import (
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
)

// cancelledByProgram ends the message of a task that its own program has cancelled.
const cancelledByProgram = "was cancelled"

// OnCancel cancels the task that produces an object. If a peer owns the object, the frame is passed on to that peer.
func (ts *TaskTable) OnCancel(s *kernel.Session, m *mobulav1.Cancel) error {
	oid, err := id.ObjectFromBytes(m.GetObjectId())
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	if o := ts.objects.Lookup(s, oid); o != nil {
		switch producer := o.Producer.(type) {
		case *kernel.Task:
			if producer.MustCommit() && !producer.Done() && s != producer.From { // The owner knows the other attempt.
				ts.Loop.Send(producer.From.Link.Session, mobulav1.FrameKind_FRAME_KIND_CANCEL, m)
			}
			ts.Cancel(producer.Latest(), m.GetForce(), m.GetRecursive(), cancelledByProgram)
		case *kernel.Item:
			ts.Cancel(producer.Task.Latest(), m.GetForce(), m.GetRecursive(), cancelledByProgram)
		case kernel.Borrowed:
			if o.Value() == nil {
				ts.Cluster.Tasks.CancelBorrowed(o, m)
			}
		}
	}
	return nil
}

// Cancel cancels a task. If recursive is set, it also cancels the tasks that the task has submitted. predicate follows
// the function's name in the error. An attempt that runs beside the task is cancelled too.
func (ts *TaskTable) Cancel(t *kernel.Task, force, recursive bool, predicate string) {
	other := t.OtherAttempt()
	if ts.cancelAttempt(t, force, recursive, predicate); other != nil {
		ts.cancelAttempt(other, force, recursive, predicate)
	}
}

// cancelAttempt is Cancel for one record.
func (ts *TaskTable) cancelAttempt(t *kernel.Task, force, recursive bool, predicate string) {
	if recursive && t.Run != 0 {
		parent := t.Run
		for _, c := range slices.Clone(ts.children[parent].children) {
			ts.Cancel(c, force, true, predicate)
		}
	}
	if t.Done() || t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
		return
	}
	if force && t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD {
		force = false // Cancelling a call never kills its actor.
	}
	t.Extend().KeepsChildren = !recursive
	ts.stop(t, &mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_CANCELLED, Message: t.Template.Name + " " + predicate,
	}, force)
}

// stop fails a task with an error. A task that has not started fails at once. A running task fails when its worker
// returns it, or after the grace period.
func (ts *TaskTable) stop(t *kernel.Task, e *mobulav1.ErrorValue, force bool) {
	ts.Lifecycle.Stop(&t.Task, e, force, ts.Loop.Now())
	ts.Loop.ApplyLifecycleEffects()
}

// Interrupt tells a worker to stop a task, and abandons the task if it does not return in time.
func (ts *TaskTable) Interrupt(t *kernel.Task, e lifecycle.Effect) {
	if t.Executor() != e.Executor {
		return // The task has left the worker meanwhile.
	}
	if t.Run == 0 { // The task's arguments are still being pulled.
		ts.Lifecycle.Unsendable(&t.Task, t.Stopped(), ts.Loop.Now())
		return
	}
	ts.Loop.SendAndSignal(kernel.WorkerBehind(e.Executor), mobulav1.FrameKind_FRAME_KIND_CANCEL_TASK,
		&mobulav1.CancelTask{Handle: t.Run, Reason: e.Error.GetMessage(), Superseded: t.HasLost()})
	t.StopTimer()
	if e.Delay > 0 {
		t.StartTimer(time.Duration(e.Delay), func() {
			ts.Loop.Locked(func() { ts.abandon(t) })
		})
	}
}

// abandon stops waiting for a task that was interrupted and has not returned. The worker may still be running it.
func (ts *TaskTable) abandon(t *kernel.Task) {
	if w := t.Worker(); w != nil {
		w.Abandon(t)
	}
	ts.Lifecycle.GraceExpired(&t.Task, ts.Loop.Now())
	ts.Loop.ApplyLifecycleEffects()
}
