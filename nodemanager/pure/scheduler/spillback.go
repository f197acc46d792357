package scheduler

import (
	"math"
	"slices"

	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
)

// Spillback is based on one estimate: how many tasks of a class this node will have started within SpillbackAfterNs.
// Queued tasks beyond that number are the Backlog, and may be forwarded. If fewer tasks are queued, the difference is
// the Capacity for tasks of other nodes. For a class of such tasks, the estimate also covers the round trip to their
// owner (see Class.SetRoundTrip).
//
// While spillback is enabled, each class with queued tasks is watched. Its backlog is checked when watching starts,
// when its queue grows beyond the last estimate, and periodically in Tick. The cost of an event therefore does not
// depend on the queue length, and a single node does no extra work.
//
// The estimate is wrong if tasks take longer than those before them. A class of forwarded tasks is therefore watched
// too. If such tasks will not start soon, the effect Overdue lets the caller tell their owner, which may recall them.
// Only the owner knows whether another node is idle and can run them, so overdue tasks never return by themselves.

// SetSpillback records whether other nodes may take tasks. While it is off, the scheduler emits no Spillback effects
// and sets no timers for them.
func (s *Scheduler) SetSpillback(on bool) {
	if s.spillback == on {
		return
	}
	s.spillback = on
	for _, c := range s.watched {
		c.watched = false
	}
	clear(s.watched)
	s.watched = s.watched[:0]
	if !on {
		return
	}
	for _, j := range s.jobs {
		for _, c := range j.ordered {
			if c.queue.n > 0 && (c.forwardable() || c.recallable()) {
				c.watched, c.checkAt = true, 0
				s.watched = append(s.watched, c)
			}
		}
	}
	if len(s.watched) > 0 {
		s.wakeAt(0) // at once
	}
}

// Backlog returns how many queued tasks of a class would wait on this node for longer than SpillbackAfterNs.
//
// If the node cannot run the class, that is all of them. Otherwise it is those that the class's lanes will not have
// started by then, judging by the mean run time. A class may have no mean yet, or no unblocked lane. Once such a class
// has gone unserved for SpillbackAfterNs, its backlog is all tasks for which no worker is starting.
func (s *Scheduler) Backlog(c *Class, now int64) int {
	if !c.forwardable() {
		return 0
	}
	return s.excess(c, now)
}

// excess computes the backlog of a class, whether or not its tasks may be forwarded.
func (s *Scheduler) excess(c *Class, now int64) int {
	if c.queue.n == 0 {
		return 0
	}
	return max(0, c.queue.n-s.startingSoon(c, now))
}

// startingSoon returns how many queued tasks of a class this node will have started within SpillbackAfterNs. While it
// is too early to tell, it returns math.MaxInt. If unmeasured tasks were forwarded at once, a program's first empty
// tasks would start workers on other nodes.
func (s *Scheduler) startingSoon(c *Class, now int64) int {
	switch {
	case c.infeasible:
		return 0
	case c.runs > 0 && c.running > 0 && !c.spec.Actor:
		return s.awaitingWorkers(c) + s.upcomingStarts(c, now)
	case now-min(c.since, now) < s.cfg.SpillbackAfterNs:
		return math.MaxInt
	default:
		return s.awaitingWorkers(c)
	}
}

// skippedMax bounds how many tasks TakeBacklog leaves at the front of a queue, because it steps over them one by one
// under the node's lock.
const skippedMax = 256

// TakeBacklog removes up to n queued tasks of a class for forwarding, but never more than its Backlog. The tasks are
// Idle and in queue order. If their node is lost or sends them back, Requeue returns them to the front of the queue.
//
// It takes the oldest tasks of the backlog, and leaves those that will start locally soon (up to skippedMax) at the
// front. Tasks thus start roughly in order across nodes. If it took the newest tasks, a program that reads results in
// order would wait for this node while later results pile up in memory.
//
// If it takes the whole backlog, the next backlog is reported without the pause of SpillbackEveryNs.
func (s *Scheduler) TakeBacklog(c *Class, n int, now int64) []*Task {
	backlog := s.Backlog(c, now)
	if n = min(n, backlog); n <= 0 {
		return nil
	}
	t := c.queue.first
	for range min(c.queue.n-backlog, skippedMax) {
		t = t.next
	}
	tasks := make([]*Task, n)
	for i := range tasks {
		next := t.next
		s.dequeue(t)
		t.state = Idle
		tasks[i], t = t, next
	}
	if n == backlog && c.watched {
		c.checkAbove, c.checkAt = c.queue.n, min(c.checkAt, now+s.cfg.SpillbackAfterNs)
		s.wakeAt(c.checkAt)
	}
	s.dispatchIfReleased(now)
	return tasks
}

