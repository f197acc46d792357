package lifecycle

import (
	"cmp"
	"fmt"
	"slices"

	"pgregory.net/rapid"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/pure/errorreason"
	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// world owns a Machine and simulates the processes that run its tasks, in virtual time. What the two say to each other
// lies in their inboxes until the test has it read, so that everything may cross everything.
type world struct {
	t         rapid.TB
	l         *Machine
	s         *scheduler.Scheduler
	set       *resource.Set
	job       Job
	now       int64
	tasks     []*submission
	actors    []*instance
	started   []int // the numbers of the actors, in the order in which their incarnations have started
	processes []*process
	timers    []timer
	numbers   uint64
	function  Spec // runs up to three times more
	once      Spec
	creation  Spec
	detached  Spec
	call      Spec
	permits   bool // workers use permits, and a kill takes time
}

// submission is a task, with what really happened to it.
type submission struct {
	Task
	number  int
	caller  Caller
	began   int   // times that a process began it
	pull    int64 // how long the pull of its arguments takes
	ended   bool
	outcome *mobulav1.ErrorValue // nil when it succeeded
}

// instance is an actor.
type instance struct {
	Actor
	number int
	named  bool
}

// String names the actor.
func (i *instance) String() string { return fmt.Sprintf("actor %d", i.number) }

// Identity identifies the actor in errors.
func (i *instance) Identity() errorreason.Actor { return errorreason.Actor{Class: i.String()} }

type timer struct {
	at int64
	do func()
}

// newWorld has a job whose tasks and actors are shared, or isolated, in processes.
func newWorld(t rapid.TB, kind scheduler.Kind) *world {
	t.Helper()
	w := &world{t: t, set: resource.NewSet()}
	ledger, err := w.set.NewLedger(resource.Request{CPUs: 2 * resource.Unit})
	if err != nil {
		t.Fatal(err)
	}
	if w.s, err = scheduler.New(scheduler.Config{MaxWorkers: 1000, WarmWorkers: -1}, ledger); err != nil {
		t.Fatal(err)
	}
	w.l = New(Config{Scheduler: w.s, OOMRetry: OOMRetryPolicy{Retries: 2, Backoff: 1e9}, LeftoverCallGrace: 1e9})
	w.job.Init(w.s.NewJob(nil), w)
	cpu, err := w.set.Shape(resource.Request{CPUs: resource.Unit})
	if err != nil {
		t.Fatal(err)
	}
	none, err := w.set.Shape(resource.Request{})
	if err != nil {
		t.Fatal(err)
	}
	queue := func(function uint64, actor bool) *scheduler.Class {
		spec := scheduler.Spec{
			Function:     function,
			Shape:        cpu,
			Kind:         kind,
			Actor:        actor,
			NeedsPermits: function == 2 && kind == scheduler.Isolated,
		}
		if actor {
			spec.Running = none
		}
		return w.s.Class(w.job.sched, spec)
	}
	w.function = Spec{Name: "f", Job: &w.job, Kind: Function, Retries: 3, Grace: 1e9, Queue: queue(1, false)}
	w.once = Spec{Name: "once", Job: &w.job, Kind: Function, Grace: 1e9, Queue: queue(2, false)}
	w.creation = Spec{
		Name:  "A",
		Job:   &w.job,
		Kind:  Creation,
		Grace: 1e9,
		Queue: queue(3, true),
		Class: Class{Restarts: 2, Capacity: 1},
	}
	w.call = Spec{Name: "A.m", Job: &w.job, Kind: Call, Grace: 1e9}
	return w
}

// String names the job.
func (w *world) String() string { return "job" }

func (w *world) newTask(spec *Spec) *submission {
	t := &submission{number: len(w.tasks)}
	t.Sched.Record = t
	t.Init(spec)
	w.tasks = append(w.tasks, t)
	return t
}

// submit submits a task that waits for so many arguments.
func (w *world) submit(spec *Spec, args int) *submission {
	t := w.newTask(spec)
	for range args {
		t.Await()
	}
	w.l.Schedule(&t.Task, w.now)
	w.applyEffects()
	return t
}

// create makes an actor without a name.
func (w *world) create(spec *Spec) *instance {
	a := w.claim(spec)
	w.decide(a, NameClaim{})
	return a
}

// claim makes an actor on whose name is to be decided.
func (w *world) claim(spec *Spec) *instance {
	a, t := &instance{number: len(w.actors)}, w.newTask(spec)
	a.Init(&t.Task, a)
	w.actors = append(w.actors, a)
	return a
}

func (w *world) decide(a *instance, c NameClaim) {
	a.named = w.l.NameDecided(&a.Actor, c, w.now)
	w.applyEffects()
}

func (w *world) callActor(a *instance, spec *Spec, caller uint32, args int) *submission {
	t := w.newTask(spec)
	// In which order calls of two handles run is not promised.
	t.caller = Caller{Origin: uint32(a.number), Session: caller}
	for range args {
		t.Await()
	}
	w.l.Call(&a.Actor, t.caller, &t.Task, w.now)
	w.applyEffects()
	return t
}

func (w *world) arrive(t *submission, failed bool) {
	w.l.ArgResolved(&t.Task, failed, w.now)
	w.applyEffects()
}

func (w *world) stop(t *submission, force bool) {
	w.l.Stop(&t.Task, &mobulav1.ErrorValue{Kind: mobulav1.ErrorKind_ERROR_KIND_CANCELLED}, force, w.now)
	w.applyEffects()
}

func (w *world) kill(a *instance, restart bool) {
	w.l.KillActor(&a.Actor, &mobulav1.ErrorValue{Message: "killed"}, restart, w.now)
	w.applyEffects()
}

func (w *world) after(delay int64, do func()) { w.timers = append(w.timers, timer{w.now + delay, do}) }

// fireTimer lets time pass until the next timer, and reports whether there was one.
func (w *world) fireTimer() bool {
	if len(w.timers) == 0 {
		return false
	}
	next := slices.MinFunc(w.timers, func(a, b timer) int { return cmp.Compare(a.at, b.at) })
	i := slices.IndexFunc(w.timers, func(x timer) bool { return x.at == next.at })
	w.timers = slices.Delete(w.timers, i, i+1)
	w.now = max(w.now, next.at)
	next.do()
	w.applyEffects()
	return true
}

// applyEffects carries out effects until there are none.
func (w *world) applyEffects() {
	for idle := false; !idle; {
		idle = true
		for e, ok := w.l.Next(); ok; e, ok = w.l.Next() {
			w.applyLifecycleEffect(e)
			idle = false
		}
		for _, e := range slices.Clone(w.s.Effects()) {
			w.schedule(e)
			idle = false
		}
	}
}

func (w *world) schedule(e scheduler.Effect) {
	switch e.Kind {
	case scheduler.StartWorker:
		p := &process{sched: e.Worker, may: ItemWindow, at: make(map[uint64]*run), begun: make(map[string]int)}
		p.Record, e.Worker.Record = p, p
		p.Init(e.Worker, e.Worker.Kind() == scheduler.Isolated)
		if w.permits {
			p.UsePermits()
		}
		w.processes = append(w.processes, p)
		w.s.WorkerStarted(e.Worker, w.now)
	case scheduler.StopWorker:
		w.die(processOf(e.Worker.Record), "")
	case scheduler.Dispatch:
		t, p := submissionOf(taskOf(e.Task)), processOf(e.Lane.Worker().Record)
		if w.l.Dispatched(&t.Task, &p.Executor, e.Lane, w.now) {
			w.pullAndSend(t, p, e.Lane)
		}
	case scheduler.Revoke:
		p := processOf(e.Lane.Worker().Record)
		p.inbox = append(p.inbox, func() { w.giveBack(p, e.Lane) })
	case scheduler.WakeAt:
		w.after(e.Time-w.now, func() { w.s.Tick(w.now) })
	case scheduler.Infeasible, scheduler.Unplaceable, scheduler.BlockedByReservations, scheduler.StartFailed,
		scheduler.Warn, scheduler.Spillback, scheduler.Overdue:
	}
}

func submissionOf(t *Task) *submission { return record[*submission](t.Sched.Record) }

func processOf(r any) *process { return record[*process](r) }

func record[T any](r any) T {
	x, ok := r.(T)
	if !ok {
		panic(fmt.Sprintf("a record is a %T", r))
	}
	return x
}

// all calls f until it reports false, and returns how often it was true.
func all(f func() bool) int {
	n := 0
	for f() {
		n++
	}
	return n
}

func (w *world) applyLifecycleEffect(e Effect) {
	switch e.Kind {
	case Fail:
		t := submissionOf(e.Task)
		w.end(t, cmp.Or(e.Error, &mobulav1.ErrorValue{Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED}))
		if t.Spec.Kind == Creation {
			w.l.CreationFailed(t.Actor(), t.outcome, w.now)
		}
	case Drop:
		submissionOf(e.Task).ended = true
	case Unassign:
		delete(processOf(e.Executor.Record).at, e.Run)
	case Send:
		w.send(submissionOf(e.Task), processOf(e.Executor.Record), e.Actor.Lane())
	case Interrupt:
		t, p := submissionOf(e.Task), processOf(e.Executor.Record)
		r := p.at[t.Run]
		if t.pull > 0 && t.Run == 0 {
			w.l.Unsendable(&t.Task, t.Stopped(), w.now)
			return
		}
		p.inbox = append(p.inbox, func() { r.interrupted = true })
		w.after(e.Delay, func() { w.l.GraceExpired(&t.Task, w.now) })
	case Kill:
		if p := processOf(e.Executor.Record); w.permits {
			w.after(1e6, func() { w.die(p, "killed") })
		} else {
			w.die(p, "killed")
		}
	case AwaitPermit:
		w.after(e.Delay, func() { w.l.PermitDue(e.Executor, len(processOf(e.Executor.Record).mail) == 0, w.now) })
	case Pause:
		w.after(e.Delay, func() { w.l.Resume(e.Task, w.now) })
	case Alias:
		w.l.RedirectCalls(e.Actor, e.Holder, &mobulav1.ErrorValue{Message: "another is used"}, w.now)
		t := submissionOf(e.Actor.CreationTask())
		w.end(t, nil)
		w.l.Finished(&t.Task, nil, w.now)
	case RestartActor:
		a := record[*instance](e.Actor.Record)
		a.BeginRestart(&w.newTask(a.CreationTask().Spec).Task)
		w.l.ScheduleRestart(&a.Actor, w.now)
	case ForgetActor:
		p := processOf(e.Executor.Record)
		p.inbox = append(p.inbox, func() {
			for _, r := range p.runs {
				r.interrupted = r.interrupted || r.task.Spec.Kind == Call && r.task.Actor() == e.Actor
			}
		})
		if e.StillRunning {
			w.after(e.Delay, func() { w.l.LeftoverGraceExpired(e.Executor, e.Actor, e.LeftoverRuns, w.now) })
		}
	case DetachJob:
		w.l.JobDetached(e.Job, w.lives(), w.functions(), w.now)
	case EndJob:
		w.l.JobEnding(e.Job, w.lives(), w.now)
		w.l.JobGone(e.Job, w.now)
	case Progress:
		p := processOf(e.Executor.Record)
		r := p.at[e.Task.Run]
		p.inbox = append(p.inbox, func() { r.read = e.Count })
	case Grant:
		p := processOf(e.Executor.Record)
		p.inbox = append(p.inbox, func() { p.may = e.Count })
	case ActorStarted:
		w.started = append(w.started, record[*instance](e.Actor.Record).number)
	case Retire, RestartRemotely, ActorCrashed, ActorDied, Retry, Reroute, AnnounceRetry:
	}
}

func (w *world) lives() []*Actor {
	var actors []*Actor
	for _, a := range w.actors {
		actors = append(actors, &a.Actor)
	}
	return actors
}

func (w *world) functions() []*Task {
	var tasks []*Task
	for _, t := range w.tasks {
		if !t.ended {
			tasks = append(tasks, &t.Task)
		}
	}
	return tasks
}

func (w *world) end(t *submission, outcome *mobulav1.ErrorValue) {
	if t.ended {
		w.t.Fatalf("task %d has two outcomes", t.number)
	}
	t.ended, t.outcome = true, outcome
	if outcome.GetExecution() == mobulav1.Execution_EXECUTION_NOT_EXECUTED && !t.HasRun() && t.began > 0 {
		w.t.Fatalf("task %d, which began %d times, ends with %v", t.number, t.began, outcome)
	}
}

// pullAndSend sends a task once its arguments have been pulled. Later tasks of the lane may overtake it.
func (w *world) pullAndSend(t *submission, p *process, lane *scheduler.Lane) {
	if t.pull == 0 {
		w.send(t, p, lane)
		return
	}
	t.MarkUnsent()
	w.after(t.pull, func() {
		if t.Executor() == &p.Executor && t.Run == 0 {
			t.MarkSent()
			w.send(t, p, lane)
		}
	})
}

func (w *world) send(t *submission, p *process, lane *scheduler.Lane) {
	w.numbers++
	r := &run{task: t, number: w.numbers, lane: lane, needsPermit: p.NeedsPermit()}
	t.Run, p.at[r.number] = r.number, r
	if a := t.Actor(); a != nil {
		r.incarnation = a.Incarnation()
	}
	if p.dead || p.Exiting() {
		t.MarkUnsent()
		return
	}
	p.inbox = append(p.inbox, func() { p.runs = append(p.runs, r) })
	t.Sent()
	if t.Stream() != nil {
		w.l.StreamSent(&t.Task, ReaderConnected)
	}
}

// outcome is what the owner does when it reads that a run has ended.
func (w *world) outcome(p *process, r *run, e *mobulav1.ErrorValue) {
	if p.at[r.number] == nil {
		w.l.LeftoverReturned(&p.Executor, r.number, &r.task.Task, 1e5, w.now)
		return
	}
	delete(p.at, r.number)
	w.l.Returned(&r.task.Task, 1e5, w.now) // short, so that others are sent behind it
	if e != nil {
		w.l.Failed(&r.task.Task, e, r.task.Spec.RetryDelay > 0, w.now)
	} else {
		w.end(r.task, nil)
		w.l.Finished(&r.task.Task, &p.Executor, w.now)
	}
	w.l.KillIfRetired(&p.Executor)
}

// rest lets everything come to its end, without faults, and checks that every task has one outcome and that all is
// given back.
func (w *world) rest() {
	for _, a := range w.actors {
		if !a.named {
			w.decide(a, NameClaim{})
		}
	}
	for _, t := range w.tasks {
		for t.Missing() > 0 && !t.ended {
			w.arrive(t, false)
		}
	}
	const most = 200 // times that nothing but time passes
	for busy, rings := true, 0; busy && rings < most; {
		busy = false
		for _, p := range slices.Clone(w.processes) {
			for p.read() || w.receiveFrames(p) {
				busy = true
			}
			all(func() bool { return w.begin(p) != nil })
			busy = busy || len(p.mail) > 0 // it has asked for a permit
			for _, r := range slices.Clone(p.runs) {
				if r.began || r.interrupted {
					w.finish(p, r, nil)
					busy = true
				}
			}
		}
		if !busy {
			rings++
			busy = slices.ContainsFunc(w.tasks, func(t *submission) bool { return !t.ended }) && w.fireTimer()
		}
	}
	for _, t := range w.tasks {
		if !t.ended {
			w.t.Fatalf("task %d (%s) has no outcome; it is %v, at %v", t.number, t.Spec.Name, t.Sched.State(),
				t.Executor() != nil)
		}
	}
}

// only returns the process that there is.
func (w *world) only() *process {
	w.t.Helper()
	if len(w.processes) != 1 {
		w.t.Fatalf("%d processes", len(w.processes))
	}
	return w.processes[0]
}
