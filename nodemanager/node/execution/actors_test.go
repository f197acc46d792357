package execution_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

func TestCallsRunInTheOrderOfTheirCaller(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, d, wk, made := nodetest.ActorWorld(t)
		m, f := d.Template(nodetest.AMethod), d.Template(nodetest.AFunction)
		arg := d.Submit(f)
		tasks := w.Worker()
		e := tasks.Executes(arg)
		first := d.Submit(m, nodetest.On(made), nodetest.Refs(arg.Object(0)))
		second := d.Submit(m, nodetest.On(made))
		d.Silence()
		wk.Silence() // the second waits for the first, and that for its argument
		theirs := wk.Submit(wk.Template(nodetest.AMethod), nodetest.On(made))
		wk.Done(wk.Executes(theirs), "theirs") // another caller does not
		if got := wk.Result(theirs, 0); got != "theirs" {
			t.Error(got)
		}
		tasks.Done(e, "arg")
		if got := nodetest.Text(wk.Executes(first).GetResolved()[0].GetValue()); got != "arg" {
			t.Error(got)
		}
		wk.Executes(second)
	})
}

func TestOutOfOrderCallsDoNotWaitForEachOther(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, d, wk, made := nodetest.ActorWorld(t,
			nodetest.Options(func(o *mobulav1.Options) { o.AllowOutOfOrderExecution = true }))
		m := d.Template(nodetest.AMethod)
		arg := d.Submit(d.Template(nodetest.AFunction))
		tasks := w.Worker()
		e := tasks.Executes(arg)
		first, second := d.Submit(m, nodetest.On(made), nodetest.Refs(arg.Object(0))), d.Submit(m, nodetest.On(made))
		wk.Executes(second)
		tasks.Done(e, "arg")
		wk.Executes(first)
	})
}

func TestACallWithAFailedArgumentFailsAndTheNextGoesOn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, d, wk, made := nodetest.ActorWorld(t)
		m := d.Template(nodetest.AMethod)
		arg := d.Submit(d.Template(nodetest.AFunction))
		tasks := w.Worker()
		e := tasks.Executes(arg)
		first, second := d.Submit(m, nodetest.On(made), nodetest.Refs(arg.Object(0))), d.Submit(m, nodetest.On(made))
		d.Silence()
		tasks.Failed(e)
		wk.Executes(second)
		got := d.Results(arg, first)
		if got[first.GetSequence()] != mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED.String() {
			t.Errorf("outcomes %v", got)
		}
	})
}

func TestAnActorEndsWithItsLastHandleAndItsLastCall(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, d, wk, made := nodetest.ActorWorld(t)
		c := d.Submit(d.Template(nodetest.AMethod), nodetest.On(made))
		e := wk.Executes(c)
		d.Release(made.Object(0))
		d.Silence()
		wk.Silence() // a call holds it
		wk.Done(e, "called")
		if got := string(nodetest.Expect[*mobulav1.ActorGone](wk).GetActorId()); got != string(made.TaskId) {
			t.Errorf("actor %x is gone", got)
		}
		d.Result(c, 0)
		if e := d.Failure(d.Submit(d.Template(nodetest.AMethod), nodetest.On(made)),
			nodetest.Died); e.GetExecution() != nodetest.NotExecuted {
			t.Errorf("%v", e)
		}
		d.Goodbye()
		w.Quiescent()
	})
}

func TestAnActorWithoutHandlesStopsAfterItsConstructor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		made := d.Submit(d.Template(nodetest.AnActor))
		wk := w.Worker()
		e := wk.Executes(made)
		d.Release(made.Object(0))
		d.Silence()
		wk.Done(e, "made")
		nodetest.Expect[*mobulav1.ActorGone](wk)
		d.SilenceOrResult()
		w.Locked(func(n *nodetest.Node) {
			if len(n.Actors.SortedIDs()) != 0 {
				t.Errorf("%d actors are left", len(n.Actors.SortedIDs()))
			}
		})
	})
}

