package backoff

import (
	"context"
	"math"
	"testing"
	"testing/synctest"
	"time"
)

// checkDelay fails the test unless got equals nominal, or is up to one fifth shorter.
func checkDelay(t *testing.T, got, nominal time.Duration) {
	t.Helper()
	if got > nominal || got < nominal-nominal/5 {
		t.Errorf("the delay is %v, want %v or up to a fifth less", got, nominal)
	}
}

func TestDelayDoublesUpToTheLimit(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for failures, nominal := range map[int]time.Duration{
		-1: 0, 0: 0, 1: 20 * ms, 2: 40 * ms, 3: 80 * ms, 4: 100 * ms, 5: 100 * ms, 64: 100 * ms, math.MaxInt: 100 * ms,
	} {
		for range 100 {
			checkDelay(t, Delay(20*ms, 100*ms, failures), nominal)
		}
	}
	checkDelay(t, Delay(time.Second, ms, 1), ms)
	checkDelay(t, Delay(ms, 0, 1), 0)
}

func TestDelaysDiffer(t *testing.T) {
	t.Parallel()
	seen := map[time.Duration]bool{}
	for range 100 {
		seen[Delay(time.Second, time.Second, 1)] = true
	}
	if len(seen) < 50 {
		t.Errorf("100 delays have only %d different values", len(seen))
	}
}

func TestResetReturnsToTheFirstDelay(t *testing.T) {
	t.Parallel()
	b := New(time.Second, time.Minute)
	checkDelay(t, b.Next(), time.Second)
	checkDelay(t, b.Next(), 2*time.Second)
	b.Reset()
	checkDelay(t, b.Next(), time.Second)
}

func TestWaitSleepsUntilTheDelayOrTheDeadline(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		b, start := New(time.Second, time.Minute), time.Now()
		if !b.Wait(ctx) {
			t.Error("the first wait was interrupted")
		}
		checkDelay(t, time.Since(start), time.Second)
		if b.Wait(ctx) || time.Since(start) != 2*time.Second {
			t.Errorf("the second wait did not stop at the deadline; %v have passed", time.Since(start))
		}
	})
}
