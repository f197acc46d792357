package lifecycle

import (
	"iter"
	"slices"
	"sort"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// Window is the most calls of one actor that its executor has at a time, unless the actor's Capacity is larger. Further
// calls stay queued on the node, where they can be cancelled or moved.
const Window = 1024 // limits.md: callWindow

// GroupedWindow replaces Window for an actor with concurrency groups. If the calls of one group fill the window, the
// other groups wait too.
const GroupedWindow = 16 * Window // limits.md: groupedCallWindow

// Caller identifies a sequence of calls that keep their order. Session is the session that has submitted them to this
// node. Origin tells apart the processes whose calls a remote node forwards in one session.
type Caller struct{ Origin, Session uint32 }

// calls holds the pending calls of an actor. Each caller has one queue, in which its calls wait in order until their
// arguments are ready.
type calls struct {
	reconstructions queue    // sorted by Extra.LineageOrder; they are sent before all others
	front           queue    // calls to retry, in their original order; they are sent before the callers' queues
	queues          []*queue // one per caller, in the order of the callers' first calls
	byCaller        map[Caller]*queue
	waiting         int     // number of calls in all queues
	inFlight        []*Task // calls at the executor, oldest first
	paused          []*Task // calls that wait for their retry, in the order of their failures
	next            int     // position of the round robin in queues
	route           uint32  // the incarnation that the calls at a remote executor name
	// How many calls of inFlight a remote executor has returned; they stay there to keep their order.
	returned int
	outdated bool // the remote executor refuses the route, so no call is sent
	pruneAt  int  // the number of queues at which the empty ones are deleted
	undo
}

// allQueues returns the queues in the order of their priority.
func (c *calls) allQueues() []*queue {
	return append([]*queue{&c.reconstructions, &c.front}, c.queues...)
}

// Waiting returns the number of queued and paused calls.
func (c *calls) Waiting() int { return c.waiting + len(c.paused) }

// InFlight returns the calls that the executor has, oldest first. Only the first Class.Capacity of them may have
// started.
func (c *calls) InFlight() []*Task { return c.inFlight }

// Calls yields all unfinished calls, and those of each caller in order.
func (c *calls) Calls() iter.Seq[*Task] {
	return func(yield func(*Task) bool) {
		for _, q := range append([]*queue{{tasks: c.inFlight}, {tasks: c.paused}}, c.allQueues()...) {
			for _, t := range q.tasks[q.head:] {
				if t != nil && t.phase != done && !yield(t) {
					return
				}
			}
		}
	}
}

// HasQueued reports whether calls of a caller, or retried calls of any caller, wait to be sent.
func (c *calls) HasQueued(caller Caller) bool {
	q := c.byCaller[caller]
	return q != nil && !q.empty() || !c.front.empty() || !c.reconstructions.empty()
}

// Capacity returns how many calls the actor may run at the same time.
func (a *Actor) Capacity() int { return a.class.Capacity }

// Running returns the calls that may have started.
func (a *Actor) Running() []*Task { return a.inFlight[:min(len(a.inFlight), a.class.Capacity)] }

// FirstWaiting returns a call at the head of a queue, or nil. It prefers the calls that are retried.
func (c *calls) FirstWaiting() *Task {
	for _, q := range c.allQueues() {
		// The queue may begin with many calls that were stopped.
		for _, t := range q.tasks[q.head:min(len(q.tasks), q.head+Window)] {
			if t != nil && t.phase != done {
				return t
			}
		}
	}
	return nil
}

// queue holds the waiting calls of one caller, in order. A call that is taken out of order leaves a nil entry.
type queue struct {
	caller Caller
	tasks  []*Task
	head   int
}

func (q *queue) empty() bool { return q.head == len(q.tasks) }

func (q *queue) push(t *Task) {
	if q.head > 64 && q.head*2 > len(q.tasks) {
		n := copy(q.tasks, q.tasks[q.head:])
		clear(q.tasks[n:])
		q.tasks, q.head = q.tasks[:n], 0
	}
	q.tasks = append(q.tasks, t)
}

// ready returns the index of the call that may run next, or -1. That is the first call if its arguments are ready. With
// outOfOrder it is the first of the calls whose arguments are ready.
func (q *queue) ready(outOfOrder bool) int {
	for i := q.head; i < len(q.tasks); i++ {
		t := q.tasks[i]
		if t != nil && (t.missing == 0 || t.phase == done || t.ArgFailed) {
			return i
		}
		if t != nil && !outOfOrder {
			break
		}
	}
	return -1
}

// take removes and returns the call at an index.
func (q *queue) take(at int) *Task {
	t := q.tasks[at]
	q.tasks[at] = nil
	for q.head < len(q.tasks) && q.tasks[q.head] == nil {
		q.head++
	}
	if q.empty() {
		q.tasks, q.head = q.tasks[:0], 0
	}
	return t
}

func (c *calls) of(caller Caller) *queue {
	q := c.byCaller[caller]
	if q == nil {
		if c.byCaller == nil {
			c.byCaller = make(map[Caller]*queue)
		}
		if len(c.queues) >= max(c.pruneAt, queuesKept) {
			c.prune()
		}
		q = &queue{caller: caller}
		c.byCaller[caller] = q
		c.queues = append(c.queues, q)
	}
	return q
}

// queuesKept is how many queues an actor may have before the empty ones are deleted.
const queuesKept = 64

// prune deletes the empty queues. That is necessary because nobody reports the exit of a caller on another node.
func (c *calls) prune() {
	c.queues = slices.DeleteFunc(c.queues, func(q *queue) bool {
		if q.empty() {
			delete(c.byCaller, q.caller)
		}
		return q.empty()
	})
	c.pruneAt = 2 * len(c.queues)
}

// CallerGone deletes the queue of a caller that has disconnected, if the queue is empty.
func (c *calls) CallerGone(caller Caller) {
	q := c.byCaller[caller]
	if q == nil || !q.empty() {
		return
	}
	delete(c.byCaller, caller)
	c.queues = slices.DeleteFunc(c.queues, func(o *queue) bool { return o == q })
}

// Call queues a call and reports whether the actor accepted it. A call that is not accepted has failed.
func (l *Machine) Call(a *Actor, caller Caller, t *Task, now int64) bool {
	return l.queueCall(a, caller, t, t.retriesAt(a), now)
}

// queueCall is Call with the number of retries that the call has on this node.
func (l *Machine) queueCall(a *Actor, caller Caller, t *Task, retries int32, now int64) bool {
	l.now = now
	if a.state == Dead {
		l.fail(t, a.DeathError(mobulav1.Execution_EXECUTION_NOT_EXECUTED))
		return false
	}
	if a.class.Limited && a.Waiting()+len(a.inFlight) >= int(a.class.PendingMax) {
		l.fail(t, a.pendingLimitError())
		return false
	}
	if a.state != Alive && !a.HasCalls() {
		l.restartFirst(a)
	}
	t.actor, t.retries = a, retries
	a.of(caller).push(t)
	a.waiting++
	if t.missing == 0 {
		t.Ready = now
	}
	l.sendCalls(a)
	return true
}

// ResubmitCalls queues calls again whose results were lost. They had finished before all queued calls, so they are sent
// first if their arguments are ready. Each call needs its Extra.LineageOrder and SetRetries. The actor must not be
// dead.
func (l *Machine) ResubmitCalls(a *Actor, again []*Task, now int64) {
	l.now = now
	for _, t := range again {
		t.actor = a
		if t.missing == 0 {
			t.Ready = now
		}
		a.queueReconstruction(t)
	}
	a.waiting += len(again)
	l.sendCalls(a)
}

// reconstructs reports whether a call came from ResubmitCalls.
func (t *Task) reconstructs() bool { return t.Extra != nil && t.Extra.LineageOrder != 0 }

// queueReconstruction queues a reconstruction. Results can be lost in any order, but a call of a serial actor needs
// only calls that finished before it. So in a sorted queue, no call waits behind a call that needs its result.
func (a *Actor) queueReconstruction(t *Task) {
	q := &a.reconstructions
	q.push(t)
	if a.outOfOrder(q) {
		return
	}
	tasks := q.tasks[q.head:]
	at := sort.Search(len(tasks)-1, func(i int) bool {
		return tasks[i] != nil && tasks[i].Extra.LineageOrder > t.Extra.LineageOrder
	})
	copy(tasks[at+1:], tasks[at:])
	tasks[at] = t
}

// outOfOrder reports whether the calls in a queue may pass those that wait for arguments. The reconstructions of a
// concurrent actor must be able to, because a call may have finished before the stream that gave it an argument.
func (a *Actor) outOfOrder(q *queue) bool {
	return a.class.OutOfOrder || q == &a.reconstructions && a.class.Capacity > 1
}

// requeueReconstructions queues the reconstructions among calls that must be sent again, and returns the other calls.
func (a *Actor) requeueReconstructions(again []*Task) []*Task {
	for _, t := range again {
		if t.reconstructs() {
			a.queueReconstruction(t)
		}
	}
	return slices.DeleteFunc(again, (*Task).reconstructs)
}

// postponeCall returns a call that its executor has not received to the front of its caller's queue, together with that
// caller's later calls.
func (l *Machine) postponeCall(t *Task, callerOf func(*Task) Caller) {
	a, caller := t.actor, callerOf(t)
	var back []*Task
	a.inFlight = slices.DeleteFunc(a.inFlight, func(other *Task) bool {
		if other != t && (len(back) == 0 || other.Run != 0 || callerOf(other) != caller) {
			return false
		}
		l.takeBack(other)
		back = append(back, other)
		return true
	})
	a.waiting += len(back)
	back = a.requeueReconstructions(back)
	a.front = queue{tasks: slices.DeleteFunc(a.front.tasks[a.front.head:], func(other *Task) bool {
		if other == nil || other.phase == done || callerOf(other) != caller {
			return false
		}
		back = append(back, other)
		return true
	})}
	for !a.front.empty() && a.front.tasks[a.front.head] == nil {
		a.front.head++
	}
	q := a.of(caller)
	q.tasks, q.head = append(back, q.tasks[q.head:]...), 0
	l.sendCalls(a)
}

// RedirectCalls moves the calls of actor a to another actor that turned out to have its name, and returns them. It
// marks a as dead.
func (l *Machine) RedirectCalls(a, to *Actor, death *mobulav1.ErrorValue, now int64) []*Task {
	l.now = now
	a.state, a.death = Dead, death
	var moved []*Task
	for _, q := range a.queues {
		moved = append(moved, q.moveTo(to)...)
	}
	a.calls = calls{}
	l.sendCalls(to)
	l.detachedActorDied(a)
	return moved
}

func (q *queue) moveTo(a *Actor) []*Task {
	moved, to := []*Task(nil), a.of(q.caller)
	for _, t := range q.tasks[q.head:] {
		if t != nil && t.phase != done {
			t.actor = a
			to.push(t)
			a.waiting++
			moved = append(moved, t)
		}
	}
	return moved
}

// sendCalls sends the calls that may run to the actor's executor. It keeps each caller's order and serves the callers
// round-robin.
func (l *Machine) sendCalls(a *Actor) {
	if a.outdated && !l.Routing().renewRoute(a) {
		return
	}
	if a.state != Alive || a.callsHeld || a.executor.disconnected ||
		a.executor.onlyCallsLeft && (a.Movable() || a.Remote()) {
		return
	}
	window := max(Window, a.class.Capacity)
	if a.class.Grouped {
		window = max(window, GroupedWindow)
	}
	for progress := true; progress && a.waiting > 0 && !a.isFull(window); {
		progress = l.sendFromQueue(a, &a.reconstructions, window) || l.sendFromQueue(a, &a.front, window)
		if progress {
			continue // These queues do not take turns with the callers, whose later calls would overtake them.
		}
		for range a.queues {
			if a.isFull(window) {
				return
			}
			a.next = (a.next + 1) % len(a.queues)
			if l.sendFromQueue(a, a.queues[a.next], window) {
				progress = true
			}
		}
	}
}

// callsPerTurn is the most calls of one caller that are sent before the next caller's turn.
const callsPerTurn = 64

// sendFromQueue sends the ready calls of one queue until the executor has window calls. It reports whether it took any
// call from the queue.
func (l *Machine) sendFromQueue(a *Actor, q *queue, window int) bool {
	progress := false
	for range callsPerTurn {
		at := q.ready(a.outOfOrder(q))
		if at < 0 || a.isFull(window) {
			return progress
		}
		progress = true
		t := q.take(at)
		a.waiting--
		switch {
		case t.phase == done: // stopped while it was queued
		case t.ArgFailed:
			l.fail(t, nil)
		default:
			a.inFlight = append(a.inFlight, t)
			t.executor, t.phase = a.executor, sent
			a.executor.tasks++
			if a.class.Durable {
				a.noteDurableCall(t)
			}
			l.emit(Effect{Kind: Send, Task: t, Actor: a, Executor: a.executor})
		}
	}
	return progress
}

// updateActorCPU releases the actor's CPUs while all of its running calls are blocked, and reacquires them otherwise.
func (l *Machine) updateActorCPU(a *Actor) {
	if a.state != Alive || a.lane == nil {
		return
	}
	if a.blocked > 0 && a.blocked >= len(a.Running()) {
		l.sched.ActorBlocked(a.lane, l.now)
	} else {
		l.sched.ActorUnblocked(a.lane)
	}
}

// failCalls fails every call of a dead actor.
func (l *Machine) failCalls(a *Actor) {
	c := a.calls
	a.calls = calls{}
	for _, t := range c.inFlight {
		if t.phase == done { // stopped after a remote executor had returned it
			continue
		}
		execution := mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED
		if t.executor == nil && t.Extra.interruption == nil || l.unassign(t) {
			execution = mobulav1.Execution_EXECUTION_NOT_EXECUTED
		}
		l.fail(t, a.DeathError(execution))
	}
	for _, q := range append([]*queue{{tasks: c.paused}}, c.allQueues()...) {
		for _, t := range q.tasks[q.head:] {
			if t != nil && t.phase != done {
				l.fail(t, a.DeathError(mobulav1.Execution_EXECUTION_NOT_EXECUTED))
			}
		}
	}
}

// without removes v from a list. It is fastest when v is the first element, which is the usual case.
func without[T comparable](list []T, v T) []T {
	if len(list) > 0 && list[0] == v {
		var none T
		list[0] = none
		return list[1:]
	}
	return slices.DeleteFunc(list, func(x T) bool { return x == v })
}
