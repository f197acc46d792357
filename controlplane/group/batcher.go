package group

import (
	"context"
	"slices"
	"sync"

	"github.com/mobula-dev/mobula/controlplane/shardcore"
)

const (
	// roundBytes is the weight at which a round accepts no more callers.
	roundBytes = 1 << 20
	// maxRounds bounds the rounds that wait; beyond it callers get shardcore.ErrBusy.
	maxRounds = 64
	// readWeight lets 16,384 readers share a round.
	readWeight = 64
)

// batcher batches callers into shared round trips. One round runs while the next collects callers. A round always
// starts after all its callers have joined it.
type batcher[In, Out any] struct {
	ready chan *round[In, Out]

	mu   sync.Mutex
	open *round[In, Out] // guarded by mu; nil if no round accepts callers.
}

type round[In, Out any] struct {
	in     []In
	weight int
	done   chan struct{} // Closed when out, one for each in, or err is set.
	out    []Out
	err    error
}

// startBatcher runs rounds until the group closes.
func startBatcher[In, Out any](g *Group, run func([]In) ([]Out, error)) *batcher[In, Out] {
	q := &batcher[In, Out]{ready: make(chan *round[In, Out], maxRounds)}
	g.wg.Go(func() {
		for {
			select {
			case r := <-q.ready:
				q.seal(r)
				r.out, r.err = run(r.in)
				close(r.done)
			case <-g.closing.Done():
				return
			}
		}
	})
	return q
}

// shared returns a round function that gives all callers the same answer.
func shared[Out any](run func() (Out, error)) func([]struct{}) ([]Out, error) {
	return func(in []struct{}) ([]Out, error) {
		out, err := run()
		return slices.Repeat([]Out{out}, len(in)), err
	}
}

func (q *batcher[In, Out]) seal(r *round[In, Out]) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.open == r {
		q.open = nil
	}
}

// do joins the next round and waits for its result. ctx must be canceled when the group closes.
func (q *batcher[In, Out]) do(ctx context.Context, in In, weight int) (out Out, err error) {
	r, place := q.join(in, weight)
	if r == nil {
		return out, shardcore.ErrBusy
	}
	select {
	case <-r.done:
		if r.err != nil {
			return out, r.err
		}
		return r.out[place], nil
	case <-ctx.Done():
		return out, context.Cause(ctx)
	}
}

func (q *batcher[In, Out]) join(in In, weight int) (r *round[In, Out], place int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if r = q.open; r == nil || r.weight >= roundBytes {
		r = &round[In, Out]{done: make(chan struct{})}
		select {
		case q.ready <- r:
			q.open = r
		default:
			return nil, 0
		}
	}
	r.in, r.weight = append(r.in, in), r.weight+weight
	return r, len(r.in) - 1
}
