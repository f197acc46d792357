package group

import (
	"context"
	"errors"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/mobula-dev/mobula/controlplane/shardcore"
	"github.com/mobula-dev/mobula/controlplane/state"
	peerv1 "github.com/mobula-dev/mobula/gen/mobula/peer/v1"
)

// Reads use the read index algorithm of the Raft thesis (6.4), which depends on no clock. The leader notes its commit
// index, which must be an entry of its own term. It then asks the voters for their terms. If a majority knows no later
// term, no other leader had committed anything when the read began. The reading server waits until it has applied that
// index.
//
// The library's VerifyLeader is not used: it counts answers to heartbeats that were sent before it was called, and
// hangs with the disk.

// position is a committed entry.
type position struct{ term, index uint64 }

// Stale returns what this server has applied. It works without a leader.
func (g *Group) Stale() *state.View { return g.local.Stale() }

// Linearizable returns a view that holds everything that was acknowledged, at any server, before the call.
func (g *Group) Linearizable(ctx context.Context) (*state.View, error) {
	if !g.Alone() || !g.caughtUp.Load() {
		err := g.WithLeader(ctx, func(ctx context.Context, _ string) error {
			_, err := g.reads.do(ctx, struct{}{}, readWeight)
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return g.local.Linearizable(ctx)
}

// Confirm returns nil if this server led the group at a moment during the call, and has applied all that was committed
// then. Otherwise it returns shardcore.ErrNoLeader.
func (g *Group) Confirm(ctx context.Context) error {
	if g.Alone() && g.caughtUp.Load() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, g.timeouts(2))
	defer cancel()
	at, err := g.confirms.do(ctx, struct{}{}, readWeight)
	if err != nil {
		return shardcore.ErrNoLeader
	}
	return g.awaitApplied(ctx, at.index)
}

// catchUp runs one round of reads. It returns when this server has applied everything that was committed at the start
// of the round.
func (g *Group) catchUp() (none struct{}, err error) {
	r := g.current()
	if r.leader == g.self {
		if err = g.Confirm(r.ctx); err == nil && g.Alone() {
			g.caughtUp.Store(true)
		}
		return none, err
	}
	ctx, cancel := context.WithTimeout(r.ctx, g.timeouts(2))
	defer cancel()
	answer, err := g.call(ctx, r.leader, g.timeouts(2), &peerv1.Request{Method: peerv1.Method_METHOD_READ_INDEX})
	if err != nil || g.commit(ctx, r.leader, position{answer.GetTerm(), answer.GetIndex()}) != nil {
		return none, shardcore.ErrNoLeader
	}
	return none, g.awaitApplied(ctx, answer.GetIndex())
}

// commit waits until this follower has an entry, and tells Raft that the entry is committed. The leader would say so
// only with its next entries, or after a delay. commit delivers the same message that the leader would send.
func (g *Group) commit(ctx context.Context, leader string, at position) error {
	for r := g.local.Raft(); ; {
		appended := g.appended.Wait()
		if max(r.CommitIndex(), r.AppliedIndex()) >= at.index {
			return nil
		}
		if r.LastIndex() >= at.index {
			answer, err := g.deliver(ctx, &raft.AppendEntriesRequest{
				RPCHeader:         header(leader),
				Term:              at.term,
				PrevLogEntry:      at.index,
				PrevLogTerm:       at.term,
				LeaderCommitIndex: at.index,
			}, nil)
			if err != nil || answer.GetGranted() {
				return err
			}
		}
		select {
		case <-appended:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// awaitApplied waits until the state holds the log up to an index that is committed here. The state machine sees only
// commands.
func (g *Group) awaitApplied(ctx context.Context, index uint64) error {
	for {
		changed := g.local.Changed()
		if g.local.Status().Applied >= index {
			return nil
		}
		switch l, err := g.local.Entry(index); {
		case errors.Is(err, raft.ErrLogNotFound): // It is in a snapshot, and so in the state.
			return nil
		case err != nil:
			return err
		case l.Type != raft.LogCommand:
			index--
			continue
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return shardcore.ErrNoLeader
		}
	}
}

// confirm runs one round of leadership confirmation. It returns the commit index if a majority then confirms the term.
func (g *Group) confirm() (position, error) {
	at := position{g.local.Raft().CurrentTerm(), g.local.Raft().CommitIndex()}
	if l, err := g.local.Entry(at.index); err != nil || l.Term != at.term || !g.leadsIn(at.term) {
		return at, shardcore.ErrNoLeader
	}
	voters, _ := g.local.Members()
	lacking := len(voters) / 2 // Not counting this server.
	others := slices.DeleteFunc(voters, func(server string) bool { return server == g.self })
	round, over := context.WithTimeout(g.closing, g.timeouts(1))
	defer over()
	answers := make(chan bool, len(others))
	for _, server := range others {
		g.wg.Go(func() { answers <- g.follows(round, server, at.term) })
	}
	for asked := len(others); lacking > 0; asked-- {
		if asked < lacking {
			return at, shardcore.ErrNoLeader
		}
		if <-answers {
			lacking--
		}
	}
	return at, nil
}

// follows reports whether a server knows no later term. Only one request per server is in flight, so that a silent
// server costs only one connection. A request outlives its round, because canceling it would close that connection.
func (g *Group) follows(round context.Context, server string, term uint64) bool {
	asking := g.follower(server).asking
	select {
	case asking <- struct{}{}:
		defer func() { <-asking }()
	case <-round.Done():
		return false
	}
	answer, err := g.call(g.closing, server, g.timeouts(1), &peerv1.Request{Method: peerv1.Method_METHOD_TERM})
	return err == nil && answer.GetTerm() <= term
}
