package group

import (
	"context"
	"errors"
	"fmt"

	"github.com/mobula-dev/mobula/controlplane/peer"
	"github.com/mobula-dev/mobula/controlplane/shardcore"
	"github.com/mobula-dev/mobula/controlplane/state"
	peerv1 "github.com/mobula-dev/mobula/gen/mobula/peer/v1"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// commandWeight is the minimum weight of a command in a round. It also bounds the number of results.
const commandWeight = roundBytes / state.MaxBatch

// Apply calls shard.Shard.Apply on the leader. The batch must not be changed afterwards.
func (g *Group) Apply(ctx context.Context, batch *mobulav1.Batch) (*mobulav1.BatchResult, error) {
	if g.Alone() {
		return g.local.Apply(ctx, batch)
	}
	if err := state.ValidateBatch(batch); err != nil { // An invalid batch would fail the whole round.
		return nil, err
	}
	var result *mobulav1.BatchResult
	maybe := false // Whether a try may have been executed.
	err := g.WithLeader(ctx, func(ctx context.Context, leader string) (err error) {
		if leader != g.self {
			result, err = g.writes.do(ctx, batch, max(batch.SizeVT(), commandWeight*(1+len(batch.GetCommands()))))
			maybe = maybe || !errors.Is(err, peer.ErrUnreached)
			return err
		}
		result, err = g.local.Apply(ctx, batch)
		if _, unknown := errors.AsType[*shardcore.UnknownError](err); unknown {
			maybe = true
			return shardcore.ErrNoLeader
		}
		return err
	})
	if err != nil && maybe {
		return nil, shardcore.Unknown(err)
	}
	return result, err
}

// forward sends batches to the leader and returns their results.
func (g *Group) forward(batches []*mobulav1.Batch) ([]*mobulav1.BatchResult, error) {
	payload, err := (&mobulav1.LogEntry{Batches: batches}).MarshalVT()
	if err != nil {
		return nil, fmt.Errorf("encode batches: %w", err)
	}
	r := g.current()
	answer, err := g.call(r.ctx, r.leader, g.timeouts(4),
		&peerv1.Request{Method: peerv1.Method_METHOD_APPLY, Payload: payload})
	if errors.Is(err, shardcore.ErrBusy) || errors.Is(err, shardcore.ErrDiskFull) {
		return nil, err
	} else if err != nil {
		return nil, fmt.Errorf("%w: %w", shardcore.ErrNoLeader, err)
	}
	return splitResults(answer.GetPayload(), batches)
}

// splitResults gives each batch its share of the leader's answer.
func splitResults(payload []byte, batches []*mobulav1.Batch) ([]*mobulav1.BatchResult, error) {
	all := new(mobulav1.BatchResult)
	if err := all.UnmarshalVT(payload); err != nil {
		return nil, fmt.Errorf("decode the leader's results: %w", err)
	}
	results, rest := make([]*mobulav1.BatchResult, len(batches)), all.GetResults()
	for i, b := range batches {
		n := len(b.GetCommands())
		if n > len(rest) {
			return nil, errors.New("the leader gave fewer results than it got commands")
		}
		results[i], rest = &mobulav1.BatchResult{Results: rest[:n:n]}, rest[n:]
	}
	return results, nil
}

// applyForwarded applies batches that another server has forwarded, if this server is the leader.
func (g *Group) applyForwarded(ctx context.Context, payload []byte) (*peerv1.Response, error) {
	if most := roundBytes + 2*state.MaxBatchBytes; len(payload) > most {
		return nil, fmt.Errorf("forwarded batches have %d bytes, the limit is %d", len(payload), most)
	}
	entry := new(mobulav1.LogEntry)
	if err := entry.UnmarshalVT(payload); err != nil {
		return nil, fmt.Errorf("decode forwarded batches: %w", err)
	}
	results, err := g.local.ApplyAll(ctx, entry.GetBatches())
	if err != nil {
		return nil, err
	}
	payload, err = results.MarshalVT()
	return &peerv1.Response{Payload: payload}, err
}