func TestAFailedConstructorFailsTheCalls(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		made := d.Submit(d.Template(nodetest.AnActor, nodetest.Restarts(5)))
		c := d.Submit(d.Template(nodetest.AMethod), nodetest.On(made))
		wk := w.Worker()
		wk.Failed(wk.Executes(made))
		if e := d.Failure(made, mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED); e.GetMessage() != "the user's error" {
			t.Errorf("%v", e)
		}
		if e := d.Failure(c, nodetest.Died); e.GetExecution() != nodetest.NotExecuted {
			t.Errorf("%v", e)
		}
		d.Goodbye()
		w.Quiescent()
	})
}

func TestAnActorDiesWithItsProcess(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, d, wk, made := nodetest.ActorWorld(t)
		m := d.Template(nodetest.AMethod)
		running := d.Submit(m, nodetest.On(made))
		wk.Executes(running)
		wk.Crash()
		if e := d.Failure(running, nodetest.Died); e.GetExecution() != nodetest.MayHave ||
			e.GetCause().GetStack() == "" {
			t.Errorf("%v", e)
		}
		if e := d.Failure(d.Submit(m, nodetest.On(made)), nodetest.Died); e.GetExecution() != nodetest.NotExecuted {
			t.Errorf("%v", e)
		}
		d.Goodbye()
		w.Quiescent()
	})
}

func TestARestartedActorRunsItsConstructorAndRepeatsNoCall(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		arg := d.Put(nodetest.Value("what it is made of"))
		made := d.Submit(d.Template(nodetest.AnActor, nodetest.Restarts(1)), nodetest.Refs(arg))
		d.Release(arg)
		wk := w.Worker()
		wk.Done(wk.Executes(made), "made")
		d.Result(made, 0)
		m := d.Template(nodetest.AMethod)
		running := d.Submit(m, nodetest.On(made))
		wk.Executes(running)
		wk.Crash()
		if e := d.Failure(running, nodetest.Unavailable); e.GetExecution() != nodetest.MayHave {
			t.Errorf("%v", e)
		}
		waiting := d.Submit(m, nodetest.On(made))
		w2 := w.Worker()
		e := w2.Executes(made)
		if e.GetIncarnation() != 2 || nodetest.Text(e.GetResolved()[0].GetValue()) != "what it is made of" {
			t.Errorf("restarted with %v", e)
		}
		w2.Silence() // calls wait for the constructor
		w2.Done(e, "made")
		e = w2.Executes(waiting)
		if e.GetIncarnation() != 2 {
			t.Errorf("called with %v", e)
		}
		w2.Crash() // it has no restarts left
		if e := d.Failure(waiting, nodetest.Died); e.GetExecution() != nodetest.MayHave {
			t.Errorf("%v", e)
		}
		d.Goodbye()
		w.Quiescent()
	})
}

func TestCallsWithRetriesRunAgainInTheirOrder(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, d, wk, made := nodetest.ActorWorld(t, nodetest.Restarts(-1))
		one := int32(1)
		m := d.Template(nodetest.AMethod, nodetest.Options(func(o *mobulav1.Options) { o.MaxTaskRetries = &one }))
		a, b := d.Submit(m, nodetest.On(made)), d.Submit(m, nodetest.On(made))
		wk.Executes(a)
		wk.Executes(b)
		wk.Crash()
		c := d.Submit(m, nodetest.On(made))
		w2 := w.Worker()
		w2.Done(w2.Executes(made), "made")
		for _, x := range []nodetest.Call{a, b} {
			if e := w2.Executes(x); e.GetAttempt() != 2 {
				t.Errorf("attempt %d", e.GetAttempt())
			}
		}
		w2.Executes(c)
		w2.Crash()
		d.Failure(a, nodetest.Unavailable)
		d.Failure(b, nodetest.Unavailable)
		w3 := w.Worker()
		w3.Done(w3.Executes(made), "made")
		w3.Done(w3.Executes(c), "c")
		if got := d.Result(c, 0); got != "c" {
			t.Error(got)
		}
	})
}

