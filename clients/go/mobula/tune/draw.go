package tune

import (
	"errors"
	"fmt"
	"iter"
	"math"
	"math/rand/v2"
)

// Draw samples the values of one configuration. It is valid only during the call of Space. Invalid bounds stop the
// experiment with an error.
type Draw struct {
	// Rand is for distributions that Draw lacks.
	Rand *rand.Rand

	grids []position // of the calls of Grid, in their order
	next  int
	err   error
}

// position says which of a grid's values is being tried.
type position struct{ index, size int }

// Uniform draws a number between low and high.
func (d *Draw) Uniform(low, high float64) float64 {
	if !finite(high-low) || low > high {
		d.err = fmt.Errorf("there is no uniform range from %v to %v", low, high)
	}
	return low + (high-low)*d.Rand.Float64()
}

// LogUniform draws a number between two positive ones, with every order of magnitude as likely as any other.
func (d *Draw) LogUniform(low, high float64) float64 {
	if !finite(high-low) || low <= 0 || low > high {
		d.err = fmt.Errorf("there is no logarithmic range from %v to %v", low, high)
		return low
	}
	return min(high, max(low, math.Exp(d.Uniform(math.Log(low), math.Log(high)))))
}

// Int draws an integer from low (inclusive) to high (exclusive).
func (d *Draw) Int(low, high int) int {
	if low >= high || high-low < 0 {
		d.err = fmt.Errorf("there is no range of integers from %d up to %d", low, high)
		return low
	}
	return low + d.Rand.IntN(high-low)
}

var errNoValues = errors.New("a choice or a grid has no values")

// Choice draws one of the values.
func Choice[T any](d *Draw, values ...T) (value T) {
	if len(values) == 0 {
		d.err = errNoValues
		return value
	}
	return values[d.Rand.IntN(len(values))]
}

// Grid returns each of the values in turn, in combination with each value of every other grid. The last grid varies
// fastest. A grid may depend on the values of earlier grids, but not on random ones.
func Grid[T any](d *Draw, values ...T) (value T) {
	if d.next == len(d.grids) {
		d.grids = append(d.grids, position{size: len(values)})
	}
	at := d.grids[d.next]
	d.next++
	switch {
	case len(values) == 0:
		d.err = errNoValues
	case len(values) != at.size:
		d.err = errors.New("a grid depends on something other than earlier grids")
	default:
		value = values[at.index]
	}
	return value
}

// advance moves to the next point of the grid, and reports whether there is one.
func (d *Draw) advance() bool {
	for d.next = 0; len(d.grids) > 0; d.grids = d.grids[:len(d.grids)-1] {
		last := &d.grids[len(d.grids)-1]
		if last.index++; last.index < last.size {
			return true
		}
	}
	return false
}

// configs gives the whole grid of a space, samples times.
func configs[C any](space func(*Draw) C, samples int, seed uint64) iter.Seq2[C, error] {
	return func(yield func(C, error) bool) {
		d := &Draw{Rand: rand.New(rand.NewPCG(seed, 0))} //nolint:gosec // a search is to be repeatable, not secret
		for range samples {
			for more := true; more; more = d.advance() {
				if config := space(d); !yield(config, d.err) {
					return
				}
			}
		}
	}
}
