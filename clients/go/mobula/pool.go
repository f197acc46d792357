package mobula

import (
	"context"
	"errors"
	"iter"
	"slices"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/core"
)

// Pool distributes inputs over a fixed set of actors. An actor gets its next input when it has finished the previous
// one. A Pool may be used by several goroutines. Iterations that run at the same time share the actors.
type Pool[In, Out any] struct {
	size    int
	call    func(ctx context.Context, actor int, input In, options []Option) Ref[Out]
	options []Option
}

// NewPool returns a pool that calls one method of the actors. method is usually a method expression of a generated
// handle, such as CounterHandle.AddRemote. For a method that does not have exactly one parameter, pass a function that
// calls it.
func NewPool[A Actor, In, Out any](actors []A, method func(A, context.Context, In, ...Option) Ref[Out]) *Pool[In, Out] {
	actors = slices.Clone(actors)
	return &Pool[In, Out]{
		size: len(actors),
		call: func(ctx context.Context, actor int, input In, options []Option) Ref[Out] {
			return method(actors[actor], ctx, input, options...)
		},
	}
}

// With returns a pool of the same actors with additional options. [Ordered] and [CancelChains] apply to Map, and the
// method gets the other options.
func (p *Pool[In, Out]) With(options ...Option) *Pool[In, Out] {
	return &Pool[In, Out]{size: p.size, call: p.call, options: slices.Concat(p.options, options)}
}

// Map calls the method for each input, and yields the results in the order of the inputs. With the option
// Ordered(false), it yields each result as soon as it is ready. It reads the inputs as they are needed.
//
// A call that fails yields its error, and the iteration continues. An actor that has died gets no more inputs, unless
// it is the last one. If ctx is done, the iteration yields that error and stops. When the iteration stops early, the
// unfinished calls are cancelled.
func (p *Pool[In, Out]) Map(ctx context.Context, inputs iter.Seq[In]) iter.Seq2[Out, error] {
	return func(yield func(Out, error) bool) {
		var zero Out
		if p.size == 0 {
			yield(zero, public(errors.New("the pool has no actors")))
			return
		}
		r := poolRun[Out]{mapConfig: newMapConfig(ctx, true, p.options), yield: yield}
		defer r.cancel()
		for actor := range p.size {
			r.idle = append(r.idle, actor)
		}
		for input := range inputs {
			own, chain := r.chains.Begin(ctx)
			c := &poolCall[Out]{actor: r.idle[0], chain: chain, ref: p.call(own, r.idle[0], input, r.options)}
			r.idle, r.running = r.idle[1:], append(r.running, c)
			if r.ordered {
				r.results = append(r.results, c)
			}
			for len(r.idle) == 0 || len(r.results) >= p.size*poolLookahead {
				if !r.advance(ctx) {
					return
				}
			}
		}
		for len(r.running) > 0 {
			if !r.advance(ctx) {
				return
			}
		}
	}
}

// MapUnordered is like Map, but yields each result as soon as it is ready.
//
// Deprecated: Use With(Ordered(false)).Map.
func (p *Pool[In, Out]) MapUnordered(ctx context.Context, inputs iter.Seq[In]) iter.Seq2[Out, error] {
	return p.With(Ordered(false)).Map(ctx, inputs)
}

// poolLookahead limits the results that Map buffers behind a slow call, per actor.
const poolLookahead = 16

// poolCall is the call for one input.
type poolCall[Out any] struct {
	actor int
	chain *core.CallChain
	ref   Ref[Out]
	done  bool // value and err are set
	value Out
	err   error
}

// poolRun is the state of one iteration over a pool's results.
type poolRun[Out any] struct {
	mapConfig
	yield   func(Out, error) bool
	idle    []int // the actors that have no call
	running []*poolCall[Out]
	results []*poolCall[Out] // the calls whose results have not been yielded, in the order in which they will be
}

// advance waits until a call finishes, and yields the results that are due. It reports whether the iteration continues.
func (r *poolRun[Out]) advance(ctx context.Context) bool {
	c, err := r.finishOne(ctx)
	if err != nil {
		var zero Out
		r.yield(zero, err)
		return false
	}
	e, _ := errors.AsType[*Error](c.err)
	if died := e != nil && e.Kind == ActorDied && e.Reason != ReasonArgumentFailed; !died ||
		len(r.idle)+len(r.running) == 0 {
		r.idle = append(r.idle, c.actor)
	}
	if !r.ordered {
		r.results = append(r.results, c)
	}
	for len(r.results) > 0 && r.results[0].done {
		first := r.results[0]
		r.results[0], r.results = nil, r.results[1:]
		if !yieldResult(first.chain, first.err, func() bool { return r.yield(first.value, first.err) }) {
			return false
		}
	}
	return true
}

// cancel cancels the unfinished calls.
func (r *poolRun[Out]) cancel() {
	for _, c := range r.running {
		r.giveUp(c.ref)
	}
	r.giveUpChains()
}

// finishOne waits for one of the running calls, and reads its result.
func (r *poolRun[Out]) finishOne(ctx context.Context) (*poolCall[Out], error) {
	refs := make([]Ref[Out], len(r.running))
	for i, c := range r.running {
		refs[i] = c.ref
	}
	ready, _, err := Wait(ctx, refs, 1, 0)
	if err != nil {
		return nil, err
	}
	i := 0 // If the session has closed, no ref may be ready. Get then reports why.
	if len(ready) > 0 {
		i = slices.Index(refs, ready[0])
	}
	c := r.running[i]
	r.running = slices.Delete(r.running, i, i+1)
	c.value, c.err = c.ref.Get(ctx)
	c.done = true
	return c, public(ctx.Err())
}