func TestAKilledActorFailsItsCalls(t *testing.T) {
	t.Parallel()
	for name, noRestart := range map[string]bool{"for good": true, "with a restart": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w, d, wk, made := nodetest.ActorWorld(t, nodetest.Restarts(1))
				m := d.Template(nodetest.AMethod)
				running := d.Submit(m, nodetest.On(made))
				e := wk.Executes(running)
				d.Send(&mobulav1.KillActor{ActorId: made.TaskId, NoRestart: noRestart})
				nodetest.Expect[*mobulav1.ActorGone](wk)
				wk.Done(e, "too late")
				if !noRestart {
					if e := d.Failure(running, nodetest.Unavailable); e.GetExecution() != nodetest.MayHave {
						t.Errorf("%v", e)
					}
					after := d.Submit(m, nodetest.On(made))
					if e := wk.Executes(made); e.GetIncarnation() != 2 {
						t.Errorf("incarnation %d", e.GetIncarnation())
					} else {
						wk.Done(e, "made")
					}
					wk.Executes(after)
					return
				}
				if e := d.Failure(running, nodetest.Died); e.GetExecution() != nodetest.MayHave {
					t.Errorf("%v", e)
				}
				if e := d.Failure(d.Submit(m, nodetest.On(made)),
					nodetest.Died); e.GetExecution() != nodetest.NotExecuted {
					t.Errorf("%v", e)
				}
				d.Goodbye()
				w.Quiescent()
			})
		})
	}
}

func TestAnActorThatIsKilledInItsConstructorIsDead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, nodetest.Impatient)
		d := w.Driver()
		made := d.Submit(d.Template(nodetest.AnActor, nodetest.Restarts(3)))
		c := d.Submit(d.Template(nodetest.AMethod), nodetest.On(made))
		wk := w.Worker()
		wk.Executes(made)
		d.Send(&mobulav1.KillActor{ActorId: made.TaskId, NoRestart: true})
		wk.Order()
		for s, outcome := range d.Results(made, c) {
			if outcome != nodetest.Died.String() {
				t.Errorf("submission %d: %s", s, outcome)
			}
		}
		d.Goodbye()
		w.Quiescent()
	})
}

func TestAnActorThatIsKilledInItsConstructorRestartsIfTheKillAllowsIt(t *testing.T) {
	t.Parallel()
	for name, onPeer := range map[string]bool{"on its owner's node": false, "on another node": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				here, there := nodetest.OpenTwo(t, nodetest.OnlyThere)
				ownProcess := nodetest.Options(
					func(o *mobulav1.Options) { o.Isolation = mobulav1.Isolation_ISOLATION_PROCESS },
				)
				d, host, class := here.Driver(), here, []func(*mobulav1.Template){nodetest.Restarts(1), ownProcess}
				if onPeer {
					host, class = there, append(class, nodetest.OnFarNode)
				}
				made := d.Submit(d.Template(nodetest.AnActor, class...))
				c := d.Submit(d.Template(nodetest.AMethod), nodetest.On(made))
				host.Worker().Executes(made)
				d.Send(&mobulav1.KillActor{ActorId: made.TaskId})
				wk := host.Worker()
				second := wk.Executes(made)
				wk.Done(second, "made")
				wk.Done(wk.Executes(c), "called")
				if got := d.Results(made, c); second.GetIncarnation() != 2 || got[c.GetSequence()] != "called" {
					t.Errorf("incarnation %d gives %v", second.GetIncarnation(), got)
				}
				here.Locked(func(n *nodetest.Node) {
					if n.Actors.Get(made.ID).MayRestart() {
						t.Error("the owner has not counted the restart")
					}
				})
			})
		})
	}
}

func TestAnActorMayEndItself(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, d, wk, made := nodetest.ActorWorld(t, nodetest.Restarts(5))
		m := d.Template(nodetest.AMethod)
		a, b := d.Submit(m, nodetest.On(made)), d.Submit(m, nodetest.On(made))
		e := wk.Executes(a)
		wk.Executes(b)
		wk.Send(
			&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, ExitActor: true, Results: [][]byte{nodetest.Value("bye")}},
		)
		nodetest.Expect[*mobulav1.ActorGone](wk)
		got := d.Results(a, b)
		if got[2] != "bye" || got[3] != nodetest.Died.String() {
			t.Errorf("outcomes %v", got)
		}
		d.Goodbye()
		w.Quiescent()
	})
}

