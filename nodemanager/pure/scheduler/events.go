package scheduler

import (
	"slices"

	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
)

// enqueue adds a task whose arguments are ready to its class's queue.
func (s *Scheduler) enqueue(t *Task, front bool) {
	c := t.Class
	t.state = Queued
	if front {
		c.queue.pushFront(t)
	} else {
		c.queue.pushBack(t)
	}
	if c.queue.n == 1 && !c.infeasible {
		c.since = never // until dispatchClass or a Tick examines the class
		if c.job.ring.n == 0 {
			c.job.used = max(c.job.used, s.minUsed[c.job.level()])
		}
		c.job.ring.pushBack(c)
		s.ring.pushBack(c.job)
		s.active++
	}
}

// dequeue takes a task out of its class's queue.
func (s *Scheduler) dequeue(t *Task) {
	c := t.Class
	c.queue.remove(t)
	if c.queue.n > 0 {
		return
	}
	c.checkAbove = 0
	if !c.infeasible {
		c.job.ring.remove(c)
		if c.job.ring.n == 0 {
			s.ring.remove(c.job)
		}
		s.active--
		s.reserve.satisfied(c)
	}
}

// Submit gives the scheduler a task, which must be Idle and have a Class. The task waits for its missing arguments, if
// any, and is then queued.
//
// If this node cannot run the task, Submit emits Unplaceable, and the task still waits because another node may join.
// If the task can never run, because its pool is too small or its job is gone, Submit emits Infeasible and the task
// stays Idle.
func (s *Scheduler) Submit(t *Task, missing int, now int64) {
	if t.state != Idle {
		panic("scheduler: submitted task is not idle")
	}
	s.submit(t, missing, false, now)
}

func (s *Scheduler) submit(t *Task, missing int, front bool, now int64) {
	c := t.Class
	if c.job.gone || c.infeasible && c.spec.Pool != nil {
		s.emit(Effect{Kind: Infeasible, Task: t})
		return
	}
	if missing > 0 {
		t.state, t.missing = Waiting, int32(missing)
		c.job.waiting.pushBack(t)
	} else {
		s.enqueue(t, front)
		s.dispatchClass(c, now)
	}
	if c.infeasible {
		s.emit(Effect{Kind: Unplaceable, Task: t})
	}
}

// Requeue queues a task whose arguments are ready so that it runs again. front selects the front or the back of the
// queue. If isolate is set, the task's Class is changed so that it runs alone in a process, and a crash of that process
// can be blamed on it.
func (s *Scheduler) Requeue(t *Task, front, isolate bool, now int64) {
	if t.state != Idle {
		panic("scheduler: requeued task is not idle")
	}
	if isolate {
		t.Class = s.isolated(t.Class)
	}
	s.submit(t, 0, front, now)
}

// MoveToFront makes a task the next one of its class. It does nothing unless the task is Queued.
func (*Scheduler) MoveToFront(t *Task) {
	if t.state == Queued {
		t.Class.queue.remove(t)
		t.Class.queue.pushFront(t)
	}
}

// Reason returns the resource shortage that makes a task Infeasible or Unplaceable. It returns false if the reason is
// not a resource.
func (s *Scheduler) Reason(t *Task) (resource.Shortage, bool) {
	return t.Class.ledgers[0].Infeasible(t.Class.spec.Shape)
}

// ArgReady records that one missing argument of a task is ready. It does nothing unless the task is Waiting.
func (s *Scheduler) ArgReady(t *Task, now int64) {
	if t.state != Waiting {
		return
	}
	if t.missing--; t.missing > 0 {
		return
	}
	t.Class.job.waiting.remove(t)
	s.enqueue(t, false)
	s.dispatchClass(t.Class, now)
}

// Done records that a worker has finished a task after runNs nanoseconds. If the task created an actor, its lane now
// belongs to the actor; if the creation failed, the caller must call ActorGone next. If no worker has the task, Done
// does nothing and returns false.
func (s *Scheduler) Done(t *Task, runNs, now int64) bool {
	if t.state != Dispatched && t.state != Blocked {
		return false
	}
	l, c := t.lane, t.Class
	if t.state == Blocked {
		s.reacquireCPU(l)
	}
	s.removeFromLane(t, now)
	run := clampRunTime(runNs)
	c.job.used += float64(run) * c.size
	c.observe(run, &s.cfg)
	if c.spec.Actor {
		s.becomeActor(l, now)
		return true
	}
	s.refillOrClose(l, now)
	return true
}

// becomeActor hands the lane of a finished creation task to its actor.
func (s *Scheduler) becomeActor(l *Lane, now int64) {
	c := l.class
	l.state = laneActor
	c.running--
	c.lanes.remove(l)
	if run := c.spec.Running; run != nil {
		l.ledger.Shrink(l.shape, run)
		s.account(c, l.shape, -1)
		s.account(c, run, 1)
		l.shape = run
	}
	s.dispatch(now)
	l.reportDisplaced(s)
}

// reportDisplaced emits BlockedByReservations for the forwarded actors whose resources the new actor of a lane keeps.
// That cannot wait for the timer: the new actor's first call may bring their handles to this node, and they could then
// no longer be returned.
func (l *Lane) reportDisplaced(s *Scheduler) {
	for j := s.ring.first; j != nil && !l.shape.Empty(); j = j.ringLinks.next {
		for c := j.ring.first; c != nil; c = c.ringLinks.next {
			if c.spec.Actor && c.spec.Forwarded && c.overlaps(l.class) && !s.fitsAfterTasks(c) {
				s.emit(Effect{Kind: BlockedByReservations, Task: c.queue.first, Class: c})
			}
		}
	}
}

