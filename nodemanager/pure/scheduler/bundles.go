package scheduler

import (
	"slices"

	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
)

// Work that names no bundle is not tied to the bundle in which it has started. If a class of a pool fits in no bundle,
// the scheduler searches for another assignment of that work, and moves its lanes. That changes only the accounts. A
// lane keeps its devices, so the two bundles exchange devices. A lane stays in its bundle while it is blocked, or if it
// has a fraction of a device.
//
// Work cannot move to a bundle on another node. So a class with Spec.SparesBundles at first leaves alone the bundles
// that have resources which it does not need, because later work may fit only there.

const (
	// SpareBundlesNs is how long an actor waits for another bundle before it uses one that it would rather spare.
	SpareBundlesNs = 2 * second
	// searchStepsMax bounds one search for an assignment to about a millisecond. That is enough for an exhaustive
	// search of small groups.
	searchStepsMax = 1 << 15 // limits.md: assignmentSteps
)

// bundleState is the part of a class that concerns the bundles of its pool.
type bundleState struct {
	sparing       bool   // it does not use the bundles that have resources which it does not need
	anyUntil      int64  // until then, another node has tasks for it that have waited for SpareBundlesNs
	searchedAfter uint64 // Scheduler.poolChanges at its last unsuccessful search, plus one
}

// fractionsFirst returns the bundles in the order in which a shape tries them. Work with a fraction of a GPU never
// moves, so it prefers the bundles that have only a fraction, and leaves the whole GPUs to other work.
func fractionsFirst(bundles []*resource.Ledger, shape *resource.Shape) []*resource.Ledger {
	if shape.Need(resource.GPU)%resource.Unit == 0 {
		return bundles
	}
	var fractions, whole []*resource.Ledger
	for _, l := range bundles {
		if l.Total(resource.GPU)%resource.Unit != 0 {
			fractions = append(fractions, l)
		} else {
			whole = append(whole, l)
		}
	}
	return append(fractions, whole...)
}

// mayUse reports whether the class may use one of its ledgers now.
func (c *Class) mayUse(l *resource.Ledger) bool {
	return !c.bundles.sparing || !l.HasUnneeded(c.spec.Shape)
}

// fitsIn reports whether one more lane of the class may be opened in one of its ledgers.
func (c *Class) fitsIn(l *resource.Ledger) bool { return l.Fits(c.spec.Shape) && c.mayUse(l) }

// UseAnyBundle makes a class stop sparing bundles for a short time, because its tasks have waited on another node.
func (c *Class) UseAnyBundle(now int64) { c.bundles.anyUntil = now + second }

// makeRoom moves other work so that a class of a pool fits, if that is necessary and possible. It reports whether it
// has moved any.
func (c *Class) makeRoom(s *Scheduler, now int64) bool {
	if c.spec.SparesBundles {
		c.updateSparing(s, now)
	}
	b := &c.bundles
	if b.sparing || b.searchedAfter == s.poolChanges+1 || c.infeasible || c.spec.Shape.Empty() ||
		!c.spec.Pool.Opened() || c.fitting() != nil {
		return false
	}
	if c.spec.Pool.HasFree(c.spec.Shape) && (c.reassign(s, false) || c.reassign(s, true)) {
		s.poolChanges++
		return true
	}
	b.searchedAfter = s.poolChanges + 1
	return false
}

// updateSparing decides whether a class still spares bundles. Once it has stopped, it does not begin again while it has
// queued tasks.
func (c *Class) updateSparing(s *Scheduler, now int64) {
	b := &c.bundles
	if c.queue.n == 0 || c.since == never {
		b.sparing = true
	}
	if now < b.anyUntil || c.UnservedFor(now) >= SpareBundlesNs {
		b.sparing = false
	}
	if b.sparing && c.queue.n > 0 {
		c.since = min(c.since, now)
		s.wakeAt(c.since + SpareBundlesNs)
	}
}

// makeRoomInPools calls makeRoom for the classes of pools that have queued tasks, and reports whether it has moved any
// work. One class may undo the moves for another, but the last one that has moved work fits.
func makeRoomInPools(s *Scheduler, now int64) (moved bool) {
	for j := s.ring.first; j != nil; j = j.ringLinks.next {
		for c := j.ring.first; c != nil; c = c.ringLinks.next {
			moved = c.spec.Pool != nil && c.makeRoom(s, now) || moved
		}
	}
	return moved
}

// movableLanes returns the lanes that may move to another bundle of the class's pool. Lanes with equal shapes are
// adjacent, and those that need more come first.
func (c *Class) movableLanes(s *Scheduler, withDevices bool) (lanes []*Lane) {
	for _, j := range s.jobs {
		for _, g := range j.groups {
			for _, w := range g.all {
				for _, l := range w.lanes.lanes {
					if l.class.spec.Pool == c.spec.Pool && l.class.spec.Bundle == -1 &&
						!l.cpuReleased && !l.shape.Empty() &&
						(len(l.devices) == 0 || withDevices && l.devices.Whole()) {
						lanes = append(lanes, l)
					}
				}
			}
		}
	}
	slices.SortFunc(lanes, func(a, b *Lane) int { return b.shape.Compare(a.shape) })
	return lanes
}

// reassign searches for an assignment in which one more lane of the class fits, and reports whether it has found and
// applied one.
func (c *Class) reassign(s *Scheduler, withDevices bool) bool {
	lanes := c.movableLanes(s, withDevices)
	if !slices.ContainsFunc(lanes, func(l *Lane) bool {
		return (l.shape != c.spec.Shape || c.spec.Bundle != -1) && withDevices == (len(l.devices) > 0)
	}) {
		return false // Moving equal work gains nothing, and lanes without devices were tried first.
	}
	for _, l := range lanes {
		l.ledger.Release(l.shape, l.devices)
	}
	a := assignment{
		bundles: c.spec.Pool.Bundle(-1),
		lanes:   lanes,
		at:      make([]int, len(lanes)),
		steps:   searchStepsMax + 2*len(lanes),
	}
	found := false
	for _, l := range c.ledgers {
		if devices, ok := l.Acquire(c.spec.Shape); ok {
			found = a.place(0)
			l.Release(c.spec.Shape, devices)
		}
		if found {
			break
		}
	}
	for i, l := range lanes {
		if found {
			l.ledger = a.bundles[a.at[i]]
			c.spec.Pool.MoveDevices(l.devices, a.at[i])
		}
		l.ledger.AcquireOn(l.shape, l.devices)
	}
	return found
}

// assignment is a depth-first search for the bundles of some lanes.
type assignment struct {
	bundles []*resource.Ledger
	lanes   []*Lane
	at      []int // the bundle of each lane
	steps   int   // how many more bundles it may try
}

// place reports whether lane i and all later lanes fit. It leaves the ledgers as it has found them.
func (a *assignment) place(i int) bool {
	if i == len(a.lanes) {
		return true
	}
	shape, first := a.lanes[i].shape, 0
	if i > 0 && a.lanes[i-1].shape == shape {
		first = a.at[i-1] // Equal lanes are interchangeable.
	}
	for b := first; b < len(a.bundles) && a.steps > 0; b++ {
		a.steps--
		devices, ok := a.bundles[b].Acquire(shape)
		if !ok {
			continue
		}
		a.at[i] = b
		found := a.place(i + 1)
		a.bundles[b].Release(shape, devices)
		if found {
			return true
		}
	}
	return false
}
