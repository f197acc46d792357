package workerpool

import "time"

// crashLoop delays new workers for a job whose workers crash repeatedly. It reads no clock: each call passes the time.
type crashLoop struct {
	crashes   int       // number of consecutive crashes
	notBefore time.Time // when the next worker may start
}

// crashed counts a worker that crashed at the given age. A worker that reached healthyAfter resets the count first.
func (c *crashLoop) crashed(now time.Time, age, healthyAfter time.Duration, backoff func(int) time.Duration) {
	if age >= healthyAfter {
		c.crashes = 0
	}
	c.crashes++
	c.notBefore = now.Add(backoff(c.crashes))
}

// wait returns how long the next start must wait.
func (c *crashLoop) wait(now time.Time) time.Duration {
	return max(0, c.notBefore.Sub(now))
}

// startBackoff is Config.Backoff for a process that has crashed while it started.
func (c Config) startBackoff(crashes int) time.Duration {
	if c.StartBackoffMax == 0 {
		return c.Backoff(crashes)
	}
	return min(c.Backoff(crashes), c.StartBackoffMax)
}
