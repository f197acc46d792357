package scheduler

import (
	"fmt"
	"slices"
	"strings"

	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
)

// aheadMax bounds how many tasks Explain counts, because it runs under the node's lock.
const aheadMax = 10_000

// Explanation describes the state of a task and why it is not running.
type Explanation struct {
	// State is the task's state.
	State State
	// MissingArgs is the number of arguments that the task waits for.
	MissingArgs int
	// Ahead is the number of tasks before this one in its class's queue or, if it is dispatched, in its lane. MoreAhead
	// means that counting stopped at that number.
	Ahead     int
	MoreAhead bool
	// Short lists the resources that the class lacks, with their holders. It is empty if the task does not wait for
	// resources.
	Short []Short
	// NoWorker is the reason why the task has no worker. It is empty if there is a worker.
	NoWorker string
	// ReservedFor is the class for which the needed resources are reserved, or nil.
	ReservedFor *Class
	// Unplaceable means that this node can never run the task. If a node constraint is the reason, UnmetConstraint
	// describes it.
	Unplaceable     bool
	UnmetConstraint string
	// Elsewhere means that another node may be able to run an unplaceable task. The scheduler cannot know that, so the
	// caller sets it.
	Elsewhere bool
	// Closed means that the task's pool has not acquired its resources yet.
	Closed bool
	// Contested means that lanes of the task's class are being closed because it is another class's turn.
	Contested bool
	// OtherWork describes the work of other jobs or priorities that goes first. Only the caller knows its names, so the
	// caller sets it.
	OtherWork string
	// Worker is the worker to which the task was dispatched.
	Worker *Worker
	// HeadNs is set for a dispatched task. It is how long the head of its lane has run, in nanoseconds. The head may be
	// the task itself.
	HeadNs int64
}

// Short is a resource of which too little is free, together with the classes that hold it.
type Short struct {
	resource.Shortage
	Holders []Holder
}

// Holder is a class that holds a resource.
type Holder struct {
	Class *Class
	// Lanes is the number of lanes that hold the resource. Actors is how many of these lanes belong to actors.
	Lanes, Actors int
	// Amount is how much the lanes hold, excluding released CPUs.
	Amount int64
}

// Explain returns the reasons why a task is not running yet.
func (s *Scheduler) Explain(t *Task, now int64) Explanation {
	e := Explanation{State: t.state}
	switch t.state {
	case Idle:
	case Waiting:
		e.MissingArgs = int(t.missing)
	case Queued:
		s.explainQueued(&e, t.Class, now)
		e.Ahead, e.MoreAhead = ahead(t)
	case Dispatched, Blocked:
		e.Worker = t.lane.worker
		e.HeadNs = now - t.lane.headSince
		e.Ahead, e.MoreAhead = ahead(t)
	default:
		panic("scheduler: unknown task state")
	}
	return e
}

// ahead counts the tasks before t in its list, up to aheadMax, and reports whether there are more.
func ahead(t *Task) (n int, more bool) {
	for p := t.prev; p != nil; p = p.prev {
		if n == aheadMax {
			return n, true
		}
		n++
	}
	return n, false
}

func (s *Scheduler) explainQueued(e *Explanation, c *Class, now int64) {
	if c.spec.Pool != nil && !c.spec.Pool.Opened() {
		e.Closed = true
		return
	}
	e.Unplaceable, e.UnmetConstraint = c.infeasible, c.spec.UnmetConstraint
	for _, short := range c.ledgers[0].Short(c.spec.Shape) {
		e.Short = append(e.Short, Short{Shortage: short, Holders: s.holders(c.ledgers, short.Column)})
	}
	if c.infeasible {
		return
	}
	if s.reserve.forbids(s.ledger, c) {
		e.ReservedFor = s.reserve.class
	}
	e.Contested = len(c.lanes.lanes) > 0 && s.contested(c)
	if g := c.group; c.worker() == nil {
		switch {
		case g.starting > 0:
			e.NoWorker = fmt.Sprintf("%d workers are starting", g.starting)
		case now < g.retryAt:
			e.NoWorker = fmt.Sprintf("%d starts failed, the next is in %s", g.failures, seconds(g.retryAt-now))
		case s.atWorkerLimit():
			e.NoWorker = fmt.Sprintf("the limit of %d workers is reached", s.cfg.MaxWorkers)
		case g.atStartLimit(s):
			e.NoWorker = fmt.Sprintf("%d workers of other groups are starting", s.starting)
		default:
			e.NoWorker = "all workers are in use"
		}
	}
}

// LacksWorker reports whether a job has queued tasks that lack only a worker, and whether MaxWorkers or
// MaxZeroResourceLanes is the reason.
func (s *Scheduler) LacksWorker(j *Job) (lacks, atLimit bool) {
	for c := j.ring.first; c != nil; c = c.ringLinks.next {
		if c.spec.Shape.Empty() && c.running >= s.cfg.MaxZeroResourceLanes {
			return true, true
		}
		lacks = lacks || s.fits(c) && c.worker() == nil
	}
	return lacks, lacks && s.atWorkerLimit()
}

// AtStartLimit reports whether MaxStarting delays a worker for the job's queued tasks. It also returns how many starts
// of any job have finished.
func (j *Job) AtStartLimit(s *Scheduler) (finished uint64, waits bool) {
	if s.starting >= s.cfg.MaxStarting && !s.atWorkerLimit() {
		for c := j.ring.first; c != nil && !waits; c = c.ringLinks.next {
			waits = s.fits(c) && c.worker() == nil && c.needsStart(s.cfg.MaxZeroResourceLanes)
		}
	}
	return s.startsFinished, waits
}

