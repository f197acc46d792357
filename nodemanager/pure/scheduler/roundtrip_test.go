package scheduler

import (
	"testing"
	"time"
)

func TestTheRoundTripIgnoresStallsAndFollowsALastingChange(t *testing.T) {
	t.Parallel()
	var r RoundTrip
	for i, step := range []struct{ sample, times, want int64 }{
		{900, 1, 0}, {20, 1, 20}, {50, roundTripSamples - 1, 20}, {50, 1, 50}, {5, 1, 5},
	} {
		for range step.times {
			r.Observe(step.sample)
		}
		if got := r.Ns(); got != step.want {
			t.Errorf("after step %d the estimate is %d, want %d", i, got, step.want)
		}
	}
}

func TestCapacityCoversTheRoundTripToTheOwner(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		mean, roundTrip time.Duration
		want            int
	}{
		{20 * time.Millisecond, 0, 6},
		{20 * time.Millisecond, -time.Second, 6},
		{20 * time.Millisecond, 20 * time.Millisecond, 8},
		{20 * time.Millisecond, 100 * time.Millisecond, 24},
		{20 * time.Millisecond, time.Hour, 104},
		{time.Second, 20 * time.Millisecond, 4},
	} {
		m := newSim(t, Config{}, cpus(4))
		c := m.class(m.s.NewJob(nil), 1, Shared, cpus(1))
		m.measure(c, test.mean)
		c.spec.Forwarded = true
		c.SetRoundTrip(int64(test.roundTrip))
		if got := m.s.Capacity(c, m.now); got != test.want {
			t.Errorf("four CPUs accept %d tasks of %v with a round trip of %v, want %d", got, test.mean,
				test.roundTrip, test.want)
		}
	}
}
