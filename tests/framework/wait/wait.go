// Package wait is the one way in which tests poll a condition. Use it only if there is no event to wait for.
//
// It imports no other package of this module, so every test can use it. It also works under testing/synctest.
package wait

import (
	"cmp"
	"errors"
	"testing"
	"time"
)

// Limit is how long a test waits by default. Even on a busy machine and under the race detector, only a hang takes that
// long.
const Limit = time.Minute

// shortestPause and longestPause limit the pause between two polls.
const shortestPause, longestPause = time.Millisecond, 100 * time.Millisecond

// Poller polls conditions on the goroutine of its caller.
type Poller struct {
	limit time.Duration
	// If it is zero, the pause grows with the time that has passed, and with the cost of the condition.
	pause time.Duration
}

// Within returns a Poller with another limit than Limit.
func Within(limit time.Duration) Poller { return Poller{limit: limit} }

// Every returns a Poller with a fixed pause, for simulations whose course depends on the times of the polls.
func Every(pause time.Duration) Poller { return Poller{limit: Limit, pause: pause} }

// Until waits until a condition holds, and fails the test after Limit. The text what completes the sentence "Wait
// until".
func Until(tb testing.TB, what string, holds func() bool) {
	tb.Helper()
	Within(Limit).Until(tb, what, holds)
}

// UntilMet waits until unmet returns an empty string. After Limit, it fails the test with the last string.
func UntilMet(tb testing.TB, unmet func() string) {
	tb.Helper()
	Within(Limit).UntilNoError(tb, func() error {
		if why := unmet(); why != "" {
			return errors.New(why)
		}
		return nil
	})
}

// Until waits until a condition holds, and fails the test after the limit.
func (p Poller) Until(tb testing.TB, what string, holds func() bool) {
	tb.Helper()
	if !p.Poll(holds) {
		tb.Fatalf("not within %v: %s", p.limit, what)
	}
}

// UntilNoError waits until check returns nil. After the limit, it fails the test with the last error.
func (p Poller) UntilNoError(tb testing.TB, check func() error) {
	tb.Helper()
	var err error
	if !p.Poll(func() bool { err = check(); return err == nil }) {
		tb.Fatalf("waited %v: %v", p.limit, err)
	}
}

// Poll reports whether a condition holds within the limit.
func (p Poller) Poll(holds func() bool) bool {
	for start := time.Now(); ; {
		polled := time.Now()
		if holds() {
			return true
		}
		waited := polled.Sub(start)
		if waited >= p.limit {
			return false
		}
		pause := cmp.Or(p.pause, min(max(shortestPause, waited/10, 2*time.Since(polled)), longestPause))
		time.Sleep(min(pause, p.limit-time.Since(start)))
	}
}
