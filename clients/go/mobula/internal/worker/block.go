package worker

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/core"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/session"
)

// A blocked call releases its CPU, because nested gets would otherwise deadlock. A get whose context names its call is
// counted in that call. Any other get is anonymous, and is counted in Worker.anonymousGets. For each anonymous get,
// some running call is a substitute: it releases its CPU in place of the call that is really blocked. If the substitute
// finishes or blocks, another call takes over, so the number of released CPUs equals the number of blocked calls. The
// node still considers the lane of the really blocked call busy, and revokes the calls queued there after its
// RevokeAfterNs.

// calls is a list of calls. A running call is in Worker.busy or in Worker.substitutes. A blocked call is in no list.
type calls struct {
	first, last *call
	n           int
}

// move removes a call from its list and appends it to another. If to is nil, the call is then in no list.
func (c *call) move(to *calls) {
	if from := c.in; from != nil {
		if c.prev != nil {
			c.prev.next = c.next
		} else {
			from.first = c.next
		}
		if c.next != nil {
			c.next.prev = c.prev
		} else {
			from.last = c.prev
		}
		from.n--
	}
	c.in, c.prev, c.next = to, nil, nil
	if to == nil {
		return
	}
	if c.prev = to.last; c.prev != nil {
		c.prev.next = c
	} else {
		to.first = c
	}
	to.last = c
	to.n++
}

// began counts a call as running. It needs mu.
func (w *Worker) began(c *call) {
	c.runs = true
	if c.blocks == 0 {
		c.move(&w.busy)
		w.balance()
	}
}

// ended stops counting a call as running. It needs mu.
func (w *Worker) ended(c *call) {
	c.runs = false
	c.move(nil)
	w.balance()
}

// balance keeps one substitute for each anonymous get, if enough calls are running. It needs mu.
func (w *Worker) balance() {
	for w.substitutes.n < w.anonymousGets && w.busy.first != nil {
		c := w.busy.first
		c.move(&w.substitutes)
		w.releaseCPU(c, nil)
	}
	for w.substitutes.n > w.anonymousGets {
		c := w.substitutes.last
		c.move(&w.busy)
		w.reacquireCPU(c)
	}
}

// releaseCPU tells the node that a call is blocked, and returns the calls queued behind it. If asked is set and that
// object is ready, the node does not release the CPU. It needs mu, so that the frames keep their order. A send error is
// ignored, because a closed session also stops the wait.
func (w *Worker) releaseCPU(c *call, asked *mobulav1.Awaited, awaited ...*mobulav1.Awaited) {
	c.asked = asked != nil
	m := mobulav1.Blocked{Handle: c.handle, Asked: asked, Awaited: awaited}
	if c.lane.limit == 1 && c.task.Actor.IsZero() {
		m.Returned = w.takeQueue(c.lane)
	}
	_ = w.rt.Session.Send(mobulav1.FrameKind_FRAME_KIND_BLOCKED, &m)
}

// reacquireCPU tells the node that a call continues. It needs mu, as releaseCPU does.
func (w *Worker) reacquireCPU(c *call) {
	_ = w.rt.Session.Send(mobulav1.FrameKind_FRAME_KIND_UNBLOCKED, &mobulav1.Unblocked{Handle: c.handle})
	w.rt.Session.Kick()
}

// blocker releases the CPU of one call while the call is blocked. Several goroutines of a call may block at the same
// time, and the CPU stays released while at least one does. Goroutines that outlive their call have no CPU to release.
type blocker struct {
	w *Worker
	c *call
}

// Block implements session.Blocker.
func (b *blocker) Block(on *session.Awaited) {
	w, c := b.w, b.c
	w.mu.Lock()
	defer w.mu.Unlock()
	w.await(&c.awaits, on)
	c.blocks++
	switch {
	case !c.runs:
	case c.blocks == 1:
		c.move(nil)
		w.releaseCPU(c, on.Frame(session.AskedMax)) // a substitute has said this before, and repeating it is correct
		w.balance()
	case c.asked:
		w.releaseCPU(c, nil) // the object that the first goroutine asked for may be ready
	}
}

// Unblock implements session.Blocker.
func (b *blocker) Unblock(on *session.Awaited) {
	w, c := b.w, b.c
	w.mu.Lock()
	defer w.mu.Unlock()
	c.awaits.remove(on)
	if c.blocks--; c.blocks > 0 || !c.runs {
		return
	}
	if w.substitutes.n < w.anonymousGets {
		c.move(&w.substitutes)
		if c.asked {
			w.releaseCPU(c, nil)
			w.rt.Session.Kick()
		}
		return
	}
	c.move(&w.busy)
	w.reacquireCPU(c)
}

// Blocker implements core.Worker. It returns the blocker for gets whose context names no task.
func (w *Worker) Blocker() session.Blocker { return (*anonymousBlocker)(w) }

// anonymousBlocker is the blocker of gets whose context names no task.
type anonymousBlocker Worker

// Block implements session.Blocker.
func (b *anonymousBlocker) Block(on *session.Awaited) {
	w := (*Worker)(b)
	w.mu.Lock()
	w.await(&w.anonymousWaits, on)
	w.anonymousGets++
	w.balance()
	warn := !w.warned && w.substitutes.n > 0
	w.warned = w.warned || warn
	var name string
	if warn {
		name = w.substitutes.last.tmpl.frame.GetName()
	}
	w.mu.Unlock()
	if warn {
		core.Warn("a get blocks with a context that names no task, so the worker releases the CPU of " + name +
			". Pass on the context that the function was given.")
	}
}

// Unblock implements session.Blocker.
func (b *anonymousBlocker) Unblock(on *session.Awaited) {
	w := (*Worker)(b)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.anonymousWaits.remove(on)
	w.anonymousGets--
	w.balance()
}
