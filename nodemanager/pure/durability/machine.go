// Package durability decides when the checkpoints of an actor are committed, when its calls are answered, and what
// happens to a call that is retried. ADR 67 has the design, and package checkpoints carries the decisions out.
//
// It is pure: it uses no I/O, clock, goroutine or randomness, and does not depend on the order of a map.
//
// One commit is in progress at a time. All that happens meanwhile shares the next commit, which has only the latest
// state. For an actor with the option durable, a commit also has the answers of the calls that have led to its state,
// and these calls are answered when the commit is confirmed. So the control plane always has a state together with
// exactly the calls whose effects are in it.
//
// An attempt whose error is retried must have no effect. Its state is never committed, and the actor restarts.
package durability

import (
	"cmp"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// Compare orders two versions. nil is below all others.
func Compare(a, b *mobulav1.CheckpointVersion) int {
	return cmp.Or(cmp.Compare(a.GetIncarnation(), b.GetIncarnation()), cmp.Compare(a.GetSequence(), b.GetSequence()))
}

// Machine follows the checkpoints of one incarnation. S identifies a state, and its zero value means none. A is the
// outcome of a call.
//
// Invariants:
//   - Each state and each outcome that the machine is given comes back exactly once.
//   - An outcome comes back from Committed only if the commit has a state that includes the call's effect.
//   - After a state was lost, no later outcome comes back from Committed.
type Machine[S comparable, A any] struct {
	durable     bool
	incarnation uint32
	sequence    uint64                      // of the latest version that NextVersion has returned
	recorded    *mobulav1.CheckpointVersion // the version of the control plane's record
	answers     answerTable

	staged     S    // the state that the running call has saved
	savedSame  bool // that call has saved a state that equals the one before it
	waiting    batch[S, A]
	inProgress batch[S, A]
	committing *mobulav1.CheckpointVersion // the version of the commit in progress, or nil

	broken   bool // the actor's memory has an effect that will never be committed
	rejected []A  // the calls whose state was lost
	undone   []A  // the call whose attempt is undone because it is retried
	withheld []A  // the calls that have run on top of such a state
}

// batch is what shares one commit.
type batch[S comparable, A any] struct {
	state   S
	ran     []A
	changed []bool // for each of those calls, whether it has saved a new state
	repeats []A    // the retries that have not run again
}

func (b *batch[S, A]) add(outcome A, changed bool) {
	b.ran, b.changed = append(b.ran, outcome), append(b.changed, changed)
}

// blame returns the calls that fail if the commit fails, and the others. A call that has changed nothing fails only if
// no call has changed anything, because its retry would then fail in the same way.
func (b *batch[S, A]) blame() (rejected, spared []A) {
	anyChanged := slices.Contains(b.changed, true)
	for i, outcome := range b.ran {
		if b.changed[i] || !anyChanged {
			rejected = append(rejected, outcome)
		} else {
			spared = append(spared, outcome)
		}
	}
	return rejected, spared
}

func (b *batch[S, A]) isEmpty() bool {
	var none S
	return b.state == none && len(b.ran)+len(b.repeats) == 0
}

// New returns the machine of an incarnation whose calls do not wait for commits.
func New[S comparable, A any](incarnation uint32) *Machine[S, A] {
	return &Machine[S, A]{incarnation: incarnation}
}

// NewDurable returns the machine of an incarnation whose calls wait for commits. It continues from the control plane's
// record, which is nil if there is none, and which it does not change.
func NewDurable[S comparable, A any](incarnation uint32, record *mobulav1.CheckpointRecord) *Machine[S, A] {
	return &Machine[S, A]{
		durable: true, incarnation: incarnation, recorded: record.GetVersion(), answers: newAnswerTable(record),
	}
}

// NextVersion returns a version that is above all earlier ones of the actor.
func (m *Machine[S, A]) NextVersion() *mobulav1.CheckpointVersion {
	m.sequence++
	return &mobulav1.CheckpointVersion{Incarnation: m.incarnation, Sequence: m.sequence}
}

// Saved records a state that a call has saved, and returns the state that it makes obsolete. With the option durable,
// the state is committed only together with the outcome of that call.
func (m *Machine[S, A]) Saved(state S) (obsolete S) {
	if m.durable {
		obsolete, m.staged = m.staged, state
	} else {
		obsolete, m.waiting.state = m.waiting.state, state
	}
	return obsolete
}

// SavedSame records that the running durable call has saved a state that equals the one before it.
func (m *Machine[S, A]) SavedSame() { m.savedSame = true }

// HasStaged reports whether the running call has saved a state.
func (m *Machine[S, A]) HasStaged() bool {
	var none S
	return m.staged != none
}

// HasUncommitted reports whether a state waits for a commit or is being committed.
func (m *Machine[S, A]) HasUncommitted() bool {
	var none S
	return m.waiting.state != none || m.inProgress.state != none
}

// SavedAgain has the actor's present state committed, for example with new copies. HasUncommitted must be false.
func (m *Machine[S, A]) SavedAgain(state S) { m.waiting.state = state }

// Returned records the outcome of a call that has run, and returns the state that it makes obsolete. answer is nil if
// the call is never retried. It lacks results that cannot be kept.
func (m *Machine[S, A]) Returned(outcome A, origin *mobulav1.CallOrigin, answer *mobulav1.AnsweredCall) (obsolete S) {
	var none S
	state := m.staged
	if m.staged, m.savedSame = none, false; m.broken {
		m.withheld = append(m.withheld, outcome)
		return state
	}
	// If the call has changed nothing, a retry can run again to get its large result.
	if answer != nil && (state != none || len(answer.GetResults()) > 0) {
		m.answers.add(origin, answer)
	}
	if m.waiting.add(outcome, state != none); state != none {
		obsolete, m.waiting.state = m.waiting.state, state
	}
	return obsolete
}

// WillBeRetried records the outcome of a call that has failed with an error that is retried. The attempt is undone,
// unless its state shows that it has changed nothing. It is not enough that the call has saved no state: the error may
// have come before the actor's code has noted the change. The calls before it are still committed.
func (m *Machine[S, A]) WillBeRetried(outcome A) {
	switch {
	case m.broken:
		m.withheld = append(m.withheld, outcome)
	case m.savedSame && !m.HasStaged():
		m.savedSame = false
		m.waiting.add(outcome, false)
	default:
		m.broken, m.undone = true, append(m.undone, outcome)
	}
}

// Broken reports whether the actor will have to restart from its committed state, so that it must get no more calls.
func (m *Machine[S, A]) Broken() bool { return m.broken }

// NotSaved records the outcome of a call whose state could not be saved. The calls before it are still committed.
func (m *Machine[S, A]) NotSaved(outcome A) {
	if m.broken {
		m.withheld = append(m.withheld, outcome)
		return
	}
	m.broken, m.rejected = true, append(m.rejected, outcome)
}

// Recognize says what must happen to an attempt of a call. For Repeat, it also returns the answer.
func (m *Machine[S, A]) Recognize(
	task []byte, origin *mobulav1.CallOrigin, attempt uint32,
) (Verdict, *mobulav1.AnsweredCall) {
	return m.answers.recognize(task, origin, attempt)
}

// Repeated records the outcome of a retry that has not run. It waits for a commit too, because the commit of the first
// attempt may not be confirmed yet.
func (m *Machine[S, A]) Repeated(outcome A) {
	if m.broken {
		m.withheld = append(m.withheld, outcome)
		return
	}
	m.waiting.repeats = append(m.waiting.repeats, outcome)
}

// Due reports whether Begin may be called.
func (m *Machine[S, A]) Due() bool {
	return m.committing == nil && (!m.waiting.isEmpty() || !m.broken && m.answers.wantsCommit())
}

// Idle reports whether nothing waits for a commit.
func (m *Machine[S, A]) Idle() bool { return m.committing == nil && m.waiting.isEmpty() }

// Begin begins a commit. The caller adds the actor's id and the state, if there is one, to the command. The event
// Committed or CommitFailed follows.
func (m *Machine[S, A]) Begin() (*mobulav1.CommitCheckpoint, S) {
	m.inProgress, m.waiting, m.committing = m.waiting, batch[S, A]{}, m.NextVersion()
	c := &mobulav1.CommitCheckpoint{Version: m.committing, Durable: m.durable}
	if m.durable {
		var none S
		c.Previous = m.recorded
		m.answers.takeChanges(c, m.inProgress.state != none)
	}
	return c, m.inProgress.state
}

// Committed ends the commit in progress, and returns its state and the calls that may be answered.
func (m *Machine[S, A]) Committed() (S, []A) {
	b := m.inProgress
	m.recorded, m.committing, m.inProgress = m.committing, nil, batch[S, A]{}
	return b.state, append(b.repeats, b.ran...)
}

// CommitFailed ends the commit in progress, and returns the states that will not be committed. With the option durable,
// the later calls have run on top of the lost state, so they are not committed either.
func (m *Machine[S, A]) CommitFailed() (lost []S) {
	b := m.inProgress
	m.committing, m.inProgress = nil, batch[S, A]{}
	if !m.durable {
		return present(b.state)
	}
	later := m.waiting
	rejected, spared := b.blame()
	m.withheld = slices.Concat(m.withheld, m.rejected, m.undone, b.repeats, spared, later.repeats, later.ran)
	m.broken, m.rejected, m.undone, m.waiting = true, rejected, nil, batch[S, A]{}
	return present(b.state, later.state)
}

// MustRollBack reports whether the actor must restart from its committed state now.
func (m *Machine[S, A]) MustRollBack() bool { return m.broken && m.Idle() }

// RollBack returns the calls that must end before that restart. They have no effect on the committed state. The
// rejected calls fail. The undone calls get their own errors, and are retried.
func (m *Machine[S, A]) RollBack() (rejected, undone []A) {
	rejected, undone, m.rejected, m.undone = m.rejected, m.undone, nil, nil
	return rejected, undone
}

// End ends the incarnation. It returns the state that has waited for the next commit, a state without an outcome, and
// the outcomes that are never answered. A commit in progress still ends with its event, which returns only its state.
func (m *Machine[S, A]) End() (waiting, staged S, unanswered []A) {
	var none S
	waiting, staged = m.waiting.state, m.staged
	unanswered = slices.Concat(m.inProgress.repeats, m.inProgress.ran, m.waiting.repeats, m.waiting.ran, m.rejected,
		m.undone, m.withheld)
	m.staged, m.waiting, m.inProgress = none, batch[S, A]{}, batch[S, A]{state: m.inProgress.state}
	m.rejected, m.undone, m.withheld = nil, nil, nil
	return waiting, staged, unanswered
}

// present returns the states that are not the zero value.
func present[S comparable](states ...S) []S {
	var none S
	return slices.DeleteFunc(states, func(s S) bool { return s == none })
}
