package execution

import (
	"testing"
	"time"
)

// drainUnder returns after how long a drain finds no call left, and the longest pause until then. Each of two callers
// submits its next call when its last has finished, unless calls are paused. It gives up after an hour.
func drainUnder(durations [2]time.Duration) (took, longestPause time.Duration) {
	var (
		pauses    callPauses
		paused    bool
		pausedAt  time.Duration
		submitted = [2]time.Duration{1, 1}
	)
	for now := time.Second; now < time.Hour; now += drainCheckInterval {
		left, oldest := 0, now
		for i, d := range durations {
			if now >= submitted[i]+d && !paused {
				submitted[i] = now
			}
			if now < submitted[i]+d {
				left, oldest = left+1, min(oldest, submitted[i])
			}
		}
		if left == 0 {
			return now, longestPause
		}
		if !paused {
			pausedAt = now
		}
		longestPause = max(longestPause, now-pausedAt)
		paused = pauses.next(paused, left, func() (int64, bool) { return int64(oldest), true }, int64(now))
	}
	return time.Hour, longestPause
}

func TestADrainEndsUnderASteadyFlowOfLongCalls(t *testing.T) {
	t.Parallel()
	for d := time.Second; d <= time.Minute; d += time.Second {
		if took, _ := drainUnder([2]time.Duration{d, d + d/7}); took > 20*max(d, DrainCallWindow) {
			t.Errorf("with calls of %v, the drain takes %v", d, took)
		}
	}
}

func TestAnEndlessCallDoesNotLengthenThePausesOfOtherCalls(t *testing.T) {
	t.Parallel()
	if _, pause := drainUnder([2]time.Duration{2 * time.Hour, time.Second}); pause > 2*drainCallPause {
		t.Errorf("the longest pause is %v", pause)
	}
}
