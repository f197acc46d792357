package reconstruction

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// jobBytes gives a lineage budget of 100 bytes, so that the simulated tasks sometimes exceed it.
const jobBytes = 400

// modelTask is what a caller knows about a task. It is updated from the machine's decisions only, and never from its
// state.
type modelTask struct {
	*Task
	spec       []byte
	maxRetries int32
	stream     bool
	actor      *Actor

	runs    []*int // unfinished runs; the pointers serve as records
	latest  *int   // the latest run, until it finishes
	done    bool   // the original task has finished
	remote  int    // remote results
	items   []*modelItem
	held    bool  // the caller holds the refs of the lineage
	retries int32 // reconstructions that the held lineage still allows
	due     bool
}

type modelItem struct {
	Item
	want State
}

func (m *modelTask) count(states ...State) (n int) {
	for _, x := range m.items {
		if slices.Contains(states, x.want) {
			n++
		}
	}
	return n
}

func (m *modelTask) needsLineage() bool { return m.remote+m.count(Remote, Awaited) > 0 }

// simulation sends random events to the tasks of one job.
type simulation struct {
	*rand.Rand
	t       *testing.T
	seed    uint64
	job     Job
	actor   Actor
	tasks   []*modelTask
	records int
}

func (s *simulation) expect(ok bool, format string, args ...any) {
	s.t.Helper()
	if !ok {
		s.t.Fatalf("seed %d: %s", s.seed, fmt.Sprintf(format, args...))
	}
}

func (s *simulation) chance(n int) bool { return s.IntN(n) == 0 }

func (s *simulation) submit() {
	m := &modelTask{
		spec: make([]byte, 1+s.IntN(60)), maxRetries: s.Int32N(5) - 1, stream: s.chance(2), latest: new(int),
	}
	m.Task, m.runs = s.job.NewTask(m), []*int{m.latest}
	if s.chance(2) {
		m.actor = &s.actor
	}
	s.tasks = append(s.tasks, m)
}

// used returns the bytes of the lineage that the caller holds, and of its records.
func (s *simulation) used() int {
	sum := s.records
	for _, m := range s.tasks {
		if m.held {
			sum += len(m.spec)
		}
	}
	return sum
}

func (s *simulation) finish(m *modelTask) {
	if len(m.runs) == 0 || m.stream && m.due {
		return
	}
	for _, x := range m.items {
		s.replace(m, x, false)
	}
	at := s.IntN(len(m.runs))
	record := m.runs[at]
	if m.runs, m.done = slices.Delete(m.runs, at, at+1), true; record == m.latest {
		m.latest = nil
	}
	if !m.stream {
		m.remote = min(4, m.remote+s.IntN(5))
	}
	run := Run{
		Record:        record,
		JobBytes:      jobBytes,
		RemoteResult:  m.remote > 0,
		StoppedStream: m.stream && s.chance(8),
		Creation:      s.chance(16),
		Lineage:       Lineage{Spec: m.spec, Retries: m.maxRetries, Actor: m.actor},
	}
	want := Retain
	switch {
	case !m.needsLineage() && m.held && !m.due:
		want = Drop
	case !m.needsLineage():
		want = NotNeeded
	case m.held:
		want = AlreadyRetained
	case run.StoppedStream || run.Creation || m.maxRetries == 0:
		want = NotRepeatable
	case s.used()-s.records+len(m.spec) > jobBytes/budgetShare:
		want = OverBudget
	}
	if !m.held && !m.stream {
		s.expect(s.job.Retention(&run) == want, "Retention returns %v, want %v", s.job.Retention(&run), want)
	}
	got, dropped := m.Finished(&run)
	s.expect(got == want && (dropped.Spec != nil) == (want == Drop),
		"Finished returns %v and %v, want %v", got, dropped, want)
	if got == Retain {
		m.held, m.retries = true, m.maxRetries
	}
	m.held = m.held && got != Drop
}

func (s *simulation) yield(m *modelTask) {
	if !m.stream || m.latest == nil {
		return
	}
	x := new(modelItem)
	if m.items = append(m.items, x); !s.chance(4) {
		x.want = Remote
		m.StoredRemotely(&x.Item)
	}
}

