package forward_test

import (
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/nodemanager/pure/reconstruction"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

func TestLostResultsOfCallsAreReconstructedByTheNextIncarnation(t *testing.T) {
	t.Parallel()
	always := new(int32(-1))
	for name, options := range map[string]struct{ actor, method []func(*mobulav1.Template) }{
		"by the option of the actor": {
			actor: []func(*mobulav1.Template){
				nodetest.Options(func(o *mobulav1.Options) { o.MaxRestarts, o.MaxTaskRetries = always, always }),
			},
		},
		"by the option of the method": {
			[]func(*mobulav1.Template){nodetest.Restarts(1)}, []func(*mobulav1.Template){
				nodetest.Options(func(o *mobulav1.Options) { o.MaxTaskRetries = always }),
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			here, there := nodetest.OpenTwo(t, nodetest.OnlyThere)
			d := here.Driver()
			actor, calls := nodetest.Keeping(t, d, there, options.actor, options.method)
			there.LoseJobs()
			here.Alone()
			d.Get(calls[1].Object(0))
			far := there.Worker()
			far.Done(far.Executes(actor), "second run")
			far.Done(far.Executes(calls[0]), "first")
			e := far.Executes(calls[1])
			if got := nodetest.Text(e.GetResolved()[0].GetValue()); got != "first" {
				t.Errorf("its argument is %q", got)
			}
			far.Done(e, "second")
			if got := d.Answer(calls[1].Object(0)); got != "second" {
				t.Errorf("the driver has %q", got)
			}
			d.Release(actor.Object(0), calls[0].Object(0), calls[1].Object(0))
			wait.UntilMet(t, func() string {
				if here.Objects() != 0 {
					return "objects are left"
				}
				return ""
			})
			d.Goodbye()
			here.Quiescent()
			there.Quiescent()
		})
	}
}

func TestLostResultsOfADeadActorAreReconstructedByAReplacement(t *testing.T) {
	t.Parallel()
	here, there := nodetest.OpenTwo(t, nodetest.OnlyThere)
	d := here.Driver()
	actor, calls := nodetest.Keeping(t, d, there, []func(*mobulav1.Template){
		nodetest.Restarts(1), nodetest.Options(func(o *mobulav1.Options) { o.MaxTaskRetries = new(int32(1)) }),
	}, nil)
	d.Release(actor.Object(0))
	d.Silence()
	there.LoseJobs()
	here.Alone()
	d.Get(calls[1].Object(0))
	far := there.Worker()
	far.Done(far.Execute(), "the replacement")
	far.Done(far.Executes(calls[0]), "first")
	far.Done(far.Executes(calls[1]), "second")
	if got := d.Answer(calls[1].Object(0)); got != "second" {
		t.Errorf("the driver has %q", got)
	}
	nodetest.Expect[*mobulav1.ActorGone](far)
	d.Goodbye()
	here.Quiescent()
	there.Quiescent()
}

func TestOnlyCallsThatAreReconstructedTogetherWaitForEachOtherOnTheActorsNode(t *testing.T) {
	t.Parallel()
	original := &kernel.Task{From: new(kernel.Session)}
	callerAt := func(submitted int64) uint32 {
		run := &kernel.Task{From: original.From, Submitted: submitted}
		run.Extend().Recovery = &reconstruction.Task{Record: original}
		return kernel.CallerNumber(run.Caller(nil))
	}
	own := kernel.CallerNumber(original.Caller(nil))
	first, together, later := callerAt(1000), callerAt(1000), callerAt(2000)
	if first != together || first == later || first == own {
		t.Errorf("the callers are %d, %d and %d, and the original caller is %d", first, together, later, own)
	}
}

func TestAKilledActorDoesNotRestartIfItsHostIsLostBeforeTheKillArrives(t *testing.T) {
	t.Parallel()
	here, there := nodetest.OpenTwo(t, nodetest.OnlyThere)
	d := here.Driver()
	actor, _ := nodetest.Keeping(t, d, there, []func(*mobulav1.Template){nodetest.Restarts(1)}, nil)
	there.Locked(func(*nodetest.Node) {
		d.Send(&mobulav1.KillActor{ActorId: actor.ID[:], NoRestart: true})
		d.Silence()
		here.Cut()
		here.Alone()
	})
	later := d.Submit(d.Template(nodetest.AMethod), nodetest.On(actor))
	if e := d.Failure(later,
		mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED); e.GetReason() != mobulav1.ErrorReason_ERROR_REASON_ACTOR_KILLED {
		t.Errorf("the call fails with %v", e)
	}
}
