package group

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/mobula-dev/mobula/controlplane/shard"
	peerv1 "github.com/mobula-dev/mobula/gen/mobula/peer/v1"
)

// follower is what a leader knows of another server.
type follower struct {
	asking  chan struct{} // Holds a token while it is asked for its term.
	matched atomic.Uint64 // Up to where its log is the leader's.
	heard   atomic.Pointer[time.Time]
}

func (g *Group) follower(server string) *follower {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.followers[server] == nil {
		g.followers[server] = &follower{asking: make(chan struct{}, 1)}
	}
	return g.followers[server]
}

// KeepsUp reports whether a server answers this leader, and lacks no more entries than are sent at once.
func (g *Group) KeepsUp(server string) bool {
	f := g.follower(server)
	heard, matched := f.heard.Load(), f.matched.Load()
	return heard != nil && time.Since(*heard) < g.timeouts(1) && matched > 0 && matched+shard.MaxAppend >= g.local.Raft().CommitIndex()
}

// Heir returns the voter that keeps up best, of those that will do; empty if there is none.
func (g *Group) Heir(willDo func(server string) bool) string {
	heir, best := "", uint64(0)
	voters, _ := g.local.Members()
	for _, server := range voters {
		if matched := g.follower(server).matched.Load(); matched > best && g.KeepsUp(server) && willDo(server) {
			heir, best = server, matched
		}
	}
	return heir
}

// fenced reports whether this leader must be silent because its disk hangs. The library's heartbeats do not touch the disk, and would keep the
// followers content for ever. The first time in a term, a follower is told to stand, which spares the group an election timeout.
// With fewer than three voters nobody could win.
func (g *Group) fenced(term uint64) bool {
	if !g.Stalled() {
		return false
	}
	if voters, _ := g.local.Members(); len(voters) < 3 {
		return false
	}
	if g.abdicated.Swap(term) != term {
		heir := g.Heir(func(string) bool { return true })
		g.noteLeader() // Whoever waits for the disk here shall turn elsewhere.
		_, err := g.call(g.closing, heir, g.timeouts(1), &peerv1.Request{Method: peerv1.Method_METHOD_STAND, Term: term})
		g.cfg.Shard.Logger.Warn("control plane's disk does not answer; this server gives up the lead", "shard", g.cfg.Shard.Number, "handed_over", err == nil)
	}
	return true
}

// AddLearner has a server sent the log, without a vote. Like the next three methods it is for the leader.
func (g *Group) AddLearner(ctx context.Context, server string) error {
	return g.await(ctx, g.local.Raft().AddNonvoter(raft.ServerID(server), raft.ServerAddress(server), 0, g.timeouts(1)))
}

// Promote gives a learner a vote.
func (g *Group) Promote(ctx context.Context, server string) error {
	return g.await(ctx, g.local.Raft().AddVoter(raft.ServerID(server), raft.ServerAddress(server), 0, g.timeouts(1)))
}

// Remove takes another server out of the group.
func (g *Group) Remove(ctx context.Context, server string) error {
	return g.await(ctx, g.local.Raft().RemoveServer(raft.ServerID(server), 0, g.timeouts(1)))
}

// HandOver makes another voter the leader.
func (g *Group) HandOver(ctx context.Context, server string) error {
	return g.await(ctx, g.local.Raft().LeadershipTransferToServer(raft.ServerID(server), raft.ServerAddress(server)))
}

func (g *Group) await(ctx context.Context, f raft.Future) error {
	ctx, cancel := context.WithTimeout(ctx, g.timeouts(2))
	defer cancel()
	return shard.Await(ctx, f)
}
