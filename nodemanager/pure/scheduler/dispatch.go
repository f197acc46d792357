package scheduler

import (
	"slices"

	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
)

// dispatch opens lanes for queued tasks in order of fairness until nothing more fits. It then starts the workers that
// are missing.
func (s *Scheduler) dispatch(now int64) {
	s.reserve.released = false
	if s.active == 0 {
		return
	}
	s.updateReservation(now)
	makeRoomInPools(s, now)
	for c := s.pick(now); c != nil; c = s.pick(now) {
		switch {
		case c.worker() != nil:
			if s.openLane(c, c.slot(), now); c.spec.Pool != nil {
				makeRoomInPools(s, now)
			}
		case s.atWorkerLimit():
			s.stop(s.evictable())
		default:
			s.startIfNeeded(c, now)
			s.endTurn(c)
		}
	}
	s.fillNewLanes(now)
	claimed := len(s.claims.starting)
	for more := true; more; { // one worker per class in each round
		more = false
		for j := s.ring.first; j != nil; j = j.ringLinks.next {
			for c := j.ring.first; c != nil; c = c.ringLinks.next {
				more = s.ensureWorker(c, now) || more
			}
		}
	}
	if len(s.claims.starting) > claimed {
		s.dispatch(now) // a claim changes which devices are the fullest, and so which idle workers may be used
	}
}

// dispatchClass dispatches what it can after a task of class c was queued. Other classes are not examined, because
// their dispatchable tasks have already been dispatched.
func (s *Scheduler) dispatchClass(c *Class, now int64) {
	if c.infeasible {
		if s.spillback && c.needsWatch() {
			s.watch(c, now)
		}
		return
	}
	if len(c.group.all) == 0 && s.takePrestarted(c.group) {
		s.dispatch(now) // other classes of the group may also be waiting for this worker
	}
	if c.queue.n <= len(s.leased.lanes) {
		c.nextEarlyStart = 0 // the new task may need one more worker
	}
	if c.spec.Pool != nil && c.makeRoom(s, now) {
		s.dispatch(now) // other classes of the pool may fit now too
	}
	effects := len(s.effects)
	for c.queue.n > 0 && s.runnable(c) {
		if s.openLane(c, c.slot(), now); c.spec.Pool != nil && s.active > 0 && makeRoomInPools(s, now) {
			s.dispatch(now)
		}
	}
	s.fillNewLanes(now)
	for more := true; more; {
		more = s.ensureWorker(c, now)
	}
	if len(s.effects) > effects && c.spec.Shape.HasDevices() {
		s.dispatch(now) // the fullest devices have changed, so other classes may now use their idle workers
	}
	if c.queue.n > 0 && s.displaces(c, now) {
		s.stop(s.evictable())
	}
	s.fill(c, now)
	if c.queue.n > 0 {
		c.since = min(c.since, now)
		s.wakeAt(c.since + c.blockedAfter())
		if s.active > 1 {
			s.shortenPipelines(now)
		}
	}
}

// reportBlockedAfter is how long a class may go unserved before the caller is told that actors or pools hold the
// resources that it needs.
const reportBlockedAfter = 8 * second

// reportForwardedBlockedAfter is the same delay for forwarded tasks. It is longer than most actor starts, during which
// an actor may hold a CPU only for its placement.
const reportForwardedBlockedAfter = 500 * millisecond

func (c *Class) blockedAfter() int64 {
	if c.spec.Forwarded {
		return reportForwardedBlockedAfter
	}
	return reportBlockedAfter
}

// reportBlocked emits BlockedByReservations for classes that would not fit even if all running tasks finished, because
// actors and pools hold the resources.
func (s *Scheduler) reportBlocked(now int64) {
	for j := s.ring.first; j != nil; j = j.ringLinks.next {
		for c := j.ring.first; c != nil; c = c.ringLinks.next {
			c.since = min(c.since, now)
			if now-c.since < c.blockedAfter() {
				s.wakeAt(c.since + c.blockedAfter())
				continue
			}
			switch {
			case c.blockedReported || c.spec.Pool != nil && !c.spec.Forwarded || s.fitsAfterTasks(c):
			case c.spec.Forwarded:
				s.emit(Effect{Kind: BlockedByReservations, Task: c.queue.first, Class: c})
			default:
				c.blockedReported = true
				s.emit(Effect{Kind: BlockedByReservations, Task: c.queue.first})
			}
			s.wakeAt(now + c.blockedAfter())
		}
	}
}

// runnable reports whether a lane can be opened for a class now.
func (s *Scheduler) runnable(c *Class) bool {
	return c.worker() != nil && s.fits(c) && !s.reserve.forbids(s.ledger, c)
}

