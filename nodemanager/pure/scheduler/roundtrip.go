package scheduler

const (
	// roundTripSamples is how many of the latest samples an estimate uses.
	roundTripSamples = 8
	// roundTripMaxNs bounds how many tasks a slow link lets wait on its peer.
	roundTripMaxNs = 500 * millisecond
)

// RoundTrip estimates the time that a frame needs to reach a peer and return. The zero value has no samples.
type RoundTrip struct {
	samples [roundTripSamples]int64
	count   int
}

// Observe records one sample in nanoseconds.
func (r *RoundTrip) Observe(ns int64) {
	r.samples[r.count%roundTripSamples] = ns
	r.count++
}

// Ns returns the least of the latest samples, because a longer sample includes time for which a node was busy. For the
// same reason, it returns 0 until there are two samples.
func (r *RoundTrip) Ns() int64 {
	if r.count < 2 {
		return 0
	}
	least := r.samples[0]
	for _, ns := range r.samples[1:min(r.count, roundTripSamples)] {
		least = min(least, ns)
	}
	return least
}

// SetRoundTrip records the round trip to the node that sends the tasks of a class. A task that replaces a finished task
// arrives that much later. So the class accepts the tasks that it starts within SpillbackAfterNs and that round trip.
func (c *Class) SetRoundTrip(ns int64) {
	if c.spec.LocalOnly || c.spec.Forwarded { // Otherwise this node would keep tasks that it should forward.
		c.roundTripNs = min(max(ns, 0), roundTripMaxNs)
	}
}

// allowedWaitNs returns how long a queued task of a class is allowed to wait on this node.
func (c *Class) allowedWaitNs(cfg *Config) int64 { return cfg.SpillbackAfterNs + c.roundTripNs }