// local reports that item x, or a result if x is nil, is no longer remote.
func (s *simulation) local(m *modelTask, x *modelItem) {
	var item *Item
	if x != nil {
		if item = &x.Item; x.want == Remote {
			x.want = Untracked
		}
	}
	_, dropped := m.Local(item, m.remote > 0)
	s.expect(dropped == (m.held && !m.due && !m.needsLineage()), "Local returns %v for %+v", dropped, m)
	m.held = m.held && !dropped
}

func (s *simulation) replace(m *modelTask, x *modelItem, remote bool) {
	if x == nil || x.want != Awaited {
		return
	}
	m.Replaced(&x.Item, remote)
	if x.want = Remote; !remote {
		s.local(m, x)
	}
}

func (s *simulation) lose(m *modelTask, x *modelItem) {
	l := Loss{
		Cause:      new(mobulav1.ErrorValue),
		MaxRetries: m.maxRetries,
		Stream:     m.stream,
		Runnable:   !s.chance(8),
		Running:    m.latest != nil,
		Done:       m.done,
		Retried:    s.chance(4),
		Stopped:    s.chance(8),
	}
	if x != nil {
		l.Item = &x.Item
	}
	got := m.Lost(l)
	possible := m.held && m.retries != 0 && l.Runnable && (!m.stream || !l.Running)
	s.expect((got == Reconstruct) == possible, "Lost returns %v for %+v", got, m)
	s.expect((got == AwaitRun) == (x != nil && l.Running), "Lost returns %v for %+v", got, m)
	if got != Reconstruct && got != AwaitRun {
		exhausted := m.held && m.retries == 0 || m.maxRetries == 0 && l.Retried
		evicted := !m.held && m.maxRetries != 0 && m.done && !l.Stopped
		s.expect((got == FailRetriesExhausted) == exhausted && (got == FailLineageEvicted) == evicted,
			"Lost returns %v for %+v", got, m)
		s.local(m, x)
		return
	}
	if m.due = m.due || got == Reconstruct; x != nil {
		x.want = Awaited
	}
}

func (s *simulation) resubmit(m *modelTask) {
	if !m.due {
		return
	}
	m.due, m.latest = false, new(int)
	if m.runs = append(m.runs, m.latest); m.retries > 0 {
		m.retries--
	}
	before := m.Lineage().Attempt
	l := m.Resubmit(m.latest)
	s.expect(l.Attempt == before+1 && l.Retries == m.retries && len(l.Spec) == len(m.spec),
		"Resubmit returns %+v for %+v", l, m)
}

// pick chooses an item of a stream, or takes away one remote result of any other task. It returns false if there is
// none.
func (s *simulation) pick(m *modelTask) (*modelItem, bool) {
	if len(m.items) > 0 {
		return m.items[s.IntN(len(m.items))], true
	}
	if m.remote == 0 {
		return nil, false
	}
	m.remote--
	return nil, true
}

func (s *simulation) event() {
	m := s.tasks[s.IntN(len(s.tasks))]
	switch s.IntN(9) {
	case 0:
		if s.chance(len(m.runs) + 1) { // overlapping runs are rare unless they last
			s.finish(m)
		}
	case 1:
		s.yield(m)
	case 2:
		if x, ok := s.pick(m); ok {
			s.local(m, x)
		}
	case 3, 4:
		if x, ok := s.pick(m); ok {
			s.lose(m, x)
		}
		if s.chance(2) {
			s.resubmit(m)
		}
	case 5:
		s.resubmit(m)
	case 6:
		if len(m.items) > 0 && m.latest != nil {
			s.replace(m, m.items[s.IntN(len(m.items))], s.chance(2))
		}
	case 7:
		if s.records > 0 && s.chance(2) {
			s.job.RefundRecord(10)
			s.records -= 10
		} else if s.job.HasRoomForRecord(10, jobBytes) {
			s.job.ChargeRecord(10)
			s.records += 10
		}
	case 8:
		replaceable := !s.chance(4)
		called := slices.ContainsFunc(s.tasks, func(m *modelTask) bool { return m.held && m.actor != nil })
		s.expect(s.job.RetainSpec(&s.actor, replaceable) == (called && replaceable),
			"RetainSpec is wrong for %+v", s.actor)
	}
}

