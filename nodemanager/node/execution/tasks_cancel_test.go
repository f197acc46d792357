package execution_test

import (
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

func TestACancelledTaskThatWaitsForArgumentsIsDropped(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		f := d.Template(nodetest.AFunction)
		arg := d.Submit(f)
		c := d.Submit(f, nodetest.Refs(arg.Object(0)))
		d.Cancel(c, false)
		if e := d.Failure(c, nodetest.Cancelled); e.GetExecution() != nodetest.NotExecuted {
			t.Errorf("%v", e)
		}
		wk := w.Worker()
		wk.Done(wk.Executes(arg), "arg")
		d.Result(arg, 0)
		wk.Silence()
		d.Release(arg.Object(0), c.Object(0))
		d.Has(0)
	})
}

func TestACancelledTaskThatIsQueuedIsDropped(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		f := d.Template(nodetest.AFunction)
		running := d.Submit(f)
		wk := w.Worker()
		wk.Executes(running)
		c := d.Submit(f)
		d.Cancel(c, false)
		if e := d.Failure(c, nodetest.Cancelled); e.GetExecution() != nodetest.NotExecuted || e.GetFunction() != "f" {
			t.Errorf("%v", e)
		}
	})
}

func TestATaskThatIsSubmittedAndCancelledInOneWriteIsDropped(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		f := d.Template(nodetest.AFunction)
		first := d.Submit(f)
		wk := w.Worker()
		wk.Done(wk.Executes(first), "warm")
		d.Result(first, 0)
		c := d.Submission(f)
		o := c.Object(0)
		d.Send(c.Submit, &mobulav1.Cancel{ObjectId: o[:], Recursive: true})
		if e := d.Failure(c, nodetest.Cancelled); e.GetExecution() != nodetest.NotExecuted {
			t.Errorf("%v", e)
		}
		next := d.Submit(f)
		wk.Done(wk.Executes(next), "next")
		if got := d.Result(next, 0); got != "next" {
			t.Error(got)
		}
		d.Goodbye()
		w.Quiescent()
	})
}

func TestARunningTaskIsToldAndResolvesWhenItReturns(t *testing.T) {
	t.Parallel()
	for name, outcome := range map[string]struct {
		end  func(wk *nodetest.Peer, e *mobulav1.Execute)
		want string
	}{
		"with an error":   {func(wk *nodetest.Peer, e *mobulav1.Execute) { wk.Failed(e) }, nodetest.Cancelled.String()},
		"with its result": {func(wk *nodetest.Peer, e *mobulav1.Execute) { wk.Done(e, "in time") }, "in time"},
		"with its death":  {func(wk *nodetest.Peer, _ *mobulav1.Execute) { wk.Crash() }, nodetest.Cancelled.String()},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := nodetest.Open(t)
				d := w.Driver()
				c := d.Submit(d.Template(nodetest.AFunction))
				wk := w.Worker()
				e := wk.Executes(c)
				d.Cancel(c, false)
				if m := nodetest.Expect[*mobulav1.CancelTask](wk); m.GetHandle() != e.GetHandle() ||
					m.GetReason() == "" {
					t.Errorf("%v", m)
				}
				d.Silence() // not yet
				outcome.end(wk, e)
				if got := d.Result(c, 0); got != outcome.want {
					t.Errorf("outcome %s", got)
				}
				d.Goodbye()
				w.Quiescent()
			})
		})
	}
}

func TestATaskThatIgnoresItsCancellationIsAbandoned(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, nodetest.Impatient, func(c *kernel.Config) { c.Resources.CPUs = 3 * kernel.Unit })
		d := w.Driver()
		f := d.Template(nodetest.AFunction)
		c, sibling := d.Submit(f), d.Submit(f)
		wk := w.Worker()
		e := wk.Executes(c)
		s := wk.Executes(sibling)
		d.Cancel(c, false)
		nodetest.Expect[*mobulav1.CancelTask](wk)
		if f := d.Failure(c, nodetest.Cancelled); f.GetExecution() != nodetest.MayHave {
			t.Errorf("%v", f)
		}
		next := d.Submit(f)
		w2 := w.Worker() // the first one takes nothing new
		w2.Done(w2.Executes(next), "elsewhere")
		d.Result(next, 0)
		wk.Done(e, "far too late")
		wk.Silence()
		wk.Done(s, "sibling")
		if got := d.Result(sibling, 0); got != "sibling" {
			t.Error(got)
		}
		wk.Order() // The worker is stopped when its last other task finishes.
		d.Goodbye()
		w.Quiescent()
	})
}

