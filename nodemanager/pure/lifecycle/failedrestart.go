package lifecycle

import (
	"cmp"
	"fmt"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// A constructor that fails normally ends its actor. That would delete the state of an actor with durable calls,
// although the cause may pass or new code may remove it. So such a restart is repeated like one that has crashed,
// after a pause.

// The pause doubles from the first value up to the second, in nanoseconds.
const restartPauseFirst, restartPauseMax = 250e6, 30e9

// repeatsRestart reports whether a failure of a task only ends an incarnation of its actor.
func (l *Machine) repeatsRestart(t *Task, e *mobulav1.ErrorValue) bool {
	a := t.actor
	return t.Spec.Kind == Creation && a != nil && a.state != Dead && !a.onTrial &&
		l.cfg.RepeatsRestart != nil && l.cfg.RepeatsRestart(a, e)
}

// restartFailed ends a constructor that has failed with e, and restarts its actor. Each waiting call uses a retry.
func (l *Machine) restartFailed(t *Task, e *mobulav1.ErrorValue) {
	l.emitOutcome(Effect{Kind: Drop, Task: t})
	e = cmp.Or(e, &mobulav1.ErrorValue{
		Message: "an argument of its constructor has failed", Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
	})
	l.pauseRestarts(t.actor, e)
	l.crashed(t.actor, e)
}

// pauseRestarts lengthens the pause before an actor's next restart, and tells its waiting calls why.
func (l *Machine) pauseRestarts(a *Actor, e *mobulav1.ErrorValue) {
	a.restartPause = min(max(2*a.restartPause, restartPauseFirst), restartPauseMax)
	if a.state != Alive {
		waiting := a.Record.Identity().KeepsState(fmt.Errorf("its restart has failed: %s", e.GetMessage()))
		l.Routing().Unreached(a, waiting, l.now)
	}
}

// chargePeers returns the waiting calls of peers as interrupted by e, if they have retries. Only a caller's node counts
// those, and a call that is merely refused with its incarnation would come back for ever.
func (l *Machine) chargePeers(a *Actor, e *mobulav1.ErrorValue) {
	for _, t := range slices.Collect(a.Calls()) { // A paused call leaves its list when it is returned.
		if t.executor == nil && l.cfg.FromPeer(t) && t.HasRetries() {
			l.Routing().returnCall(t, mobulav1.CallReturn_CALL_RETURN_INTERRUPTED, e)
		}
	}
	a.dropDone()
}

// RestartFails reports whether the latest restart of the actor has failed, and will be repeated.
func (a *Actor) RestartFails() bool { return a.restartPause > 0 }

// StopIncarnation ends the incarnation of an actor that cannot go on because of cause, and restarts the actor as after
// a failed restart. An incarnation on another node is left to that node.
func (l *Machine) StopIncarnation(a *Actor, cause *mobulav1.ErrorValue, now int64) {
	l.now = now
	t := a.CreationTask()
	switch x := cmp.Or(a.executor, t.executor); {
	case a.state == Dead, x != nil && x.remote:
	case x == nil: // The constructor may be in a queue that no longer gets workers.
		l.Stop(t, cause, false, now)
	case t.phase == unsent: // The constructor waits for its checkpoint, so there is nothing to kill.
		l.Unsendable(t, cause, now)
	default:
		l.pauseRestarts(a, cause)
		l.KillActor(a, cause, true, now)
	}
}
