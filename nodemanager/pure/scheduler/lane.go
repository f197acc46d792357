package scheduler

import (
	"slices"

	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
)

// laneState is the current use of a lane.
type laneState uint8

const (
	laneSpare          laneState = iota // closed; its worker keeps it for reuse
	laneTasks                           // runs tasks of its class
	laneActor                           // belongs to an actor that has been created
	laneAwaitingRevoke                  // closed while a Revoke was outstanding; becomes spare when the worker answers
)

// Lane is a lease of resources on a worker, either for tasks that run one after another or for an actor. Lanes are
// reused, so a pointer is valid only while a task in the lane is Dispatched or Blocked or, for an actor, until
// ActorGone.
type Lane struct {
	// Record is the caller's record of the actor. It is reset to nil when the lane closes.
	Record any

	worker      *Worker
	class       *Class
	shape       *resource.Shape  // the resources that it holds, including released CPUs
	ledger      *resource.Ledger // the source of these resources
	devices     resource.Devices
	number      uint32
	state       laneState
	cpuReleased bool // its CPUs are released because its work is blocked
	revoking    bool // a Revoke is outstanding
	long        bool // its newest task exceeded the depth of its class; see laneLimit
	tasks       taskList
	headSince   int64         // when the current head became the head, in nanoseconds
	at          [places]int32 // position in each laneSet, counted from 1; 0 means not in the set
}

// Worker returns the lane's worker.
func (l *Lane) Worker() *Worker { return l.worker }

// Class returns the class of the lane's tasks, or of its actor.
func (l *Lane) Class() *Class { return l.class }

// Number returns the lane's number on its worker. Numbers start at 0 and are reused, so they stay small.
func (l *Lane) Number() uint32 { return l.number }

// Devices returns the devices that the lane holds.
func (l *Lane) Devices() resource.Devices { return l.devices }

// Shape returns the resources that the lane holds, including CPUs that it has released while blocked.
func (l *Lane) Shape() *resource.Shape { return l.shape }

// Len returns the number of tasks in the lane.
func (l *Lane) Len() int { return l.tasks.n }

// pipelines reports whether the lane may have more than one task.
func (l *Lane) pipelines() bool {
	return !l.class.noPipeline && (l.worker.usesPermits || !l.class.spec.NeedsPermits)
}

// overdue reports whether the head has run for so long that no task may wait behind it.
func (s *Scheduler) overdue(l *Lane, now int64) bool {
	return now-l.headSince >= s.cfg.RevokeAfterNs
}

// acceptsTasks reports whether the state of the lane and its worker allows more tasks.
func (l *Lane) acceptsTasks() bool {
	return l.state == laneTasks && !l.cpuReleased && !l.revoking && l.worker.state == workerReady
}

// openLane opens a lane for the first queued task of a class. The class must be runnable.
func (s *Scheduler) openLane(c *Class, at slot, now int64) {
	w := at.worker
	l := w.lane()
	l.class, l.shape, l.ledger, l.state = c, c.spec.Shape, at.ledger, laneTasks
	l.devices = at.devices
	l.ledger.AcquireOn(l.shape, l.devices)
	s.account(c, l.shape, 1)
	s.markBusy(w)
	w.lanes.add(l)
	c.group.lanes++
	c.job.unused.remove(c.group)
	c.lanes.add(l)
	c.running++
	c.atLimit = false
	s.minUsed[c.job.level()] = max(s.minUsed[c.job.level()], c.job.used)
	if !c.spec.Actor && !l.shape.Empty() {
		s.leased.add(l)
	}
	s.assign(l, now)
	s.newLanes = append(s.newLanes, l)
	s.endTurn(c)
	s.reserve.satisfied(c)
	s.notePassedOver(c, now)
}

// assign gives the first queued task of a lane's class to the lane.
func (s *Scheduler) assign(l *Lane, now int64) {
	c := l.class
	t := c.queue.first
	s.dequeue(t)
	t.state, t.lane, c.since = Dispatched, l, now
	l.tasks.pushBack(t)
	l.long = l.tasks.n > c.depth
	l.worker.served = true
	switch l.tasks.n {
	case 1:
		l.headSince = now
	case 2:
		s.pipelined.add(l)
		s.wakeAt(l.headSince + s.cfg.RevokeAfterNs)
	}
	s.emit(Effect{Kind: Dispatch, Task: t, Lane: l, Worker: l.worker})
}

// endTurn moves a class that was served, and its job, to the back of their rings.
func (s *Scheduler) endTurn(c *Class) {
	c.job.ring.moveToBack(c)
	s.ring.moveToBack(c.job)
}

// fillNewLanes fills the pipelines of newly opened lanes, round-robin. A turn is always a full pipeline, even if other
// classes wait. Otherwise jobs with short tasks would get less than jobs with long tasks.
func (s *Scheduler) fillNewLanes(now int64) {
	for more := true; more; {
		more = false
		for _, l := range s.newLanes {
			if c := l.class; c.queue.n > 0 && l.tasks.n < c.depth && l.pipelines() &&
				!s.reserve.forbids(s.ledger, c) && !l.ledger.Oversubscribed(l.shape) {
				s.assign(l, now)
				more = true
			}
		}
	}
	for _, l := range s.newLanes {
		s.offer(l, now)
	}
	s.newLanes = s.newLanes[:0]
}

