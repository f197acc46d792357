package service

import (
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/ownertransfer"
)

// cancelGrace is how long a cancelled task may keep running before it is abandoned.
const cancelGrace = time.Second // limits.md: cancelGrace

// interruptGrace replaces cancelGrace for Python, where the function gets a KeyboardInterrupt and may clean up.
const interruptGrace = 5 * time.Second // limits.md: interruptGrace

// cancelledByProgram ends the message of a task that its own program has cancelled.
const cancelledByProgram = "was cancelled"

// onCancel cancels the task that produces an object. If a peer owns the object, the frame is passed on to that peer.
func (ts *taskTable) onCancel(s *session, m *mobulav1.Cancel) error {
	oid, err := id.ObjectFromBytes(m.GetObjectId())
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	if o := ts.objects.lookup(s, oid); o != nil {
		switch producer := o.Producer.(type) {
		case *task:
			ts.cancel(producer.latest(), m.GetForce(), m.GetRecursive(), cancelledByProgram)
		case *item:
			ts.cancel(producer.task.latest(), m.GetForce(), m.GetRecursive(), cancelledByProgram)
		case *borrowedObject:
			if o.Value() == nil {
				producer.state.Apply(ownertransfer.Stop)
			}
		}
		if x := ts.remote.get(oid); x != nil && o.Value() == nil && isBorrowed(o) {
			ts.loop.send(x.link.session, mobulav1.FrameKind_FRAME_KIND_CANCEL, m)
		}
	}
	return nil
}

// cancel cancels a task. If recursive is set, it also cancels the tasks that the task has submitted. predicate follows
// the function's name in the error.
func (ts *taskTable) cancel(t *task, force, recursive bool, predicate string) {
	if recursive && t.Run != 0 {
		parent := t.Run
		for _, c := range slices.Clone(ts.children[parent].children) {
			ts.cancel(c, force, true, predicate)
		}
	}
	if t.Done() || t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
		return
	}
	if force && t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD {
		force = false // Cancelling a call never kills its actor.
	}
	t.extend().keepsChildren = !recursive
	ts.stop(t, &mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_CANCELLED, Message: t.tmpl.name + " " + predicate,
	}, force)
}

// stop fails a task with an error. A task that has not started fails at once. A running task fails when its worker
// returns it, or after the grace period.
func (ts *taskTable) stop(t *task, e *mobulav1.ErrorValue, force bool) {
	ts.lifecycle.Stop(&t.Task, e, force, ts.loop.now())
	ts.loop.applyLifecycleEffects()
}

// interrupt tells a worker to stop a task, and abandons the task if it does not return in time.
func (ts *taskTable) interrupt(t *task, e lifecycle.Effect) {
	if t.Executor() != e.Executor {
		return // The task has left the worker meanwhile.
	}
	if t.Run == 0 { // The task's arguments are still being pulled.
		ts.lifecycle.Unsendable(&t.Task, t.Stopped(), ts.loop.now())
		return
	}
	ts.loop.sendAndSignal(workerBehind(e.Executor), mobulav1.FrameKind_FRAME_KIND_CANCEL_TASK,
		&mobulav1.CancelTask{Handle: t.Run, Reason: e.Error.GetMessage()})
	t.stopTimer()
	if e.Delay > 0 {
		t.startTimer(time.Duration(e.Delay), func() {
			ts.loop.locked(func() { ts.abandon(t) })
		})
	}
}

// abandon stops waiting for a task that was interrupted and has not returned. The worker may still be running it.
func (ts *taskTable) abandon(t *task) {
	if w := t.worker(); w != nil {
		w.abandon(t)
	}
	ts.lifecycle.GraceExpired(&t.Task, ts.loop.now())
	ts.loop.applyLifecycleEffects()
}
