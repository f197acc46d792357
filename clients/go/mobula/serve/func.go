package serve

import (
	"context"
	"fmt"
	"sync"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/internal/telemetry"
)

// Stub is the generated stub of a method with one parameter and one result, such as ModelHandle.PredictRemote.
type Stub[H Handle, In, Out any] = func(H, context.Context, In, ...mobula.Option) mobula.Ref[Out]

// Func is a method of a deployment, as returned by Method or Batched.
type Func[In, Out any] struct {
	name   string
	counts func() Counts
	call   func(context.Context, In) (Out, error)
}

// Call runs the method on a replica and returns its result. If ctx is done, the call is cancelled.
func (f Func[In, Out]) Call(ctx context.Context, in In) (Out, error) { return f.call(ctx, in) }

// Method returns a method of a deployment's actors.
func Method[H Handle, In, Out any](d *Deployment[H], method Stub[H, In, Out]) Func[In, Out] {
	return Func[In, Out]{name: d.config.Name,
		counts: d.Counts,
		call: func(ctx context.Context, in In) (out Out, err error) {
			err = d.Do(ctx, func(h H) error {
				out, err = method(h, ctx, in).Get(ctx)
				return err
			})
			return out, err
		}}
}

// Batched is like Method, for a method that takes a slice of inputs and returns one result for each. Calls that arrive
// while all replicas are busy go to the next free replica as one batch of at most size calls. A call never waits for a
// batch to fill. If the method fails, all calls in its batch get the error.
func Batched[H Handle, In, Out any](d *Deployment[H], method Stub[H, []In, []Out], size int) Func[In, Out] {
	b := &batcher[H, In, Out]{deployment: d, method: method, size: size}
	return Func[In, Out]{name: d.config.Name, counts: d.Counts, call: b.call}
}

type batcher[H Handle, In, Out any] struct {
	deployment *Deployment[H]
	method     Stub[H, []In, []Out]
	size       int

	mu   sync.Mutex      // guards the field below, and inputs, traces and callers of batches
	open *batch[In, Out] // the one that takes more calls, or nil
}

type batch[In, Out any] struct {
	inputs  []In
	traces  []context.Context // of the callers, only for their spans and baggage
	callers int               // who still wait; the last to leave cancels
	cancel  context.CancelFunc
	done    chan struct{} // closed when outputs or err is set
	outputs []Out
	err     error
}

func (b *batcher[H, In, Out]) call(ctx context.Context, in In) (out Out, err error) {
	mine, index := b.join(ctx, in)
	defer b.leave(mine)
	select {
	case <-ctx.Done():
		return out, context.Cause(ctx)
	case <-mine.done:
	}
	if mine.err != nil {
		return out, mine.err
	}
	return mine.outputs[index], nil
}

func (b *batcher[H, In, Out]) join(ctx context.Context, in In) (_ *batch[In, Out], index int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.open == nil || b.open.callers == 0 || len(b.open.inputs) >= b.size {
		shared, cancel := context.WithCancel(context.WithoutCancel(ctx))
		b.open = &batch[In, Out]{cancel: cancel, done: make(chan struct{})}
		go b.run(shared, b.open)
	}
	b.open.inputs, b.open.traces = append(b.open.inputs, in), append(b.open.traces, ctx)
	b.open.callers++
	return b.open, len(b.open.inputs) - 1
}

func (b *batcher[H, In, Out]) leave(mine *batch[In, Out]) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if mine.callers--; mine.callers == 0 {
		mine.cancel()
	}
}

// seal lets no more calls join a batch.
func (b *batcher[H, In, Out]) seal(mine *batch[In, Out]) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.open == mine {
		b.open = nil
	}
}

func (b *batcher[H, In, Out]) run(ctx context.Context, mine *batch[In, Out]) {
	defer close(mine.done)
	defer b.seal(mine)
	mine.err = b.deployment.Do(ctx, func(h H) (err error) {
		b.seal(mine)
		ctx, span := telemetry.StartBatch(ctx, mine.traces[1:])
		defer func() { span.End(err) }()
		if mine.outputs, err = b.method(h, ctx, mine.inputs).Get(ctx); err == nil &&
			len(mine.outputs) != len(mine.inputs) {
			return fmt.Errorf("%s returned %d results for a batch of %d", b.deployment.config.Name,
				len(mine.outputs), len(mine.inputs))
		}
		return err
	})
}