// offer adds a lane to its class's notFull set if the lane is at least half empty. Refilling half a pipeline at a time
// results in fewer and fuller frames.
func (s *Scheduler) offer(l *Lane, now int64) {
	c := l.class
	if limit := s.laneLimit(c, now); limit > 1 && l.tasks.n <= limit/2 && l.pipelines() && l.acceptsTasks() {
		c.notFull.add(l)
	}
}

// fill pipelines queued tasks of a class into its lanes that have space. It is the last step of each event that serves
// a class.
func (s *Scheduler) fill(c *Class, now int64) {
	s.pipeline(c, now)
	s.dispatchIfReleased(now)
	if s.spillback && c.needsWatch() {
		s.watch(c, now)
	}
}

// pipeline assigns queued tasks round-robin to the lanes that have space.
func (s *Scheduler) pipeline(c *Class, now int64) {
	if c.queue.n == 0 || len(c.notFull.lanes) == 0 || !s.mayKeep(c) {
		return
	}
	for c.queue.n > 0 && len(c.notFull.lanes) > 0 {
		if c.cursor >= len(c.notFull.lanes) {
			c.cursor = 0
		}
		l := c.notFull.lanes[c.cursor]
		if l.tasks.n >= s.laneLimit(c, now) || !l.acceptsTasks() || s.overdue(l, now) {
			c.notFull.remove(l)
			continue
		}
		s.assign(l, now)
		c.cursor++
	}
}

// removeFromLane takes a task out of its lane and makes it Idle.
func (s *Scheduler) removeFromLane(t *Task, now int64) {
	l := t.lane
	if l.tasks.first == t {
		l.headSince = now
	}
	l.tasks.remove(t)
	t.lane, t.state = nil, Idle
	if l.tasks.n <= 1 {
		s.pipelined.remove(l)
	}
}

// refillOrClose handles a lane that a task has left. The lane either gets more tasks or closes, so that the next class
// gets its resources.
func (s *Scheduler) refillOrClose(l *Lane, now int64) {
	c := l.class
	if l.tasks.n == 0 {
		if c.queue.n == 0 || !l.pipelines() || !l.acceptsTasks() || !s.mayKeep(c) {
			s.closeLane(l, now)
			s.dispatch(now)
			return
		}
		s.assign(l, now)
		s.notePassedOver(c, now)
	}
	s.offer(l, now)
	s.fill(c, now)
}

// closeLane ends a lane's lease and releases its resources.
func (s *Scheduler) closeLane(l *Lane, now int64) {
	c, w := l.class, l.worker
	if l.cpuReleased {
		s.reacquireCPU(l)
	}
	if l.state == laneTasks {
		c.running--
	}
	l.ledger.Release(l.shape, l.devices)
	s.account(c, l.shape, -1)
	s.endTurn(c)
	s.pipelined.remove(l)
	c.notFull.remove(l)
	c.lanes.remove(l)
	s.leased.remove(l)
	s.removeIfUnused(c)
	w.lanes.remove(l)
	w.group.lanes--
	hadActor := l.state == laneActor && w.group.kind == Isolated
	l.class, l.shape, l.ledger, l.devices, l.Record = nil, nil, nil, nil, nil
	if l.revoking {
		l.state = laneAwaitingRevoke
	} else {
		l.state = laneSpare
		w.spare = append(w.spare, l)
	}
	if len(w.lanes.lanes) == 0 {
		s.onIdle(w, hadActor, now)
	}
	s.trimIdle(w.group)
}

// releaseCPU makes a lane's CPUs available to other tasks while its work is blocked.
func (s *Scheduler) releaseCPU(l *Lane) {
	l.cpuReleased = true
	l.ledger.ReleaseCPU(l.shape)
	s.accountCPU(l.class, l.shape, -1)
	if l.state == laneTasks {
		l.class.running--
	}
	l.class.notFull.remove(l)
	if l.worker.blockedLanes++; l.worker.blockedLanes == 1 {
		s.blockedWorkers++
	}
}

// reacquireCPU reverses releaseCPU.
func (s *Scheduler) reacquireCPU(l *Lane) {
	l.cpuReleased = false
	l.ledger.ReacquireCPU(l.shape)
	s.accountCPU(l.class, l.shape, 1)
	if l.state == laneTasks {
		l.class.running++
	}
	if l.worker.blockedLanes--; l.worker.blockedLanes == 0 {
		s.blockedWorkers--
	}
}

// takeBack requeues tasks that a worker has returned from a lane. They keep their order and go to the front of their
// class's queue. A worker's report may be wrong, so tasks that are blocked or are not in the lane are ignored.
func (s *Scheduler) takeBack(l *Lane, returned []*Task, now int64) {
	for _, t := range slices.Backward(returned) {
		if t.lane == l && t.state == Dispatched {
			s.removeFromLane(t, now)
			s.enqueue(t, true)
		}
	}
}

// revokeOverdue revokes the tasks behind heads that have run for too long, and requests a Tick for when the next head
// becomes overdue.
func (s *Scheduler) revokeOverdue(now int64) {
	for _, l := range s.pipelined.lanes {
		switch {
		case l.revoking:
		case s.overdue(l, now):
			s.revoke(l)
		default:
			s.wakeAt(l.headSince + s.cfg.RevokeAfterNs)
		}
	}
}

func (s *Scheduler) revoke(l *Lane) {
	l.revoking = true
	l.class.notFull.remove(l)
	s.emit(Effect{Kind: Revoke, Lane: l, Worker: l.worker})
}