// AtWorkerLimit reports whether the node has the resources for another task of the class, but MaxWorkers or
// MaxZeroResourceLanes forbids it. The class needs no queued task.
func (c *Class) AtWorkerLimit(s *Scheduler) bool {
	if c.infeasible || c.job.gone {
		return false
	}
	if c.spec.Shape.Empty() && c.running >= s.cfg.MaxZeroResourceLanes {
		return true
	}
	return s.atWorkerLimit() && s.idle.n == 0 && c.worker() == nil && s.fits(c)
}

// holders lists the classes that hold some of a column, grouped by job, oldest job first.
func (s *Scheduler) holders(of []*resource.Ledger, c resource.Column) []Holder {
	var holders []Holder
	index := make(map[*Class]int)
	for _, j := range s.jobs {
		for _, g := range j.groups {
			for _, w := range g.all {
				for _, l := range w.lanes.lanes {
					amount := l.holds(c)
					if amount == 0 || !slices.Contains(of, l.ledger) {
						continue
					}
					i, known := index[l.class]
					if !known {
						i = len(holders)
						index[l.class] = i
						holders = append(holders, Holder{Class: l.class})
					}
					h := &holders[i]
					h.Lanes++
					h.Amount += amount
					if l.state == laneActor {
						h.Actors++
					}
				}
			}
		}
	}
	return holders
}

// holds returns how much of a column a lane holds, excluding released CPUs.
func (l *Lane) holds(c resource.Column) int64 {
	if l.cpuReleased && c == resource.CPU {
		return 0
	}
	return l.shape.Need(c)
}

// String formats the explanation as one line for users. The caller adds the names of functions and jobs.
func (e Explanation) String() string {
	var b strings.Builder
	b.WriteString(e.State.String())
	if e.MissingArgs > 0 {
		fmt.Fprintf(&b, "; %d arguments are missing", e.MissingArgs)
	}
	switch {
	case e.Unplaceable && e.Elsewhere:
		b.WriteString("; this node cannot run it, so it waits for another node")
	case e.Unplaceable:
		b.WriteString("; infeasible: no node can run it, so it waits for a node that can")
	}
	if e.UnmetConstraint != "" {
		fmt.Fprintf(&b, "; %s", e.UnmetConstraint)
	}
	for _, short := range e.Short {
		fmt.Fprintf(&b, "; short of %s", short.Shortage)
	}
	if e.Closed {
		b.WriteString("; its placement group does not have its resources yet")
	}
	if e.NoWorker != "" {
		fmt.Fprintf(&b, "; no worker: %s", e.NoWorker)
	}
	if e.ReservedFor != nil {
		b.WriteString("; its resources are reserved for a class that was passed over")
	}
	if e.Contested {
		b.WriteString("; it is the turn of other classes")
	}
	if e.OtherWork != "" {
		b.WriteString("; " + e.OtherWork)
	}
	if e.Ahead > 0 {
		more := ""
		if e.MoreAhead {
			more = "at least "
		}
		fmt.Fprintf(&b, "; behind %s%d tasks of its class", more, e.Ahead)
	}
	if e.HeadNs > 0 {
		fmt.Fprintf(&b, "; the head of its lane has run for %s", seconds(e.HeadNs))
	}
	return b.String()
}

// seconds formats nanoseconds as seconds.
func seconds(ns int64) string { return fmt.Sprintf("%.3f s", float64(ns)/float64(second)) }

// Stats is a snapshot of the scheduler.
type Stats struct {
	// Workers is the number of workers that were started and are not gone. Of these, Starting are not ready yet, Idle
	// have no lane, and Waiting have a blocked task and do not count against MaxWorkers.
	Workers, Starting, Idle, Waiting int
	// Classes has a row for each class that has queued tasks or lanes.
	Classes []ClassStats
	// Resources has a row for each resource that the node has.
	Resources []ResourceStats
}

// ClassStats describes one class in Stats.
type ClassStats struct {
	Class *Class
	// Queued is the number of queued tasks. Lanes is the number of lanes that run tasks, and Running is how many of
	// those are not blocked.
	Queued, Lanes, Running int
}

// ResourceStats describes one resource in Stats. Amounts are in the units of package resource.
type ResourceStats struct {
	Name        string
	Total, Free int64
}

// Stats returns a snapshot of the scheduler. Its cost is linear in the number of classes, not tasks.
func (s *Scheduler) Stats() Stats {
	st := Stats{Workers: s.workers, Starting: s.starting, Idle: s.idle.n, Waiting: s.blockedWorkers}
	for _, j := range s.jobs {
		for _, c := range j.ordered {
			if c.queue.n > 0 || len(c.lanes.lanes) > 0 {
				st.Classes = append(st.Classes, ClassStats{
					Class: c, Queued: c.queue.n, Lanes: len(c.lanes.lanes), Running: c.running,
				})
			}
		}
	}
	for i := range s.ledger.Columns() {
		if c := resource.Column(i); s.ledger.Total(c) > 0 {
			st.Resources = append(st.Resources, ResourceStats{
				Name: s.ledger.Name(c), Total: s.ledger.Total(c), Free: s.ledger.Free(c),
			})
		}
	}
	return st
}
