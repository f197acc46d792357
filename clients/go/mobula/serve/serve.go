// Package serve runs replicas of an actor behind typed functions and HTTP.
//
//	model, err := serve.Deploy(ctx, serve.Config{Name: "model", Replicas: 2}, func(ctx context.Context) ModelHandle {
//		return NewModelRemote(ctx, "weights.bin")
//	})
//	defer model.Close()
//	predict := serve.Method(model, ModelHandle.PredictRemote)
//	label, err := predict.Call(ctx, input)
//	err = serve.HTTP(ctx, listener, serve.HTTPConfig{}, serve.Routes{"/predict": predict})
//
// Calls wait in one queue and go to the least busy replica. A replica that dies is replaced, and only the calls that it
// had received fail. The queue and the HTTP server are in the program that calls Deploy. The replicas run on any nodes
// with free resources.
package serve

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/internal/serve/pool"
)

// Errors of calls that no replica has run. HTTP answers them with 503.
var (
	ErrFull        = pool.ErrFull
	ErrClosed      = pool.ErrClosed
	ErrUnavailable = pool.ErrUnavailable
)

// Autoscale says how the number of replicas follows the number of running and waiting calls.
type Autoscale = pool.Autoscale

// Counts are the replicas and calls of a deployment at one moment.
type Counts = pool.Counts

// Config describes a deployment.
type Config struct {
	// Name identifies the deployment in errors and metrics. It is required.
	Name string
	// Replicas is the number of actors; 0 means 1. With Autoscale, it is the initial number.
	Replicas int
	// Autoscale adjusts the number of replicas to the load; nil means a fixed number.
	Autoscale *Autoscale
	// MaxOngoing is how many calls a replica gets at a time. 0 means 2, so that the next call is in transit while one
	// runs. Raise it together with MaxConcurrency.
	MaxOngoing int
	// MaxQueued is how many calls may wait; 0 means 10,000. A batch counts as one.
	MaxQueued int
	// Drain is how long a stopping replica may take to finish its calls; 0 means 20 s.
	Drain time.Duration
	// StartTimeout is how long a replica may wait for resources and run its constructor; 0 means 5 minutes.
	StartTimeout time.Duration
	// StopFirst makes Update stop an old replica before it starts each new one. Use it if the cluster lacks the
	// resources for both.
	StopFirst bool
}

func (c *Config) validate() error {
	switch a := c.Autoscale; {
	case c.Name == "":
		return errors.New("a deployment needs a Name")
	case min(c.Replicas, c.MaxOngoing, c.MaxQueued) < 0 || min(c.Drain, c.StartTimeout) < 0:
		return fmt.Errorf("deployment %s: its Config has a negative number", c.Name)
	case a != nil && (a.Min < 0 || a.Max < max(a.Min, 1) || !(a.Target > 0) || min(a.UpFactor, a.DownFactor) < 0):
		return fmt.Errorf(
			"deployment %s: Autoscale needs 0 <= Min <= Max, a Max and a Target above 0, and no negative factor",
			c.Name,
		)
	default:
		return nil
	}
}

// Handle is any generated handle of an actor, or a mobula.Handle.
type Handle interface {
	mobula.Actor
	WaitReady(ctx context.Context) error
}

// Deployment is a set of replicas of an actor. It is safe for concurrent use.
type Deployment[H Handle] struct {
	config Config
	pool   *pool.Pool[replica[H]]

	updating sync.Mutex // guards the field below
	spec     pool.Spec[replica[H]]
}

// Deploy starts replicas by calling create. It returns when all are ready, or with the error of a constructor. The
// replicas run until Close.
func Deploy[H Handle](ctx context.Context, c Config, create func(context.Context) H) (*Deployment[H], error) {
	if err := c.validate(); err != nil {
		return nil, err
	}
	d := &Deployment[H]{config: c, spec: specOf(c, create)}
	d.pool = pool.Open(context.WithoutCancel(ctx), d.spec)
	if err := d.pool.Wait(ctx); err != nil {
		d.Close()
		return nil, fmt.Errorf("deploy %s: %w", c.Name, err)
	}
	return d, nil
}

// Update replaces the replicas with new ones from create, a few at a time, while it keeps serving calls. If it fails,
// the deployment returns to the previous version.
func (d *Deployment[H]) Update(ctx context.Context, create func(context.Context) H) error {
	d.updating.Lock()
	defer d.updating.Unlock()
	next := specOf(d.config, create)
	d.pool.Update(next)
	if err := d.pool.Wait(ctx); err != nil {
		d.pool.Update(d.spec)
		return fmt.Errorf("update %s: %w", d.config.Name, err)
	}
	d.spec = next
	return nil
}

// Do picks a replica and passes it to use, which must make one call and return that call's error. It is for methods
// that Method does not support, such as streaming methods. If the replica was dead before the call, Do runs use again
// with another replica.
func (d *Deployment[H]) Do(ctx context.Context, use func(H) error) error {
	return d.pool.Do(ctx, "", func(r replica[H]) (pool.Outcome, error) {
		err := use(r.handle)
		return pool.OutcomeOf(err), err
	})
}

// Counts returns how many replicas and calls there are.
func (d *Deployment[H]) Counts() Counts { return d.pool.Status().Counts }

// Close rejects new calls, waits up to Config.Drain for the other calls to finish, and stops the replicas.
func (d *Deployment[H]) Close() { d.pool.Close() }

func specOf[H Handle](c Config, create func(context.Context) H) pool.Spec[replica[H]] {
	config := pool.Config{
		Version:       rand.Text(),
		Replicas:      cmp.Or(c.Replicas, 1),
		Autoscale:     c.Autoscale,
		MaxOngoing:    cmp.Or(c.MaxOngoing, 2),
		MaxQueued:     cmp.Or(c.MaxQueued, 10_000),
		Drain:         cmp.Or(c.Drain, 20*time.Second),
		StartAttempts: 3,
	}
	return pool.Spec[replica[H]]{Config: config, Start: func(ctx context.Context, at pool.Place) (replica[H], error) {
		if c.StopFirst && !at.Retry { // one that failed has left its room
			at.Crowded()
		}
		r := replica[H]{handle: create(context.WithoutCancel(ctx))}
		ctx, cancel := context.WithTimeout(ctx, cmp.Or(c.StartTimeout, 5*time.Minute))
		defer cancel()
		err := r.handle.WaitReady(ctx)
		if err != nil {
			r.Stop(ctx, 0)
		}
		return r, err
	}}
}

type replica[H Handle] struct{ handle H }

// Watch only waits. The next call detects a dead actor, and goes to another replica.
func (replica[H]) Watch(ctx context.Context) { <-ctx.Done() }

// Stop stops the actor.
func (r replica[H]) Stop(context.Context, time.Duration) {
	_ = mobula.Kill(r.handle) // it fails when there is no actor, or no session, left
}
