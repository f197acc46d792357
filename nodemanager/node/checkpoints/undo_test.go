package checkpoints_test

import (
	"testing"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

// retrying returns a method whose errors are retried after a second.
func (r *rig) retrying(retries int32) uint32 {
	again := func(o *mobulav1.Options) { o.RetryExceptions, o.RetryDelayNs = true, new(int64(time.Second)) }
	return r.driver.Template(nodetest.AMethod, nodetest.CallRetries(retries), nodetest.Options(again))
}

// fail runs a call, which saves a state unless that is empty, and fails.
func (r *rig) fail(c nodetest.Call, state string) {
	r.t.Helper()
	e := r.worker.Executes(c)
	if state != "" {
		r.worker.Saves(r.actor, state)
	}
	r.worker.Failed(e)
}

func TestAnAttemptThatIsRetriedIsUndoneAndCostsTheCallsBehindItNothing(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ before, saved string }{
		"a committed state": {"one", "spoilt"}, "the constructor's state": {"", "spoilt"},
		"no saved state": {"one", ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withCallerOnEachNode(t, func(r *rig) {
				if c.before != "" {
					r.complete(c.before)
				}
				retried := r.driver.Submit(r.retrying(1), nodetest.On(r.actor))
				once := r.driver.Submit(r.driver.Template(nodetest.AMethod, nodetest.CallRetries(0)),
					nodetest.On(r.actor))
				r.fail(retried, c.saved)
				r.rollsBack(c.before)
				r.run(once, "two")
				r.wantResult(once, "two")
				r.run(retried, "three")
				r.wantResult(retried, "three")
			})
		})
	}
}

func TestTheCallsBeforeAnUndoneAttemptAreCommitted(t *testing.T) {
	t.Parallel()
	withCallerOnEachNode(t, func(r *rig) {
		release := r.world.Control.HoldCommands()
		first, second := r.call(), r.call()
		retried := r.driver.Submit(r.retrying(1), nodetest.On(r.actor))
		runs := []*mobulav1.Execute{r.worker.Executes(first), r.worker.Executes(second), r.worker.Executes(retried)}
		for i, state := range []string{"one", "two"} {
			r.worker.Saves(r.actor, state)
			r.worker.Done(runs[i], state)
		}
		r.worker.Saves(r.actor, "spoilt")
		r.worker.Failed(runs[2])
		r.worker.Silence()
		release()
		r.driver.Results(first, second)
		r.rollsBack("two")
		r.run(retried, "three")
		r.wantResult(retried, "three")
	})
}

func TestTheLastAttemptKeepsItsEffect(t *testing.T) {
	t.Parallel()
	withCallerOnEachNode(t, func(r *rig) {
		c := r.driver.Submit(r.retrying(1), nodetest.On(r.actor))
		r.fail(c, "first")
		r.rollsBack("")
		r.fail(c, "last")
		r.wantFailure(c, mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED, "the user's error")
		r.worker.Crash()
		r.start("last")
	})
}

func TestAnErrorThatIsNotRetriedKeepsItsEffectAndIsAnsweredOnce(t *testing.T) {
	t.Parallel()
	withCallerOnEachNode(t, func(r *rig) {
		release := r.world.Control.HoldCommands()
		c := r.driver.Submit(r.driver.Template(nodetest.AMethod, nodetest.CallRetries(-1),
			nodetest.Options(func(o *mobulav1.Options) { o.RetryExceptionNames = []string{"another"} })),
			nodetest.On(r.actor))
		r.fail(c, "kept")
		r.worker.Silence()
		r.worker.Crash()
		release()
		r.start("kept")
		r.wantFailure(c, mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED, "the user's error")
		r.complete("next")
	})
}

func TestAnAttemptThatHasChangedNothingIsRetriedWithoutARestart(t *testing.T) {
	t.Parallel()
	withCallerOnEachNode(t, func(r *rig) {
		r.complete("one")
		c := r.driver.Submit(r.retrying(1), nodetest.On(r.actor))
		r.fail(c, "one")
		r.run(c, "two")
		r.wantResult(c, "two")
	})
}

func TestTheCallsBehindAKeptAttemptDoNotWaitForItsCommit(t *testing.T) {
	t.Parallel()
	withCallerOnEachNode(t, func(r *rig) {
		release := r.world.Control.HoldCommands()
		method := r.retrying(-1)
		first, second := r.driver.Submit(method, nodetest.On(r.actor)), r.driver.Submit(method, nodetest.On(r.actor))
		r.run(first, "one")
		r.run(second, "two")
		release()
		r.driver.Results(first, second)
	})
}

func TestARetryRunsHoweverManyCallsHaveOvertakenIt(t *testing.T) {
	t.Parallel()
	withCallerOnEachNode(t, func(r *rig) {
		r.complete("same")
		c := r.driver.Submit(r.retrying(2), nodetest.On(r.actor))
		for range 2 {
			r.fail(c, "same")
			for range 100 { // Their answers exceed what the actor keeps.
				other := r.call()
				r.worker.Done(r.worker.Executes(other), string(make([]byte, 10<<10)))
				r.driver.Result(other, 0)
			}
		}
		r.run(c, "done")
		r.wantResult(c, "done")
	})
}
