package workers_test

import (
	"errors"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/nodemanager/system/workerpool"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

func TestTasksRunAgainWhenTheirProcessDies(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.Retries(2)))
		for attempt := uint32(1); attempt <= 2; attempt++ {
			wk := w.Worker()
			if e := wk.Executes(c); e.GetAttempt() != attempt || !e.GetMayRunAgain() {
				t.Fatalf("attempt %d, may run again %v", e.GetAttempt(), e.GetMayRunAgain())
			}
			wk.Crash()
		}
		wk := w.Worker()
		wk.Done(wk.Executes(c), "at last")
		if got := d.Result(c, 0); got != "at last" {
			t.Error(got)
		}
		d.Goodbye()
		w.Quiescent()
	})
}

func TestWhatAProcessSentLastCounts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.Retries(0)))
		wk := w.Worker()
		e := wk.Executes(c)
		wk.Process.ExitUnread(workerpool.ExitReason{Kind: workerpool.Signaled, Signal: syscall.SIGSEGV, Code: -1})
		known := make(chan struct{})
		wk.Process.P.Events <- func() { close(known) }
		<-known
		wk.Done(e, "its last result") // The result was in flight when the process died.
		wk.HangUp()
		if got := d.Result(c, 0); got != "its last result" {
			t.Error(got)
		}
		d.Goodbye()
		w.Quiescent()
	})
}

// Ids of children are derived in the last attempt too, or it would repeat what the attempts before it have done.
func TestTheLastAttemptJoinsTheWorkOfThoseBeforeIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.Retries(1)))
		w1 := w.Worker()
		w1.Executes(c)
		w1.Crash()
		if e := w.Worker().Executes(c); !e.GetMayRunAgain() {
			t.Error("the last attempt draws ids of its own")
		}
	})
}

func TestATaskThatUsesUpItsRetriesTellsWhy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.Retries(1)))
		for range 2 {
			wk := w.Worker()
			wk.Executes(c)
			wk.Crash()
		}
		e := d.Failure(c, nodetest.Crashed)
		if e.GetExecution() != nodetest.MayHave || e.GetAttempt() != 2 || e.GetStack() != "its last line\n" ||
			e.GetFunction() != "f" {
			t.Errorf("%v", e)
		}
	})
}

func TestWithoutRetriesATaskMayHaveRunOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.Retries(0)))
		wk := w.Worker()
		if e := wk.Executes(c); e.GetMayRunAgain() {
			t.Error("ids of its children are derived")
		}
		wk.Crash()
		if e := d.Failure(c, nodetest.Crashed); e.GetExecution() != nodetest.MayHave || e.GetHint() == "" {
			t.Errorf("%v", e)
		}
	})
}

func TestAProcessThatDiesAloneIsToBlameForThoseItDiedBeside(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, func(c *kernel.Config) { c.Resources.CPUs = 2 * kernel.Unit })
		d := w.Driver()
		f := d.Template(nodetest.AFunction, nodetest.Retries(1))
		guilty, innocent := d.Submit(f), d.Submit(f)
		w1 := w.Worker()
		w1.Executes(guilty)
		w1.Executes(innocent)
		w1.Crash() // which of them did it?
		w2, w3 := w.Worker(), w.Worker()
		if !w2.Process.Spec.Isolated || !w3.Process.Spec.Isolated {
			t.Error("suspects run beside others")
		}
		for _, wk := range []*nodetest.Peer{w2, w3} {
			e := wk.Execute()
			if string(e.GetTaskId()) == string(guilty.TaskId) {
				wk.Crash()
			} else {
				wk.Done(e, "innocent")
			}
		}
		got := d.Results(guilty, innocent)
		if got[1] != nodetest.Crashed.String() || got[2] != "innocent" {
			t.Errorf("outcomes %v", got)
		}
	})
}

// A process that has lost its session is about to end. Nothing may be sent to it, and nothing may be lost or charged
// because of it.
func TestWorkThatComesWhenAWorkersSessionHasEndedRunsElsewhere(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		w.Procs.Stubborn = true
		d := w.Driver()
		f, once := d.Template(nodetest.AFunction), d.Template(nodetest.AFunction, nodetest.Retries(0))
		first := d.Submit(f)
		w1 := w.Worker()
		w1.Done(w1.Executes(first), "before")
		d.Result(first, 0)
		w1.HungUp()
		after, alsoAfter := d.Submit(f), d.Submit(once)
		d.Silence()
		w1.Crash()
		w2 := w.Worker()
		w2.Done(w2.Executes(after), "after")
		w2.Done(w2.Executes(alsoAfter), "also after")
		got := d.Results(after, alsoAfter)
		if got[2] != "after" || got[3] != "also after" {
			t.Errorf("outcomes %v", got)
		}
	})
}

