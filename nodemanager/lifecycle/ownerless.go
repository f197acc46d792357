package lifecycle

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// Suspend records that the node of a remote actor is lost and that this node may become the actor's owner. The actor's calls wait for
// TransferCalls or Unclaimed.
func (l *Machine) Suspend(a *Actor, now int64) {
	l.now = now
	if a.state != Alive {
		return
	}
	a.executor.actors = without(a.executor.actors, a)
	a.state, a.executor = Restarting, nil
	inFlight := a.inFlight
	a.inFlight = nil
	for _, t := range inFlight {
		l.unassign(t)
		l.extra(t).begun = true
		if stopped := t.Stopped(); stopped != nil {
			l.fail(t, stopped)
			continue
		}
		a.front.push(t)
		a.waiting++
	}
}

// TransferCalls moves the calls of the suspended actor a to its next incarnation, which has no calls yet. Calls that the lost node had
// are retried if they have retries left. A call with Spec.InheritRetries gets the given number of retries.
func (l *Machine) TransferCalls(a, next *Actor, retries int32, cause *mobulav1.ErrorValue, now int64) {
	l.now = now
	a.state, a.death = Dead, cause
	next.calls, a.calls = a.calls, calls{}
	for _, q := range next.allQueues() {
		for _, t := range q.tasks[q.head:] {
			if t != nil && t.phase != done {
				if t.actor = next; t.Spec.InheritRetries {
					t.retries = retries
				}
			}
		}
	}
	for !next.front.empty() {
		next.waiting--
		if t := next.front.take(next.front.head); t.phase != done {
			next.inFlight = append(next.inFlight, t)
		}
	}
	if next.state == Dead {
		l.failCalls(next)
		return
	}
	l.interruptCalls(next, cause)
	l.sendCalls(next)
}

// RerouteCalls moves the calls of the remote actor a, whose peer is lost, to this node's own record of the same actor. Each call is queued
// after those that its caller has there. Calls that the peer had are retried if they have retries left. The actor must not be dead.
func (l *Machine) RerouteCalls(a, own *Actor, callerOf func(*Task) Caller, cause *mobulav1.ErrorValue, now int64) {
	l.now = now
	inherit := func(t *Task) {
		if t.Spec.InheritRetries {
			t.retries = own.class.CallRetries
		}
	}
	for _, t := range a.inFlight {
		inherit(t)
	}
	l.interruptCalls(a, cause)
	for _, q := range a.allQueues() {
		for _, t := range q.tasks[q.head:] {
			if t == nil || t.phase == done {
				continue
			}
			if t.actor = own; !t.HasRun() {
				inherit(t)
			}
			if own.waiting++; t.reconstructs() {
				own.queueReconstruction(t)
			} else {
				own.of(callerOf(t)).push(t)
			}
		}
	}
	a.calls = calls{}
	l.sendCalls(own)
}

// MoveCall queues a call that a peer has just returned at this node's own record of the actor. execution says whether an earlier incarnation
// may have run the call.
func (l *Machine) MoveCall(t *Task, own *Actor, caller Caller, execution mobulav1.Execution, now int64) {
	remote := t.actor
	if execution != mobulav1.Execution_EXECUTION_NOT_EXECUTED {
		l.extra(t).begun = true
	}
	l.Call(own, caller, t, now)
	l.sendCalls(remote)
}

// Unclaimed records that no node takes over a suspended actor. The actor dies permanently.
func (l *Machine) Unclaimed(a *Actor, cause *mobulav1.ErrorValue, now int64) {
	l.TerminateActor(a, a.diedOf(cause), false, now)
}
