package execution_test

import (
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// These tests cover tasks that block, and lanes that return queued tasks.

// piped makes lanes take several tasks once one has run.
func piped(c *kernel.Config) {
	c.Scheduler.PipelineTargetNs = int64(1e9)
}

// warm runs calls of f until lanes take several at once.
func warm(d, wk *nodetest.Peer, f uint32) {
	d.T.Helper()
	for range 6 {
		c := d.Submit(f)
		wk.Done(wk.Executes(c), "warm")
		d.Result(c, 0)
	}
}

// pipedWorld is a world in which a lane has head running and behind waiting in it.
func pipedWorld(
	t *testing.T, change ...func(*mobulav1.Template),
) (w *nodetest.World, d, wk *nodetest.Peer, head, behind nodetest.Call, runs, waits *mobulav1.Execute) {
	t.Helper()
	w = nodetest.Open(t, piped)
	d, wk, head, behind, runs, waits = fillLane(w, change...)
	return w, d, wk, head, behind, runs, waits
}

// fillLane makes a lane of a piped world have head running and behind waiting in it.
func fillLane(w *nodetest.World,
	change ...func(*mobulav1.Template),
) (d, wk *nodetest.Peer, head, behind nodetest.Call, runs, waits *mobulav1.Execute) {
	w.T.Helper()
	d = w.Driver()
	f := d.Template(nodetest.AFunction, change...)
	c := d.Submit(f)
	wk = w.Worker()
	wk.Done(wk.Executes(c), "first")
	d.Result(c, 0)
	warm(d, wk, f)
	head, behind = d.Submission(f), d.Submission(f)
	d.Send(head.Submit, behind.Submit)
	runs, waits = wk.Executes(head), wk.Executes(behind)
	if runs.GetLane() != waits.GetLane() {
		w.T.Fatalf("lanes %d and %d", runs.GetLane(), waits.GetLane())
	}
	return d, wk, head, behind, runs, waits
}

func TestABlockedTaskReleasesItsCPU(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		f := d.Template(nodetest.AFunction)
		parent := d.Submit(f)
		wk := w.Worker()
		p := wk.Executes(parent)
		child := wk.Submit(wk.Template(nodetest.AFunction), func(m *mobulav1.Submit) { m.Parent = p.GetHandle() })
		wk.Silence() // the only CPU is taken
		wk.Send(nodetest.Blocked(p))
		c := wk.Executes(child)
		if c.GetLane() == p.GetLane() {
			t.Error("the child waits behind its parent")
		}
		wk.Done(c, "child")
		if got := wk.Result(child, 0); got != "child" {
			t.Error(got)
		}
		wk.Send(&mobulav1.Unblocked{Handle: p.GetHandle()})
		wk.Silence()
		another := d.Submit(f)
		d.Silence()
		wk.Silence() // the CPU is taken again
		wk.Done(p, "parent")
		wk.Done(wk.Executes(another), "another")
		if got := d.Results(parent, another); got[1] != "parent" || got[2] != "another" {
			t.Errorf("outcomes %v", got)
		}
		d.Goodbye()
		w.Quiescent()
	})
}

// asking reports that a call waits for the given number of the objects that it has requested.
func asking(e *mobulav1.Execute, need uint32, objects ...id.Object) *mobulav1.Blocked {
	return &mobulav1.Blocked{
		Handle: e.GetHandle(),
		Asked:  &mobulav1.Awaited{ObjectIds: nodetest.Packed(objects...), Need: need},
	}
}

func TestATaskKeepsItsCPUWhileAReadyResultIsInFlight(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		f := d.Template(nodetest.AFunction)
		first := d.Submit(f)
		wk := w.Worker()
		wk.Done(wk.Executes(first), "first")
		d.Result(first, 0)
		parent, missing := d.Submit(f), d.Submit(f)
		p := wk.Executes(parent)
		there, other := first.Object(0), missing.Object(0)
		room := &mobulav1.Blocked{Handle: p.GetHandle(), Room: true}
		for _, m := range []*mobulav1.Blocked{asking(p, 0, there), asking(p, 1, other, there), room} {
			wk.Send(m, &mobulav1.Unblocked{Handle: p.GetHandle()})
			wk.Silence() // the only CPU is taken
		}
		wk.Send(asking(p, 0, there, other))
		wk.Done(wk.Executes(missing), "missing")
		wk.Send(
			&mobulav1.Unblocked{Handle: p.GetHandle()},
			asking(p, 0, there),
			nodetest.Blocked(p),
		) // two threads of it wait
		another := d.Submit(f)
		wk.Done(wk.Executes(another), "another")
		wk.Done(p, "parent")
		d.Goodbye()
		w.Quiescent()
	})
}

