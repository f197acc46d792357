package router

import (
	"context"
	"fmt"
	"slices"

	"github.com/mobula-dev/mobula/controlplane/shardcore"
	"github.com/mobula-dev/mobula/controlplane/state"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// Apply applies a batch, with the same outcome as applying its commands in order. Each shard remembers the results of
// its own commands, so a partly applied batch can be repeated whole. Each shard accepts or refuses its part of a
// lineage command independently.
//
// One refusal is not remembered. If a command arrives before the named or detached actor that it refers to, a later
// repetition goes to a different shard and is applied there.
func (r *Router) Apply(ctx context.Context, batch *mobulav1.Batch) (*mobulav1.BatchResult, error) {
	if shards := r.shards(); len(shards) == 1 || !slices.ContainsFunc(batch.GetCommands(), state.Spread) {
		result, err := shards[0].Apply(ctx, batch)
		if err != nil || !slices.ContainsFunc(result.GetResults(), wrongShard) {
			return result, err
		}
	}
	if err := state.ValidateBatch(batch); err != nil {
		return nil, err
	}
	all := new(mobulav1.BatchResult)
	for rest := batch.GetCommands(); len(rest) > 0; {
		n := state.Stage(rest)
		err := r.withLayout(ctx, func(zero *state.View) error {
			results, err := r.applyStage(ctx, zero, batch, rest[:n])
			all.Results = append(all.Results, results...)
			return err
		})
		if err != nil {
			return nil, shardcore.Unknown(err)
		}
		rest = rest[n:]
	}
	return all, nil
}

func wrongShard(r *mobulav1.CommandResult) bool {
	return r.GetCode() == mobulav1.ResultCode_RESULT_CODE_WRONG_SHARD
}

// share is one shard's part of a stage.
type share struct {
	shard    int
	commands []*mobulav1.Command
	places   []int // Of the commands in the stage.
	result   *mobulav1.BatchResult
}

// applyStage applies commands of a batch in all their shards at once. It returns no results with an error.
func (r *Router) applyStage(
	ctx context.Context, zero *state.View, of *mobulav1.Batch, commands []*mobulav1.Command,
) ([]*mobulav1.CommandResult, error) {
	results, shares := make([]*mobulav1.CommandResult, len(commands)), make([]share, zero.Shards())
	for place, c := range commands {
		state.Route(zero, c, func(to int, part *mobulav1.Command) {
			if to >= len(shares) {
				results[place] = &mobulav1.CommandResult{
					Code: mobulav1.ResultCode_RESULT_CODE_NOT_FOUND, Message: fmt.Sprintf("there is no shard %d", to),
				}
				return
			}
			s := &shares[to]
			s.shard, s.commands, s.places = to, append(s.commands, part), append(s.places, place)
		})
	}
	shares = slices.DeleteFunc(shares, func(s share) bool { return len(s.commands) == 0 })
	err := each(len(shares), func(i int) (err error) {
		s := &shares[i]
		if err = r.Mirror(ctx, zero, s.shard); err == nil {
			part := &mobulav1.Batch{
				ClientId: of.GetClientId(), Acked: of.GetAcked(), Sender: of.GetSender(), Commands: s.commands,
			}
			s.result, err = r.shards()[s.shard].Apply(ctx, part)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	for _, s := range shares {
		for i, result := range s.result.GetResults() {
			if wrongShard(result) {
				return nil, shardcore.ErrMoving
			}
			// If several parts of a command are refused, the first refusal is the result.
			if old := results[s.places[i]]; old == nil || old.GetCode() == mobulav1.ResultCode_RESULT_CODE_OK {
				results[s.places[i]] = result
			}
		}
	}
	return results, nil
}
