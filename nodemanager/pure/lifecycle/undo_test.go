package lifecycle

import (
	"testing"

	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

func durableActor(t *testing.T) (*world, *instance) {
	t.Helper()
	w := newWorld(t, scheduler.Isolated)
	w.creation.Class.Restarts, w.creation.Class.Durable = -1, true
	w.call.Retries, w.call.RetriesErrors = -1, true
	a := w.create(&w.creation)
	w.rest()
	return w, a
}

func TestCallersTakeTurnsBehindAttemptsThatMayBeUndone(t *testing.T) {
	t.Parallel()
	w, a := durableActor(t)
	for caller := range uint32(2) {
		for range 5 {
			w.callActor(a, &w.call, caller, 0)
		}
	}
	sent := make(map[Caller]int)
	for n := 1; n <= 6; n++ {
		if len(a.InFlight()) != n {
			t.Fatalf("the worker has %d calls, want %d", len(a.InFlight()), n)
		}
		last := a.InFlight()[n-1]
		for _, s := range w.tasks {
			if &s.Task == last {
				sent[s.caller]++
			}
		}
		w.l.Routing().AttemptKept(&a.Actor, last.Run, w.now)
		w.applyEffects()
	}
	for caller, n := range sent {
		if n > 4 {
			t.Errorf("caller %v has had %d of 6 turns", caller, n)
		}
	}
}

func TestACallThatCannotBeUndoneHoldsNoCallBack(t *testing.T) {
	t.Parallel()
	w, a := durableActor(t)
	w.call.Retries = 0
	for range 3 {
		w.callActor(a, &w.call, 1, 0)
	}
	a.ExpectRollBack()
	if w.callActor(a, &w.call, 1, 0); len(a.InFlight()) != 3 {
		t.Errorf("the worker has %d calls", len(a.InFlight()))
	}
}