func TestReturnedTasksRunAfterATaskThatKeepsItsCPU(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, d, wk, head, behind, runs, waits := pipedWorld(t)
		m := asking(runs, 0, d.Put(nodetest.Value("there")))
		m.Returned = []uint64{waits.GetHandle()}
		wk.Send(m)
		wk.Done(wk.Executes(behind), "behind")
		wk.Done(runs, "head")
		d.Results(head, behind)
		d.Goodbye()
		w.Quiescent()
	})
}

func TestTasksBehindOneThatWaitsRunElsewhere(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, d, wk, head, behind, runs, waits := pipedWorld(t)
		wk.Send(nodetest.Blocked(runs, waits))
		e := wk.Executes(behind)
		if e.GetLane() == runs.GetLane() || e.GetHandle() == waits.GetHandle() || e.GetAttempt() != 1 {
			t.Errorf("executed as %v after %v", e, waits)
		}
		wk.Done(waits, "too late") // of a handle that is not valid any more
		wk.Done(e, "behind")
		wk.Done(runs, "head")
		if got := d.Results(head, behind); got[head.GetSequence()] != "head" || got[behind.GetSequence()] != "behind" {
			t.Errorf("outcomes %v", got)
		}
		d.Goodbye()
		w.Quiescent()
	})
}

func TestTasksBehindALongOneAreAskedBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, d, wk, head, behind, runs, waits := pipedWorld(t)
		w.Locked(func(n *nodetest.Node) { n.Sched.Tick(n.Loop.Now() + int64(2e9*3600)) })
		r := nodetest.Expect[*mobulav1.Revoke](wk)
		if r.GetLane() != runs.GetLane() {
			t.Errorf("revoke of lane %d", r.GetLane())
		}
		wk.Send(&mobulav1.Revoked{Lane: r.GetLane(), Returned: []uint64{waits.GetHandle()}})
		wk.Silence() // there is no other CPU
		wk.Done(runs, "head")
		wk.Done(wk.Executes(behind), "behind")
		if got := d.Results(head, behind); got[head.GetSequence()] != "head" || got[behind.GetSequence()] != "behind" {
			t.Errorf("outcomes %v", got)
		}
	})
}

func TestACancelledTaskThatIsGivenBackEndsAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, d, wk, _, behind, runs, waits := pipedWorld(t)
		w.Locked(func(n *nodetest.Node) { n.Sched.Tick(n.Loop.Now() + int64(2e9*3600)) })
		r := nodetest.Expect[*mobulav1.Revoke](wk)
		d.Cancel(behind, false)
		d.Silence()
		nodetest.Expect[*mobulav1.CancelTask](wk)
		wk.Send(&mobulav1.Revoked{Lane: r.GetLane(), Returned: []uint64{waits.GetHandle()}})
		if e := d.Failure(behind, nodetest.Cancelled); e.GetExecution() == mobulav1.Execution_EXECUTION_FAILED {
			t.Errorf("%v", e)
		}
		wk.Done(runs, "head")
		wk.Silence()
	})
}

func TestTasksBehindInADeadProcessRunAgainWithoutCharge(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, d, wk, head, behind, _, _ := pipedWorld(t, nodetest.Retries(1))
		wk.Crash()
		got := map[string]uint32{}
		for range 2 {
			next := w.Worker()
			e := next.Execute()
			got[string(e.GetTaskId())] = e.GetAttempt()
			next.Done(e, "again")
			d.SilenceOrResult()
		}
		if got[string(head.TaskId)] != 2 || got[string(behind.TaskId)] != 1 {
			t.Errorf("attempts: head %d, behind %d", got[string(head.TaskId)], got[string(behind.TaskId)])
		}
	})
}