// Capacity returns how many more tasks of a class could start on this node now, using free resources that no queued
// task will get. It adds the tasks that the class's lanes start within SpillbackAfterNs, so that a lane does not idle
// while its next task is in flight. It does not account for tasks that other nodes were invited to send and that have
// not arrived.
func (s *Scheduler) Capacity(c *Class, now int64) int {
	if c.spec.Pool != nil && c.queue.n == 0 && c.makeRoom(s, now) && s.active > 0 {
		s.wakeAt(now) // Queued work may need other moves again.
	}
	if c.infeasible || c.job.gone || s.reserve.forbids(s.ledger, c) || s.excess(c, now) > 0 || c.yields(s, now) {
		return 0
	}
	lanes, contested := s.openableLanes(c, now)
	room := lanes * s.startsPerLane(c, 0)
	switch {
	case c.runs == 0 || c.spec.Actor || contested:
	case c.nsPerTask() <= c.allowedWaitNs(&s.cfg):
		room += s.upcomingStarts(c, now)
	case !c.noPipeline: // A report is used for longer than one run, so this is the average over time.
		room += int(int64(lanes+c.running) * c.allowedWaitNs(&s.cfg) / c.nsPerTask())
	}
	return max(0, room-c.queue.n)
}

// Concurrency returns how many lanes a class has, and how many more it could open with resources that no other class
// waits for.
func (s *Scheduler) Concurrency(c *Class, now int64) (open, openable int) {
	if !c.infeasible && !c.job.gone && !s.reserve.forbids(s.ledger, c) {
		openable, _ = s.openableLanes(c, now)
	}
	return len(c.lanes.lanes), openable
}

// Surplus returns the queued tasks of a class for which no resources are free, the newest first, and at most limit of
// them. They stay queued. A task that lacks only a worker is not among them, because another node may need as long to
// start one.
func (c *Class) Surplus(limit int) []*Task {
	tasks := make([]*Task, min(limit, c.surplus()))
	t := c.queue.last
	for i := range tasks {
		tasks[i], t = t, t.prev
	}
	return tasks
}

// surplus counts the queued tasks of a class for which no resources are free.
func (c *Class) surplus() int { return c.queue.n - c.countFitting(c.queue.n) }

// Observe records that a task of a class ran on another node for runNs nanoseconds.
func (s *Scheduler) Observe(c *Class, runNs int64) { c.observe(clampRunTime(runNs), &s.cfg) }

// Suspect reports whether the tasks of a class run alone in a process because they may have caused a crash. They are
// forwarded only if this node cannot run them, and must run alone on the other node too.
func (c *Class) Suspect() bool { return c.isolated == c }

// UnservedFor returns for how many nanoseconds a class has had queued tasks without dispatching one.
func (c *Class) UnservedFor(now int64) int64 {
	if c.queue.n == 0 {
		return 0
	}
	return now - min(c.since, now)
}

// forwardable reports whether tasks of a class may be forwarded to other nodes.
func (c *Class) forwardable() bool {
	return !c.spec.LocalOnly && (!c.Suspect() || c.infeasible)
}

// recallable reports whether the owners of a class's tasks may take them back to run them elsewhere.
func (c *Class) recallable() bool { return c.spec.Forwarded && !c.Suspect() }

// needsWatch reports whether watch must be called for a class after its queue has changed.
func (c *Class) needsWatch() bool { return c.queue.n > 0 && (!c.watched || c.queue.n > c.checkAbove) }

// watch starts watching a class that has queued tasks, unless it is watched already. If its tasks may be forwarded, it
// checks the backlog.
func (s *Scheduler) watch(c *Class, now int64) {
	if !c.forwardable() && !c.recallable() {
		return
	}
	first := !c.watched
	if first {
		c.watched = true
		s.watched = append(s.watched, c)
	}
	switch c.checkAbove = math.MaxInt; {
	case c.forwardable():
		s.checkClassBacklog(c, now)
	case first:
		c.overdueReports, c.checkAt = 0, now+s.cfg.OverdueCheckNs
		s.wakeAt(c.checkAt)
	}
}

// checkClassBacklog emits Spillback if a class has a backlog, and schedules the next check.
func (s *Scheduler) checkClassBacklog(c *Class, now int64) {
	c.since = min(c.since, now)
	if c.checkAbove = s.startingSoon(c, now); c.queue.n > c.checkAbove {
		s.emit(Effect{Kind: Spillback, Class: c})
		c.checkAbove, c.checkAt = math.MaxInt, now+s.cfg.SpillbackEveryNs
	} else if c.checkAt = c.since + s.cfg.SpillbackAfterNs; c.checkAt <= now {
		c.checkAt = now + s.cfg.SpillbackAfterNs
	}
	s.wakeAt(c.checkAt)
}

// overdueDoublingsMax is how often the interval between the Overdue effects of a class doubles.
const overdueDoublingsMax = 4

