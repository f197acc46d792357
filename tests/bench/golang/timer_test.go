package main

import (
	"errors"
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestTimerCountsThingsPerSecondAsRaysDoes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		calls, warmAt := 0, 0
		call := func() error {
			calls++
			time.Sleep(30 * time.Millisecond) // the fake clock's: the cost of a call
			return nil
		}
		start := time.Now()
		f, err := timing{WarmUp: time.Second, Round: 2 * time.Second, Rounds: 4}.measure(1000, call,
			func() { warmAt = calls })
		if err != nil {
			t.Fatal(err)
		}
		// 34 calls warm up for 1.02 s; a step is 34/10+1 = 4 calls, 0.12 s; 17 steps of them make the 2.04 s of a
		// round.
		if warmAt != 34 || calls != 34+4*17*4 {
			t.Errorf("%d calls warmed up and %d were made in all, want 34 and %d", warmAt, calls, 34+4*17*4)
		}
		if want := 1000 / 0.030; len(f) != 4 || math.Abs(slices.Min(f)-want) > 1e-6 ||
			math.Abs(slices.Max(f)-want) > 1e-6 {
			t.Errorf("%+v, want %v per second without deviation", f, want)
		}
		if took := time.Since(start); took != time.Duration(calls)*30*time.Millisecond {
			t.Errorf("took %v: there is a pause that nobody asked for", took)
		}
	})
}

func TestRoundThatIsOverBeforeItsFirstCallHasAStepAllTheSame(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f, err := timing{Rounds: 2}.measure(1, func() error { time.Sleep(time.Second); return nil }, func() {})
		if err != nil || !slices.Equal(f, []float64{1, 1}) {
			t.Errorf("%+v, %v, want 1 per second", f, err)
		}
	})
}

func TestTimerStopsAtTheFirstError(t *testing.T) {
	t.Parallel()
	broken := errors.New("broken")
	calls := 0
	_, err := quickTiming.measure(1, func() error { calls++; return broken }, func() { t.Error("warmed up") })
	if !errors.Is(err, broken) || calls != 1 {
		t.Errorf("%v after %d calls", err, calls)
	}
}
