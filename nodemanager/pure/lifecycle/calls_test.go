package lifecycle

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

func TestTheEmptyQueuesOfRemoteCallersAreDeleted(t *testing.T) {
	t.Parallel()
	var c calls
	waiting := c.of(Caller{Session: 1})
	waiting.push(new(Task))
	for origin := range uint32(100 * queuesKept) {
		c.of(Caller{Origin: origin, Session: 2})
	}
	if len(c.queues) > queuesKept || len(c.byCaller) != len(c.queues) {
		t.Errorf("the actor has %d queues for %d callers", len(c.queues), len(c.byCaller))
	}
	if c.of(Caller{Session: 1}) != waiting {
		t.Error("a queue with a call was deleted")
	}
}

// aliveActor returns a world with an actor whose restarts and retries have no limit.
func aliveActor(t rapid.TB) (*world, *instance) {
	w := newWorld(t, scheduler.Isolated)
	w.creation.Class.Restarts, w.call.Retries = -1, -1
	a := w.create(&w.creation)
	w.rest()
	return w, a
}

// reconstruct resubmits a call that waits for args arguments.
func (w *world) reconstruct(a *instance, order, args int) *submission {
	t := w.newTask(&w.call)
	t.caller = Caller{Session: uint32(order), Origin: 1}
	w.l.extra(&t.Task).LineageOrder = uint64(order)
	for range args {
		t.Await()
	}
	w.l.ResubmitCalls(&a.Actor, []*Task{&t.Task}, w.now)
	w.applyEffects()
	return t
}

func TestRetriedCallsAreNotOvertakenHoweverManyTheyAre(t *testing.T) {
	t.Parallel()
	w, a := aliveActor(t)
	for range Window + 1 {
		w.callActor(a, &w.call, 1, 0)
	}
	w.die(w.only(), "")
	w.rest() // It checks the order in which the calls begin.
}

func TestAChainOfCallsIsReconstructedInWhateverOrderItIsLost(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		w, a := aliveActor(t)
		chain := make([]*submission, 5)
		for _, i := range rapid.Permutation([]int{0, 1, 2, 3, 4}).Draw(t, "losses") {
			chain[i] = w.reconstruct(a, i+1, 1)
		}
		for i, call := range chain {
			w.arrive(call, false)
			if call.Executor() != nil && rapid.Bool().Draw(t, "its argument is lost again") {
				call.Await()
				w.l.Postpone(&call.Task, func(*Task) Caller { return Caller{} }, w.now)
				w.applyEffects()
				w.arrive(call, false)
			}
			if !slices.Contains(a.InFlight(), &call.Task) {
				t.Fatalf("call %d waits behind a call that needs its result", i)
			}
		}
	})
}

func TestARetryDoesNotWaitBehindAReconstruction(t *testing.T) {
	t.Parallel()
	for name, submit := range map[string]func(*world, *instance) *submission{
		"of a call": func(w *world, a *instance) *submission {
			return w.callActor(a, &w.call, 1, 0)
		},
		"of an earlier reconstruction": func(w *world, a *instance) *submission { return w.reconstruct(a, 1, 0) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w, a := aliveActor(t)
			w.call.RetryDelay = 1
			needed := submit(w, a)
			w.reconstruct(a, 2, 1)
			p, r := w.begun()
			w.finish(p, r, &mobulav1.ErrorValue{Kind: mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED})
			w.receiveFrames(p)
			w.l.Resume(&needed.Task, w.now+1)
			w.applyEffects()
			if needed.Attempt() != 2 || needed.Executor() == nil {
				t.Errorf("attempt %d was not sent", needed.Attempt())
			}
		})
	}
}

func TestAConcurrentActorReconstructsAStreamBeforeACallThatNeedsItsItem(t *testing.T) {
	t.Parallel()
	w := newWorld(t, scheduler.Isolated)
	w.creation.Class.Capacity = 2
	a := w.create(&w.creation)
	w.rest()
	w.reconstruct(a, 1, 1)
	if stream := w.reconstruct(a, 2, 0); stream.Executor() == nil {
		t.Error("the stream waits behind the call")
	}
}
