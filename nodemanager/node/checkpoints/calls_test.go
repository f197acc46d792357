package checkpoints_test

import (
	"strings"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

func durable(o *mobulav1.Options) { o.Durable, o.MaxRestarts = true, new(int32(-1)) }

// rig is a node with a driver and one durable actor.
type rig struct {
	t      *testing.T
	world  *nodetest.World
	driver *nodetest.Peer
	worker *nodetest.Peer
	actor  nodetest.Call
	method uint32 // its calls are retried
}

func withRig(t *testing.T, test func(r *rig)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		r := newRig(t, w, w)
		test(r)
		r.driver.Goodbye()
		r.world.Quiescent()
	})
}

// newRig starts a driver on the node home, and an actor on the node host.
func newRig(t *testing.T, home, host *nodetest.World, options ...func(*mobulav1.Template)) *rig {
	t.Helper()
	r := &rig{t: t, world: host, driver: home.Driver()}
	options = append(options, nodetest.Options(durable), isolated)
	r.actor = r.driver.Submit(r.driver.Template(nodetest.AnActor, options...))
	r.method = r.driver.Template(nodetest.AMethod, nodetest.CallRetries(-1))
	r.start("")
	r.driver.Result(r.actor, 0)
	return r
}

// withCallerOnEachNode runs a test with the driver on the actor's node, and on another one.
func withCallerOnEachNode(t *testing.T, test func(r *rig)) {
	t.Helper()
	t.Run("one node", func(t *testing.T) {
		t.Parallel()
		withRig(t, test)
	})
	t.Run("two nodes", func(t *testing.T) {
		t.Parallel()
		synctest.Test(t, func(t *testing.T) {
			here, there := nodetest.OpenBoth(t)
			test(newRig(t, here, there, nodetest.Options(nodetest.FarActor)))
		})
	})
}

func isolated(m *mobulav1.Template) { m.Options.Isolation = mobulav1.Isolation_ISOLATION_PROCESS }

// start runs the constructor in the next worker, and checks the state that it gets.
func (r *rig) start(want string) {
	r.t.Helper()
	r.worker = r.world.Worker()
	e := r.worker.Executes(r.actor)
	got := ""
	if e.GetCheckpoint() != nil {
		got = nodetest.Text(e.GetCheckpoint().GetValue())
	}
	if got != want {
		r.t.Fatalf("the actor starts with %q, want %q", got, want)
	}
	r.worker.Send(&mobulav1.Checkpoint{ActorId: r.actor.ID[:], Ready: true})
	r.worker.Done(e, "made")
}

func (r *rig) call() nodetest.Call { return r.driver.Submit(r.method, nodetest.On(r.actor)) }

// run runs a call, which saves a state and returns the same text.
func (r *rig) run(c nodetest.Call, state string) {
	r.t.Helper()
	e := r.worker.Executes(c)
	r.worker.Saves(r.actor, state)
	r.worker.Done(e, state)
}

// complete submits a call, runs it, and reads its result.
func (r *rig) complete(state string) {
	r.t.Helper()
	c := r.call()
	r.run(c, state)
	r.wantResult(c, state)
}

// rollsBack checks that the node kills the worker, and starts the next one.
func (r *rig) rollsBack(to string) {
	r.t.Helper()
	r.worker.Order()
	r.worker.Crash()
	r.start(to)
}

// record returns the control plane's record of the actor's checkpoint.
func (r *rig) record() (record *mobulav1.CheckpointRecord) {
	r.world.Control.Locked(func() { record = r.world.Control.Checkpoints[string(r.actor.ID[:])] })
	return record
}

// statesWritten counts the commits that have had a state.
func (r *rig) statesWritten() int {
	hasState := func(c *mobulav1.Command) bool { return c.GetCommitCheckpoint().GetState() != nil }
	return len(r.world.Control.Sent(hasState))
}

func (r *rig) wantResult(c nodetest.Call, want string) {
	r.t.Helper()
	if got := r.driver.Result(c, 0); got != want {
		r.t.Errorf("the result is %q, want %q", got, want)
	}
}

func (r *rig) wantFailure(c nodetest.Call, kind mobulav1.ErrorKind, text string) {
	r.t.Helper()
	if e := r.driver.Failure(c, kind); !strings.Contains(e.GetMessage(), text) {
		r.t.Errorf("the error is %v, want %q", e, text)
	}
}

func TestADurableCallIsAnsweredAfterItsCommit(t *testing.T) {
	t.Parallel()
	withRig(t, func(r *rig) {
		release := r.world.Control.HoldCommands()
		var calls []nodetest.Call
		for _, state := range []string{"one", "two", "three"} {
			calls = append(calls, r.call())
			r.run(calls[len(calls)-1], state)
		}
		r.driver.Silence()
		release()
		if got := r.driver.Results(calls...); got[calls[2].GetSequence()] != "three" {
			r.t.Errorf("the results are %v", got)
		}
		commits := r.world.Control.Sent(func(c *mobulav1.Command) bool { return c.GetCommitCheckpoint() != nil })
		if len(commits) != 2 {
			r.t.Errorf("the two later calls must share a commit: %v", commits)
		}
	})
}

