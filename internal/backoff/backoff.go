// Package backoff computes the delays of retry loops: exponential backoff with jitter.
//
// The delay doubles after each failure, from a first value up to a limit. Jitter shortens each delay by a random amount
// of up to one fifth, so that callers that failed together do not retry together. No delay exceeds the limit.
package backoff

import (
	"context"
	"math/rand/v2"
	"time"
)

// Delay returns how long to wait after a number of consecutive failures. It returns 0 if there were none.
func Delay(first, limit time.Duration, failures int) time.Duration {
	if failures < 1 {
		return 0
	}
	delay := limit
	if doublings := failures - 1; first <= limit>>doublings { // first<<doublings could overflow
		delay = first << doublings
	}
	return delay - rand.N(delay/5+1) //nolint:gosec // Jitter need not be secret.
}

// Backoff counts the consecutive failures of one retry loop. It is not safe for concurrent use.
type Backoff struct {
	first, limit time.Duration
	failures     int
}

// New returns a Backoff whose delays double from first up to limit. Neither may be negative.
func New(first, limit time.Duration) *Backoff { return &Backoff{first: first, limit: limit} }

// Next counts a failure and returns how long to wait before the next attempt.
func (b *Backoff) Next() time.Duration {
	b.failures++
	return Delay(b.first, b.limit, b.failures)
}

// Wait counts a failure and sleeps until the next attempt is due. It returns false if ctx is done first.
func (b *Backoff) Wait(ctx context.Context) bool {
	select {
	case <-time.After(b.Next()):
		return true
	case <-ctx.Done():
		return false
	}
}

// Reset forgets the failures, so that the next delay is the first one again.
func (b *Backoff) Reset() { b.failures = 0 }