func TestCallsThatComeWhenAnActorsSessionHasEndedFailOrWait(t *testing.T) {
	t.Parallel()
	for name, restarts := range map[string]int32{"without restarts": 0, "with a restart": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := nodetest.Open(t)
				w.Procs.Stubborn = true
				d := w.Driver()
				mayRestart := nodetest.Options(func(o *mobulav1.Options) { o.MaxRestarts = &restarts })
				made := d.Submit(d.Template(nodetest.AnActor, mayRestart))
				m := d.Template(nodetest.AMethod)
				w1 := w.Worker()
				w1.Done(w1.Executes(made), "made")
				d.Result(made, 0)
				w1.HungUp()
				c := d.Submit(m, nodetest.On(made))
				d.Silence()
				w1.Crash()
				if restarts == 0 {
					e := d.Failure(c, mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED)
					if e.GetExecution() != nodetest.NotExecuted {
						t.Errorf("%v", e)
					}
					return
				}
				w2 := w.Worker()
				w2.Done(w2.Executes(made), "second run")
				w2.Done(w2.Executes(c), "called")
				if got := d.Result(c, 0); got != "called" {
					t.Error(got)
				}
			})
		})
	}
}

func TestTheLossOfAZygoteCostsAnActorOneRestart(t *testing.T) {
	t.Parallel()
	lost := workerpool.ExitReason{
		Kind: workerpool.Killed, Cause: workerpool.CauseZygote, Signal: syscall.SIGKILL, Code: -1,
	}
	for _, other := range []string{"idle", "starting"} {
		t.Run("another worker is "+other, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := nodetest.Open(
					t,
					func(c *kernel.Config) { c.Resources.CPUs, c.Scheduler.StartBackoffNs = 2*kernel.Unit, 1 },
				)
				w.Procs.Stubborn = true
				d := w.Driver()
				isolated := nodetest.Options(func(o *mobulav1.Options) {
					o.Isolation, o.MaxRestarts = mobulav1.Isolation_ISOLATION_PROCESS, new(int32(1))
				})
				made := d.Submit(d.Template(nodetest.AnActor, isolated))
				first := w.Worker()
				first.Done(first.Executes(made), "made")
				d.Result(made, 0)
				short := d.Submit(d.Template(nodetest.AFunction,
					nodetest.Options(func(o *mobulav1.Options) { o.Isolation = mobulav1.Isolation_ISOLATION_PROCESS })))
				second := w.Process()
				session := second.Peer(w)
				if other == "idle" {
					session.Send(second.Hello())
					nodetest.Expect[*mobulav1.Welcome](session)
					session.Done(session.Executes(short), "short")
					d.Result(short, 0)
				}

				first.Process.IsOrphaned.Store(true)
				second.IsOrphaned.Store(true)
				first.Process.Exit(lost)
				first.HungUp()
				wait.UntilMet(t, func() string {
					w.N.Loop.Lock()
					defer w.N.Loop.Unlock()
					if w.N.Workers.Get(first.Process.Spec.Worker) != nil {
						return "the node does not notice the exit"
					}
					return ""
				})
				if other == "starting" {
					session.Send(second.Hello())
					if kind, _, _ := session.Next(); kind == mobulav1.FrameKind_FRAME_KIND_WELCOME {
						t.Error("the node accepted a worker without a zygote")
					}
					return
				}
				second.Exit(lost)
				session.HangUp()
				third := w.Worker()
				third.Done(third.Executes(made), "restarted")
				c := d.Submit(d.Template(nodetest.AMethod), nodetest.On(made))
				third.Done(third.Executes(c), "called")
				if got := d.Result(c, 0); got != "called" {
					t.Error(got)
				}
			})
		})
	}
}

func TestWorkersThatCannotBeStartedFailTheTasksThatNeedThem(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, func(c *kernel.Config) { c.Scheduler.StartBackoffNs = 1 })
		w.Procs.Refuse = errors.New("no such program")
		d := w.Driver()
		c := d.Submit(d.Template(nodetest.AFunction))
		if e := d.Failure(c, mobulav1.ErrorKind_ERROR_KIND_WORKER_START); e.GetExecution() != nodetest.NotExecuted {
			t.Errorf("%v", e)
		}
		d.Goodbye()
		w.Quiescent()
	})
}

