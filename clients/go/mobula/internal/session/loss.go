package session

import "sync/atomic"

// Loss says whether an attempt of a task has lost against another attempt. Such an attempt stops, but the clean-up on
// its way out must not cancel what it has submitted: other work may hold those refs, and a call may be changing its
// actor. A nil *Loss never happens.
type Loss struct {
	happened atomic.Bool // set before the attempt's context is cancelled
	complete atomic.Bool // set afterwards
}

// Record records the loss, and calls stop, which cancels the attempt's context.
func (l *Loss) Record(stop func()) {
	l.happened.Store(true)
	stop()
	l.complete.Store(true)
}

// Happened reports whether the attempt has lost.
func (l *Loss) Happened() bool { return l != nil && l.happened.Load() }

// ForNewWork returns the loss that spares work which begins now. It is nil if the attempt has already been stopped. The
// work then has a detached context, which may live as long as the process, and cancelling it has the usual effect.
func (l *Loss) ForNewWork() *Loss {
	if l.complete.Load() {
		return nil
	}
	return l
}