// checkOverdue emits Overdue if forwarded tasks lack resources and will not start soon, and schedules the next check.
func (s *Scheduler) checkOverdue(c *Class, now int64) {
	c.checkAt = now + s.cfg.OverdueCheckNs
	if c.surplus() > 0 && s.excess(c, now) > 0 {
		s.emit(Effect{Kind: Overdue, Class: c})
		c.checkAt = now + s.cfg.OverdueCheckNs<<c.overdueReports
		c.overdueReports = min(c.overdueReports+1, overdueDoublingsMax)
	} else {
		c.overdueReports = 0
	}
	s.wakeAt(c.checkAt)
}

// checkBacklog checks the watched classes that are due, and stops watching those with empty queues.
func (s *Scheduler) checkBacklog(now int64) {
	s.watched = slices.DeleteFunc(s.watched, func(c *Class) bool {
		switch {
		case c.checkAt > now:
			s.wakeAt(c.checkAt)
		case c.queue.n == 0:
			c.watched = false
		case c.forwardable():
			s.checkClassBacklog(c, now)
		default:
			s.checkOverdue(c, now)
		}
		return !c.watched
	})
}

// startsPerLane returns how many tasks of a class a lane will have started within SpillbackAfterNs, if the lane becomes
// free in freeIn nanoseconds.
func (s *Scheduler) startsPerLane(c *Class, freeIn int64) int {
	left := c.allowedWaitNs(&s.cfg) - freeIn
	switch {
	case left < 0:
		return 0
	case c.runs == 0 || c.spec.Actor: // an actor keeps its lane
		return 1
	default:
		return int(left/c.nsPerTask()) + 1
	}
}

// nsPerTask returns how long a lane needs for one task of the class. It is the mean run time, but at least a
// microsecond, because sending a task costs more than that.
func (c *Class) nsPerTask() int64 { return max(millisecond/1000, c.MeanRunNs()) }

// upcomingStarts returns how many more tasks the lanes of a class will have started within SpillbackAfterNs. A head
// that has exceeded the mean run time is assumed to keep running for as long as it is already late.
func (s *Scheduler) upcomingStarts(c *Class, now int64) int {
	n, nsPerTask := 0, c.nsPerTask()
	for _, l := range c.lanes.lanes {
		if l.cpuReleased || l.worker.state != workerReady {
			continue
		}
		left := nsPerTask - (now - l.headSince)
		n += s.startsPerLane(c, max(left, -left)+int64(l.tasks.n-1)*nsPerTask)
	}
	return n
}

// awaitingWorkers returns how many queued tasks of a class lack only workers that are being started.
func (s *Scheduler) awaitingWorkers(c *Class) int {
	g := c.group
	if c.starting() == 0 || !s.fits(c) || s.reserve.forbids(s.ledger, c) {
		return 0
	}
	lanes := c.countFitting(c.queue.n)
	if g.kind == Isolated {
		lanes = min(lanes, c.starting())
	}
	return lanes * s.startsPerLane(c, 0)
}

// openableLanes returns how many lanes of a class could be opened after all queued tasks of other classes that fit have
// got their lanes. It also reports whether other classes wait for resources that the class uses.
func (s *Scheduler) openableLanes(c *Class, now int64) (lanes int, contested bool) {
	if s.fits(c) {
		lanes = min(c.countFitting(math.MaxInt32), s.laneCapacity(c.group, now))
		if c.spec.Shape.Empty() {
			lanes = min(lanes, s.cfg.MaxZeroResourceLanes-c.running)
		}
	}
	for j := s.ring.first; j != nil; j = j.ringLinks.next {
		for d := j.ring.first; d != nil; d = d.ringLinks.next {
			switch {
			case d == c || d.spec.Pool != c.spec.Pool:
			case s.fits(d):
				lanes -= displaced(c.spec.Shape, d.spec.Shape, int64(d.countFitting(d.queue.n)))
			default:
				contested = contested || competes(s.ledger, d, c)
			}
		}
	}
	return max(0, lanes), contested
}

// displaced returns how many lanes of one shape no longer fit when n more lanes of another shape are opened.
func displaced(shape, other *resource.Shape, n int64) int {
	lost := int64(0)
	for i := range shape.Len() {
		column, amount := shape.At(i)
		lost = max(lost, (n*other.Need(column)+amount-1)/amount)
	}
	return int(lost)
}

// laneCapacity returns how many more lanes the workers of a group could run, including workers that may still be
// started.
func (s *Scheduler) laneCapacity(g *group, now int64) int {
	if g.pick() == nil && now < g.retryAt {
		return 0
	}
	n := s.idle.n + g.starting + max(0, s.cfg.MaxWorkers-(s.workers-s.blockedWorkers))
	if g.kind == Shared && (g.shared != nil || n > 0) {
		return math.MaxInt32
	}
	return n
}
