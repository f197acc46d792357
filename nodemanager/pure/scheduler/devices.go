package scheduler

import (
	"slices"

	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
)

// slot is where a lane can be opened.
type slot struct {
	worker  *Worker
	ledger  *resource.Ledger
	devices resource.Devices
}

// binding is the devices with which a worker was started, and the class and ledger for which they were chosen.
type binding struct {
	class   *Class
	ledger  *resource.Ledger
	devices resource.Devices
}

// Devices returns the devices of the worker's process, and the class for which it was started. Both are nil for a
// worker without devices.
func (w *Worker) Devices() (resource.Devices, *Class) { return w.bound.devices, w.bound.class }

// claims chooses devices. A starting worker holds no resources, but it claims its devices, so that other workers are
// started with other devices. A claim ends when the start has succeeded or failed.
type claims struct {
	starting []*Worker // at most MaxStarting
}

func (cl *claims) remove(w *Worker) {
	cl.starting = slices.DeleteFunc(cl.starting, func(o *Worker) bool { return o == w })
}

// on returns the claimed devices of a ledger.
func (cl *claims) on(l *resource.Ledger) (claimed resource.Devices) {
	for _, w := range cl.starting {
		if w.bound.ledger == l {
			claimed = append(claimed, w.bound.devices...)
		}
	}
	return claimed
}

// count returns how many workers are starting for a class.
func (cl *claims) count(c *Class) (n int) {
	for _, w := range cl.starting {
		if w.bound.class == c {
			n++
		}
	}
	return n
}

// next returns unclaimed devices for one more lane of a class, and whether there are any.
func (cl *claims) next(c *Class) (binding, bool) {
	for _, l := range c.ledgers {
		if !c.fitsIn(l) {
			continue
		}
		if devices, ok := l.Choose(c.spec.Shape, cl.on(l)); ok {
			return binding{class: c, ledger: l, devices: devices}, true
		}
	}
	return binding{}, false
}

// idleSlot returns an idle worker whose devices are as good for a class as those that a new worker would get. The slot
// is zero if there is no such worker.
func (cl *claims) idleSlot(c *Class) slot {
	if len(c.group.idle) == 0 {
		return slot{}
	}
	for _, l := range c.ledgers {
		if !c.fitsIn(l) {
			continue
		}
		claimed := cl.on(l)
		best, ok := l.Choose(c.spec.Shape, claimed)
		if !ok {
			continue
		}
		for _, w := range slices.Backward(c.group.idle) {
			if first := w.bound.class; first != c && (first.spec.Actor || c.spec.Actor) {
				continue // The caller may show an actor the other devices of its placement group too.
			}
			if devices, ok := l.Substitute(best, w.bound.devices, claimed); ok {
				return slot{w, l, devices}
			}
		}
	}
	return slot{}
}

// worker returns a worker that can take one more lane of the class, or nil.
func (c *Class) worker() *Worker {
	if c.group.devices {
		return c.claims.idleSlot(c).worker
	}
	return c.group.pick()
}

// starting returns how many of the starting workers can serve the class.
func (c *Class) starting() int {
	if c.group.devices {
		return c.claims.count(c)
	}
	return c.group.starting
}

// slot returns where the next lane of a runnable class is opened.
func (c *Class) slot() slot {
	switch {
	case !c.spec.Shape.HasDevices():
		return slot{worker: c.group.pick(), ledger: c.fitting()}
	case c.group.devices:
		return c.claims.idleSlot(c)
	}
	// A placement group needs no process. It takes claimed devices if it must, because its node was chosen by what is
	// free.
	b, ok := c.claims.next(c)
	if !ok {
		b.ledger = c.fitting()
		b.devices, _ = b.ledger.Choose(c.spec.Shape, nil)
	}
	return slot{c.group.pick(), b.ledger, b.devices}
}

// startsInTurn reports whether a class with devices may use its turn to start a worker. Otherwise classes that have
// workers would always take the free resources first. The last start that the limits allow is left to the round in
// which all classes start workers.
func (c *Class) startsInTurn(s *Scheduler, now int64) bool {
	spare := min(1, len(s.claims.starting))
	return now >= c.group.retryAt && s.starting+spare < s.cfg.MaxStarting &&
		s.workers-s.blockedWorkers+1 < s.cfg.MaxWorkers &&
		!c.group.atStartLimit(s) && s.fits(c) && !s.reserve.forbids(s.ledger, c) &&
		c.needsStart(s.cfg.MaxZeroResourceLanes)
}

// serveClaim gives a worker that has just become ready to the class for which it was started, if that class can still
// use it.
func (w *Worker) serveClaim(s *Scheduler, now int64) {
	b := w.bound
	if c := b.class; c != nil && c.queue.n > 0 && s.fits(c) && !s.reserve.forbids(s.ledger, c) &&
		b.ledger.Fits(c.spec.Shape) && b.ledger.HasFree(b.devices) {
		s.openLane(c, slot{w, b.ledger, b.devices}, now)
	}
}
