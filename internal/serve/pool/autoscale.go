package pool

import (
	"cmp"
	"math"
	"time"
)

// Autoscale says how the number of replicas follows the load, which is the number of running and waiting requests.
type Autoscale struct {
	// Min and Max bound the number of replicas. With a Min of 0 the first request starts one.
	Min, Max int
	// Target is the desired load per replica. It must be positive.
	Target float64
	// LookBack is the time over which the load is averaged.
	LookBack time.Duration
	// UpDelay and DownDelay are how long the load must stay high or low before the pool scales up or down.
	UpDelay, DownDelay time.Duration
	// ZeroDelay replaces DownDelay for the last replica; 0 means DownDelay.
	ZeroDelay time.Duration
	// UpFactor and DownFactor multiply the size of a step; 0 means 1.
	UpFactor, DownFactor float64
}

// scaler averages the load over time and chooses the number of replicas. It integrates the load, because samples would
// miss requests that are shorter than a tick.
type scaler struct {
	load   float64   // the load since the time at
	at     time.Time // the time of the last observation
	open   period    // the period since the last decision
	past   []period  // the periods within LookBack, oldest first
	trend  int       // whether the load needs more replicas (1), fewer (-1) or the same number (0)
	waited time.Duration
}

// period is the time between two decisions.
type period struct {
	length time.Duration
	area   float64 // load times seconds
}

func (s *scaler) observe(now time.Time, load float64) {
	passed := now.Sub(s.at)
	s.open.length += passed
	s.open.area += s.load * passed.Seconds()
	s.at, s.load = now, load
}

// mean returns the mean load over the last lookBack, and discards older periods.
func (s *scaler) mean(lookBack time.Duration) float64 {
	var sum period
	first := len(s.past)
	for first > 0 && sum.length < max(lookBack, 1) {
		first--
		sum.length += s.past[first].length
		sum.area += s.past[first].area
	}
	s.past = s.past[first:]
	return sum.area / max(sum.length, 1).Seconds()
}

// decide returns the desired number of replicas.
func (s *scaler) decide(a *Autoscale, now time.Time, replicas int) int {
	s.observe(now, s.load)
	s.waited += s.open.length
	s.past, s.open = append(s.past, s.open), period{}
	const rounding = 1e-9 // keeps a steady load of exactly the target from adding a replica
	wanted := int(min(max(math.Ceil(s.mean(a.LookBack)/a.Target-rounding), float64(a.Min)), float64(a.Max)))
	if trend := cmp.Compare(wanted, replicas); trend != s.trend {
		s.trend, s.waited = trend, 0
	}
	delay, factor, least := a.DownDelay, a.DownFactor, max(a.Min, 1)
	switch {
	case s.trend > 0:
		delay, factor = a.UpDelay, a.UpFactor
	case replicas == 1:
		delay, least = cmp.Or(a.ZeroDelay, a.DownDelay), 0
	}
	if s.trend == 0 || s.waited < delay {
		return replicas
	}
	s.waited = 0
	step := int(math.Ceil(math.Abs(float64(wanted-replicas)) * cmp.Or(factor, 1)))
	return min(max(replicas+s.trend*step, least), a.Max)
}
