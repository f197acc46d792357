package lifecycle

import (
	"testing"

	"pgregory.net/rapid"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// begun lets the only process read everything and begin what it can, and returns the first run.
func (w *world) begun() (*process, *run) {
	w.t.Helper()
	p := w.only()
	all(p.read)
	r := w.begin(p)
	if r == nil {
		w.t.Fatal("nothing begins")
	}
	return p, r
}

func (w *world) expect(t *submission, kind mobulav1.ErrorKind, execution mobulav1.Execution) {
	w.t.Helper()
	if !t.ended || t.outcome.GetKind() != kind || t.outcome.GetExecution() != execution {
		w.t.Errorf("task %d: ended %v, %v", t.number, t.ended, t.outcome)
	}
}

func TestAnOutcomeInFlightCountsWhenTheWorkerDies(t *testing.T) {
	t.Parallel()
	w := newWorld(t, scheduler.Shared)
	f := w.submit(&w.once, 0)
	p, r := w.begun()
	w.finish(p, r, nil)
	w.die(p, "")
	w.rest()
	if f.outcome != nil || f.began != 1 {
		t.Errorf("it began %d times and ends with %v", f.began, f.outcome)
	}
}

// The worker may have begun the second task while the outcome of the first was on its way, and died with both.
func TestATaskPipelinedBehindALostOutcomeRunsAtMostOnce(t *testing.T) {
	t.Parallel()
	w := newWorld(t, scheduler.Shared)
	warm := w.submit(&w.once, 0)
	p, r := w.begun()
	w.finish(p, r, nil)
	w.receiveFrames(p)
	var tasks []*submission
	for range 4 { // in two lanes
		tasks = append(tasks, w.submit(&w.once, 0))
	}
	p, r = w.begun()
	w.begin(p) // in the other lane
	w.finish(p, r, nil)
	p.mail = nil // its outcome is lost
	if second := w.begin(p); second == nil || second.lane != r.lane {
		t.Fatal("nothing stands behind it")
	}
	w.die(p, "")
	w.rest()
	for _, x := range append(tasks, warm) {
		if x.began > 1 {
			t.Errorf("task %d began %d times", x.number, x.began)
		}
	}
}

func TestACancellationThatRacesWithARetryWins(t *testing.T) {
	t.Parallel()
	for name, alive := range map[string]bool{"the worker has died": false, "the worker has failed it": true} {
		w := newWorld(t, scheduler.Shared)
		f := w.submit(&w.function, 0)
		p, r := w.begun()
		if alive {
			w.finish(p, r, &mobulav1.ErrorValue{Kind: mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED})
		} else {
			w.die(p, "")
		}
		w.stop(f, false) // before the owner hears of it
		w.rest()
		if f.began != 1 {
			t.Errorf("%s: it runs again", name)
		}
		w.expect(f, mobulav1.ErrorKind_ERROR_KIND_CANCELLED, mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED)
	}
}

func TestATaskThatSucceedsBeforeItIsCancelledHasSucceeded(t *testing.T) {
	t.Parallel()
	w := newWorld(t, scheduler.Shared)
	f := w.submit(&w.function, 0)
	p, r := w.begun()
	w.finish(p, r, nil)
	w.stop(f, false)
	w.rest()
	if f.outcome != nil {
		t.Errorf("it ends with %v", f.outcome)
	}
}

func TestASecondStopEndsATaskThatAwaitsItsCommit(t *testing.T) {
	t.Parallel()
	w := newWorld(t, scheduler.Shared)
	f := w.submit(&w.function, 0)
	p, r := w.begun()
	w.stop(f, false)
	delete(p.at, r.number)
	w.l.Returned(&f.Task, 1e5, w.now)
	w.l.Routing().AwaitsCommit(&f.Task)
	w.stop(f, false)
	if f.outcome.GetKind() != mobulav1.ErrorKind_ERROR_KIND_CANCELLED || !f.HasRunHere() {
		t.Errorf("it ends with %v, and has run: %v", f.outcome, f.HasRunHere())
	}
}

func TestAnActorThatIsKilledWhileItRestartsStaysDead(t *testing.T) {
	t.Parallel()
	w := newWorld(t, scheduler.Shared)
	a := w.create(&w.creation)
	p, r := w.begun()
	w.finish(p, r, nil)
	all(func() bool { return w.receiveFrames(p) })
	running := w.callActor(a, &w.call, 1, 0)
	w.begun()
	waiting := w.callActor(a, &w.call, 1, 1)
	w.die(p, "")
	all(func() bool { return w.receiveFrames(p) })
	if a.State() != Restarting {
		t.Fatalf("it is %v", a.State())
	}
	p, r = w.begun() // its constructor
	w.kill(a, false)
	w.finish(p, r, nil)
	w.rest()
	if a.State() != Dead || len(p.Actors()) > 0 {
		t.Errorf("it is %v", a.State())
	}
	w.expect(running, mobulav1.ErrorKind_ERROR_KIND_ACTOR_UNAVAILABLE, mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED)
	w.expect(waiting, mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED, mobulav1.Execution_EXECUTION_NOT_EXECUTED)
}

func TestAnActorThatIsKilledWhileItStartsMayRestart(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		kind           scheduler.Kind
		begun, returns bool // how far the constructor is at the kill
		incarnation    uint32
	}{
		"not yet scheduled":              {kind: scheduler.Isolated, incarnation: 1},
		"running in its own process":     {kind: scheduler.Isolated, begun: true, incarnation: 2},
		"returning from its own process": {kind: scheduler.Isolated, begun: true, returns: true, incarnation: 2},
		"running in a shared process":    {kind: scheduler.Shared, begun: true, incarnation: 2},
	} {
		w := newWorld(t, c.kind)
		a := w.claim(&w.creation)
		call := w.callActor(a, &w.call, 1, 0)
		if c.begun {
			w.decide(a, NameClaim{})
			if p, r := w.begun(); c.returns {
				w.finish(p, r, nil)
			}
		}
		if w.kill(a, true); !c.begun {
			w.decide(a, NameClaim{})
		}
		w.rest()
		if a.State() != Alive || a.Incarnation() != c.incarnation || call.outcome != nil || call.began != 1 {
			t.Errorf("%s: incarnation %d is %v, and its call began %d times and ends with %v", name, a.Incarnation(),
				a.State(), call.began, call.outcome)
		}
	}
}

