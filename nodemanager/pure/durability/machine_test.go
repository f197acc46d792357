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

	reads     map[int]bool // the calls that change nothing
	failing   map[int]bool // the calls whose latest attempt has failed with an error that is retried
	returned  []int        // the calls that have run to their end in this incarnation
	sharing   []int        // those that had done so when the commit in progress began
	overtaken []int        // the calls that have run to their end before a committed state was saved
	callers   []uint64     // by call
	process   [3]uint64    // the callers that have not exited
	exits     uint64
}

func newModel() *model {
	return &model{
		incarnation: 1, machine: NewDurable[*[]int, int](1, nil), reads: make(map[int]bool),
		failing: make(map[int]bool), process: [3]uint64{0, 1, 2},
	}
}

func taskOf(call int) []byte { return binary.BigEndian.AppendUint64(nil, uint64(call)) }

// answeredBefore returns the oldest call of a caller that has no outcome. A call's number is its time.
func (m *model) answeredBefore(caller uint64) int64 {
	oldest := len(m.attempts)
	for _, call := range slices.Concat(m.open, m.atActor) {
		if m.callers[call] == caller {
			oldest = min(oldest, call)
		}
	}
	return int64(oldest)
}

func (m *model) send(t *rapid.T) {
	if len(m.open) == 0 || rapid.Bool().Draw(t, "new") {
		m.reads[len(m.attempts)] = rapid.Bool().Draw(t, "reads")
		m.open, m.attempts = append(m.open, len(m.attempts)), append(m.attempts, 0)
		m.callers = append(m.callers, rapid.SampledFrom(m.process[:]).Draw(t, "caller"))
	}
	call := m.open[0]
	m.open, m.atActor = m.open[1:], append(m.atActor, call)
	m.attempts[call]++
	origin := &mobulav1.CallOrigin{
		Caller: m.callers[call], SubmittedUnixNs: int64(call), AnsweredBeforeUnixNs: m.answeredBefore(m.callers[call]),
		Place: new(mobulav1.CallerPlace),
	}
	m.failing[call] = false
	switch verdict, _ := m.machine.Recognize(taskOf(call), origin, m.attempts[call]); verdict {
	case Forgotten:
		t.Fatalf("call %d is forgotten within the limits", call)
	case Repeat:
		m.machine.Repeated(call)
	case Run:
		m.run(t, call, origin)
	}
}

func (m *model) run(t *rapid.T, call int, origin *mobulav1.CallOrigin) {
	if slices.Contains(m.memory, call) {
		t.Fatalf("call %d runs again in %v", call, m.memory)
	}
	if slices.Contains(m.overtaken, call) {
		t.Fatalf("read %d runs again, although a later change is committed in %v", call, m.committed)
	}
	if !m.reads[call] {
		m.memory = append(m.memory, call)
	}
	ending := rapid.IntRange(0, 9).Draw(t, "ending")
	switch {
	case ending == 0:
		m.machine.NotSaved(call)
		return
	case ending == 1: // The error has come before the actor's code has noted the change.
	case m.reads[call]:
		m.machine.SavedSame()
	default:
		m.machine.Saved(new(slices.Clone(m.memory)))
	}
	if m.failing[call] = ending <= 2; m.failing[call] {
		m.machine.WillBeRetried(call)
		return
	}
	if !m.machine.Broken() {
		m.returned = append(m.returned, call)
	}
	m.machine.Returned(call, origin, &mobulav1.AnsweredCall{
		TaskId: taskOf(call), SubmittedUnixNs: int64(call), Results: [][]byte{make([]byte, 400)},
	})
}

// sweep lets a caller exit sometimes, and sweeps the table.
func (m *model) sweep(t *rapid.T) {
	if rapid.Bool().Draw(t, "exits") {
		m.exits++
		m.process[m.exits%3] = 2 + m.exits
	}
	m.sweepOnce()
}

func (m *model) sweepOnce() {
	for _, c := range m.machine.Sweep(func() bool { return false }) {
		before := m.answeredBefore(c.GetCaller())
		m.machine.Checked(&mobulav1.CallerStatus{
			Caller: c.GetCaller(), AnsweredBeforeUnixNs: before,
			Gone: before == int64(len(m.attempts)) && !slices.Contains(m.process[:], c.GetCaller()),
		})
	}
}

// apply does what the control plane does with the commit in progress.
func (m *model) apply(t *rapid.T) {
	if Compare(m.command.GetPrevious(), m.record.GetVersion()) != 0 ||
		Compare(m.command.GetVersion(), m.record.GetVersion()) <= 0 {
		t.Fatalf("%v does not follow %v", m.command, m.record.GetVersion())
	}
	before := m.record.SizeVT()
	if m.record = applied(m.record, m.command); m.state != nil {
		m.committed, m.overtaken = *m.state, append(m.overtaken, m.sharing...)
	} else if size := m.record.SizeVT(); size > before+32 {
		t.Fatalf("a commit without a state has made the record grow from %d to %d bytes", before, size)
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

// answer gives calls their outcomes.
func (m *model) answer(t *rapid.T, calls []int) {
	m.leave(t, calls)
	for _, call := range calls {
		if m.failing[call] {
			m.open = append(m.open, call)
		} else if !m.reads[call] {
			m.answered = append(m.answered, call)
		}
	}
}

func (m *model) commit(t *rapid.T) {
	switch {
	case m.machine.Due():
		m.command, m.state = m.machine.Begin()
		m.sharing = slices.Clone(m.returned)
		return
	case m.command == nil:
	case rapid.IntRange(0, 9).Draw(t, "refused") == 0:
		m.machine.CommitFailed()
	default:
		m.apply(t)
		_, answers := m.machine.Committed()
		m.answer(t, answers)
	}
	if m.command = nil; m.machine.MustRollBack() {
		rejected, undone := m.machine.RollBack()
		m.answer(t, undone)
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
	m.returned = nil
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
		m := newModel()
		t.Repeat(map[string]func(*rapid.T){
			"send": m.send, "send again": m.send, "commit": m.commit, "commit again": m.commit, "restart": m.restart,
			"sweep": m.sweep, "sweep again": m.sweep, "": m.check,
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
					m.SavedAgain(1)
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
		m.Saved(1)
		m.Returned(0, &mobulav1.CallOrigin{SubmittedUnixNs: call, AnsweredBeforeUnixNs: call - 1},
			&mobulav1.AnsweredCall{SubmittedUnixNs: call})
	}
	if command, _ := m.Begin(); len(command.GetCallers()[0].GetCalls()) != 2 {
		t.Errorf("the commit is %v", command)
	}
}

func TestAReadDoesNotFailWithAChangeThatSharesItsCommit(t *testing.T) {
	t.Parallel()
	m := NewDurable[int, string](1, nil)
	m.Returned("read", nil, nil)
	m.Saved(1)
	m.Returned("change", nil, nil)
	m.Begin()
	m.CommitFailed()
	rejected, _ := m.RollBack()
	_, _, retried := m.End()
	if !slices.Equal(rejected, []string{"change"}) || !slices.Equal(retried, []string{"read"}) {
		t.Errorf("%v fail, and %v are retried", rejected, retried)
	}
}
