package scheduler

import (
	"math"

	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
)

// reservationMax bounds how long a reservation may stay active at a time.
const reservationMax = minute // limits.md: reservation

// reservation keeps a class with a large shape from being starved by classes with small shapes. There is at most one
// reservation at a time.
//
// A class is passed over when it does not fit and a competing class without a better claim is served. If it still waits
// after ReserveAfterNs, the resources that it lacks are reserved for it. No other task that needs them starts until the
// class fits or the time is over. The other classes then get a turn, and the next reservation lasts twice as long, up
// to reservationMax. The class therefore runs eventually even if the other tasks are long, and the other classes are
// unrestricted at least half of the time.
//
// A reservation never delays a class with a higher priority. If such a class is passed over itself, it takes over the
// reservation.
//
// A reservation is active only while running, unblocked tasks hold the missing resources. Such tasks either finish or
// block, and if they block the reservation is reconsidered. A reservation therefore cannot deadlock with nested tasks.
type reservation struct {
	class    *Class
	active   bool
	duration int64 // how long it stays active, in nanoseconds
	due      int64 // when it next becomes active or inactive
	released bool  // an active reservation has ended, so dispatch must run for the other classes
}

// satisfied ends the reservation of a class that was served or has nothing queued.
func (r *reservation) satisfied(c *Class) {
	if r.class == c {
		*r = reservation{released: r.released || r.active}
	}
}

// dispatchIfReleased offers the reserved resources to other classes after a reservation has ended.
func (s *Scheduler) dispatchIfReleased(now int64) {
	if s.reserve.released {
		s.dispatch(now)
	}
}

// forbids reports whether a class must not start a task because it needs resources that are reserved for another class.
func (r *reservation) forbids(ledger *resource.Ledger, c *Class) bool {
	return r.active && r.class != c && c.spec.Pool == nil && !c.outranks(r.class) && competes(ledger, r.class, c)
}

// hasTurn reports whether the reserved class can start now, and no class with a higher priority can. The shares of the
// jobs do not count. Otherwise another job could take the collected resources again and again, and no other class would
// ever get a reservation.
func (r *reservation) hasTurn(s *Scheduler) bool {
	if !r.active || !s.runnable(r.class) {
		return false
	}
	for j := s.ring.first; j != nil; j = j.ringLinks.next {
		for c := j.ring.first; c != nil && j.mayOutrank(r.class); c = c.ringLinks.next {
			if c.outranks(r.class) && s.runnable(c) {
				return false
			}
		}
	}
	return true
}

// competes reports whether c needs a resource that d lacks.
func competes(ledger *resource.Ledger, d, c *Class) bool {
	shape := d.spec.Shape
	for i := range shape.Len() {
		column, amount := shape.At(i)
		if c.spec.Shape.Need(column) > 0 && (ledger.Free(column) < amount || ledger.FreeDevices(column) != nil) {
			return true
		}
	}
	return false
}

// notePassedOver is called when c is served. If that passes over another class, it prepares a reservation for that
// class.
func (s *Scheduler) notePassedOver(c *Class, now int64) {
	if s.active == 0 || s.active == 1 && c.queue.n > 0 || s.cfg.ReserveAfterNs < 0 || c.spec.Pool != nil {
		return
	}
	r := &s.reserve
	for j := s.ring.first; j != nil; j = j.ringLinks.next {
		if j.priority == c.job.priority && j.share > c.job.share || r.class != nil && !j.mayOutrank(r.class) {
			continue
		}
		for d := j.ring.first; d != nil; d = d.ringLinks.next {
			if r.class != nil && !d.outranks(r.class) || !c.passesOver(s, d) {
				continue
			}
			if r.class == nil || s.fitsAfterTasks(d) {
				*r = reservation{
					class:    d,
					duration: s.cfg.ReserveAfterNs,
					due:      now + s.cfg.ReserveAfterNs,
					released: r.released || r.active,
				}
				s.wakeAt(r.due)
			}
		}
	}
}

// passesOver reports whether c takes resources that d lacks, although c has no higher priority and d needs another
// shape.
func (c *Class) passesOver(s *Scheduler, d *Class) bool {
	return d.spec.Shape != c.spec.Shape && d.spec.Pool == nil && !c.outranks(d) && !s.fits(d) &&
		competes(s.ledger, d, c)
}

// updateReservation activates or deactivates the reservation, according to the time and to who holds the resources.
func (s *Scheduler) updateReservation(now int64) {
	r := &s.reserve
	if r.class == nil {
		return
	}
	switch {
	case r.active && !s.fitsAfterTasks(r.class):
		r.active, r.due = false, now+r.duration
	case r.active && now >= r.due:
		r.active = false
		r.duration = min(2*r.duration, reservationMax)
		r.due = now + r.duration
	case !r.active && now >= r.due:
		r.active, r.due = s.fitsAfterTasks(r.class), now+r.duration
	}
	s.wakeAt(r.due)
}

// fitsAfterTasks reports whether a class would fit once all running, unblocked tasks have finished.
func (s *Scheduler) fitsAfterTasks(c *Class) bool {
	shape := c.spec.Shape
	for i := range shape.Len() {
		column, amount := shape.At(i)
		free := int64(math.MinInt64 / 2)
		for _, ledger := range c.ledgers {
			if c.mayUse(ledger) {
				free = max(free, ledger.Free(column))
			}
		}
		for _, j := range s.jobs {
			for _, o := range j.ordered {
				if !o.spec.Actor && o.spec.Pool == c.spec.Pool {
					free += int64(o.running) * o.spec.Shape.Need(column)
				}
			}
		}
		if free < amount {
			return false
		}
	}
	return true
}
