package service

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

// onWorkerFrame handles the frames Blocked, Unblocked and Revoked.
func (dp *dispatcher) onWorkerFrame(s *session, kind mobulav1.FrameKind, payload []byte) error {
	w := s.worker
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
			t.clearWait()
			dp.lifecycle.Unblocked(&t.Task, dp.loop.now())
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
		l := w.endRevoke(m.GetLane())
		if l == nil {
			return &wire.ProtocolError{Reason: "return of tasks that were not asked back"}
		}
		dp.lifecycle.Revoked(l, back, dp.loop.now())
		dp.lifecycle.KillIfRetired(&w.Executor)
		dp.loop.applyLifecycleEffects()
		return nil
	}
}

// onBlocked handles a task that blocks in a get. The worker gives back the tasks that were queued behind it.
func (dp *dispatcher) onBlocked(w *worker, m *mobulav1.Blocked) error {
	back, err := dp.takeBackAll(w, m.GetReturned())
	if err != nil {
		return err
	}
	t := dp.taskAt(w, m.GetHandle())
	switch {
	case t == nil && len(back) > 0:
		return &wire.ProtocolError{Reason: "tasks returned by a task that is not there"}
	case t == nil:
	case dp.objects.isAnswered(w.session, m):
		dp.lifecycle.GivenBack(&t.Task, back, dp.loop.now())
		dp.lifecycle.KillIfRetired(&w.Executor)
		dp.loop.applyLifecycleEffects()
		return nil
	default:
		dp.lifecycle.Blocked(&t.Task, back, dp.loop.now())
	}
	dp.explainer.watchLongWaits()
	if t != nil && !t.Done() && len(m.GetAwaited()) > 0 {
		t.extend().noteAwaited(m.GetAwaited())
		dp.explainer.reportDeadlock(t)
	}
	dp.lifecycle.KillIfRetired(&w.Executor)
	dp.loop.applyLifecycleEffects()
	return nil
}

// taskAt returns the task to which a worker's handle refers, even if it was abandoned. Handle 0 means the task that has
// run longest.
func (dp *dispatcher) taskAt(w *worker, number uint64) *task {
	if number == 0 {
		if oldest := w.sched.OldestRunning(); oldest != nil {
			return taskOf(oldest)
		}
		return nil
	}
	if t := dp.running.get(number); t != nil && t.worker() == w {
		return t
	}
	return w.abandoned[number]
}

// takeBackAll releases the handles of the tasks that a worker gives back, and returns those tasks.
func (dp *dispatcher) takeBackAll(w *worker, numbers []uint64) ([]*scheduler.Task, error) {
	back := make([]*scheduler.Task, 0, len(numbers))
	for _, number := range numbers {
		t := dp.running.get(number)
		if t == nil {
			if w.abandoned[number] != nil {
				dp.onAbandonedDone(w, number, 0)
			}
			continue // The task has finished meanwhile.
		}
		if t.worker() != w {
			return nil, &wire.ProtocolError{Reason: "return of a task that another worker has"}
		}
		if t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD {
			return nil, &wire.ProtocolError{Reason: "return of an actor's call"}
		}
		dp.takeBack(t)
		back = append(back, &t.Sched)
	}
	return back, nil
}
