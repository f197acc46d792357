package tune

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"sync"
)

// ASHA is asynchronous successive halving. It has rungs at Grace steps times the powers of Factor, and stops a trial at
// a rung unless it is among the best 1/Factor of the trials that have reached that rung.
type ASHA struct {
	// MaxSteps is the number of steps after which every trial stops. Zero means 100.
	MaxSteps int
	// Grace is the first rung. Zero means 1.
	Grace int
	// Factor is at least 2. Zero means 4.
	Factor int
}

// rungs is the state of ASHA.
type rungs struct {
	stepsMax int
	share    float64 // of the earlier trials that a trial must be as good as

	mu     sync.Mutex
	merits map[int][]float64 // sorted, by the step of the rung; guarded by mu
}

func newRungs(a *ASHA) (*rungs, error) {
	if a == nil {
		return &rungs{stepsMax: math.MaxInt}, nil
	}
	stepsMax, grace, factor := cmp.Or(a.MaxSteps, 100), cmp.Or(a.Grace, 1), cmp.Or(a.Factor, 4)
	if grace < 1 || grace > stepsMax || factor < 2 {
		return nil, fmt.Errorf("ASHA needs Grace between 1 and MaxSteps, and a Factor of at least 2, not %+v", *a)
	}
	r := &rungs{stepsMax: stepsMax, share: 1 - 1/float64(factor), merits: map[int][]float64{grace: nil}}
	for step := grace; step <= stepsMax/factor; step *= factor {
		r.merits[step*factor] = nil
	}
	return r, nil
}

// stops notes the merit of a trial after a step, and reports whether the trial ends there.
func (r *rungs) stops(step int, merit float64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	earlier, isRung := r.merits[step]
	behind := len(earlier) > 0 && merit < quantile(earlier, r.share)
	if isRung && finite(merit) {
		at, _ := slices.BinarySearch(earlier, merit)
		r.merits[step] = slices.Insert(earlier, at, merit)
	}
	return behind || step >= r.stepsMax
}

// quantile returns the value below which a share of the sorted values lie, interpolated between two of them.
func quantile(sorted []float64, share float64) float64 {
	whole, part := math.Modf(float64(len(sorted)-1) * share)
	below, above := sorted[int(whole)], sorted[min(int(whole)+1, len(sorted)-1)]
	return below + (above-below)*part
}
