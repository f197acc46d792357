// Package router makes several shards look like one. It sends each command to the shard that owns its slot, keeps the
// other shards' mirrors of nodes and jobs up to date, and moves slots to new shards. It holds no state: every server
// has a router, and any may be interrupted anywhere.
//
// Before any other shard is read or written, the router reads shard 0 and updates that shard's mirror. So once anyone
// can see that a job has finished, no shard reports its actors as alive.
package router

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/mobula-dev/mobula/controlplane/shardcore"
	"github.com/mobula-dev/mobula/controlplane/state"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
)

// Shard is a shard, wherever its leader is. Its methods are those of shard.Shard, and are called from many goroutines.
type Shard interface {
	Apply(context.Context, *mobulav1.Batch) (*mobulav1.BatchResult, error)
	Linearizable(context.Context) (*state.View, error)
	Stale() *state.View
}

// Router routes. Its methods may be called from any goroutine.
type Router struct {
	shards      func() []Shard
	moveTimeout time.Duration
	mirroring   [state.MaxShards]chan struct{} // Each holds a token while that shard is brought up to date from here.
}

// New returns a router for the shards that are open on this server, a list that only grows. A call waits up to
// moveTimeout for slots that are moving.
func New(shards func() []Shard, moveTimeout time.Duration) *Router {
	r := &Router{shards: shards, moveTimeout: moveTimeout}
	for i := range r.mirroring {
		r.mirroring[i] = make(chan struct{}, 1)
	}
	return r
}

// Read returns views that hold all that was acknowledged before the call: of shard 0, and with spread of all shards.
func (r *Router) Read(ctx context.Context, spread bool) (views state.Views, err error) {
	if !spread {
		v, err := r.shards()[0].Linearizable(ctx)
		return state.Views{v}, err
	}
	err = r.withLayout(ctx, func(zero *state.View) error {
		views = make(state.Views, zero.Shards())
		views[0] = zero
		err := each(len(views)-1, func(i int) (err error) {
			if err = r.Mirror(ctx, zero, i+1); err == nil {
				views[i+1], err = r.shards()[i+1].Linearizable(ctx)
			}
			return err
		})
		if err == nil && !views.Whole() {
			return shardcore.ErrMoving
		}
		return err
	})
	return views, err
}

// withLayout calls try with a fresh view of shard 0, and retries for up to moveTimeout while try returns
// shardcore.ErrMoving.
func (r *Router) withLayout(ctx context.Context, try func(zero *state.View) error) error {
	began, retry := time.Now(), backoff.New(time.Millisecond, r.moveTimeout/32)
	for {
		zero, err := r.shards()[0].Linearizable(ctx)
		if err != nil {
			return err
		}
		if err = shardcore.ErrMoving; zero.Shards() <= len(r.shards()) {
			err = try(zero)
		}
		if !errors.Is(err, shardcore.ErrMoving) || time.Since(began) > r.moveTimeout {
			return err
		}
		if !retry.Wait(ctx) {
			return context.Cause(ctx)
		}
	}
}

// each calls do for the numbers below n at the same time, and returns the first error.
func each(n int, do func(i int) error) error {
	if n == 1 {
		return do(0)
	}
	errs := make([]error, n)
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() { errs[i] = do(i) })
	}
	wg.Wait()
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// Mirror returns when a serving shard's copy of the nodes and jobs has caught up with a view of shard 0.
func (r *Router) Mirror(ctx context.Context, zero *state.View, number int) error {
	s := r.shards()[number]
	if number == 0 || s.Stale().ClusterRevision() >= zero.ClusterRevision() {
		return nil
	}
	select {
	case r.mirroring[number] <- struct{}{}:
		defer func() { <-r.mirroring[number] }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	// Each pass but the last copies a megabyte of bounded tables.
	for s.Stale().ClusterRevision() < zero.ClusterRevision() {
		v, err := s.Linearizable(ctx)
		if err != nil || v.ClusterRevision() >= zero.ClusterRevision() {
			return err
		}
		if err := ApplyOwn(ctx, s, &mobulav1.Command{
			Kind: &mobulav1.Command_Mirror{Mirror: state.MirrorOf(r.shards()[0].Stale(), v)},
		}); err != nil {
			return err
		}
	}
	return nil
}

// errConflict says that a concurrent command was applied first.
var errConflict = errors.New("conflict")

// ApplyOwn applies an internal command of the control plane, and returns a refusal as an error.
func ApplyOwn(ctx context.Context, s Shard, c *mobulav1.Command) error {
	results, err := s.Apply(ctx, state.OwnBatch(c))
	if unknown, ok := errors.AsType[*shardcore.UnknownError](err); ok {
		return unknown.Unwrap() // It is not the caller's write that may have happened.
	} else if err != nil {
		return err
	}
	switch r := results.GetResults()[0]; r.GetCode() {
	case mobulav1.ResultCode_RESULT_CODE_OK:
		return nil
	case mobulav1.ResultCode_RESULT_CODE_CONFLICT:
		return fmt.Errorf("%w: %s", errConflict, r.GetMessage())
	default:
		return errors.New(r.GetMessage())
	}
}
