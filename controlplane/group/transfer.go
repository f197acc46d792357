package group

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mobula-dev/mobula/controlplane/shardcore"
	peerv1 "github.com/mobula-dev/mobula/gen/mobula/peer/v1"
)

// A transfer of the leadership follows the Raft thesis (3.10). The leader stops writing, waits until the target has its
// whole log, and tells the target to start an election.
//
// The library's transfer is not used. If the target has not answered since an earlier attempt, it can block for ever.
// The server then refuses all writes, also when it leads in a later term.

var errStillLeader = errors.New("the server has not started an election")

// TransferLeadership asks another voter to become the leader. It returns nil when this server has stepped down. Writes
// pause meanwhile, for at most two election timeouts.
//
// The attempt goes on if ctx ends. A write during the election would make the target lose it, and leave no leader.
func (g *Group) TransferLeadership(ctx context.Context, server string) error {
	tenure := g.current()
	if tenure.leader != g.self {
		return shardcore.ErrNoLeader
	}
	ended := make(chan error, 1)
	g.wg.Go(func() { ended <- g.handOver(tenure.ctx, server) })
	var err error
	select {
	case err = <-ended:
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	if !g.Leads() {
		return nil
	}
	return fmt.Errorf("transfer the leadership of shard %d to server %s: %w", g.cfg.Shard.Number, server, err)
}

// handOver makes one attempt, and returns why it has ended. ctx ends when this server steps down.
func (g *Group) handOver(ctx context.Context, server string) error {
	term := g.local.Raft().CurrentTerm()
	preparing, cancel := context.WithTimeout(ctx, g.timeouts(1))
	defer cancel()
	resume, err := g.local.PauseWrites(preparing)
	if err != nil {
		return fmt.Errorf("pause writes: %w", err)
	}
	defer resume()
	if err := g.awaitWholeLog(preparing, server); err != nil {
		return fmt.Errorf("wait until the server has the whole log: %w", err)
	}
	if err := g.askToCampaign(preparing, server, term); err != nil {
		return fmt.Errorf("ask for an election: %w", err)
	}
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(g.timeouts(1)):
		return errStillLeader
	}
}

// awaitWholeLog waits until a follower has stored this leader's last entry.
func (g *Group) awaitWholeLog(ctx context.Context, server string) error {
	for f := g.follower(server); ; {
		stored := f.stored.Wait()
		if f.matched.Load() >= g.local.Raft().LastIndex() {
			return nil
		}
		select {
		case <-stored:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// askToCampaign tells a follower of this term to start an election at once.
func (g *Group) askToCampaign(ctx context.Context, server string, term uint64) error {
	_, err := g.call(ctx, server, g.timeouts(1), &peerv1.Request{Method: peerv1.Method_METHOD_STAND, Term: term})
	return err
}
