package lifecycle

import (
	"math"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// A call goes straight from its caller's node to the actor's node, and names the incarnation that the caller knows.
// Only the caller's node retries it. When an incarnation ends, the actor's node returns the calls that it has from
// peers, and refuses all later calls that name that incarnation. The caller's node stops sending at the first such
// call. Once it has every call back, it sends them again in their order.

// Routing is the part of a Machine that takes the events of calls and retries between nodes.
type Routing struct{ m *Machine }

// Routing returns that part.
func (l *Machine) Routing() Routing { return Routing{l} }

// InitRemote initializes a record through which this node calls an actor of another node. It has no route until the
// event Routed.
func (a *Actor) InitRemote(record ActorRecord) {
	a.Record, a.class, a.state, a.incarnation = record, &Class{Capacity: Window, remote: true}, Restarting, 1
}

// Remote reports whether another node decides about the actor's restarts and death.
func (a *Actor) Remote() bool { return a.class.remote }

// Route returns the incarnation that the calls to a remote executor must name.
func (a *Actor) Route() uint32 { return a.route }

// HasCalls reports whether the actor has unfinished calls.
func (a *Actor) HasCalls() bool { return a.Waiting()+len(a.inFlight) > 0 }

// Routed records that the remote node x takes the calls of a suspended actor. callRetries is the actor's
// Class.CallRetries. A call that was interrupted uses a retry, or fails with the result of interrupted.
func (r Routing) Routed(
	a *Actor, x *Executor, incarnation uint32, callRetries int32, interrupted Interruption, now int64,
) {
	r.m.now = now
	a.inherit(callRetries)
	r.requeueReturned(a, interrupted)
	a.state, a.executor, a.incarnation, a.route = Alive, x, incarnation, incarnation
	x.actors = append(x.actors, a)
	r.m.sendCalls(a)
}

// Interruption returns the error of a call without retries that was interrupted by cause.
type Interruption func(cause *mobulav1.ErrorValue) *mobulav1.ErrorValue

// inherit gives the calls of a remote actor their retries, which are unknown until its first route.
func (a *Actor) inherit(callRetries int32) {
	if a.class.CallRetries == callRetries {
		return
	}
	a.class.CallRetries = callRetries
	for t := range a.Calls() {
		if t.Spec.InheritRetries && t.Stopped() == nil && !t.reconstructs() {
			t.retries = callRetries
		}
	}
}

// Suspend takes the route of a remote actor away. The calls that its executor still has were interrupted by cause. All
// calls then wait for Routed, MoveCalls, Unreached or TerminateActor.
func (r Routing) Suspend(a *Actor, cause *mobulav1.ErrorValue, now int64) {
	r.m.now = now
	if a.state != Alive {
		return
	}
	r.takeBackCalls(a, cause)
	a.executor.actors = without(a.executor.actors, a)
	a.state, a.executor, a.outdated = Restarting, nil, false
}

// CallReturned records that a remote executor has returned a call because its route is outdated. interruption is nil if
// the call has not started.
func (r Routing) CallReturned(t *Task, interruption *mobulav1.ErrorValue, now int64) {
	r.m.now = now
	a := t.actor
	r.m.takeBack(t)
	r.noteReturned(t, interruption)
	a.outdated = true
	r.m.sendCalls(a)
}

// takeBackCalls takes all calls from an executor that has died or cannot be reached.
func (r Routing) takeBackCalls(a *Actor, cause *mobulav1.ErrorValue) {
	for _, t := range a.inFlight {
		if t.executor == nil {
			continue
		}
		inBacklog := t.executor.remote && t.Run == 0
		drained := t.executor.draining && cause.GetKind() == mobulav1.ErrorKind_ERROR_KIND_NODE_LOST
		if r.m.unassign(t) || inBacklog {
			r.noteReturned(t, nil)
			continue
		}
		if drained {
			t.grantRetry()
		}
		r.noteReturned(t, cause)
	}
}

// noteReturned notes that a call of inFlight has left its executor without an outcome.
func (r Routing) noteReturned(t *Task, interruption *mobulav1.ErrorValue) {
	t.actor.returned++
	x := r.m.extra(t)
	x.interruption, x.begun = interruption, x.begun || interruption != nil
	switch stopped := t.Stopped(); {
	case stopped == nil:
	case interruption == nil:
		r.m.fail(t, t.stoppedError(stopped))
	case t.actor.Remote():
		r.m.fail(t, stopped)
	}
}

// renewRoute is called while the route of an actor is outdated, and reports whether calls can be sent again.
func (r Routing) renewRoute(a *Actor) bool {
	if a.returned < len(a.inFlight) {
		return false
	}
	if a.Remote() || a.route == a.incarnation { // An owner has been told of a restart before it gets any call back.
		r.m.emit(Effect{Kind: Reroute, Actor: a})
		return false
	}
	r.requeueReturned(a, a.Record.Identity().Restarting)
	a.route = a.incarnation
	return true
}

// NeedsRoute reports whether the effect Reroute still applies.
func (a *Actor) NeedsRoute() bool { return a.outdated && a.returned == len(a.inFlight) }

// requeueReturned puts the calls of inFlight, all of which have left their executor, at the front of the queue. An
// interrupted call uses a retry, or fails. The calls of peers go back to their nodes instead.
func (r Routing) requeueReturned(a *Actor, interrupted Interruption) {
	returned := a.inFlight
	a.inFlight, a.returned, a.outdated = nil, 0, false
	var again []*Task
	for _, t := range returned {
		switch cause := t.Extra.interruption; {
		case t.phase == done:
		case cause != nil && !t.mayRetry():
			r.m.fail(t, interrupted(cause))
		case cause != nil && r.m.cfg.FromPeer(t):
			r.returnCall(t, mobulav1.CallReturn_CALL_RETURN_INTERRUPTED, cause)
		case cause != nil:
			if t.retries > 0 {
				t.retries--
			}
			r.m.nextAttempt(t, cause)
			fallthrough
		default:
			again = append(again, t)
		}
		t.Extra.interruption = nil
	}
	a.waiting += len(again)
	a.front = queue{tasks: append(a.requeueReconstructions(again), a.front.tasks[a.front.head:]...)}
}

// MoveCalls moves all calls of an actor, whose executor has none of them, to other records of the same actor. to
// returns the record for a call, which must not be dead. Each call is queued after those that its caller has there.
func (r Routing) MoveCalls(
	a *Actor, to func(*Task) *Actor, callerOf func(*Task) Caller, interrupted Interruption, now int64,
) {
	r.m.now = now
	var targets []*Actor
	next := make(map[*Task]*Actor)
	for t := range a.Calls() {
		b := to(t)
		if next[t] = b; !slices.Contains(targets, b) {
			targets = append(targets, b)
		}
		if a.Remote() {
			a.inherit(b.class.CallRetries)
		} else {
			b.inherit(a.class.CallRetries)
		}
	}
	r.requeueReturned(a, interrupted)
	for t := range a.Calls() {
		b := next[t]
		switch t.actor = b; {
		case t.PausedUntil() != 0:
			b.paused = append(b.paused, t)
		case t.reconstructs():
			b.queueReconstruction(t)
			b.waiting++
		default:
			b.of(callerOf(t)).push(t)
			b.waiting++
		}
	}
	a.calls = calls{route: a.route}
	for _, b := range targets {
		r.m.restartFirst(b)
		r.m.sendCalls(b)
	}
}

// Unreached records that the node of a suspended actor has been unreachable for too long. Each waiting call uses a
// retry, or fails with e.
func (r Routing) Unreached(a *Actor, e *mobulav1.ErrorValue, now int64) {
	r.m.now = now
	charged := make(map[*Task]bool)
	for _, t := range a.inFlight {
		charged[t] = t.Extra.interruption != nil
	}
	r.requeueReturned(a, func(*mobulav1.ErrorValue) *mobulav1.ErrorValue { return e })
	r.m.chargePeers(a, e)
	for t := range a.Calls() {
		if t.retries > 0 && !charged[t] {
			t.retries--
		} else if t.retries == 0 && !charged[t] && t.PausedUntil() == 0 {
			r.m.fail(t, e)
		}
	}
	a.dropDone()
}

// dropDone removes the calls that have finished from the queues.
func (c *calls) dropDone() {
	c.waiting = 0
	for _, q := range c.allQueues() {
		q.tasks, q.head = slices.DeleteFunc(q.tasks[q.head:], func(t *Task) bool {
			return t == nil || t.phase == done
		}), 0
		c.waiting += len(q.tasks)
	}
}

// RemoteActorReleased records that no caller on this node uses a remote actor's record any more. The record must have
// no calls.
func (r Routing) RemoteActorReleased(a *Actor) {
	if a.state == Alive {
		a.executor.actors = without(a.executor.actors, a)
	}
	a.state, a.executor, a.outdated = Dead, nil, false
}

// TakesPeerCalls reports whether the actor runs on this node, or may still start here.
func (a *Actor) TakesPeerCalls() bool {
	return !a.Remote() && a.state != Dead && !a.hostUnknown && !a.AwaitsConnection() && !a.onTrial &&
		(a.executor == nil || !a.executor.remote)
}

// PeerCall is Call for a call from a remote node. a may be nil. The call is refused unless the actor takes such calls
// in the incarnation that m names. earlier is an attempt of the same call that the actor's executor still has, or nil.
func (r Routing) PeerCall(a *Actor, caller Caller, t, earlier *Task, m *mobulav1.Submit, now int64) bool {
	r.m.now = now
	if a == nil || !a.TakesPeerCalls() || a.incarnation != m.GetIncarnation() {
		r.refuse(t)
		return false
	}
	t.SetAttempt(m.GetCallAttempt())
	retries := int32(0)
	if m.GetCallerRetries() {
		retries = 1 // It is never used, because the call is returned instead.
	}
	if earlier == nil {
		return r.m.queueCall(a, caller, t, retries, now)
	}
	// The retry waits outside its caller's queue, because the earlier attempt may need a later call of that caller.
	t.actor, t.retries, a.paused = a, retries, append(a.paused, t)
	r.m.extra(t).pause.until = afterEarlierAttempt
	r.m.extra(earlier).laterAttempts = append(r.m.extra(earlier).laterAttempts, t)
	return true
}

// afterEarlierAttempt is the end of the pause of a call that waits for its earlier attempt.
const afterEarlierAttempt = math.MaxInt64

// AwaitsEarlierAttempt reports whether a peer's call waits until an earlier attempt of it has ended.
func (t *Task) AwaitsEarlierAttempt() bool { return t.PausedUntil() == afterEarlierAttempt }

// queueLaterAttempts queues the retries that have waited for a call that has just ended. The event that ends a call
// also sends the next calls.
func (t *Task) queueLaterAttempts(now int64) {
	for _, later := range t.Extra.laterAttempts {
		if a := t.actor; later.AwaitsEarlierAttempt() && a.state != Dead {
			later.unpause()
			later.Ready = now
			a.front.push(later)
			a.waiting++
		}
	}
	t.Extra.laterAttempts = nil
}

// HasRetries reports whether a failed attempt would be followed by another.
func (t *Task) HasRetries() bool { return t.retries != 0 }

// RefuseQueued returns the queued calls for which chosen is true to the remote nodes that have sent them.
func (r Routing) RefuseQueued(a *Actor, chosen func(*Task) bool, now int64) {
	r.m.now = now
	refused := false
	for _, t := range slices.Collect(a.Calls()) { // A paused call leaves its list when it is refused.
		if t.executor == nil && chosen(t) {
			r.refuse(t)
			refused = true
		}
	}
	if refused {
		a.dropDone()
	}
}

// refuse returns a peer's call that has not started. The error is what the readers on this node see if the peer is
// gone.
func (r Routing) refuse(t *Task) {
	r.returnCall(t, mobulav1.CallReturn_CALL_RETURN_REFUSED, &mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_ACTOR_UNAVAILABLE, Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
		Message: t.Spec.Name + " was not started, because its caller's node has lost the route to the actor",
	})
}

// returnCall ends this node's part in a peer's call. The Fail effect then has no outcome, but the reason e for the
// peer.
func (r Routing) returnCall(t *Task, why mobulav1.CallReturn, e *mobulav1.ErrorValue) {
	r.m.extra(t).returned = why
	r.m.fail(t, e)
}

// Returned says why a peer's call that has failed goes back to that peer. It is zero if the failure is the call's
// outcome.
func (t *Task) Returned() mobulav1.CallReturn {
	if t.Extra == nil {
		return mobulav1.CallReturn_CALL_RETURN_UNSPECIFIED
	}
	return t.Extra.returned
}