func TestAnAbandonedTaskMayStillBlock(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, piped, nodetest.Impatient)
		d, wk, head, behind, runs, waits := fillLane(w, nodetest.Retries(0))
		d.Cancel(head, false)
		nodetest.Expect[*mobulav1.CancelTask](wk)
		d.Failure(head, nodetest.Cancelled)
		wk.Send(nodetest.Blocked(runs, waits))
		w2 := w.Worker()
		w2.Done(w2.Executes(behind), "behind")
		if got := d.Result(behind, 0); got != "behind" {
			t.Error(got)
		}
		wk.Order()
		d.Goodbye()
		w.Quiescent()
	})
}

func TestAWorkerWithAnAbandonedTaskStopsWithItsLastActor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, nodetest.Impatient)
		d := w.Driver()
		a := d.Template(nodetest.AnActor)
		stays, goes := d.Submit(a), d.Submit(a)
		wk := w.Worker()
		wk.Done(wk.Executes(stays), "stays")
		d.Result(stays, 0)
		wk.Done(wk.Executes(goes), "goes")
		d.Result(goes, 0)
		c := d.Submit(d.Template(nodetest.AMethod), nodetest.On(goes))
		wk.Executes(c) // and does not return
		d.Send(&mobulav1.KillActor{ActorId: goes.TaskId, NoRestart: true})
		d.Failure(c, mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED)
		wait.UntilMet(t, func() string {
			w.N.Loop.Lock()
			defer w.N.Loop.Unlock()
			if !w.N.Workers.Get(wk.Process.Spec.Worker).Retired() {
				return "the worker is not abandoned"
			}
			return ""
		})
		d.Send(&mobulav1.KillActor{ActorId: stays.TaskId, NoRestart: true})
		wk.Order()
		d.Goodbye()
		w.Quiescent()
	})
}

func TestAForcedCancellationKillsTheProcessAndChargesNobodyElse(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, func(c *kernel.Config) { c.Resources.CPUs = 2 * kernel.Unit })
		d := w.Driver()
		f, one := d.Template(nodetest.AFunction), d.Template(nodetest.AFunction, nodetest.Retries(1))
		c, sibling := d.Submit(f), d.Submit(one)
		wk := w.Worker()
		wk.Executes(c)
		wk.Executes(sibling)
		d.Cancel(c, true)
		wk.Order()
		if f := d.Failure(c, nodetest.Cancelled); f.GetExecution() != nodetest.MayHave {
			t.Errorf("%v", f)
		}
		w2 := w.Worker()
		w2.Executes(sibling)
		w2.Crash() // its one retry is still there
		w3 := w.Worker()
		w3.Done(w3.Executes(sibling), "sibling")
		if got := d.Result(sibling, 0); got != "sibling" {
			t.Error(got)
		}
	})
}

func TestCancellationReachesWhatTheTaskHasSubmitted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		parent := d.Submit(d.Template(nodetest.AFunction))
		wk := w.Worker()
		e := wk.Executes(parent)
		f := wk.Template(nodetest.AFunction)
		child := wk.Submit(f, func(m *mobulav1.Submit) { m.Parent = e.GetHandle() })
		unrelated := wk.Submit(f)
		wk.Silence()
		d.Cancel(parent, false)
		d.Silence()
		got := map[string]bool{}
		for range 2 {
			kind, payload, err := wk.Next()
			if err != nil {
				t.Fatal(err)
			}
			got[kind.String()] = true
			var r mobulav1.Result
			if kind == mobulav1.FrameKind_FRAME_KIND_RESULT &&
				(r.UnmarshalVT(payload) != nil || r.GetSequence() != child.GetSequence()) {
				t.Errorf("submission %d ended", r.GetSequence())
			}
		}
		if len(got) != 2 {
			t.Errorf("the worker is told %v", got)
		}
		wk.Failed(e)
		wk.Done(wk.Executes(unrelated), "unrelated")
		if got := wk.Result(unrelated, 0); got != "unrelated" {
			t.Error(got)
		}
	})
}

func TestCancellingWhatIsDoneChangesNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		c := d.Submit(d.Template(nodetest.AFunction))
		wk := w.Worker()
		wk.Done(wk.Executes(c), "done")
		d.Result(c, 0)
		d.Cancel(c, true)
		o := d.Put(nodetest.Value("no task"))
		d.Send(&mobulav1.Cancel{ObjectId: o[:]}, &mobulav1.Cancel{ObjectId: make([]byte, 20)})
		d.Get(c.Object(0))
		if got := d.Answer(c.Object(0)); got != "done" {
			t.Errorf("got %q", got)
		}
	})
}