// ensureWorker starts a worker for a class whose queued tasks lack only a worker or are due a turn, and reports whether
// it started one.
func (s *Scheduler) ensureWorker(c *Class, now int64) bool {
	switch {
	case c.queue.n == 0:
		return false
	case !s.fits(c):
		return c.startEarly(s, now)
	default:
		return c.worker() == nil && !s.reserve.forbids(s.ledger, c) && s.startIfNeeded(c, now)
	}
}

// displaces reports whether a class lacks only a worker, and an idle worker of another group must be stopped to stay
// within MaxWorkers.
func (s *Scheduler) displaces(c *Class, now int64) bool {
	g := c.group
	return s.atWorkerLimit() && s.stopping == 0 && g.starting == 0 && now >= g.retryAt && c.worker() == nil &&
		s.fits(c) && !s.reserve.forbids(s.ledger, c) && s.evictable() != nil
}

// fits reports whether there are resources for one more lane of a class.
func (s *Scheduler) fits(c *Class) bool {
	if c.spec.Pool != nil && !c.spec.Pool.Opened() {
		return false
	}
	if c.spec.Shape.Empty() {
		return c.running < s.cfg.MaxZeroResourceLanes
	}
	return c.fitting() != nil
}

// fitting returns the first of the class's ledgers in which one more lane fits, or nil.
func (c *Class) fitting() *resource.Ledger {
	for _, l := range c.ledgers {
		if c.fitsIn(l) {
			return l
		}
	}
	return nil
}

// oversubscribed reports whether any resource that the class needs has a negative free amount.
func (c *Class) oversubscribed() bool {
	return slices.ContainsFunc(c.ledgers, func(l *resource.Ledger) bool { return l.Oversubscribed(c.spec.Shape) })
}

// pick returns the class that gets the next lane, or nil. In the ring of the job with the best claim, it is the first
// runnable class of the highest priority. The class may need an idle worker of another group to be evicted first, or a
// worker with its devices to be started. A class for which resources are reserved goes before all others of its
// priority.
func (s *Scheduler) pick(now int64) *Class {
	if s.reserve.hasTurn(s) {
		return s.reserve.class
	}
	var best *Class
	for j := s.ring.first; j != nil; j = j.ringLinks.next {
		if best != nil && !j.before(best.job) {
			continue
		}
		for c := j.ring.first; c != nil; c = c.ringLinks.next {
			if best != nil && best.job == j && !c.outranks(best) {
				continue
			}
			if s.runnable(c) || s.displaces(c, now) || c.group.devices && c.startsInTurn(s, now) {
				if best = c; !j.prioritized {
					break
				}
			}
		}
	}
	return best
}

// before reports whether job j is served before job o. The higher priority wins, then the lower share, and then the
// lower usage. The order of the ring breaks ties.
func (j *Job) before(o *Job) bool {
	if j.priority != o.priority {
		return j.priority > o.priority
	}
	return j.share < o.share || j.share == o.share && j.used < o.used
}

// mayKeep reports whether a lane of a class may take more tasks. Otherwise the lane must close, so that other classes
// get its resources.
func (s *Scheduler) mayKeep(c *Class) bool {
	return !c.job.gone && !c.oversubscribed() && !s.reserve.forbids(s.ledger, c) && !s.contested(c)
}

// contested reports whether another class with queued tasks has a better claim on the resources of one of c's lanes.
// That requires two things: the other class would fit or get a worker if the lane closed, and hasBetterClaim holds for
// it.
func (s *Scheduler) contested(c *Class) bool {
	if s.active == 0 || s.active == 1 && c.queue.n > 0 {
		return false
	}
	for j := s.ring.first; j != nil; j = j.ringLinks.next {
		for d := j.ring.first; d != nil; d = d.ringLinks.next {
			if d == c || !s.hasBetterClaim(d, c) {
				continue
			}
			if s.fits(d) {
				takesWorker := d.group == c.group && !c.group.devices && d.outranks(c)
				if c.spec.Kind == Isolated && (takesWorker || d.atLimit && s.atWorkerLimit()) {
					return true
				}
				continue // d waits for a starting worker, not for this lane
			}
			if d.spec.Pool == c.spec.Pool && slices.ContainsFunc(c.ledgers, func(l *resource.Ledger) bool {
				return l.FitsWith(d.spec.Shape, c.spec.Shape)
			}) {
				return true
			}
		}
	}
	return false
}

// hasBetterClaim reports whether d would hold no more than c holds now if d got one of c's lanes. Classes of one job
// are compared by lanes, and classes of different jobs by share. A priority overrides both.
func (s *Scheduler) hasBetterClaim(d, c *Class) bool {
	if d.outranks(c) || c.outranks(d) {
		return d.outranks(c)
	}
	if d.job == c.job {
		return d.running < c.running
	}
	share := s.shareWith(d.job, d.spec.Shape)
	return share < c.job.share || share == c.job.share && d.job.used <= c.job.used
}
