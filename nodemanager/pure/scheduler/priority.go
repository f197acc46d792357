package scheduler

import "slices"

// MinPriority and MaxPriority are the range of the priorities of jobs and classes. It is small because each value
// creates a class, and dispatching scans the classes.
const (
	MinPriority = -9 // limits.md: priorityMin
	MaxPriority = 9  // limits.md: priorityMax
)

// wantedFor is how long a call of Want counts. It covers several of the requests that an owner repeats every
// SpillbackEveryNs.
const wantedFor = 250 * millisecond

// SetPriority sets the priority of a new job, which must be within the range. The default is 0.
func (j *Job) SetPriority(priority int32) { j.priority = priority }

// Priority returns the job's priority.
func (j *Job) Priority() int32 { return j.priority }

// level returns the job's priority as an index.
func (j *Job) level() int32 { return j.priority - MinPriority }

// outranks reports whether c has a higher priority than d. The priorities of classes count only within one job.
func (c *Class) outranks(d *Class) bool {
	if c.job == d.job {
		return c.spec.Priority > d.spec.Priority
	}
	return c.job.priority > d.job.priority
}

// mayOutrank reports whether the job can have a class that outranks c.
func (j *Job) mayOutrank(c *Class) bool {
	return j.priority > c.job.priority || j == c.job && j.prioritized
}

// Want records that another node has ready tasks for the class. If they do not fit, the class counts as waiting for a
// short time, although its queue may be empty.
func (c *Class) Want(s *Scheduler, now int64) {
	if !c.infeasible && !s.fits(c) {
		c.wantedUntil, c.job.wantedUntil = now+wantedFor, now+wantedFor
	}
}

// yields reports whether the free resources must be left to a class with a higher priority whose tasks are still on
// another node. Otherwise the owner that happens to ask first would get them.
func (c *Class) yields(s *Scheduler, now int64) bool {
	for _, j := range s.jobs {
		if j.wantedUntil > now && j.mayOutrank(c) && slices.ContainsFunc(j.ordered, func(d *Class) bool {
			return d.wantedUntil > now && d.outranks(c) && c.overlaps(d) && s.fits(d)
		}) {
			return true
		}
	}
	return false
}
