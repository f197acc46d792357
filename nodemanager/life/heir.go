package life

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// Suspend says that the node of a foreign actor is lost, and that this one may take the actor over. Its calls wait for Inherit or Unclaimed.
func (l *Life) Suspend(a *Actor, now int64) {
	l.now = now
	if a.state != Alive {
		return
	}
	a.on.actors = without(a.on.actors, a)
	a.state, a.on = Restarting, nil
	flying := a.flying
	a.flying = nil
	for _, t := range flying {
		l.leave(t)
		l.extend(t).begun = true
		if stopped := t.Stopped(); stopped != nil {
			l.fail(t, stopped)
			continue
		}
		a.front.push(t)
		a.waiting++
	}
}

// Inherit gives the calls of a suspended actor to its next incarnation, which has none yet. Those that the lost node had run again if they have retries: their
// own, or those of its class.
func (l *Life) Inherit(a, next *Actor, retries int32, cause *mobulav1.ErrorValue, now int64) {
	l.now = now
	a.state, a.death = Dead, cause
	next.calls, a.calls = a.calls, calls{}
	for _, q := range append([]*queue{&next.front}, next.queues...) {
		for _, t := range q.tasks[q.head:] {
			if t != nil && t.phase != done {
				if t.actor = next; t.Spec.Inherit {
					t.retries = retries
				}
			}
		}
	}
	for !next.front.empty() {
		next.waiting--
		if t := next.front.take(next.front.head); t.phase != done {
			next.flying = append(next.flying, t)
		}
	}
	if next.state == Dead {
		l.failCalls(next)
		return
	}
	l.interruptCalls(next, cause)
	l.pump(next)
}

// Unclaimed says that nobody takes a suspended actor over.
func (l *Life) Unclaimed(a *Actor, cause *mobulav1.ErrorValue, now int64) {
	l.End(a, a.diedOf(cause), false, now)
}