func TestARetryGetsTheCommittedAnswerAndRunsOnlyWhatWasLost(t *testing.T) {
	t.Parallel()
	withRig(t, func(r *rig) {
		release := r.world.Control.HoldCommands()
		committed := r.call()
		r.run(committed, "one")
		lost := r.call()
		r.run(lost, "two")
		r.worker.Crash()
		release()
		r.start("one")
		r.wantResult(committed, "one")
		r.run(lost, "two again")
		r.wantResult(lost, "two again")
	})
}

func TestARetrySaysThatACallWithALargeResultHasTakenEffect(t *testing.T) {
	t.Parallel()
	withRig(t, func(r *rig) {
		release := r.world.Control.HoldCommands()
		c := r.call()
		state := strings.Repeat("x", 20<<10)
		r.run(c, state)
		r.worker.Crash()
		release()
		r.start(state)
		r.wantFailure(c, mobulav1.ErrorKind_ERROR_KIND_BAD_VALUE, "has taken effect")
	})
}

func TestTheRefsInAResultSurviveTheWaitForItsCommit(t *testing.T) {
	t.Parallel()
	withRig(t, func(r *rig) {
		release := r.world.Control.HoldCommands()
		c := r.call()
		e := r.worker.Executes(c)
		inside := r.worker.Put(nodetest.Value("inside"))
		r.worker.Send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{nodetest.Value("box", inside)}})
		r.worker.Release(inside)
		release()
		r.wantResult(c, "box")
		r.driver.ExpectValue(inside, "inside")
	})
}

func TestACallWhoseStateIsNotCommittedFailsAndTheEarlierStateStays(t *testing.T) {
	t.Parallel()
	for why, fail := range map[string]func(r *rig){
		"the hook has failed": func(r *rig) {
			r.worker.Send(&mobulav1.Checkpoint{ActorId: r.actor.ID[:], Error: "the hook has failed"})
		},
		"there is no room": func(r *rig) {
			r.world.Control.Locked(func() { r.world.Control.CheckpointsFull = true })
			r.worker.Saves(r.actor, "two")
		},
	} {
		t.Run(why, func(t *testing.T) {
			t.Parallel()
			withRig(t, func(r *rig) {
				first := r.call()
				r.run(first, "one")
				r.wantResult(first, "one")
				second := r.call()
				e := r.worker.Executes(second)
				fail(r)
				r.worker.Done(e, "two")
				r.wantFailure(second, mobulav1.ErrorKind_ERROR_KIND_BAD_VALUE, why)
				r.worker.Order()
				r.worker.Crash()
				r.start("one")
			})
		})
	}
}

func TestADurableActorRefusesAStream(t *testing.T) {
	t.Parallel()
	withRig(t, func(r *rig) {
		c := r.driver.Submit(r.driver.Template(nodetest.AMethod, nodetest.Streaming), nodetest.On(r.actor))
		r.wantFailure(c, mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT, "is a stream")
		r.worker.Silence()
	})
}

func TestAWorkerThatDoesNotKnowTheOptionGetsNoCall(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		actor := d.Submit(d.Template(nodetest.AnActor, nodetest.Options(durable)))
		w.Worker().Resumes(actor)
		if e := d.Outcome(actor); !strings.Contains(e.GetMessage(), "no methods that save") {
			t.Errorf("the outcome is %v", e)
		}
	})
}

func TestOptionsThatWouldBreakTheGuaranteeAreRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		for _, c := range []struct {
			want   string
			change func(*mobulav1.Options)
		}{
			{"max_restarts=-1", func(o *mobulav1.Options) { o.MaxRestarts = new(int32(3)) }},
			{"max_concurrency=1", func(o *mobulav1.Options) { o.MaxConcurrency = 2 }},
			{"concurrency groups", func(o *mobulav1.Options) { o.ConcurrencyGroups = map[string]int32{"io": 1} }},
		} {
			got := w.RefusalOf(t, nodetest.AnActor, nodetest.Options(durable), nodetest.Options(c.change))
			if !strings.Contains(got, c.want) {
				t.Errorf("the refusal is %q, want %q", got, c.want)
			}
		}
	})
}

func TestACallThatEndsItsProcessFailsAndTheActorKeepsItsState(t *testing.T) {
	t.Parallel()
	withCallerOnEachNode(t, func(r *rig) {
		release := r.world.Control.HoldCommands()
		earlier := r.call()
		r.run(earlier, "one")
		c := r.driver.Submit(r.retrying(-1), nodetest.On(r.actor))
		e := r.worker.Executes(c)
		r.worker.Send(&mobulav1.Checkpoint{ActorId: r.actor.ID[:], Error: "it has called sys.exit", EndsProcess: true})
		r.worker.Failed(e)
		got := r.driver.Failure(c, mobulav1.ErrorKind_ERROR_KIND_ACTOR_UNAVAILABLE)
		if m := got.GetMessage(); !strings.Contains(m, "it has called sys.exit") ||
			!strings.Contains(m, "keeps its state") || !strings.Contains(got.GetHint(), "only exit_actor") {
			r.t.Errorf("the error is %v", got)
		}
		release()
		r.wantResult(earlier, "one")
		r.rollsBack("one")
		r.complete("two")
	})
}
