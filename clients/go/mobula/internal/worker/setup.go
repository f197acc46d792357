package worker

import (
	"context"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/core"
)

// awaitSetup returns the context from which the context of a call is derived. If the program has set-up functions, it
// first waits for them.
func (w *Worker) awaitSetup(c *call) (context.Context, error) {
	if w.setup == nil {
		return context.Background(), nil
	}
	a := w.setup.Start(w.rt, w.onSetUp)
	select {
	case <-a.Done:
		return a.Context, a.Err
	default:
	}
	waiting, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)
	w.mu.Lock()
	c.cancel = cancel
	stopped := c.stopped
	w.mu.Unlock()
	if stopped != nil {
		return nil, stopped
	}
	select {
	case <-a.Done:
		return a.Context, a.Err
	case <-waiting.Done():
		return nil, context.Cause(waiting)
	}
}

// runWithin runs a call inside a middleware. It returns the actor that a constructor has created.
func (w *Worker) runWithin(
	ctx context.Context, m core.Middleware, c *call, in *core.Args, out *core.Results,
) (state any, err error) {
	var own error
	err = m(ctx, func(ctx context.Context) error {
		state, own = w.runFunction(ctx, c, in, out)
		return own
	})
	if err != nil && own == nil {
		return nil, out.Fail(err)
	}
	return state, err
}
