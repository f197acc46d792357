package mobula

import (
	"context"
	"fmt"
	"iter"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/core"
)

// Result is the outcome of the call for one input of Map.
type Result[In, Out any] struct {
	// Input is the input.
	Input In
	// Value is the call's result if Err is nil.
	Value Out
	// Err is an *Error if the call has failed.
	Err error
}

// Map makes a call for each input, and yields each input with its value or error. The results come in the order in
// which the calls finish, unless the option [Ordered] is set. call is usually a generated stub such as ResizeRemote. It
// gets the options, except Ordered and [CancelChains]. For a function that does not have exactly one parameter, pass a
// closure.
//
// At most limit inputs have been read and not yet yielded, so inputs may be endless. Map reads them on the goroutine of
// the loop, and yields nothing while it waits for the next one. It panics if limit is less than 1.
//
// A call that fails does not stop the others. If the loop is left, the unfinished calls are cancelled. If ctx is done,
// Map yields that error for the unfinished calls, and stops. So every input has been processed if the loop has seen no
// error.
func Map[In, Out any](ctx context.Context, inputs iter.Seq[In], limit int, call func(
	context.Context, In, ...Option,
) Ref[Out], options ...Option,
) iter.Seq[Result[In, Out]] {
	if limit < 1 {
		panic(fmt.Sprintf("mobula: the limit of Map is %d, and must be at least 1", limit))
	}
	return func(yield func(Result[In, Out]) bool) {
		r := mapRun[In, Out]{mapConfig: newMapConfig(ctx, false, options), yield: yield}
		defer r.cancel()
		for input := range inputs {
			if err := ctx.Err(); err != nil {
				r.inputs, r.refs = append(r.inputs, mapInput[In]{value: input}), append(r.refs, newRef[Out](nil, err))
				break
			}
			own, chain := r.chains.Begin(ctx)
			r.inputs = append(r.inputs, mapInput[In]{value: input, chain: chain})
			r.refs = append(r.refs, call(own, input, r.options...))
			if (len(r.refs) == limit || r.refs[0].Ready()) && !r.advance(ctx) {
				return
			}
		}
		for len(r.refs) > 0 {
			if !r.advance(ctx) {
				return
			}
		}
	}
}

// mapRun is the state of one loop over Map.
type mapRun[In, Out any] struct {
	mapConfig
	yield func(Result[In, Out]) bool
	// The calls whose results have not been yielded.
	inputs []mapInput[In]
	refs   []Ref[Out]
}

// mapInput is an input, and the calls that were made for it.
type mapInput[In any] struct {
	value In
	chain *core.CallChain
}

// advance waits until a result is due, and yields all that are. It reports whether the loop continues.
func (r *mapRun[In, Out]) advance(ctx context.Context) bool {
	if r.ordered {
		return r.advanceInOrder(ctx)
	}
	// If no ref is ready, ctx is done or the session is closed. Get then reports that.
	ready, _, _ := Wait(ctx, r.refs, 1, 0)
	kept := 0
	for i, ref := range r.refs {
		if !ref.Ready() && (len(ready) > 0 || i > 0) {
			r.inputs[kept], r.refs[kept] = r.inputs[i], ref
			kept++
		} else if !r.deliver(ctx, i) {
			return false
		}
	}
	clear(r.inputs[kept:])
	clear(r.refs[kept:])
	r.inputs, r.refs = r.inputs[:kept], r.refs[:kept]
	return true
}

// advanceInOrder is advance for a loop that waits for the oldest call.
func (r *mapRun[In, Out]) advanceInOrder(ctx context.Context) bool {
	for r.deliver(ctx, 0) {
		r.inputs[0], r.refs[0] = mapInput[In]{}, Ref[Out]{}
		r.inputs, r.refs = r.inputs[1:], r.refs[1:]
		if len(r.refs) == 0 || !r.refs[0].Ready() {
			return true
		}
	}
	return false
}

// deliver waits for the result of call i, and yields it. It reports whether the loop continues.
func (r *mapRun[In, Out]) deliver(ctx context.Context, i int) bool {
	value, err := r.refs[i].Get(ctx)
	return yieldResult(r.inputs[i].chain, err, func() bool {
		return r.yield(Result[In, Out]{Input: r.inputs[i].value, Value: value, Err: err})
	})
}

// cancel cancels the unfinished calls.
func (r *mapRun[In, Out]) cancel() {
	for _, ref := range r.refs {
		if !ref.Ready() {
			r.giveUp(ref)
		} else if o := ref.state.Object; o != nil {
			o.IgnoreError()
		}
	}
	r.giveUpChains()
}