// ActorGone closes the lane of a dead actor. An isolated worker is stopped too, because no other work may reuse it.
func (s *Scheduler) ActorGone(l *Lane, now int64) {
	if l.state != laneActor {
		return
	}
	s.closeLane(l, now)
	s.dispatch(now)
}

// ActorBlocked records that all running calls of an actor are blocked in a get, and releases the actor's CPUs.
func (s *Scheduler) ActorBlocked(l *Lane, now int64) {
	if l.state == laneActor && !l.cpuReleased {
		s.releaseCPU(l)
		s.dispatch(now)
	}
}

// ActorUnblocked records that a call of the actor has resumed, and reacquires the actor's CPUs.
func (s *Scheduler) ActorUnblocked(l *Lane) {
	if l.state == laneActor && l.cpuReleased {
		s.reacquireCPU(l)
	}
}

// Cancel removes a Waiting or Queued task, which becomes Idle. It returns false for any other task. If a worker has the
// task, the caller must interrupt the worker and report Done later.
func (s *Scheduler) Cancel(t *Task, now int64) bool {
	switch t.state {
	case Waiting:
		t.Class.job.waiting.remove(t)
	case Queued:
		s.dequeue(t)
	case Idle, Dispatched, Blocked:
		return false
	default:
		panic("scheduler: unknown task state")
	}
	t.state, t.missing = Idle, 0
	if t.Class.queue.n == 0 && s.idle.n > 0 && s.atWorkerLimit() {
		s.dispatch(now) // a worker that was started for the task may now be evicted
	}
	s.dispatchIfReleased(now)
	return true
}

// Blocked records that a running task is blocked in a get. returned lists the tasks behind it that the worker gives
// back. Tasks that were still in flight to the worker are revoked. Blocked may be called again with more tasks. It
// returns false if no worker has the task.
func (s *Scheduler) Blocked(t *Task, returned []*Task, now int64) bool {
	l := t.lane
	if t.state == Dispatched && !l.cpuReleased {
		t.state = Blocked
		s.releaseCPU(l)
	}
	if t.state != Blocked {
		return false
	}
	s.takeBack(l, returned, now)
	if l.tasks.n > 1 && !l.revoking {
		s.revoke(l)
	}
	c := l.class
	s.dispatch(now)
	s.fill(c, now)
	return true
}

// Returned records that the worker gives back tasks that were pipelined behind t, which keeps running.
func (s *Scheduler) Returned(t *Task, returned []*Task, now int64) {
	l := t.lane
	if l == nil || l.state != laneTasks || len(returned) == 0 {
		return
	}
	s.takeBack(l, returned, now)
	s.offer(l, now)
	s.dispatch(now)
	s.fill(l.class, now)
}

// Unblocked records that a blocked task has resumed. The task reacquires its CPUs at once. Unblocked returns false if
// the task was not blocked.
func (s *Scheduler) Unblocked(t *Task, now int64) bool {
	if t.state != Blocked {
		return false
	}
	t.state = Dispatched
	s.reacquireCPU(t.lane)
	t.lane.headSince = now
	s.offer(t.lane, now)
	return true
}

// Revoked answers the effect Revoke. The returned tasks have not started in the lane and never will.
func (s *Scheduler) Revoked(l *Lane, returned []*Task, now int64) {
	l.revoking = false
	switch l.state {
	case laneAwaitingRevoke:
		l.state = laneSpare
		l.worker.spare = append(l.worker.spare, l)
		return
	case laneSpare, laneActor:
		return
	case laneTasks:
	default:
		panic("scheduler: unknown lane state")
	}
	c := l.class
	if c.job.gone {
		return // its tasks were already returned, and the lane closes when its worker exits
	}
	s.takeBack(l, returned, now)
	if l.tasks.n > 1 {
		s.wakeAt(now + s.cfg.RevokeAfterNs) // the worker kept some tasks, so revoke again later
	}
	if l.tasks.n == 0 {
		s.closeLane(l, now) // not even the head had started
	}
	s.dispatch(now)
	s.fill(c, now)
}

// JobGone records that a job has finished. It returns all of the job's tasks, in unspecified order, and stops the job's
// workers. Their resources become free when they exit.
func (s *Scheduler) JobGone(j *Job, now int64) []*Task {
	if j.gone {
		return nil
	}
	j.gone = true
	var tasks []*Task
	for _, g := range j.groups {
		for _, w := range slices.Clone(g.all) {
			for _, l := range w.lanes.lanes {
				tasks = l.tasks.drain(tasks)
				s.pipelined.remove(l)
			}
			s.stop(w)
		}
	}
	for _, c := range j.ordered {
		for c.queue.n > 0 {
			t := c.queue.first
			s.dequeue(t)
			t.state = Idle
			tasks = append(tasks, t)
		}
	}
	tasks = j.waiting.drain(tasks)
	s.removeJobIfDone(j)
	s.dispatch(now)
	return tasks
}

// removeJobIfDone removes a finished job once its last worker is gone.
func (s *Scheduler) removeJobIfDone(j *Job) {
	if j.gone && j.workers == 0 {
		s.jobs = slices.DeleteFunc(s.jobs, func(o *Job) bool { return o == j })
	}
}
