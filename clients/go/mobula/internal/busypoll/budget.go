package busypoll

import "time"

const (
	// pollLimit is the limit of one poll.
	pollLimit = 200 * time.Microsecond
	// shortInterval is the most time since the previous wait after which a goroutine polls.
	shortInterval = time.Millisecond
	// gain is the time that a successful poll is assumed to save.
	gain = 30 * time.Microsecond
	// debtMax lets the first polls fail, because both ends of a call must poll before either succeeds.
	debtMax = time.Millisecond
	// balanceMax lets polling continue after another thread has had the core for a few time slices.
	balanceMax = 20 * time.Millisecond
	// lossMax is the most that one poll costs. Otherwise a process that was stopped during a poll would not poll for
	// hours.
	lossMax = 10 * time.Millisecond
	// pauseFactor makes failed polls take at most about 1 % of the time.
	pauseFactor = 100
)

// budget decides when to poll. It is a pure state machine, whose times are on any monotonic clock.
type budget struct {
	began, resumeAt time.Duration
	balance         time.Duration // the time that polls have saved, less the time that they have lost
}

// begin records the start of a wait, and reports whether to poll.
func (b *budget) begin(now time.Duration) bool {
	frequent := now-b.began < shortInterval
	b.began = now
	return frequent && now >= b.resumeAt
}

// end records the end of a poll. A poll ends before its limit only if the event has come.
func (b *budget) end(now time.Duration) {
	if elapsed := now - b.began; elapsed < pollLimit {
		b.balance = min(b.balance+gain, balanceMax)
	} else if b.balance -= min(elapsed, lossMax); b.balance <= -debtMax {
		b.resumeAt, b.balance = now-b.balance*pauseFactor, 0
	}
}
