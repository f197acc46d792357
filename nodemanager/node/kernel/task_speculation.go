package kernel

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// Speculation is the state of a task record that is one of several attempts which may run at the same time.
//
// On the owner's node, each of the two attempts has a record with the task's id. Exactly one of them has the results.
type Speculation struct {
	// Reason says why the task's latest extra attempt was started.
	Reason mobulav1.SpeculationReason
	// Started is how many extra attempts of the task have started.
	Started int
	// Begun is when this extra attempt was started, on the node's clock. It is 0 for a first attempt.
	Begun int64
	// MustCommit is set for a forwarded task whose results nobody may read before its owner has accepted them.
	MustCommit bool
	// OnlyIfIdle is set for a forwarded task that must not wait for resources.
	OnlyIfIdle bool

	other      *Task // the attempt that runs beside this one
	committed  bool  // the owner of a forwarded task has accepted its results
	resultless bool  // another attempt gives the task's results
}

// Speculation returns a copy of that state. It does not allocate.
func (t *Task) Speculation() Speculation {
	if t.Extra == nil {
		return Speculation{}
	}
	return t.Extend().speculation
}

// OtherAttempt returns the record of the attempt that runs beside this one, or nil.
func (t *Task) OtherAttempt() *Task {
	if t.Extra == nil {
		return nil
	}
	return t.Extend().speculation.other
}

// Resultless reports whether another attempt gives the task's results. Such a record resolves nothing, and is neither
// listed nor counted as a task.
func (t *Task) Resultless() bool { return t.Extra != nil && t.Extend().speculation.resultless }

// HasLost reports whether this attempt was given up in favour of another one.
func (t *Task) HasLost() bool { return t.Resultless() && t.OtherAttempt() == nil }

// MustCommit reports whether the owner of a forwarded task must accept its results before anybody reads them.
func (t *Task) MustCommit() bool { return t.Extra != nil && t.Extend().speculation.MustCommit }

// Committed reports whether the owner has accepted those results.
func (t *Task) Committed() bool { return t.Extra != nil && t.Extend().speculation.committed }

// NoteCommitted records that it has.
func (t *Task) NoteCommitted() { t.Extend().speculation.committed = true }

// IsExtraAttempt reports whether the record was started beside an earlier attempt, on this node or by its owner.
func (t *Task) IsExtraAttempt() bool {
	if t.Extra == nil {
		return false
	}
	s := &t.Extend().speculation
	return s.Begun != 0 || s.MustCommit && s.Reason != mobulav1.SpeculationReason_SPECULATION_REASON_UNSPECIFIED
}

// WithResults returns the one of two attempts that has the results, or the task itself.
func (t *Task) WithResults() *Task {
	if other := t.OtherAttempt(); other != nil && t.Resultless() {
		return other
	}
	return t
}

// NoteForwardedAttempt records what the Submit of a peer says about other attempts.
func (t *Task) NoteForwardedAttempt(m *mobulav1.Submit) {
	x := t.Extend()
	x.speculation = Speculation{Reason: m.GetSpeculation(), MustCommit: true, OnlyIfIdle: m.GetOnlyIfIdle()}
}

// BeginBeside makes a new record the extra attempt of a task. It refers to the same objects, but does not have them.
func (t *Task) BeginBeside(first *Task, reason mobulav1.SpeculationReason, now int64) {
	x, earlier := t.Extend(), &first.Extend().speculation
	for o := range first.Results {
		t.Adopt(o.ID.Index(), o)
	}
	earlier.other, earlier.Reason = t, reason
	earlier.Started++
	x.speculation = Speculation{Reason: reason, Started: earlier.Started, Begun: now, other: first, resultless: true}
}

// ContinueAlone separates two attempts, and gives the results to t.
func (t *Task) ContinueAlone() {
	kept := &t.Extend().speculation
	dropped := &kept.other.Extend().speculation
	kept.other, kept.resultless, dropped.other, dropped.resultless = nil, false, nil, true
	for o := range t.Results {
		o.Producer = t
	}
}

// UncountExtraAttempt gives a task the extra attempt back that a peer has declined.
func (t *Task) UncountExtraAttempt() {
	s := &t.Extend().speculation
	if s.Started--; s.Started == 0 && s.Begun == 0 {
		s.Reason = mobulav1.SpeculationReason_SPECULATION_REASON_UNSPECIFIED
	}
}

// GiveUpResults makes a forwarded task resultless, after its results have been answered.
func (t *Task) GiveUpResults() { t.Extend().speculation.resultless = true }
