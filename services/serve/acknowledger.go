package serve

import "time"

// connectWait is how long the acknowledgement of a plan waits for the proxy to find the plan's replicas.
const connectWait = 2 * time.Second // limits.md: serveConnect

// acknowledger decides which plan the proxy reports as applied.
//
// serve.run returns after that report. Until the proxy has found all replicas, it sends a model or a session to another
// replica than it will later, so the report waits for them. A replica that cannot be found delays it by connectWait.
type acknowledger struct {
	serial       int
	waitingSince time.Time // zero unless a plan is unacknowledged
}

// next returns the serial to report, given that of the plan in force and whether the proxy is looking for a replica.
func (a *acknowledger) next(now time.Time, applied int, connecting bool) int {
	if applied != a.serial && a.waitingSince.IsZero() {
		a.waitingSince = now
	}
	if !connecting || now.Sub(a.waitingSince) >= connectWait {
		a.serial, a.waitingSince = applied, time.Time{}
	}
	return a.serial
}
