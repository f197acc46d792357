package execution

import "time"

const (
	// drainCallPause is how long new actor calls are held back at first, while the running calls finish.
	drainCallPause = 3 * time.Second
	// drainDoublingsMax limits how often that pause doubles.
	drainDoublingsMax = 10
	// DrainCallWindow is how long new calls are allowed again, if the running calls have not finished in a pause.
	DrainCallWindow = 10 * time.Second
)

// callPauses decides when a draining node has its peers hold back their calls. One long call must not block the other
// calls for its whole duration, so a pause has a limit. But a steady flow of calls must not block the drain. So a pause
// continues while less and less is left, and it doubles once all the work has finished that an earlier pause
// has waited for.
type callPauses struct {
	nextToggle int64 // when the pause or the window after it ends
	least      int   // the least work that was left during this pause
	doublings  int
	judgedAt   int64 // when a pause has first ended with the current number of doublings; 0 if none has
}

// next reports whether calls are paused from now on. left is the amount of unfinished work, which is not zero. oldest
// returns when the oldest unfinished task or call was submitted, and false if there is none.
func (c *callPauses) next(paused bool, left int, oldest func() (int64, bool), now int64) bool {
	if paused && left < c.least {
		c.least, c.nextToggle = left, max(c.nextToggle, now+int64(drainCallPause))
	}
	if now < c.nextToggle {
		return paused
	}
	if !paused {
		c.least, c.nextToggle = left, now+int64(drainCallPause)<<c.doublings
		return true
	}
	if submitted, exists := oldest(); c.judgedAt == 0 {
		c.judgedAt = now
	} else if exists && submitted > c.judgedAt {
		c.doublings, c.judgedAt = min(c.doublings+1, drainDoublingsMax), now
	}
	c.nextToggle = now + int64(DrainCallWindow)
	return false
}