func TestATaskSaysWhyItsWorkersWereRefused(t *testing.T) {
	t.Parallel()
	for want, greet := range map[string]func(*nodetest.World, *nodetest.Proc){
		"sent no Hello":  func(_ *nodetest.World, x *nodetest.Proc) { x.TakeOver() },
		"expected Hello": func(w *nodetest.World, x *nodetest.Proc) { x.Peer(w).Send(&mobulav1.Goodbye{}) },
		"secret does not match": func(w *nodetest.World, x *nodetest.Proc) {
			h := x.Hello()
			h.Secret = nodetest.Secret
			x.Peer(w).Send(h)
		},
	} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := nodetest.Open(t, func(c *kernel.Config) { c.Scheduler.StartBackoffNs = 1 })
				d := w.Driver()
				if want == "sent no Hello" {
					w.Locked(func(n *nodetest.Node) { n.Limits.Hello = time.Millisecond })
				}
				c := d.Submit(d.Template(nodetest.AFunction))
				for range 3 {
					greet(w, w.Process())
				}
				if e := d.Outcome(c); !strings.Contains(e.GetMessage(), want) ||
					e.GetKind() != mobulav1.ErrorKind_ERROR_KIND_WORKER_START {
					t.Errorf("the error is %v", e)
				}
			})
		})
	}
}

func TestAProcessThatDiesBeforeItsHelloIsNoTasksFault(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, func(c *kernel.Config) { c.Scheduler.StartBackoffNs = 1 })
		d := w.Driver()
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.Retries(0)))
		for range 2 {
			w.Process().Exit(workerpool.ExitReason{Kind: workerpool.TakeoverFailed, Err: errors.New("too slow")})
		}
		wk := w.Worker()
		wk.Done(wk.Executes(c), "at last")
		if got := d.Result(c, 0); got != "at last" {
			t.Error(got)
		}
	})
}

// The process is there before the node has noted it: its hello may come first.
func TestAWorkerMaySayHelloBeforeTheNodeHasNotedItsStart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		gate := make(chan struct{})
		w.Procs.Gate = gate
		d := w.Driver()
		c := d.Submit(d.Template(nodetest.AFunction))
		wk := w.Worker()
		wk.Done(wk.Executes(c), "quick")
		if got := d.Result(c, 0); got != "quick" {
			t.Error(got)
		}
		close(gate)
		d.Goodbye()
		w.Quiescent()
	})
}

func TestAProcessThatIsStartedForAJobThatHasEndedIsEnded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		gate := make(chan struct{})
		w.Procs.Gate = gate
		d := w.Driver()
		d.Submit(d.Template(nodetest.AFunction))
		x := w.Process()
		d.Goodbye()
		close(gate)
		<-x.Orders
		w.Quiescent()
	})
}

func TestAMalformedOutcomeEndsTheWorkerAndFailsTheTask(t *testing.T) {
	t.Parallel()
	for name, results := range map[string][][]byte{
		"too many results": {nodetest.Value("a"), nodetest.Value("b")}, "no result": nil, "no value": {{0xff}}, "an empty value": {{}},
		"somebody else's block": {
			nodetest.Encode(&mobulav1.Value{
				Format: mobulav1.ValueFormat_VALUE_FORMAT_MSGPACK, Block: &mobulav1.Block{Segment: 9, Size: 64},
			}),
		},
	} {
		for kind, template := range map[string]mobulav1.TemplateKind{
			"task": nodetest.AFunction, "actor": nodetest.AnActor, "method": nodetest.AMethod,
		} {
			t.Run(name+" of a "+kind, func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					w := nodetest.Open(t)
					d := w.Driver()
					var c nodetest.Call
					var wk *nodetest.Peer
					if template == nodetest.AMethod {
						made := d.Submit(d.Template(nodetest.AnActor))
						c = d.Submit(d.Template(nodetest.AMethod), nodetest.On(made))
						wk = w.Worker()
						wk.Done(wk.Executes(made), "made")
						d.Result(made, 0)
					} else {
						change := nodetest.Retries(0)
						if template == nodetest.AnActor {
							change = nodetest.Returns(1)
						}
						c = d.Submit(d.Template(template, change))
						wk = w.Worker()
					}
					wk.Send(&mobulav1.Done{Handle: wk.Executes(c).GetHandle(), Results: results})
					r := nodetest.Expect[*mobulav1.Result](d)
					if e := errorvalue.Decode(r.GetValue()); r.GetSequence() != c.GetSequence() || e.GetKind() == 0 {
						t.Errorf("outcome %v", r)
					}
					wk.CutOff()
					d.Goodbye()
					w.Quiescent()
				})
			})
		}
	}
}
