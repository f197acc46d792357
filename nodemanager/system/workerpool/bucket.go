package workerpool

import "time"

// bucket is a token bucket. It reads no clock: each call passes the time, which must never decrease.
type bucket struct {
	perSecond, burst int64
	tokens           int64
	filled           time.Time // tokens have been added up to this time
}

func newBucket(perSecond, burst int64, now time.Time) bucket {
	return bucket{perSecond: perSecond, burst: burst, tokens: burst, filled: now}
}

// empty reports whether the bucket has no tokens.
func (b *bucket) empty(now time.Time) bool {
	b.fill(now)
	return b.tokens <= 0
}

// take takes n tokens if the bucket has at least one. The count may become negative, so that a line longer than the
// burst can pass.
func (b *bucket) take(n int64, now time.Time) bool {
	if b.empty(now) {
		return false
	}
	b.tokens -= n
	return true
}

// fill adds the whole tokens that have accrued since the last fill.
func (b *bucket) fill(now time.Time) {
	earned := now.Sub(b.filled).Seconds() * float64(b.perSecond)
	switch {
	case earned >= float64(b.burst-b.tokens): // Compare before converting, because the amount may overflow an integer.
		b.tokens, b.filled = b.burst, now
	case earned >= 1:
		b.tokens, b.filled = b.tokens+int64(earned), now
	}
}