func TestPendingCallsAreLimited(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		two := int32(2)
		_, d, wk, made := nodetest.ActorWorld(t,
			nodetest.Options(func(o *mobulav1.Options) { o.MaxPendingCalls = &two }))
		m := d.Template(nodetest.AMethod)
		a, b := d.Submit(m, nodetest.On(made)), d.Submit(m, nodetest.On(made))
		if e := d.Failure(d.Submit(m, nodetest.On(made)),
			mobulav1.ErrorKind_ERROR_KIND_PENDING_CALLS_LIMIT); e.GetExecution() != nodetest.NotExecuted {
			t.Errorf("%v", e)
		}
		wk.Done(wk.Executes(a), "a")
		d.Result(a, 0)
		wk.Executes(b)
		wk.Executes(d.Submit(m, nodetest.On(made)))
	})
}

func TestARetriedUsersErrorOfACallComesFirst(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		one := int32(1)
		_, d, wk, made := nodetest.ActorWorld(t)
		m := d.Template(nodetest.AMethod, nodetest.Options(func(o *mobulav1.Options) {
			o.MaxTaskRetries, o.RetryExceptionNames = &one, []string{"transient"}
		}))
		a, b := d.Submit(m, nodetest.On(made)), d.Submit(m, nodetest.On(made))
		d.Silence() // both are there before the first fails
		ea := wk.Executes(a)
		wk.Failed(ea, "transient")
		wk.Failed(wk.Executes(b), "permanent")
		if e := wk.Executes(a); e.GetAttempt() != 2 {
			t.Errorf("attempt %d", e.GetAttempt())
		} else {
			wk.Failed(e, "transient")
		}
		d.Failure(b, mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED)
		d.Failure(a, mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED)
	})
}

func TestNamesAreUnique(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, d, _, made := nodetest.ActorWorld(t, nodetest.Named("n", false))
		second := submitNamed(w.Driver(), t, "n", false)
		if second != mobulav1.ErrorKind_ERROR_KIND_ALREADY_EXISTS.String() {
			t.Errorf("second actor: %s", second)
		}
		d.Send(&mobulav1.KillActor{ActorId: made.TaskId, NoRestart: true})
		d.Silence()
		wait.UntilMet(t, func() string {
			w.Control.Mu.Lock()
			defer w.Control.Mu.Unlock()
			if w.Control.Names["tests\x00n"].GetStatus() != mobulav1.ActorStatus_ACTOR_STATUS_DEAD {
				return "the death is not recorded"
			}
			return ""
		})
		d2 := w.Driver()
		again := d2.Submit(d2.Template(nodetest.AnActor, nodetest.Named("n", false)))
		wk := w.Worker()
		wk.Done(wk.Executes(again), "made")
		if got := d2.Result(again, 0); got != "made" {
			t.Error(got)
		}
	})
}

// submitNamed creates an actor with the given name and returns its outcome.
func submitNamed(p *nodetest.Peer, t *testing.T, name string, ifExists bool) string {
	t.Helper()
	return p.Result(p.Submit(p.Template(nodetest.AnActor, nodetest.Named(name, ifExists))), 0)
}

func TestAnExistingActorIsUsedThroughAHandleOfItsOwn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, d, wk, made := nodetest.ActorWorld(t, nodetest.Named("n", true))
		other := w.Driver()
		alias := other.Submit(other.Template(nodetest.AnActor, nodetest.Named("n", true)))
		early := other.Submit(
			other.Template(nodetest.AMethod),
			nodetest.On(alias),
		) // before it is known whose name it is
		e := wk.Execute()
		if string(e.GetActorId()) != string(made.TaskId) {
			t.Errorf("call of actor %x, want %x", e.GetActorId(), made.TaskId)
		}
		wk.Done(e, "early")
		if got := other.Results(alias, early); got[2] != "early" {
			t.Errorf("outcomes %v", got)
		}
		d.Release(made.Object(0))
		d.Silence()
		wk.Silence() // the alias holds it
		c := other.Submit(other.Template(nodetest.AMethod), nodetest.On(alias))
		wk.Done(wk.Executes(c), "late")
		other.Result(c, 0)
		other.Release(alias.Object(0))
		nodetest.Expect[*mobulav1.ActorGone](wk)
		other.Goodbye()
		d.Goodbye()
		w.Quiescent()
	})
}

