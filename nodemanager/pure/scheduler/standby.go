package scheduler

import (
	"math"
	"slices"

	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
)

// The rules of fairness apply only to tasks that are queued on this node. While classes of different jobs or priorities
// compete for a resource, each of them therefore keeps a few standby tasks in its queue, and the rest of its backlog
// stays on its owner. A job that is alone and uses no priorities has no standby tasks.

const (
	// NoTurn is the expected wait of a class for which no running task will make room. It leaves room for arithmetic.
	NoTurn = int64(math.MaxInt64 / 16)
	// earlyStartPause is how long startEarly leaves a class alone that needs no worker, because the check visits all
	// lanes.
	earlyStartPause = 20 * millisecond
)

// Standby says how many tasks of a class may wait on this node for their turn. It is zero if the class has no
// competitor.
type Standby struct {
	// Queue is how many tasks the class should have queued. Limit is that number plus the dispatched tasks, or 0 if
	// Queue is 0.
	Queue, Limit int
	// WaitNs is how long the first queued task is expected to wait, or NoTurn.
	WaitNs int64
	// Ahead is the first of the competitors that are served before the class, or nil.
	Ahead *Class
}

// Standby returns how many tasks of the class may wait here: enough for its fair share of the lanes that running tasks
// will free.
func (c *Class) Standby(s *Scheduler, now int64) Standby {
	if c.infeasible || c.job.gone || c.spec.Pool != nil && (c.spec.Actor || !c.spec.Pool.Opened()) {
		return Standby{}
	}
	found := c.competitors(s, now)
	if !found.any {
		return Standby{}
	}
	lanes := c.fairLanes(s, found)
	if lanes == 0 || c.yields(s, now) {
		return Standby{WaitNs: NoTurn, Ahead: found.ahead}
	}
	st := Standby{Queue: lanes * s.startsPerLane(c, 0), WaitNs: c.expectedWait(s, now), Ahead: found.ahead}
	st.Limit = st.Queue
	for _, l := range c.lanes.lanes {
		st.Limit += l.tasks.n
	}
	return st
}

// competitors describes the classes of other jobs or priorities that use the resources of a class, or wait for them.
type competitors struct {
	any       bool
	equalJobs int    // the number of other jobs with the same priority
	ahead     *Class // see Standby
}

func (c *Class) competitors(s *Scheduler, now int64) (found competitors) {
	for _, j := range s.jobs {
		if j.gone || j == c.job && !j.prioritized || j.workers == 0 && j.ring.n == 0 && j.wantedUntil <= now {
			continue
		}
		competes := false
		for _, d := range j.ordered {
			if !d.busy(now) || !c.competesWith(d) {
				continue
			}
			competes = true
			if d.before(c) && (found.ahead == nil || d.before(found.ahead)) {
				found.ahead = d
			}
		}
		found.any = found.any || competes
		if competes && j != c.job && j.priority == c.job.priority {
			found.equalJobs++
		}
	}
	return found
}

// busy reports whether tasks of the class run on this node or wait for it.
func (c *Class) busy(now int64) bool { return c.running > 0 || c.ringLinks.in || c.wantedUntil > now }

// before reports whether c is served before d, by priority or by the shares of their jobs.
func (c *Class) before(d *Class) bool { return c.outranks(d) || c.job.before(d.job) }

// competesWith reports whether two classes of different jobs or priorities need the same resource.
func (c *Class) competesWith(d *Class) bool {
	return (c.job != d.job || c.spec.Priority != d.spec.Priority) && c.overlaps(d)
}

// overlaps reports whether two classes need the same resource from the same source.
func (c *Class) overlaps(d *Class) bool {
	for i := range c.spec.Shape.Len() {
		if column, _ := c.spec.Shape.At(i); d.spec.Shape.Need(column) > 0 {
			return c.spec.Pool == d.spec.Pool
		}
	}
	return false
}

