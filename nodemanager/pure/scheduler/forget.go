package scheduler

import (
	"slices"

	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
)

// Forget records that no more tasks of a class will be submitted. The class is removed once it has no queued tasks and
// no lanes.
func (s *Scheduler) Forget(c *Class) {
	c.forgotten = true
	s.removeIfUnused(c)
	if c.isolated != nil && c.isolated != c {
		s.Forget(c.isolated)
	}
}

// removeIfUnused removes a forgotten class that has no queued tasks and no lanes.
func (s *Scheduler) removeIfUnused(c *Class) {
	if !c.forgotten || c.queue.n > 0 || len(c.lanes.lanes) > 0 {
		return
	}
	s.reserve.satisfied(c)
	if c.job.classes[c.spec] == c {
		delete(c.job.classes, c.spec)
	}
	isIt := func(d *Class) bool { return d == c }
	c.job.ordered = slices.DeleteFunc(c.job.ordered, isIt)
	c.group.classes = slices.DeleteFunc(c.group.classes, isIt)
}

// Shapes yields the fields Shape and Running of every class that has not been removed.
func (s *Scheduler) Shapes(yield func(*resource.Shape) bool) {
	for _, j := range s.jobs {
		for _, c := range j.ordered {
			if !yield(c.spec.Shape) || !yield(c.spec.Running) {
				return
			}
		}
	}
}