func TestANamedActorIsFoundAndHeld(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, d, wk, made := nodetest.ActorWorld(t, nodetest.Named("n", false))
		other := w.Driver()
		ask := func(name string) *mobulav1.Reply {
			other.Last.Query++
			other.Send(&mobulav1.Query{
				Id: other.Last.Query, Kind: &mobulav1.Query_GetActor{GetActor: &mobulav1.GetActor{Name: name}},
			})
			return nodetest.Expect[*mobulav1.Reply](other)
		}
		if r := ask("nobody"); r.GetError().GetKind() != mobulav1.ErrorKind_ERROR_KIND_NOT_FOUND {
			t.Errorf("%v", r)
		}
		if r := ask("n"); string(r.GetActor().GetActorId()) != string(made.TaskId) || r.GetActor().GetClass() != "A" {
			t.Errorf("%v", r)
		}
		d.Release(made.Object(0))
		d.Silence()
		wk.Silence()
		other.Release(made.Object(0))
		nodetest.Expect[*mobulav1.ActorGone](wk)
		other.Silence()
		if r := ask("n"); r.GetError().GetKind() != nodetest.Died {
			t.Errorf("%v", r)
		}
	})
}

func TestASessionThatEndsWhileItAsksForAnActorHoldsNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, d, wk, made := nodetest.ActorWorld(t, nodetest.Named("n", false))
		other := w.Driver()
		release := w.Control.Hold()
		other.Send(&mobulav1.Query{Id: 1, Kind: &mobulav1.Query_GetActor{GetActor: &mobulav1.GetActor{Name: "n"}}})
		other.Goodbye()
		release()
		d.Silence()
		d.Release(made.Object(0))
		nodetest.Expect[*mobulav1.ActorGone](wk)
		d.Goodbye()
		w.Quiescent()
	})
}

func TestTheControlPlaneMayEndAnActor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, d, wk, made := nodetest.ActorWorld(t, nodetest.Restarts(5))
		w.Control.Effects <- &mobulav1.Effect{
			Id: 1,
			Kind: &mobulav1.Effect_EndActor{
				EndActor: &mobulav1.EndActorEffect{ActorId: made.TaskId, Incarnation: 1, Reason: "it must go"},
			},
		}
		nodetest.Expect[*mobulav1.ActorGone](wk)
		d.Failure(d.Submit(d.Template(nodetest.AMethod), nodetest.On(made)), nodetest.Died)
	})
}

func TestAnActorWhoseNameIsNotDecidedOnFails(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		w.Locked(func(n *nodetest.Node) { n.Limits.Claim = time.Millisecond })
		d := w.Driver()
		release := w.Control.Hold()
		e := d.Failure(d.Submit(d.Template(nodetest.AnActor, nodetest.Named("n", false))),
			mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE)
		if e.GetExecution() != nodetest.NotExecuted || !strings.Contains(e.GetMessage(), "did not answer") {
			t.Error(e)
		}
		release()
	})
}

// A request for a name whose actor is stopping gets the next actor, not an error.
func TestANameThatIsBeingReleasedIsWaitedFor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, ifExists := range []bool{false, true} {
			w, d, wk, made := nodetest.ActorWorld(t, nodetest.Named("n", false))
			d.Silence()
			release := w.Control.Hold()
			again := d.Submit(d.Template(nodetest.AnActor, nodetest.Named("n", ifExists)))
			d.Silence()
			// The control plane learns of the kill after the claim.
			d.Send(&mobulav1.KillActor{ActorId: made.TaskId, NoRestart: true})
			nodetest.Expect[*mobulav1.ActorGone](wk)
			release()
			wk.Done(wk.Executes(again), "second")
			if got := d.Result(again, 0); got != "second" {
				t.Errorf("the second actor ended with %q (get_if_exists %v)", got, ifExists)
			}
		}
	})
}

func TestAHandleCannotHoldItsOwnAlias(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		class := d.Template(nodetest.AnActor,
			nodetest.Options(func(o *mobulav1.Options) { o.Name, o.GetIfExists = "one", true }))
		first, alias := d.Submit(class), d.Submit(class)
		host := w.Worker()
		e := host.Executes(first)
		d.Result(alias, 0)
		host.Send(
			&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{nodetest.Value("made", alias.Object(0))}},
		)
		d.Failure(first, mobulav1.ErrorKind_ERROR_KIND_INTERNAL)
		host.Crash()
		d.Goodbye()
		w.Quiescent()
	})
}
