package group

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/mobula-dev/mobula/controlplane/shard"
	"github.com/mobula-dev/mobula/controlplane/shardcore"
)

// follower is the leader's state for another server.
type follower struct {
	asking  chan struct{} // Holds a token while it is asked for its term.
	matched atomic.Uint64 // The index up to which its log matches the leader's.
	heard   atomic.Pointer[time.Time]
	stored  shardcore.Signal // Fires when matched has been set.
}

func (g *Group) follower(server string) *follower {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.followers[server] == nil {
		g.followers[server] = &follower{asking: make(chan struct{}, 1)}
	}
	return g.followers[server]
}

// KeepsUp reports whether a server answers this leader, and is at most one batch of entries behind.
func (g *Group) KeepsUp(server string) bool {
	f := g.follower(server)
	heard, matched := f.heard.Load(), f.matched.Load()
	return heard != nil && time.Since(*heard) < g.timeouts(1) && matched > 0 &&
		matched+shard.MaxAppend >= g.local.Raft().CommitIndex()
}

// TransferTarget returns the most up-to-date eligible voter, or "" if there is none.
func (g *Group) TransferTarget(eligible func(server string) bool) string {
	target, best := "", uint64(0)
	voters, _ := g.local.Members()
	for _, server := range voters {
		if matched := g.follower(server).matched.Load(); matched > best && g.KeepsUp(server) && eligible(server) {
			target, best = server, matched
		}
	}
	return target
}

// fenced reports whether this leader must stop sending because its disk hangs. The library's heartbeats do not touch
// the disk, so they would keep the followers from ever starting an election. Once per term, fenced also tells a
// follower to campaign, which saves an election timeout. With fewer than three voters, no other server could win.
func (g *Group) fenced(term uint64) bool {
	if !g.Stalled() {
		return false
	}
	if voters, _ := g.local.Members(); len(voters) < 3 {
		return false
	}
	if g.resignedTerm.Swap(term) != term {
		target := g.TransferTarget(func(string) bool { return true })
		g.noteLeader() // Callers that wait for the local disk should try another server.
		err := g.askToCampaign(g.closing, target, term)
		g.cfg.Shard.Logger.Warn("the control plane's disk does not answer; this server is giving up leadership",
			"shard", g.cfg.Shard.Number, "handed_over", err == nil)
	}
	return true
}

// AddLearner adds a server that receives the log but does not vote. Only the leader may call it and the next two
// methods.
func (g *Group) AddLearner(ctx context.Context, server string) error {
	return g.await(ctx, g.local.Raft().AddNonvoter(raft.ServerID(server), raft.ServerAddress(server), 0, g.timeouts(1)))
}

// Promote gives a learner a vote.
func (g *Group) Promote(ctx context.Context, server string) error {
	return g.await(ctx, g.local.Raft().AddVoter(raft.ServerID(server), raft.ServerAddress(server), 0, g.timeouts(1)))
}

// Remove removes another server from the group.
func (g *Group) Remove(ctx context.Context, server string) error {
	return g.await(ctx, g.local.Raft().RemoveServer(raft.ServerID(server), 0, g.timeouts(1)))
}

func (g *Group) await(ctx context.Context, f raft.Future) error {
	ctx, cancel := context.WithTimeout(ctx, g.timeouts(2))
	defer cancel()
	return shard.Await(ctx, f)
}
