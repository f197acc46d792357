package main

import "time"

// timing is the timer of `ray microbenchmark`: warm up, counting calls; take a tenth of that count, plus one, as a
// step; then run rounds of whole steps. The rate of a round is the number of things that its calls did over its time.
type timing struct {
	// WarmUp is the least time of the warm-up; Ray's is one second.
	WarmUp time.Duration
	// Least is the least number of calls of the warm-up; Ray's is none. A round too short to be one of Ray's needs it:
	// the first calls of some lines start processes or touch memory for the first time.
	Least int
	// Round is the least time of a round, which has one step at least; Ray's is two seconds.
	Round time.Duration
	// Rounds is their number; Ray's is four.
	Rounds int
}

var (
	fullTiming  = timing{WarmUp: 200 * time.Millisecond, Least: 3, Round: 250 * time.Millisecond, Rounds: 3}
	quickTiming = timing{Least: 1, Round: 100 * time.Millisecond, Rounds: 1}
)

// measure returns the rate of each round. A call counts as `times` operations.
// warm is called between the warm-up and the first round.
func (t timing) measure(times float64, call func() error, warm func()) ([]float64, error) {
	count := 0
	for start := time.Now(); count < t.Least || time.Since(start) < t.WarmUp; count++ {
		if err := call(); err != nil {
			return nil, err
		}
	}
	warm()
	step := count/10 + 1
	rates := make([]float64, 0, t.Rounds)
	for range t.Rounds {
		start := time.Now()
		count = 0
		for count == 0 || time.Since(start) < t.Round { // a slow machine may take the whole round to get here
			for range step {
				if err := call(); err != nil {
					return nil, err
				}
			}
			count += step
		}
		rates = append(rates, times*float64(count)/time.Since(start).Seconds())
	}
	return rates, nil
}
