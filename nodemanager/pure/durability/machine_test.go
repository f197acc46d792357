package durability

import (
	"encoding/binary"
	"slices"
	"testing"

	"pgregory.net/rapid"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// model is an actor whose state is the list of its calls, together with its control plane and its callers.
type model struct {
	machine     *Machine[*[]int, int]
	incarnation uint32
	memory      []int // the state in the worker
	record      *mobulav1.CheckpointRecord
	committed   []int // the state in the record

	command *mobulav1.CommitCheckpoint // the commit in progress, or nil
	state   *[]int                     // its state

	attempts []uint32 // by call
	open     []int    // the calls that have no outcome and are not at the actor
	atActor  []int
	answered []int
	rejected []int
}

func taskOf(call int) []byte { return binary.BigEndian.AppendUint64(nil, uint64(call)) }

// originOf returns the origin of a call. There are three callers, and a call's number is its time.
func (m *model) originOf(call int) *mobulav1.CallOrigin {
	o := &mobulav1.CallOrigin{Caller: uint64(call % 3), SubmittedUnixNs: int64(call), AnsweredBeforeUnixNs: int64(call)}
	for _, other := range slices.Concat(m.open, m.atActor) {
		if other%3 == call%3 {
			o.AnsweredBeforeUnixNs = min(o.GetAnsweredBeforeUnixNs(), int64(other))
		}
	}
	return o
}

func (m *model) send(t *rapid.T) {
	if len(m.open) == 0 || rapid.Bool().Draw(t, "new") {
		m.open, m.attempts = append(m.open, len(m.attempts)), append(m.attempts, 0)
	}
	call := m.open[0]
	m.open, m.atActor = m.open[1:], append(m.atActor, call)
	m.attempts[call]++
	origin := m.originOf(call)
	switch verdict, _ := m.machine.Recognize(taskOf(call), origin, m.attempts[call]); verdict {
	case Forgotten:
		t.Fatalf("call %d is forgotten within the limits", call)
	case Repeat:
		m.machine.Repeated(call)
	case Run:
		if slices.Contains(m.memory, call) {
			t.Fatalf("call %d runs again in %v", call, m.memory)
		}
		if m.memory = append(m.memory, call); rapid.IntRange(0, 9).Draw(t, "fails") == 0 {
			m.machine.NotSaved(call)
			return
		}
		m.machine.Saved(new(slices.Clone(m.memory)))
		m.machine.Returned(call, origin, &mobulav1.AnsweredCall{TaskId: taskOf(call), SubmittedUnixNs: int64(call)})
	}
}

// apply does what the control plane does with the commit in progress.
func (m *model) apply(t *rapid.T) {
	if Compare(m.command.GetPrevious(), m.record.GetVersion()) != 0 ||
		Compare(m.command.GetVersion(), m.record.GetVersion()) <= 0 {
		t.Fatalf("%v does not follow %v", m.command, m.record.GetVersion())
	}
	if m.record = applied(m.record, m.command); m.state != nil {
		m.committed = *m.state
	}
}

func applied(old *mobulav1.CheckpointRecord, c *mobulav1.CommitCheckpoint) *mobulav1.CheckpointRecord {
	kept := slices.DeleteFunc(slices.Clone(old.GetCallers()), func(r *mobulav1.CallerRecord) bool {
		return slices.Contains(c.GetForgottenCallers(), r.GetCaller()) ||
			slices.ContainsFunc(
				c.GetCallers(),
				func(n *mobulav1.CallerRecord) bool { return n.GetCaller() == r.GetCaller() },
			)
	})
	return &mobulav1.CheckpointRecord{
		Version: c.GetVersion(), Callers: append(kept, c.GetCallers()...),
		ForgottenBeforeUnixNs: c.GetForgottenBeforeUnixNs(),
	}
}

func (m *model) leave(t *rapid.T, calls []int) {
	for _, call := range calls {
		at := slices.Index(m.atActor, call)
		if at < 0 {
			t.Fatalf("call %d comes back twice", call)
		}
		m.atActor = slices.Delete(m.atActor, at, at+1)
	}
}

func (m *model) commit(t *rapid.T) {
	switch {
	case m.machine.Due():
		m.command, m.state = m.machine.Begin()
		return
	case m.command == nil:
	case rapid.IntRange(0, 9).Draw(t, "refused") == 0:
		m.machine.CommitFailed()
	default:
		m.apply(t)
		_, answers := m.machine.Committed()
		m.leave(t, answers)
		m.answered = append(m.answered, answers...)
	}
	if m.command = nil; m.machine.MustRollBack() {
		rejected := m.machine.TakeRejected()
		m.leave(t, rejected)
		m.rejected = append(m.rejected, rejected...)
		m.restart(t)
	}
}

func (m *model) restart(t *rapid.T) {
	if m.command != nil && rapid.Bool().Draw(t, "lands") {
		m.apply(t)
	}
	_, _, unanswered := m.machine.End()
	if m.leave(t, unanswered); len(m.atActor) > 0 {
		t.Fatalf("the calls %v have not come back", m.atActor)
	}
	m.open = slices.Sorted(slices.Values(append(m.open, unanswered...)))
	m.incarnation++
	m.machine, m.command, m.memory = NewDurable[*[]int, int](m.incarnation, m.record), nil, slices.Clone(m.committed)
}

func (m *model) check(t *rapid.T) {
	for _, call := range m.answered {
		if !slices.Contains(m.committed, call) {
			t.Fatalf("call %d is answered, and the committed state is %v", call, m.committed)
		}
	}
	for _, call := range m.rejected {
		if slices.Contains(m.committed, call) {
			t.Fatalf("call %d has failed, and the committed state is %v", call, m.committed)
		}
	}
}

func TestAnAnsweredCallIsCommittedAndTakesEffectOnce(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		m := &model{incarnation: 1, machine: NewDurable[*[]int, int](1, nil)}
		t.Repeat(map[string]func(*rapid.T){
			"send": m.send, "send again": m.send, "commit": m.commit, "commit again": m.commit, "restart": m.restart,
			"": m.check,
		})
	})
}

