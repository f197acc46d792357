package lifecycle

import (
	"slices"
	"strings"
	"testing"

	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

func TestOnlyRepeatedCrashesBackOff(t *testing.T) {
	t.Parallel()
	none := make([]int64, 12)
	growing := []int64{0, 0, 0, 0, 100e6, 200e6, 400e6, 800e6, 1600e6, 3200e6, 5e9, 5e9}
	for name, c := range map[string]struct {
		started, served, sameCall bool
		life                      int64
		want                      []int64
	}{
		"the constructor crashes":                {want: growing},
		"no call returns":                        {started: true, want: growing},
		"one call crashes, and others return":    {started: true, served: true, sameCall: true, want: growing},
		"calls return, and different ones crash": {started: true, served: true, want: none},
		"each incarnation lives long":            {started: true, sameCall: true, life: 60e9, want: none},
	} {
		var history crashes
		var pauses []int64
		for n := range uint64(len(c.want)) {
			if history.served = c.served; c.sameCall {
				n = 0
			}
			pauses = append(pauses, history.note(n+1, c.started, c.life))
		}
		if !slices.Equal(pauses, c.want) {
			t.Errorf("%s: the pauses are %v", name, pauses)
		}
	}
}

// settle lets all processes finish what they have.
func (w *world) settle() {
	for busy := true; busy; {
		busy = false
		for _, p := range slices.Clone(w.processes) {
			for p.read() || w.receiveFrames(p) {
				busy = true
			}
			if r := w.begin(p); r != nil {
				w.finish(p, r, nil)
				busy = true
			}
		}
	}
}

func TestTheCauseOfACrashNamesTheCall(t *testing.T) {
	t.Parallel()
	w := newWorld(t, scheduler.Isolated)
	a := w.create(&w.creation)
	w.settle()
	w.callActor(a, &w.call, 1, 0)
	w.die(processOf(a.Executor().Record), "")
	w.settle()
	if cause := a.LastEnd().GetMessage(); !strings.HasSuffix(cause, "while it ran A.m") {
		t.Errorf("the cause is %q", cause)
	}
}

func TestAnActorThatSomebodyCallsRestartsFirst(t *testing.T) {
	t.Parallel()
	w := newWorld(t, scheduler.Isolated)
	for range 10 {
		w.create(&w.creation)
	}
	w.settle()
	for _, a := range w.actors {
		w.kill(a, true)
	}
	last := w.actors[9]
	w.callActor(last, &w.call, 1, 0)
	w.settle()
	// Two constructors had a worker before the call came.
	if order := w.started[len(w.actors):]; len(order) != len(w.actors) || !slices.Contains(order[:3], last.number) {
		t.Errorf("the actors have restarted in the order %v", order)
	}
}
