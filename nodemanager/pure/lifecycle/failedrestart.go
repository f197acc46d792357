package lifecycle

import (
	"fmt"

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
	return t.Spec.Kind == Creation && a != nil && a.state != Dead && !a.onTrial && t.Stopped() == nil &&
		l.cfg.RepeatsRestart != nil && l.cfg.RepeatsRestart(a, e)
}

// restartFailed ends a constructor that has failed with e, and restarts its actor. Each waiting call uses a retry.
func (l *Machine) restartFailed(t *Task, e *mobulav1.ErrorValue) {
	a := t.actor
	l.emitOutcome(Effect{Kind: Drop, Task: t})
	a.restartPause = min(max(2*a.restartPause, restartPauseFirst), restartPauseMax)
	waiting := a.Record.Identity().Unreachable(fmt.Errorf("its restart has failed: %s", e.GetMessage()))
	waiting.Hint = "the actor keeps its state and tries again; remove the cause, replace its code, or kill it"
	l.Routing().Unreached(a, waiting, l.now)
	l.crashed(a, e)
}
