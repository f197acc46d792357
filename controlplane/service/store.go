package service

import (
	"context"

	"github.com/mobula-dev/mobula/controlplane/shardcore"
	"github.com/mobula-dev/mobula/controlplane/state"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// Store is the shards behind a handler. Its methods are called from many goroutines, and their errors are those of
// package shardcore.
type Store interface {
	// Apply applies a batch, in whichever shards it concerns.
	Apply(context.Context, *mobulav1.Batch) (*mobulav1.BatchResult, error)
	// Read returns views that hold all that was acknowledged before the call: of shard 0, and with spread of all
	// shards.
	Read(ctx context.Context, spread bool) (state.Views, error)
	// Local returns this server's replicas of the shards, from 0. They share the signal behind Changed and Subscribe.
	Local() []shardcore.Local
	// Err says why this server's replicas may be falling behind, so that streams end and their clients turn elsewhere.
	// The signal is fired when it stops being nil.
	Err() error
}

// Alone returns the store of a control plane that has one server and one shard.
func Alone(s shardcore.Local) Store { return alone{s} }

type alone [1]shardcore.Local

// Apply implements Store.
func (a alone) Apply(ctx context.Context, b *mobulav1.Batch) (*mobulav1.BatchResult, error) {
	return a[0].Apply(ctx, b)
}

// Read implements Store.
func (a alone) Read(ctx context.Context, _ bool) (state.Views, error) {
	v, err := a[0].Linearizable(ctx)
	return state.Views{v}, err
}

// Local implements Store.
func (a alone) Local() []shardcore.Local { return a[:] }

// Err implements Store.
func (alone) Err() error { return nil }