func TestACallOfAnActorIsCancelledAloneEvenByForce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		made := d.Submit(d.Template(nodetest.AnActor))
		m := d.Template(nodetest.AMethod)
		wk := w.Worker()
		wk.Done(wk.Executes(made), "made")
		d.Result(made, 0)
		running, waiting := d.Submit(m, nodetest.On(made)),
			d.Submit(m, nodetest.On(made), nodetest.Refs(made.Object(0)))
		e := wk.Executes(running)
		wk.Executes(waiting)
		d.Cancel(running, true)
		if got := nodetest.Expect[*mobulav1.CancelTask](wk); got.GetHandle() != e.GetHandle() {
			t.Errorf("%v", got)
		}
		wk.Failed(e)
		d.Failure(running, nodetest.Cancelled)
		after := d.Submit(m, nodetest.On(made))
		wk.Executes(after)
	})
}

func TestACallThatWaitsAtItsActorIsDroppedWhenItIsCancelled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		made := d.Submit(d.Template(nodetest.AnActor))
		m := d.Template(nodetest.AMethod)
		first, second := d.Submit(m, nodetest.On(made)), d.Submit(m, nodetest.On(made))
		d.Cancel(first, false)
		if e := d.Failure(first, nodetest.Cancelled); e.GetExecution() != nodetest.NotExecuted {
			t.Errorf("%v", e)
		}
		wk := w.Worker()
		wk.Done(wk.Executes(made), "made")
		wk.Done(wk.Executes(second), "second")
		if got := d.Results(made, second); got[3] != "second" {
			t.Errorf("outcomes %v", got)
		}
	})
}

func TestDeadlinesEndTasksWhereverTheyAre(t *testing.T) {
	t.Parallel()
	const soon = 20 * time.Millisecond
	t.Run("waiting", func(t *testing.T) {
		t.Parallel()
		synctest.Test(t, func(t *testing.T) {
			d := nodetest.Open(t).Driver()
			f := d.Template(nodetest.AFunction)
			arg := d.Submit(f)
			if e := d.Failure(d.Submit(f, nodetest.Refs(arg.Object(0)), nodetest.Within(soon)),
				nodetest.Expired); e.GetExecution() != nodetest.NotExecuted {
				t.Errorf("%v", e)
			}
		})
	})
	t.Run("queued", func(t *testing.T) {
		t.Parallel()
		synctest.Test(t, func(t *testing.T) {
			d := nodetest.Open(t).Driver()
			if e := d.Failure(d.Submit(d.Template(nodetest.AFunction), nodetest.Within(soon)),
				nodetest.Expired); e.GetExecution() != nodetest.NotExecuted {
				t.Errorf("%v", e)
			}
		})
	})
	t.Run("running", func(t *testing.T) {
		t.Parallel()
		synctest.Test(t, func(t *testing.T) {
			w := nodetest.Open(t)
			d := w.Driver()
			f := d.Template(nodetest.AFunction)
			first := d.Submit(f)
			wk := w.Worker()
			wk.Done(wk.Executes(first), "warm")
			d.Result(first, 0)
			c := d.Submit(f, nodetest.Within(time.Minute))
			e := wk.Executes(c)
			left := time.Duration(e.GetTimeoutNs())
			if left < time.Minute/2 || left > time.Minute {
				t.Errorf("the worker has %v", left)
			}
			time.Sleep(left)
			if m := nodetest.Expect[*mobulav1.CancelTask](wk); m.GetHandle() != e.GetHandle() {
				t.Errorf("%v", m)
			}
			wk.Failed(e)
			if e := d.Failure(c, nodetest.Expired); e.GetExecution() != nodetest.MayHave {
				t.Errorf("%v", e)
			}
		})
	})
	t.Run("creation of an actor", func(t *testing.T) {
		t.Parallel()
		synctest.Test(t, func(t *testing.T) {
			d := nodetest.Open(t).Driver()
			made := d.Submit(d.Template(nodetest.AnActor), nodetest.Within(soon))
			c := d.Submit(d.Template(nodetest.AMethod), nodetest.On(made))
			if got := d.Results(made, c); got[2] != mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED.String() {
				t.Errorf("outcomes %v", got)
			}
		})
	})
}

func TestATaskCannotBeItsOwnParent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		f := d.Template(nodetest.AFunction)
		first := d.Submit(f)
		wk := w.Worker()
		e := wk.Executes(first)
		wk.Done(e, "done")
		d.Result(first, 0)
		next := e.GetHandle() + 1<<32 // the handle that the next call will have
		c := d.Submit(f, func(m *mobulav1.Submit) { m.Parent = next })
		if e := wk.Executes(c); e.GetHandle() != next {
			t.Fatalf("handle %x, want %x", e.GetHandle(), next)
		}
		d.Cancel(c, false)
		nodetest.Expect[*mobulav1.CancelTask](wk)
	})
}
