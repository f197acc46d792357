// Package router makes several shards look like one. It sends each command to the shard that owns its slot, keeps the other shards' mirrors of
// nodes and jobs up to date, and moves slots to new shards. It holds no state: every server has a router, and any may be interrupted anywhere.
//
// Before a shard beside 0 is read or written, shard 0 is read, and that shard is brought up to date with it. So once anybody can know that a
// job has ended, nobody finds its actors alive, whichever shard has them.
package router

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/mobula-dev/mobula/controlplane/shard"
	"github.com/mobula-dev/mobula/controlplane/state"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// Shard is a shard, wherever its leader is. Its methods are those of shard.Shard, and are called from many goroutines.
type Shard interface {
	Apply(context.Context, *mobulav1.Batch) (*mobulav1.BatchResult, error)
	Linearizable(context.Context) (*state.View, error)
	Stale() *state.View
}

// Router routes. Its methods may be called from any goroutine.
type Router struct {
	shards    func() []Shard
	patience  time.Duration
	mirroring [state.MaxShards]chan struct{} // Each holds a token while that shard is brought up to date from here.
}

// New returns a router over the shards that are open at this server, a list that only grows. A call waits so long for slots that move.
func New(shards func() []Shard, patience time.Duration) *Router {
	r := &Router{shards: shards, patience: patience}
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
			return shard.ErrMoving
		}
		return err
	})
	return views, err
}

// withLayout calls try with a fresh view of shard 0, again while it returns shard.ErrMoving and there is patience.
func (r *Router) withLayout(ctx context.Context, try func(zero *state.View) error) error {
	for began, pause := time.Now(), time.Millisecond; ; pause = min(2*pause, r.patience/32) {
		zero, err := r.shards()[0].Linearizable(ctx)
		if err != nil {
			return err
		}
		if err = shard.ErrMoving; zero.Shards() <= len(r.shards()) {
			err = try(zero)
		}
		if !errors.Is(err, shard.ErrMoving) || time.Since(began) > r.patience {
			return err
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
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

// Mirror returns when a shard that serves knows of nodes and jobs what a view of shard 0 does.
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
	for s.Stale().ClusterRevision() < zero.ClusterRevision() { // Each turn that is not the last takes a megabyte of bounded tables.
		v, err := s.Linearizable(ctx)
		if err != nil || v.ClusterRevision() >= zero.ClusterRevision() {
			return err
		}
		if err := Order(ctx, s, &mobulav1.Command{Kind: &mobulav1.Command_Mirror{Mirror: state.MirrorOf(r.shards()[0].Stale(), v)}}); err != nil {
			return err
		}
	}
	return nil
}

// errConflict says that somebody else was quicker.
var errConflict = errors.New("conflict")

// Order applies a command of the control plane's own, for which a refusal is an error.
func Order(ctx context.Context, s Shard, c *mobulav1.Command) error {
	results, err := s.Apply(ctx, state.OwnBatch(c))
	if unknown, ok := errors.AsType[*shard.UnknownError](err); ok {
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
