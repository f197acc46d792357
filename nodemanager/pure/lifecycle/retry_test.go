package lifecycle

import (
	"testing"

	"pgregory.net/rapid"
)

func TestCrashVerdicts(t *testing.T) {
	t.Parallel()
	policy := OOMRetryPolicy{Retries: 2, Backoff: 1e9}
	for name, c := range map[string]struct {
		before  attempts
		crash   crash
		verdict verdict
		after   attempts
	}{
		"a task that may run once fails": {
			attempts{Once: true}, crash{Blameless: true}, verdict{}, attempts{Once: true}},
		"the node ended its process": {
			attempts{Retries: 1}, crash{Alone: true, Blameless: true}, verdict{Retry: true}, attempts{Retries: 1}},
		"the node ended its process, and its retries are used up": {
			attempts{}, crash{Alone: true, Blameless: true}, verdict{Retry: true}, attempts{}},
		"memory ran short, and its retries are used up": {
			attempts{}, crash{Alone: true, OOM: true}, verdict{Retry: true, Isolate: true, Pause: 1e9},
			attempts{OOMKills: 1}},
		"it ran beside others": {
			attempts{Retries: 1}, crash{}, verdict{Retry: true, Isolate: true}, attempts{Retries: 1, Suspected: 1}},
		"it crashed alone": {
			attempts{Retries: 3}, crash{Alone: true}, verdict{Retry: true, Isolate: true}, attempts{Retries: 2}},
		"it crashed alone after a crash beside others": {
			attempts{Retries: 3, Suspected: 1}, crash{Alone: true, Isolated: true},
			verdict{Retry: true, Isolate: true}, attempts{Retries: 1}},
		"it has no retries left for both": {
			attempts{Retries: 1, Suspected: 1}, crash{Alone: true, Isolated: true}, verdict{}, attempts{}},
		"it may crash without limit": {
			attempts{Retries: -1, Suspected: 9}, crash{Alone: true}, verdict{Retry: true, Isolate: true},
			attempts{Retries: -1, Suspected: 9}},
		"memory ran short": {
			attempts{Retries: 1}, crash{Alone: true, OOM: true}, verdict{Retry: true, Isolate: true, Pause: 1e9},
			attempts{Retries: 1, OOMKills: 1}},
		"memory ran short again": {
			attempts{Retries: 1, OOMKills: 1}, crash{OOM: true}, verdict{Retry: true, Isolate: true, Pause: 2e9},
			attempts{Retries: 1, OOMKills: 2}},
		"memory ran short too often": {
			attempts{Retries: 1, OOMKills: 2}, crash{OOM: true}, verdict{}, attempts{Retries: 1, OOMKills: 2}},
	} {
		verdict, after := c.before.blame(c.crash, policy)
		if verdict != c.verdict || after != c.after {
			t.Errorf("%s: %+v, %+v, want %+v, %+v", name, verdict, after, c.verdict, c.after)
		}
	}
}

// A task that does not crash its process when it runs alone never fails because of crashes. A task that always crashes
// its process fails after one more crash than it has retries.
func TestOnlyATaskThatCrashesAloneIsBlamed(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		retries := rapid.Int32Range(1, 5).Draw(t, "retries")
		history, cause, crashes := attempts{Retries: retries}, rapid.Bool().Draw(t, "it is the cause"), int32(0)
		for range 20 {
			c := crash{Blameless: rapid.Bool().Draw(t, "the node ended it")}
			if crashes > 0 { // it is apart from the first crash on
				c.Alone, c.Isolated = true, true
				c.Blameless = c.Blameless || !cause
			}
			if !c.Blameless {
				crashes++
			}
			var v verdict
			v, history = history.blame(c, OOMRetryPolicy{})
			if want := crashes <= retries; v.Retry != want {
				t.Fatalf("after %d crashes with %d retries it runs again: %v", crashes, retries, v.Retry)
			}
			if !v.Retry {
				return
			}
		}
	})
}