// mayFollow reports whether the class may get the resources of a leased lane when the lane's task finishes. A blocked
// task does not count, because it may wait for a task of this class.
func (c *Class) mayFollow(l *Lane) bool {
	return !l.cpuReleased && !l.class.outranks(c) && c.overlaps(l.class) && slices.Contains(c.ledgers, l.ledger)
}

// HasTurn reports whether the class would fit once the running tasks without a higher priority have finished.
func (c *Class) HasTurn(s *Scheduler) bool { return !c.infeasible && c.fairLanes(s, competitors{}) > 0 }

// fairLanes returns how many lanes of the class fit into its job's share of the resources that are free or that it may
// get, rounded up.
func (c *Class) fairLanes(s *Scheduler, found competitors) int {
	lanes := int64(math.MaxInt32)
	for i := range c.spec.Shape.Len() {
		column, amount := c.spec.Shape.At(i)
		room := int64(0)
		for _, ledger := range c.ledgers {
			room += ledger.Free(column)
		}
		for _, l := range s.leased.lanes {
			if c.mayFollow(l) {
				room += l.shape.Need(column)
			}
		}
		lanes = min(lanes, max(0, room)/amount)
	}
	return (int(lanes) + found.equalJobs) / (1 + found.equalJobs)
}

// expectedWait estimates when the class will fit. That is when the first lane closes whose resources are enough, or
// else the last lane. As in upcomingStarts, a late task is assumed to keep running for as long as it is already late.
func (c *Class) expectedWait(s *Scheduler, now int64) int64 {
	if s.fits(c) {
		return 0
	}
	first, last := NoTurn, int64(0)
	for _, l := range s.leased.lanes {
		if !c.mayFollow(l) {
			continue
		}
		left := l.class.MeanRunNs() - (now - l.headSince)
		left = max(left, -left)
		if last = max(last, left); l.ledger.FitsWith(c.spec.Shape, l.shape) {
			first = min(first, left)
		}
	}
	return min(first, last)
}

// startEarly starts a worker for a queued class that does not fit yet, but is due resources that a competitor holds. It
// reports whether it did. Without a ready worker the class would miss every turn, because the competitor's next task
// starts at once.
//
// Early starts use only half of MaxWorkers, so that they never keep a task that fits from getting a worker. A class
// with devices needs none, because its starting workers claim the devices.
func (c *Class) startEarly(s *Scheduler, now int64) bool {
	g := c.group
	if len(s.jobs) == 1 && !c.job.prioritized || now < c.nextEarlyStart || g.devices ||
		2*s.workers >= s.cfg.MaxWorkers {
		return false
	}
	spare := len(g.idle) + g.starting
	if g.shared != nil || g.kind == Shared && spare > 0 || spare >= c.queue.n {
		return false
	}
	if !slices.ContainsFunc(s.leased.lanes, func(l *Lane) bool {
		return l.class.group != g && c.competesWith(l.class) && c.mayFollow(l)
	}) ||
		spare+c.running >= c.fairLanes(s, c.competitors(s, now)) {
		c.nextEarlyStart = now + earlyStartPause
		return false
	}
	return s.start(g, now)
}

// Usage is the amount of a resource that the running tasks of a job hold.
type Usage struct {
	Job   *Job
	Units int64
}

// TaskUsage returns what becomes free of a column when the running, unblocked tasks of each job finish.
func (s *Scheduler) TaskUsage(column resource.Column) []Usage {
	var usage []Usage
	for _, l := range s.leased.lanes {
		units := l.shape.Need(column)
		if units == 0 || l.cpuReleased || l.ledger != s.ledger {
			continue
		}
		if i := slices.IndexFunc(usage, func(u Usage) bool { return u.Job == l.class.job }); i >= 0 {
			usage[i].Units += units
		} else {
			usage = append(usage, Usage{l.class.job, units})
		}
	}
	return usage
}
