package serve

import (
	"context"
	"crypto/rand"
	"errors"
	"strings"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/serve/pool"
)

// replica is a Python actor that the controller has made.
type replica struct {
	id         string
	controller mobula.Handle
	actor      mobula.Handle
	http       mobula.PythonFunc[[]byte]
}

// startReplica has the controller make a replica, and waits for the user's constructor.
func startReplica(ctx context.Context, controller mobula.Handle, deployment, version string, at pool.Place) (*replica, error) {
	r := &replica{id: strings.ToLower(rand.Text()[:8]), controller: controller}
	var err error
	r.actor, err = call[mobula.Handle](ctx, controller, "create", r.id, deployment, version, at.Rank)
	for placed := false; err == nil && !placed; {
		if placed, err = call[bool](ctx, controller, "placed", r.id); err == nil && !placed {
			at.Crowded()
		}
	}
	if err == nil {
		var failure string
		if failure, err = call[string](ctx, controller, "build", r.id); failure != "" {
			err = errors.New(failure)
		}
	}
	if err != nil {
		r.Stop(context.WithoutCancel(ctx), 0)
		return nil, err
	}
	r.http = mobula.PythonMethod[[]byte](r.actor, "http", mobula.Backpressure(partsAhead))
	return r, nil
}

// Watch returns when the controller finds the replica dead or unhealthy, and has said why.
func (r *replica) Watch(ctx context.Context) {
	_, _ = call[any](ctx, r.controller, "watch", r.id) // it fails with ctx, or with the controller, which ends this process
}

// Stop has the controller end the replica.
func (r *replica) Stop(ctx context.Context, grace time.Duration) {
	_, _ = call[any](ctx, r.controller, "stop", r.id, grace.Seconds()) // as in Watch
}
