package serve

import (
	"context"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula"
)

// replica is a Python actor that the controller has created.
type replica struct {
	actor   mobula.Handle
	http    mobula.PythonFunc[[]byte]
	calls   batcher
	managed *managed // nil for an assigned replica, which the controller watches and stops by itself
}

func httpMethod(actor mobula.Handle) mobula.PythonFunc[[]byte] {
	return mobula.PythonMethod[[]byte](actor, "http", mobula.Backpressure(partsAhead))
}

// Watch implements pool.Replica.
func (r *replica) Watch(ctx context.Context) {
	if r.managed != nil {
		r.managed.watch(ctx)
		return
	}
	<-ctx.Done()
}

// Stop implements pool.Replica.
func (r *replica) Stop(ctx context.Context, grace time.Duration) {
	if r.managed != nil {
		r.managed.stop(ctx, grace)
	}
}
