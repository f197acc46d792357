package lifecycle

import (
	"slices"

	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// A task that pauses before a retry holds no resources, and is in no queue. A function task is listed in its job, and a
// call in its actor.

// pauseState is the state of a task that waits for its retry.
type pauseState struct {
	until int64 // when the pause is over; 0 if the task is not paused
	index int32 // the position of a function task in Job.paused
	placement
}

// placement says how the retry of a function task is queued.
type placement struct {
	front   bool // the retry is queued before the other tasks
	isolate bool // the retry gets its own process
}

// PausedUntil returns the time of the task's retry, or 0 if the task is not paused.
func (t *Task) PausedUntil() int64 {
	if t.Extra == nil {
		return 0
	}
	return t.Extra.pause.until
}

// pause delays the next attempt of a task by delay nanoseconds. The delay may be 0 if the retry must be announced.
func (l *Machine) pause(t *Task, delay int64, p placement) {
	j := t.Spec.Job
	l.extra(t).pause = pauseState{until: max(1, l.now+delay), index: int32(len(j.paused)), placement: p}
	if delay > 0 {
		l.emit(Effect{Kind: Pause, Task: t, Delay: delay})
	} else {
		l.emit(Effect{Kind: AnnounceRetry, Task: t})
	}
	if t.Spec.Kind != Call {
		j.paused = append(j.paused, t)
		return
	}
	t.actor.paused = append(t.actor.paused, t)
	l.sendCalls(t.actor) // The call has left room at the executor.
}

// unpause removes a paused task from its list.
func (t *Task) unpause() {
	t.Extra.pause.until = 0
	if t.Spec.Kind == Call {
		t.actor.paused = without(t.actor.paused, t)
		return
	}
	j, at := t.Spec.Job, t.Extra.pause.index
	end := len(j.paused) - 1
	j.paused[at] = j.paused[end]
	j.paused[at].Extra.pause.index = at
	j.paused[end] = nil
	j.paused = j.paused[:end]
}

// Resume records that a task's pause before its retry is over, and queues the task.
func (l *Machine) Resume(t *Task, now int64) {
	l.now = now
	until := t.PausedUntil()
	if until == 0 {
		return
	}
	if a := t.actor; t.Spec.Kind == Call {
		// Timers may fire out of order, so the earlier calls that are due go first.
		for _, c := range slices.Clone(a.paused[:slices.Index(a.paused, t)+1]) {
			if c.PausedUntil() <= until {
				c.unpause()
				l.queueRetry(c)
			}
		}
		return
	}
	if l.cfg.announcesRetries(t) {
		l.emit(Effect{Kind: AnnounceRetry, Task: t})
		return
	}
	l.endPause(t)
}

// endPause queues the retry of a paused function task.
func (l *Machine) endPause(t *Task) {
	t.unpause()
	switch p := t.Extra.pause.placement; {
	case t.Sched.State() != scheduler.Idle:
	case p != placement{}:
		l.requeue(t, p)
	default:
		l.queueRetry(t)
	}
}
