package lifecycle

import (
	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// A call that crashes its actor does so again in each retry, and so may a constructor. The restarts then back off.

const (
	// crashesWithoutPause is how many crashes in a row are followed by a restart at once.
	crashesWithoutPause = 4
	// The pause after further crashes doubles from the first value up to the second, in nanoseconds.
	crashPauseFirst, crashPauseMax int64 = 100e6, 5e9
	// steadyAfter is how long an incarnation must live for its crash not to count as repeated, in nanoseconds.
	steadyAfter = 10e9
)

// crashes follows the deaths of an actor's processes.
type crashes struct {
	lastEnd   *mobulav1.ErrorValue // why the previous incarnation has ended
	startedAt int64                // when the current incarnation has started
	suspect   uint64               // identifies the call that ran during the latest crash; 0 if there was none
	inRow     uint32
	served    bool // a call has returned in the current incarnation
}

// LastEnd returns why the actor's previous incarnation has ended, or nil if this node does not know of one.
func (c *crashes) LastEnd() *mobulav1.ErrorValue { return c.lastEnd }

// PausesBeforeRestart reports whether the constructor of the next incarnation waits for the end of its pause.
func (a *Actor) PausesBeforeRestart() bool {
	t := a.restartTask
	return t != nil && t.missing > 0 && t.Sched.State() == scheduler.Idle && t.executor == nil
}

// note counts a crash, and returns the pause before the restart. A crash is repeated if it comes soon after the start,
// and either no call has returned since, or the same call was running as in the previous crash.
func (c *crashes) note(suspect uint64, started bool, now int64) (pause int64) {
	if started && (now-c.startedAt > steadyAfter || c.served && (suspect == 0 || suspect != c.suspect)) {
		c.inRow = 0
	}
	c.suspect, c.inRow = suspect, min(c.inRow+1, crashesWithoutPause+16)
	if c.inRow <= crashesWithoutPause {
		return 0
	}
	return min(crashPauseFirst<<(c.inRow-crashesWithoutPause-1), crashPauseMax)
}

// processDied handles the death of the process x, which has hosted an actor or has run its constructor.
func (l *Machine) processDied(a *Actor, x *Executor, cause *mobulav1.ErrorValue) {
	if a.killedStart.executor == x { // The node has killed it.
		l.crashed(a, cause)
		return
	}
	described, suspect := proto.CloneOf(cause), uint64(0)
	switch {
	case a.state != Alive:
		described.Message += ", while it ran the constructor"
	case len(a.inFlight) > 0 && a.inFlight[0].phase == sent:
		t := a.inFlight[0]
		if described.Message += ", while it ran " + t.Spec.Name; a.class.Capacity > 1 && len(a.inFlight) > 1 {
			described.Message += " and other calls"
		}
		if l.cfg.Seed != nil {
			suspect = l.cfg.Seed(t)
		}
	}
	l.endIncarnation(a, cause, described, a.note(suspect, a.state == Alive, l.now))
}