func TestATaskThatDoesNotReturnIsAbandonedWithItsWorker(t *testing.T) {
	t.Parallel()
	w := newWorld(t, scheduler.Shared)
	f := w.submit(&w.function, 0)
	p, _ := w.begun()
	w.stop(f, false)
	all(func() bool { return !f.ended && w.fireTimer() })
	w.expect(f, mobulav1.ErrorKind_ERROR_KIND_CANCELLED, mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED)
	if !p.dead {
		t.Error("its worker goes on, with a lane that is lost")
	}
	next := w.submit(&w.function, 0)
	w.rest()
	if next.outcome != nil {
		t.Errorf("the next one ends with %v", next.outcome)
	}
}

func TestAnAbandonedTaskThatReturnsFreesItsCPU(t *testing.T) {
	t.Parallel()
	w := newWorld(t, scheduler.Shared)
	stuck, sibling := w.submit(&w.function, 0), w.submit(&w.function, 0)
	p, r := w.begun()
	w.begin(p)
	w.stop(stuck, false)
	all(func() bool { return !stuck.ended && w.fireTimer() })
	w.finish(p, r, nil)
	w.receiveFrames(p)
	next := w.submit(&w.function, 0)
	if next.Executor() == nil || sibling.ended {
		t.Error("the next task waits for the sibling of the abandoned task")
	}
	w.rest()
}

func TestACallThatIsCancelledWhileItsActorDiesDoesNotRun(t *testing.T) {
	t.Parallel()
	w := newWorld(t, scheduler.Shared)
	a := w.create(&w.creation)
	p, r := w.begun()
	w.finish(p, r, nil)
	w.die(p, "")
	w.receiveFrames(p) // the actor is made; its end is still on the way
	c := w.callActor(a, &w.call, 1, 0)
	w.stop(c, false)
	w.rest()
	if c.began > 0 {
		t.Error("it runs when the actor has restarted")
	}
	w.expect(c, mobulav1.ErrorKind_ERROR_KIND_CANCELLED, mobulav1.Execution_EXECUTION_NOT_EXECUTED)
}

// Whatever crosses whatever, each task ends once, what must not run twice does not, calls keep the order of their
// caller, and all comes to an end.
func TestEveryTaskFinishesOnceUnderAnyInterleaving(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		w := newWorld(t, rapid.SampledFrom([]scheduler.Kind{scheduler.Shared, scheduler.Isolated}).Draw(t, "kind"))
		w.function.RetryDelay = rapid.SampledFrom([]int64{0, 1e6, 1e9}).Draw(t, "retry_delay")
		w.call.RetryDelay = w.function.RetryDelay
		w.creation.Class.CallRetries = rapid.Int32Range(0, 2).Draw(t, "max_task_retries")
		w.creation.Class.Capacity = rapid.IntRange(1, 2).Draw(t, "max_concurrency")
		w.call.InheritRetries, w.call.Retries = true, w.creation.Class.CallRetries
		w.detached = w.creation
		w.detached.Class.Detached = true
		t.Repeat(w.moves())
		w.rest()
		w.l.DriverGone(&w.job)
		w.applyEffects()
		w.rest()
		for _, a := range w.actors {
			if !a.OutlivesDriver() && a.State() != Dead {
				t.Fatalf("%v is %v after its driver", a, a.State())
			}
			w.l.Unreachable(&a.Actor, w.now)
			w.applyEffects()
		}
		w.rest()
		if !w.job.Ended() || len(w.processes) > 0 {
			t.Fatalf("the job has ended: %v, and has %d processes", w.job.Ended(), len(w.processes))
		}
	})
}

