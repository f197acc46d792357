package execution

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// OnWorkerFrame handles the frames Blocked, Unblocked and Revoked.
func (dp *Dispatcher) OnWorkerFrame(s *kernel.Session, kind mobulav1.FrameKind, payload []byte) error {
	w := s.Worker
	if w == nil {
		return &wire.ProtocolError{Reason: "frame that only a worker sends"}
	}
	switch kind {
	case mobulav1.FrameKind_FRAME_KIND_BLOCKED:
		var m mobulav1.Blocked
		if err := m.UnmarshalVT(payload); err != nil {
			return err
		}
		return dp.onBlocked(w, &m)
	case mobulav1.FrameKind_FRAME_KIND_UNBLOCKED:
		var m mobulav1.Unblocked
		if err := m.UnmarshalVT(payload); err != nil {
			return err
		}
		if t := dp.taskAt(w, m.GetHandle()); t != nil && m.GetStarted() {
			dp.timeLimits.start(t)
		} else if t != nil {
			clearWait(t)
			dp.Lifecycle.Unblocked(&t.Task, dp.Loop.Now())
		}
		return nil
	default:
		var m mobulav1.Revoked
		if err := m.UnmarshalVT(payload); err != nil {
			return err
		}
		back, err := dp.takeBackAll(w, m.GetReturned())
		if err != nil {
			return err
		}
		l := w.EndRevoke(m.GetLane())
		if l == nil {
			return &wire.ProtocolError{Reason: "return of tasks that were not asked back"}
		}
		dp.Lifecycle.Revoked(l, back, dp.Loop.Now())
		dp.Lifecycle.KillIfRetired(&w.Executor)
		dp.Loop.ApplyLifecycleEffects()
		return nil
	}
}

// onBlocked handles a task that blocks in a get. The worker gives back the tasks that were queued behind it.
func (dp *Dispatcher) onBlocked(w *kernel.Worker, m *mobulav1.Blocked) error {
	back, err := dp.takeBackAll(w, m.GetReturned())
	if err != nil {
		return err
	}
	t := dp.taskAt(w, m.GetHandle())
	switch {
	case t == nil && len(back) > 0:
		return &wire.ProtocolError{Reason: "tasks returned by a task that is not there"}
	case t == nil:
	case dp.objects.IsAnswered(w.Session, m):
		dp.Lifecycle.GivenBack(&t.Task, back, dp.Loop.Now())
		dp.Lifecycle.KillIfRetired(&w.Executor)
		dp.Loop.ApplyLifecycleEffects()
		return nil
	default:
		dp.Lifecycle.Blocked(&t.Task, back, dp.Loop.Now())
	}
	if t != nil && !t.Done() && len(m.GetAwaited()) > 0 {
		t.Extend().NoteAwaited(m.GetAwaited())
		dp.onWait(t)
	} else {
		dp.onWait(nil)
	}
	dp.Lifecycle.KillIfRetired(&w.Executor)
	dp.Loop.ApplyLifecycleEffects()
	return nil
}

// clearWait forgets how long a task has waited.
func clearWait(t *kernel.Task) {
	if t.Extra != nil {
		t.Extend().ClearWait()
	}
}

// taskAt returns the task to which a worker's handle refers, even if it was abandoned. Handle 0 means the task that has
// run longest.
func (dp *Dispatcher) taskAt(w *kernel.Worker, number uint64) *kernel.Task {
	if number == 0 {
		if oldest := w.Sched.OldestRunning(); oldest != nil {
			return kernel.TaskOf(oldest)
		}
		return nil
	}
	if t := dp.running.Get(number); t != nil && t.Worker() == w {
		return t
	}
	return w.Abandoned[number]
}

// takeBackAll releases the handles of the tasks that a worker gives back, and returns those tasks.
func (dp *Dispatcher) takeBackAll(w *kernel.Worker, numbers []uint64) ([]*scheduler.Task, error) {
	back := make([]*scheduler.Task, 0, len(numbers))
	for _, number := range numbers {
		t := dp.running.Get(number)
		if t == nil {
			if w.Abandoned[number] != nil {
				dp.onAbandonedDone(w, number, 0)
			}
			continue // The task has finished meanwhile.
		}
		if t.Worker() != w {
			return nil, &wire.ProtocolError{Reason: "return of a task that another worker has"}
		}
		if t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD {
			return nil, &wire.ProtocolError{Reason: "return of an actor's call"}
		}
		dp.takeBack(t)
		back = append(back, &t.Sched)
	}
	return back, nil
}