func TestActorsReleaseTheirCPUWhileAllTheirCallsAreBlocked(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		one := int64(kernel.Unit)
		actor := d.Template(nodetest.AnActor,
			nodetest.Options(func(o *mobulav1.Options) { o.NumCpus, o.MaxConcurrency = &one, 2 }))
		made := d.Submit(actor)
		wk := w.Worker()
		wk.Done(wk.Executes(made), "made")
		d.Result(made, 0)
		m, f := d.Template(nodetest.AMethod), d.Template(nodetest.AFunction)
		a, b := d.Submit(m, nodetest.On(made)), d.Submit(m, nodetest.On(made))
		ea, eb := wk.Executes(a), wk.Executes(b)
		task := d.Submit(f)
		d.Silence()
		wk.Send(nodetest.Blocked(ea), nodetest.Blocked(ea)) // said twice, it counts once
		wk.Silence()
		wk.Send(nodetest.Blocked(eb))
		tasks := w.Worker()
		e := tasks.Executes(task)
		tasks.Done(e, "task")
		d.Result(task, 0)
		wk.Send(&mobulav1.Unblocked{Handle: ea.GetHandle()})
		wk.Silence()
		again := d.Submit(f)
		d.Silence()
		tasks.Silence()
		wk.Done(ea, "a")
		d.Result(a, 0)
		tasks.Executes(again) // b alone waits
	})
}

func TestInvalidLaneReportsStopTheWorker(t *testing.T) {
	t.Parallel()
	for name, lie := range map[string]func(wk *nodetest.Peer, runs, waits *mobulav1.Execute){
		"blocked is not there": func(wk *nodetest.Peer, _, waits *mobulav1.Execute) {
			wk.Send(nodetest.Blocked(&mobulav1.Execute{Handle: 99}, waits))
		},
		"nothing was asked back": func(wk *nodetest.Peer, runs, waits *mobulav1.Execute) {
			wk.Send(&mobulav1.Revoked{Lane: runs.GetLane(), Returned: []uint64{waits.GetHandle()}})
		},
		"returned is what blocked": func(wk *nodetest.Peer, runs, _ *mobulav1.Execute) { wk.Send(nodetest.Blocked(runs, runs)) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				_, d, wk, head, behind, runs, waits := pipedWorld(t, nodetest.Retries(0))
				lie(wk, runs, waits)
				wk.CutOff()
				wk.Crash()
				for s, outcome := range d.Results(head, behind) {
					if outcome != nodetest.Crashed.String() {
						t.Errorf("submission %d: %s", s, outcome)
					}
				}
			})
		})
	}
}

func TestAFrameOfAnotherWorkersTaskEndsTheSession(t *testing.T) {
	t.Parallel()
	for name, lie := range map[string]func(e *mobulav1.Execute) nodetest.Message{
		"done": func(e *mobulav1.Execute) nodetest.Message {
			return &mobulav1.Done{Handle: e.GetHandle(), Results: [][]byte{nodetest.Value("stolen")}}
		},
		"blocked": func(e *mobulav1.Execute) nodetest.Message { return nodetest.Blocked(&mobulav1.Execute{Handle: 1}, e) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := nodetest.Open(t)
				d, thief := w.Driver(), w.Driver()
				c := d.Submit(d.Template(nodetest.AFunction))
				wk := w.Worker()
				e := wk.Executes(c)
				wk.Send(nodetest.Blocked(e))
				wk.Silence()
				other := thief.Submit(thief.Template(nodetest.AFunction))
				wk2 := w.Worker()
				wk2.Executes(other)
				wk2.Send(lie(e))
				wk2.CutOff()
				wk.Done(e, "mine")
				if got := d.Result(c, 0); got != "mine" {
					t.Error(got)
				}
			})
		})
	}
}

func TestDriversMayNotSendWorkersFrames(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, m := range []nodetest.Message{
			&mobulav1.Done{Handle: 1}, &mobulav1.Blocked{Handle: 1}, &mobulav1.Unblocked{Handle: 1},
			&mobulav1.Revoked{}, &mobulav1.Execute{}, &mobulav1.Revoke{}, &mobulav1.Welcome{}, &mobulav1.Hello{},
			&mobulav1.Result{}, &mobulav1.Reply{}, &mobulav1.Notice{}, &mobulav1.Exit{}, &mobulav1.ActorGone{},
			&mobulav1.CancelTask{}, &mobulav1.Refused{},
		} {
			w := nodetest.Open(t)
			d := w.Driver()
			d.Send(m)
			d.CutOff()
			w.Quiescent()
		}
	})
}

func TestTheSchedulersViewEndsWithTheWorker(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, d, wk, _, _, runs, waits := pipedWorld(t, nodetest.Retries(0))
		wk.Send(nodetest.Blocked(runs, waits))
		wk.Execute()
		d.Goodbye()
		w.Quiescent()
		w.Locked(func(n *nodetest.Node) {
			for _, slot := range n.Running.Slots() {
				if slot.Task != nil && slot.Task.Sched.State() != scheduler.Idle {
					t.Errorf("task %v is %v", slot.Task.ID(), slot.Task.Sched.State())
				}
			}
		})
	})
}
