package activity

import "iter"

// Ring keeps the most recent values up to a limit. It allocates only until it is full.
type Ring[T any] struct {
	values []T
	oldest int // the index of the oldest value, once the ring is full
	limit  int
}

// NewRing returns an empty ring that keeps limit values.
func NewRing[T any](limit int) Ring[T] { return Ring[T]{limit: limit} }

// Add adds a value. If the ring is full, the value replaces the oldest one.
func (r *Ring[T]) Add(v T) {
	if len(r.values) < r.limit {
		r.values = append(r.values, v)
		return
	}
	r.values[r.oldest] = v
	if r.oldest++; r.oldest == r.limit {
		r.oldest = 0
	}
}

// All yields the values, oldest first. A pointer is valid until the next call of Add.
func (r *Ring[T]) All() iter.Seq[*T] {
	return func(yield func(*T) bool) {
		for _, part := range [2][]T{r.values[r.oldest:], r.values[:r.oldest]} {
			for i := range part {
				if !yield(&part[i]) {
					return
				}
			}
		}
	}
}
