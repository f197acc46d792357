package lifecycle

import "slices"

// A task that must run at most once may wait behind another task in an isolated worker only if the worker uses permits.
// Such a worker keeps two rules for each task that NeedsPermit:
//
//  1. Before it starts the task, it writes all its pending frames. So once the node has read everything that the worker
//     has written, only the oldest task that the worker has can have started. If the worker dies, the other tasks are
//     queued again.
//  2. After that write, it needs a permit that has not expired, or else it asks for one. So if the permit has expired,
//     and the node has then read everything, the worker cannot advance to another task without the node's consent.
//
// The second rule lets the node kill the worker for one task without hitting the next. It needs no answer from the
// worker, which may be stuck in native code. The node grants no time while the worker has an unwanted task, and waits
// for the last permit to expire.

const (
	// permitNs is how long a permit is valid. A kill waits for at most that long, and a busy worker makes one round
	// trip in that time.
	permitNs = 25e6
	// permitRecheckNs is the shortest delay of AwaitPermit.
	permitRecheckNs = 1e6
)

// permits is the state of a worker that uses permits.
type permits struct {
	used bool
	// sent are the tasks that the worker was sent and has not returned, including abandoned ones, oldest first. The
	// order can differ from that of the lane, because a task is sent only when its arguments have been pulled.
	sent       []*Task
	expiry     int64 // when the last permit expires
	awaited    bool  // PermitDue is outstanding
	framesLost bool
}

// UsePermits records that a worker has declared that it uses permits. It has no effect on a shared worker, whose lanes
// die together.
func (x *Executor) UsePermits() {
	if x.isolated {
		x.permits.used = true
		x.worker.UsePermits()
	}
}

// FramesLost records that the executor's session has closed before everything that the executor wrote was read.
func (x *Executor) FramesLost() { x.permits.framesLost = true }

// NeedsPermit reports whether a task that is sent to the executor now needs a permit.
func (x *Executor) NeedsPermit() bool { return len(x.permits.sent) > 0 }

// Sent records that a task has been sent to its worker.
func (t *Task) Sent() {
	if p := &t.executor.permits; p.cover(t) {
		p.sent = append(p.sent, t)
	}
}

// cover reports whether the rules of permits apply to a task.
func (p *permits) cover(t *Task) bool {
	return p.used && t.Spec.Retries == 0 && t.Spec.Kind == Function
}

// first returns the only task that can have started, as far as the worker's frames have been read. It is nil if the
// worker has none.
func (p *permits) first() *Task {
	if len(p.sent) == 0 {
		return nil
	}
	return p.sent[0]
}

// forget removes a task that the worker has finished or given back.
func (p *permits) forget(t *Task) {
	switch i := slices.Index(p.sent, t); {
	case i == 0:
		p.sent[0], p.sent = nil, p.sent[1:]
	case i > 0:
		p.sent = slices.Delete(p.sent, i, i+1)
	}
}

// markUnstarted marks the tasks that a dead worker cannot have started, so that they are queued again.
func (p *permits) markUnstarted() {
	for i, t := range p.sent {
		if i > 0 && !p.framesLost && t.phase != done {
			t.MarkUnsent()
		}
	}
	p.sent = nil
}

// unwanted reports whether a worker must be killed if it runs the task. That holds if the task was stopped by force, or
// was abandoned.
func (t *Task) unwanted() bool { return t.forced() || t.phase == done }

// Permit answers a worker that wants to start its oldest task, and returns for how many nanoseconds it may start
// further tasks. If ok is false, the worker is being killed and must get no answer.
func (l *Machine) Permit(x *Executor, now int64) (validNs int64, ok bool) {
	l.now = now
	p := &x.permits
	if t := p.first(); t != nil && t.unwanted() {
		l.killBeforeNextTask(x)
	}
	if x.exiting || slices.ContainsFunc(p.sent, (*Task).unwanted) {
		return 0, !x.exiting
	}
	p.expiry = now + permitNs
	return permitNs, true
}

// PermitDue answers the effect AwaitPermit. allRead says that every frame that the worker had written by now has been
// handled.
func (l *Machine) PermitDue(x *Executor, allRead bool, now int64) {
	l.now, x.permits.awaited = now, false
	l.killUnwanted(x, allRead)
}

// killUnwanted kills a worker if it is certain that the kill can hit only an unwanted task. While that is uncertain, it
// emits AwaitPermit.
func (l *Machine) killUnwanted(x *Executor, allRead bool) {
	p := &x.permits
	switch {
	case x.disconnected || !slices.ContainsFunc(p.sent, (*Task).unwanted):
		// the node manager stops a disconnected worker anyway
	case len(p.sent) == 1 || allRead && l.now >= p.expiry:
		if p.first().unwanted() { // otherwise Permit decides when the unwanted task has its turn
			l.killBeforeNextTask(x)
		}
	case !p.awaited && !x.exiting:
		p.awaited = true
		l.emit(Effect{Kind: AwaitPermit, Executor: x, Delay: max(p.expiry-l.now, permitRecheckNs)})
	}
}

// killBeforeNextTask kills a worker that cannot start any task but its oldest. The other tasks are queued again when it
// has exited.
func (l *Machine) killBeforeNextTask(x *Executor) {
	if !x.exiting {
		x.exiting = true
		l.killFor(x.permits.first(), x)
	}
}