// check calls CheckJob and compares the machine with the model.
func (s *simulation) check() {
	visited := make(map[*Task]bool)
	err := CheckJob(&s.job, func(t *Task) error { visited[t] = true; return nil })
	s.expect(err == nil, "%v", err)
	s.expect(s.job.Bytes() == s.used() && max(s.used()-s.records, s.records) <= jobBytes/budgetShare,
		"%d bytes are charged, and %d are used", s.job.Bytes(), s.used())
	for _, m := range s.tasks {
		reconstructing := m.done && m.latest != nil
		s.expect(m.held == m.State().hasLineage() && m.due == (m.State() == Due),
			"the state is %v for %+v", m.State(), m)
		s.expect(reconstructing == (m.Reconstruction() != nil), "the reconstruction is %v for %+v",
			m.Reconstruction(), m)
		s.expect(visited[m.Task] == (m.held || reconstructing || m.count(Remote, Awaited) > 0),
			"Check visits the wrong tasks")
		s.expect(m.nonLocalItems == m.count(Remote, Awaited) && len(m.AwaitedItems()) == m.count(Awaited),
			"items are miscounted in %+v", m.Task)
		for _, x := range m.items {
			s.expect(x.state == x.want, "an item is %v, want %v", x.state, x.want)
		}
	}
}

func TestRandomEventsKeepTheInvariantsAndUseEveryTransition(t *testing.T) {
	t.Parallel()
	used := make(map[edge]bool)
	for seed := range uint64(2000) {
		s := &simulation{Rand: rand.New(rand.NewPCG(seed, 0)), t: t, seed: seed}
		s.job.observe = func(e edge) { used[e] = true }
		for i := range 120 {
			if i%50 == 0 {
				s.submit()
			}
			s.event()
			s.check()
		}
	}
	for e := range transitions {
		if !used[e] {
			t.Errorf("no seed uses the transition from %v when %s", e.from, e.on)
		}
	}
}

func TestAnEventOutsideTheTablePanics(t *testing.T) {
	t.Parallel()
	defer func() {
		if got := fmt.Sprint(recover()); !strings.Contains(got,
			"no transition from state Untracked when the task is resubmitted") {
			t.Errorf("the panic is %q", got)
		}
	}()
	new(Job).NewTask(nil).Resubmit(new(int))
}

func TestCheckFindsBrokenInvariants(t *testing.T) {
	t.Parallel()
	for name, corrupt := range map[string]func(*Task){
		"the budget":         func(t *Task) { t.job.specBytes++ },
		"the records":        func(t *Task) { t.job.RefundRecord(1) },
		"the lineage":        func(t *Task) { t.order = 0 },
		"the reconstruction": func(t *Task) { t.state = Reconstructing },
		"the actor's calls":  func(t *Task) { t.lineage.Actor.calls-- },
		"the awaited items":  func(t *Task) { t.awaited, t.nonLocalItems = []*Item{{state: Remote}}, 1 },
		"the count of items": func(t *Task) {
			t.awaited = []*Item{{state: Awaited, cause: new(mobulav1.ErrorValue)}}
		},
		"the state of an item": func(t *Task) { t.state = Awaited },
	} {
		job := new(Job)
		task := job.NewTask(nil)
		task.Finished(&Run{
			JobBytes:     jobBytes,
			RemoteResult: true,
			Lineage:      Lineage{Spec: []byte("spec"), Retries: 1, Actor: new(Actor)},
		})
		check := func() error { return CheckJob(job, func(*Task) error { return nil }) }
		if err := check(); err != nil {
			t.Fatal(err)
		}
		if corrupt(task); check() == nil {
			t.Errorf("Check accepts a corruption of %s", name)
		}
	}
}
