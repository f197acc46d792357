package lifecycle

import mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"

// NameClaim is the answer to a new actor's claim on a name.
type NameClaim struct {
	// Error is the reason why the actor cannot be created under the name. It is nil if the actor can be created, or if
	// the actor that has the name is to be used instead.
	Error *mobulav1.ErrorValue
	// Taken means that another actor has the name. Holder is that actor, or nil if it is dead or about to die.
	Taken  bool
	Holder *Actor
}

// NameDecided records the answer to an actor's claim on its name. It returns false if the name is about to become free;
// the node manager must then claim it again.
func (l *Machine) NameDecided(a *Actor, c NameClaim, now int64) (decided bool) {
	l.now = now
	t := a.creation
	switch {
	case t.phase == done: // cancelled, or its job has finished
		return true
	case c.Taken && c.Holder == nil:
		return false
	}
	a.nameDecided = true
	switch {
	case c.Error != nil:
		l.fail(t, t.stoppedError(c.Error))
	case c.Taken:
		l.emit(Effect{Kind: Alias, Actor: a, Holder: c.Holder})
	default:
		l.Schedule(t, now)
	}
	return true
}

// NameTimedOut fails the creation of an actor whose claim on its name was not answered in time.
func (l *Machine) NameTimedOut(a *Actor, e *mobulav1.ErrorValue, now int64) {
	l.now = now
	if t := a.creation; t.phase != done && a.state == Creating && !a.nameDecided {
		l.fail(t, t.stoppedError(e))
	}
}
