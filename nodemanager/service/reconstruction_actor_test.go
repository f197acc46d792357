package service

import (
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/reconstruction"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// keeping runs two calls of an actor on the second node, which stores their results, and returns the calls. The second
// call takes the first result as its argument.
func keeping(t *testing.T, d *peer, there *world, actor, method []func(*mobulav1.Template)) (made call, calls [2]call) {
	t.Helper()
	made = d.submit(d.template(anActor, append(actor, options(farActor))...))
	far := there.worker()
	far.done(far.executes(made), "made")
	d.result(made, 0)
	m := d.template(aMethod, method...)
	calls[0] = d.submit(m, on(made))
	e := far.executes(calls[0])
	g := far.room(1 << 20)
	far.send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{stored(g, 0)}})
	d.result(calls[0], 0)
	calls[1] = d.submit(m, on(made), refs(calls[0].object(0)))
	far.shown(g)
	far.send(&mobulav1.Done{Handle: far.executes(calls[1]).GetHandle(), RunNs: 1, Results: [][]byte{stored(g, 4096)}})
	d.result(calls[1], 0)
	return made, calls
}

func TestLostResultsOfCallsAreReconstructedByTheNextIncarnation(t *testing.T) {
	t.Parallel()
	always := new(int32(-1))
	for name, options := range map[string]struct{ actor, method []func(*mobulav1.Template) }{
		"by the option of the actor": {
			actor: []func(*mobulav1.Template){
				options(func(o *mobulav1.Options) { o.MaxRestarts, o.MaxTaskRetries = always, always }),
			},
		},
		"by the option of the method": {
			[]func(*mobulav1.Template){restarts(1)}, []func(*mobulav1.Template){
				options(func(o *mobulav1.Options) { o.MaxTaskRetries = always }),
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			here, there := openTwo(t, onlyThere)
			d := here.driver()
			actor, calls := keeping(t, d, there, options.actor, options.method)
			there.loseJobs()
			here.alone()
			d.get(calls[1].object(0))
			far := there.worker()
			far.done(far.executes(actor), "second run")
			far.done(far.executes(calls[0]), "first")
			e := far.executes(calls[1])
			if got := text(e.GetResolved()[0].GetValue()); got != "first" {
				t.Errorf("its argument is %q", got)
			}
			far.done(e, "second")
			if got := d.answer(calls[1].object(0)); got != "second" {
				t.Errorf("the driver has %q", got)
			}
			d.release(actor.object(0), calls[0].object(0), calls[1].object(0))
			wait.UntilMet(t, func() string {
				if here.objects() != 0 {
					return "objects are left"
				}
				return ""
			})
			d.goodbye()
			here.quiescent()
			there.quiescent()
		})
	}
}

func TestLostResultsOfADeadActorAreReconstructedByAReplacement(t *testing.T) {
	t.Parallel()
	here, there := openTwo(t, onlyThere)
	d := here.driver()
	actor, calls := keeping(t, d, there, []func(*mobulav1.Template){
		restarts(1), options(func(o *mobulav1.Options) { o.MaxTaskRetries = new(int32(1)) }),
	}, nil)
	d.release(actor.object(0))
	d.silence()
	there.loseJobs()
	here.alone()
	d.get(calls[1].object(0))
	far := there.worker()
	far.done(far.execute(), "the replacement")
	far.done(far.executes(calls[0]), "first")
	far.done(far.executes(calls[1]), "second")
	if got := d.answer(calls[1].object(0)); got != "second" {
		t.Errorf("the driver has %q", got)
	}
	expect[*mobulav1.ActorGone](far)
	d.goodbye()
	here.quiescent()
	there.quiescent()
}

func TestOnlyCallsThatAreReconstructedTogetherWaitForEachOtherOnTheActorsNode(t *testing.T) {
	t.Parallel()
	original := &task{from: new(session)}
	callerAt := func(submitted int64) uint32 {
		run := &task{from: original.from, submitted: submitted}
		run.extend().recovery = &reconstruction.Task{Record: original}
		return callerNumber(run.caller(nil))
	}
	own, first, together, later := callerNumber(original.caller(nil)), callerAt(1000), callerAt(1000), callerAt(2000)
	if first != together || first == later || first == own {
		t.Errorf("the callers are %d, %d and %d, and the original caller is %d", first, together, later, own)
	}
}

func TestAKilledActorDoesNotRestartIfItsHostIsLostBeforeTheKillArrives(t *testing.T) {
	t.Parallel()
	here, there := openTwo(t, onlyThere)
	d := here.driver()
	actor, _ := keeping(t, d, there, []func(*mobulav1.Template){restarts(1)}, nil)
	there.locked(func(*Node) {
		d.send(&mobulav1.KillActor{ActorId: actor.id[:], NoRestart: true})
		d.silence()
		here.cut()
		here.alone()
	})
	later := d.submit(d.template(aMethod), on(actor))
	if e := d.failure(later,
		mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED); e.GetReason() != mobulav1.ErrorReason_ERROR_REASON_ACTOR_KILLED {
		t.Errorf("the call fails with %v", e)
	}
}