func TestACallBeyondTheLimitsIsNeverRunAgain(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ callers, bytes int }{
		"many callers": {callers: 3 * callersMax, bytes: 1}, "large answers": {callers: 2, bytes: AnswerBytesMax - 100},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const calls = 3 * callersMax
			origin := func(call int) *mobulav1.CallOrigin {
				return &mobulav1.CallOrigin{Caller: uint64(call % c.callers), SubmittedUnixNs: int64(call)}
			}
			m, results := NewDurable[int, int](1, nil), [][]byte{make([]byte, c.bytes)}
			var record *mobulav1.CheckpointRecord
			for call := range calls {
				m.Returned(call, origin(call),
					&mobulav1.AnsweredCall{TaskId: taskOf(call), SubmittedUnixNs: int64(call), Results: results})
				if (call+1)%64 == 0 {
					command, _ := m.Begin()
					record = applied(record, command)
					m.Committed()
				}
			}
			if len(record.GetCallers()) > callersMax || record.SizeVT() > tableBytesMax+32*callersMax {
				t.Errorf("the record has %d callers and %d bytes", len(record.GetCallers()), record.SizeVT())
			}
			m, verdicts := NewDurable[int, int](2, record), make(map[Verdict]int)
			for call := range calls + 1 {
				verdict, _ := m.Recognize(taskOf(call), origin(call), 2)
				if verdicts[verdict]++; (verdict == Run) != (call == calls) {
					t.Fatalf("call %d has the verdict %d", call, verdict)
				}
			}
			if verdicts[Repeat] == 0 || verdicts[Forgotten] == 0 {
				t.Errorf("the verdicts are %v", verdicts)
			}
		})
	}
}

func TestTheAnswersThatACallerHasReceivedAreDropped(t *testing.T) {
	t.Parallel()
	m := NewDurable[int, int](1, nil)
	for call := range int64(100) {
		m.Returned(0, &mobulav1.CallOrigin{SubmittedUnixNs: call, AnsweredBeforeUnixNs: call - 1},
			&mobulav1.AnsweredCall{SubmittedUnixNs: call})
	}
	if command, _ := m.Begin(); len(command.GetCallers()[0].GetCalls()) != 2 {
		t.Errorf("the commit is %v", command)
	}
}
