package durability

import (
	"bytes"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

const (
	// AnswerBytesMax is the size of the largest results that are kept for a retry.
	AnswerBytesMax = 16 << 10 // limits.md: durableAnswer
	// callersMax is how many processes have a record. The process that has been silent longest is forgotten first.
	callersMax = 1024 // limits.md: durableCallers
	// tableBytesMax limits the answers of all callers.
	tableBytesMax = 512 << 10 // limits.md: durableAnswers
	// answerFraming is the most that the encoding of a list adds to each answer.
	answerFraming = 4
)

// Verdict says what must happen to an attempt of a call.
type Verdict uint8

const (
	// Run means that no earlier attempt has an effect on the state.
	Run Verdict = iota + 1
	// Repeat means that an earlier attempt has run, so the call gets that attempt's answer.
	Repeat
	// Forgotten means that an earlier attempt may have run. The call must fail, because it could take effect twice.
	Forgotten
)

// answerTable has the answers that the callers of an actor may not have received. A caller says up to which time it
// has its answers, so the table normally has only the calls that are in flight.
//
// Answers are committed only together with a state. Until then their calls have changed nothing, and neither has any
// later call, so a retry after a restart can simply run again.
//
// Invariant: if a call was added and is not in the table, it was submitted before the bound of its caller, or before
// the bound of the table if the caller has no record, or its caller is gone. Each time is compared with itself, so no
// clock has to be right.
type answerTable struct {
	byID            map[uint64]*caller
	callers         []*caller // the caller with the latest call is last
	forgottenBefore int64     // the bound for the callers without a record
	bytes           int
	deleted         []uint64 // the recorded callers that were forgotten since takeChanges
	shrunk          bool     // some caller is worthACommit
}

// caller has the answers of one process.
type caller struct {
	id              uint64
	forgottenBefore int64
	calls           []*mobulav1.AnsweredCall
	place           *mobulav1.CallerPlace // nil if its node is too old to say

	changed       bool // since a commit has had all of it
	recorded      bool // a commit has had this caller
	recordedCalls int  // how many of the first calls a commit has had
	obsoleteBytes int  // the size of the answers that only the record still has

	silence int  // the sweeps since its latest call
	gone    bool // its node has said that it retries no more calls
}

func cost(answer *mobulav1.AnsweredCall) int { return answer.SizeVT() + answerFraming }

func newAnswerTable(record *mobulav1.CheckpointRecord) answerTable {
	t := answerTable{byID: make(map[uint64]*caller), forgottenBefore: record.GetForgottenBeforeUnixNs()}
	for _, r := range record.GetCallers() {
		c := &caller{
			id: r.GetCaller(), forgottenBefore: r.GetForgottenBeforeUnixNs(), calls: slices.Clone(r.GetCalls()),
			place: r.GetPlace(), recorded: true, recordedCalls: len(r.GetCalls()),
		}
		t.byID[c.id], t.callers = c, append(t.callers, c)
		for _, answer := range c.calls {
			t.bytes += cost(answer)
		}
	}
	return t
}

func (t *answerTable) recognize(
	task []byte, origin *mobulav1.CallOrigin, attempt uint32,
) (Verdict, *mobulav1.AnsweredCall) {
	if attempt <= 1 {
		return Run, nil
	}
	bound, submitted := t.forgottenBefore, origin.GetSubmittedUnixNs()
	if c := t.byID[origin.GetCaller()]; c != nil {
		bound = c.forgottenBefore
		for _, answer := range c.calls {
			if answer.GetSubmittedUnixNs() == submitted && bytes.Equal(answer.GetTaskId(), task) {
				return Repeat, answer
			}
		}
	}
	if origin == nil || submitted < bound {
		return Forgotten, nil
	}
	return Run, nil
}

// add forgets the answers that a caller has received, and adds another one.
func (t *answerTable) add(origin *mobulav1.CallOrigin, answer *mobulav1.AnsweredCall) {
	c := t.touch(origin.GetCaller())
	c.place = origin.GetPlace()
	t.forgetBefore(c, origin.GetAnsweredBeforeUnixNs())
	c.calls, t.bytes = append(c.calls, answer), t.bytes+cost(answer)
	for len(t.callers) > callersMax || t.bytes > tableBytesMax && len(t.callers) > 1 {
		t.evict(t.callers[0])
		t.callers = t.callers[1:]
	}
	for t.bytes > tableBytesMax {
		t.forgetOldest(c)
	}
}

// touch returns the record of a caller, which it moves to the end of the list.
func (t *answerTable) touch(id uint64) *caller {
	c := t.byID[id]
	switch {
	case c == nil:
		c = &caller{id: id, forgottenBefore: t.forgottenBefore}
		t.byID[id], t.callers = c, append(t.callers, c)
	case t.callers[len(t.callers)-1] != c:
		at := slices.Index(t.callers, c)
		t.callers = append(slices.Delete(t.callers, at, at+1), c)
	}
	c.changed, c.silence, c.gone = true, 0, false
	return c
}

// forgetBefore forgets the first answers of a caller, up to a call that was not submitted before a time.
func (t *answerTable) forgetBefore(c *caller, before int64) {
	for len(c.calls) > 0 && c.calls[0].GetSubmittedUnixNs() < before {
		t.forgetOldest(c)
	}
}

// forgetOldest forgets the first answer of a caller.
func (t *answerTable) forgetOldest(c *caller) {
	size := cost(c.calls[0])
	c.forgottenBefore = max(c.forgottenBefore, c.calls[0].GetSubmittedUnixNs()+1)
	t.bytes, c.calls[0] = t.bytes-size, nil
	if c.calls, c.changed = c.calls[1:], true; c.recordedCalls > 0 {
		c.recordedCalls, c.obsoleteBytes = c.recordedCalls-1, c.obsoleteBytes+size
	}
}

// evict forgets a caller that may still retry calls. It must then be removed from the list.
func (t *answerTable) evict(c *caller) {
	t.remove(c)
	t.forgottenBefore = max(t.forgottenBefore, c.forgottenBefore)
}

// remove forgets a caller, and leaves the bound of the other callers as it is. It must then be removed from the list.
func (t *answerTable) remove(c *caller) {
	for len(c.calls) > 0 {
		t.forgetOldest(c)
	}
	if delete(t.byID, c.id); c.recorded {
		t.deleted = append(t.deleted, c.id)
	}
}

// wantsCommit reports whether the record has enough that nobody needs to justify a commit.
func (t *answerTable) wantsCommit() bool { return t.shrunk || len(t.deleted) > 0 }

// takeChanges adds to a command what has changed since the last call. Unless the command has a state, it only deletes.
func (t *answerTable) takeChanges(m *mobulav1.CommitCheckpoint, withState bool) {
	if withState || t.shrunk {
		for _, c := range t.callers {
			if withState && c.changed {
				c.changed, c.recorded, c.recordedCalls = false, true, len(c.calls)
			} else if !c.worthACommit() {
				continue
			}
			c.obsoleteBytes = 0
			m.Callers = append(m.Callers, &mobulav1.CallerRecord{
				Caller: c.id, ForgottenBeforeUnixNs: c.forgottenBefore, Place: c.place,
				Calls: slices.Clone(c.calls[:c.recordedCalls]),
			})
		}
	}
	m.ForgottenCallers, m.ForgottenBeforeUnixNs, t.deleted, t.shrunk = t.deleted, t.forgottenBefore, nil, false
}