// moves are what can happen next.
func (w *world) moves() map[string]func(*rapid.T) {
	process := func(t *rapid.T) *process {
		if len(w.processes) == 0 {
			t.Skip()
		}
		return rapid.SampledFrom(w.processes).Draw(t, "process")
	}
	task := func(t *rapid.T) *submission {
		if len(w.tasks) == 0 {
			t.Skip()
		}
		return rapid.SampledFrom(w.tasks).Draw(t, "task")
	}
	actor := func(t *rapid.T) *instance {
		if len(w.actors) == 0 {
			t.Skip()
		}
		return rapid.SampledFrom(w.actors).Draw(t, "actor")
	}
	missing := rapid.IntRange(0, 3).Filter(func(n int) bool { return n < 2 })
	return map[string]func(*rapid.T){
		"submit": func(t *rapid.T) {
			w.submit(rapid.SampledFrom([]*Spec{&w.function, &w.once}).Draw(t, "function"), missing.Draw(t, "missing"))
		},
		"create": func(t *rapid.T) {
			if len(w.actors) < 3 {
				w.create(rapid.SampledFrom([]*Spec{&w.creation, &w.detached}).Draw(t, "class"))
			}
		},
		"claim": func(t *rapid.T) {
			if len(w.actors) < 4 {
				w.claim(rapid.SampledFrom([]*Spec{&w.creation, &w.detached}).Draw(t, "class"))
			}
		},
		"decide": func(t *rapid.T) {
			a, other := actor(t), actor(t)
			if a.named || a == other {
				return
			}
			c := NameClaim{Taken: true}
			if other.State() != Dead {
				c.Holder = &other.Actor
			}
			if rapid.Bool().Draw(t, "refused") {
				c.Error = &mobulav1.ErrorValue{Kind: mobulav1.ErrorKind_ERROR_KIND_ALREADY_EXISTS}
			}
			w.decide(a, c)
		},
		"call": func(t *rapid.T) {
			w.callActor(actor(t), &w.call, rapid.Uint32Range(1, 2).Draw(t, "caller"), missing.Draw(t, "missing"))
		},
		"an argument arrives": func(t *rapid.T) {
			if x := task(t); x.Missing() > 0 && !x.ended {
				w.arrive(x, rapid.Bool().Draw(t, "failed"))
			}
		},
		"a process reads": func(t *rapid.T) { process(t).read() },
		"the owner reads": func(t *rapid.T) { w.receiveFrames(process(t)) },
		"begin":           func(t *rapid.T) { w.begin(process(t)) },
		"finish": func(t *rapid.T) {
			if p := process(t); len(p.runs) > 0 {
				w.finishAny(t, p)
			}
		},
		"a process works": func(t *rapid.T) {
			p := process(t)
			all(p.read)
			all(func() bool { return w.begin(p) != nil })
			for range rapid.IntRange(0, len(p.runs)).Draw(t, "finished") {
				w.finishAny(t, p)
			}
		},
		"the owner reads all": func(t *rapid.T) {
			p := process(t)
			all(func() bool { return w.receiveFrames(p) })
		},
		"crash":       func(t *rapid.T) { w.die(process(t), "") },
		"cancel":      func(t *rapid.T) { w.stop(task(t), rapid.Bool().Draw(t, "force")) },
		"kill":        func(t *rapid.T) { w.kill(actor(t), rapid.Bool().Draw(t, "restart")) },
		"time passes": func(*rapid.T) { w.fireTimer() },
	}
}

// finishAny has a process finish one of its runs, if it may.
func (w *world) finishAny(t *rapid.T, p *process) {
	r := rapid.SampledFrom(p.runs).Draw(t, "run")
	switch {
	case !r.began && !r.interrupted:
	case r.interrupted || rapid.IntRange(0, 3).Draw(t, "failed") == 0:
		w.finish(p, r, &mobulav1.ErrorValue{Kind: mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED})
	default:
		w.finish(p, r, nil)
	}
}
