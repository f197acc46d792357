package busypoll

import (
	"testing"
	"time"
)

// polled returns the share of a minute that is spent in polls, if a wait begins after each interval and its poll takes
// a given time.
func polled(interval, takes time.Duration) float64 {
	var b budget
	var total time.Duration
	for now := time.Hour; now < time.Hour+time.Minute; now += interval {
		if b.begin(now) {
			now, total = now+takes, total+takes
			b.end(now)
		}
	}
	return float64(total) / float64(time.Minute)
}

func TestPollingContinuesOnlyWhileItSucceeds(t *testing.T) {
	t.Parallel()
	const µs = time.Microsecond
	for name, c := range map[string]struct {
		interval, takes time.Duration
		least, most     float64
	}{
		"fast answers": {100 * µs, 100 * µs, 0.49, 0.51},
		"slow answers": {300 * µs, pollLimit, 0.005, 0.01},
		"a busy core":  {100 * µs, 4000 * µs, 0.005, 0.01},
		"rare waits":   {2000 * µs, 100 * µs, 0, 0},
	} {
		if got := polled(c.interval, c.takes); got < c.least || got > c.most {
			t.Errorf("%s: polls take %v of the time, want %v to %v", name, got, c.least, c.most)
		}
	}
}

func TestPollingResumesSoonAfterTheProcessWasStopped(t *testing.T) {
	t.Parallel()
	var b budget
	b.begin(0)
	b.end(time.Hour)
	if b.begin(time.Hour + time.Second); !b.begin(time.Hour + time.Second) {
		t.Error("polling still pauses after a second")
	}
}

func TestTheSettingOverridesTheQuota(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		setting string
		cores   int
		quota   float64
		want    bool
	}{{"", 4, 4, true}, {"", 4, 3.5, false}, {"", 1, 1, false}, {"0", 4, 4, false}, {"1", 4, 2, true}} {
		if got := permits(c.setting, c.cores, c.quota); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
