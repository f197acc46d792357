// Package group makes the replicas of a shard behave as one. On any server, a write goes to the leader, and a read sees
// every acknowledged write.
//
// A call that finds no leader waits for the next one. Writes are retried across elections, which is safe because the
// state machine deduplicates requests. After eight election timeouts without a leader, calls fail at once with a
// [NoMajorityError].
//
// The package is also the transport of the Raft library (send.go, receive.go). There it adds what the library lacks:
// deadlines, validation of incoming messages, and a way to depose a leader whose disk hangs.
package group

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/mobula-dev/mobula/controlplane/peer"
	"github.com/mobula-dev/mobula/controlplane/shard"
	"github.com/mobula-dev/mobula/controlplane/shardcore"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
)

// Times, in election timeouts.
const (
	// leaderWait is how long a call waits for a leader. Followers notice a silent leader within three timeouts, and a
	// split vote costs up to two more.
	leaderWait = 8
	// stallAfter is how long a write takes before the disk counts as hanging.
	stallAfter = 2
)

// Config of a group.
type Config struct {
	// Shard configures this server's replica. Open fills in its Replica field.
	Shard shard.Config
	// Mesh reaches the other servers. It is stopped before the group is closed.
	Mesh *peer.Mesh
	// Founders and ElectionTimeout are those of shard.Replica.
	Founders        []string
	ElectionTimeout time.Duration
	// Silent describes the servers that do not answer, for error messages.
	Silent func() string
}

// Group is one server's access to a replicated shard. Its methods may be called from any goroutine.
type Group struct {
	cfg       Config
	self      string
	local     *shard.Shard
	opened    chan struct{} // Closed when local is set.
	inbox     chan raft.RPC
	extending chan struct{} // Holds a token while entries or a snapshot from the leader are processed.

	writes       *batcher[*mobulav1.Batch, *mobulav1.BatchResult] // Writes that are forwarded to the leader.
	reads        *batcher[struct{}, struct{}]
	confirms     *batcher[struct{}, position]
	appended     shardcore.Signal // Fires when a leader's entries have been stored.
	caughtUp     atomic.Bool      // Every committed entry is applied here, or was proposed here.
	resignedTerm atomic.Uint64    // The last term in which this server resigned because its disk hung.

	closing context.Context
	close   context.CancelCauseFunc
	wg      sync.WaitGroup

	mu           sync.Mutex
	leaderTenure leaderTenure // guarded by mu, as is followers.
	followers    map[string]*follower
}

// leaderTenure is a period in which this server knows the same leader, or no leader.
type leaderTenure struct {
	leader string
	since  time.Time
	ctx    context.Context // Canceled when the tenure ends.
	end    context.CancelCauseFunc
}

// NoMajorityError says that a shard has had no leader, or none that answers, for longer than an election takes. It
// matches shardcore.ErrNoLeader.
type NoMajorityError struct {
	shard  uint32
	silent string
}

// Error says what still works, and what to do.
func (e *NoMajorityError) Error() string {
	return fmt.Sprintf("control plane has no leader for shard %d: no majority of its servers answers%s. "+
		"Running tasks, known actors and objects keep working; "+
		"names, keys, placement and new nodes wait. Start the missing servers, or if they are lost, "+
		"run \"mobula controlplane recover\"", e.shard, e.silent)
}

// Unwrap returns shardcore.ErrNoLeader.
func (e *NoMajorityError) Unwrap() error { return shardcore.ErrNoLeader }

// Open opens this server's replica. It waits for no other server.
func Open(ctx context.Context, cfg Config) (*Group, error) {
	g := &Group{
		cfg:       cfg,
		self:      cfg.Mesh.Self(),
		opened:    make(chan struct{}),
		inbox:     make(chan raft.RPC),
		extending: make(chan struct{}, 1),
	}
	g.closing, g.close = context.WithCancelCause(context.Background())
	cfg.Shard.Replica = &shard.Replica{
		Server: g.self, Founders: cfg.Founders, Transport: transport{g}, ElectionTimeout: cfg.ElectionTimeout,
	}
	var err error
	if g.local, err = shard.Open(ctx, cfg.Shard); err != nil {
		g.close(err)
		return nil, err
	}
	g.caughtUp.Store(g.local.Status().Leader) // The only voter has replayed its log.
	g.local.Raft().RegisterObserver(raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		if _, ok := o.Data.(raft.LeaderObservation); ok {
			g.noteLeader()
		}
		return false
	}))
	g.noteLeader()
	g.writes, g.reads, g.confirms = startBatcher(g, g.forward), startBatcher(g, shared(g.catchUp)),
		startBatcher(g, shared(g.confirm))
	close(g.opened)
	return g, nil
}

// Close stops the replica.
func (g *Group) Close() error {
	g.close(shardcore.ErrClosed)
	g.wg.Wait()
	return g.local.Close()
}

// Local returns this server's replica.
func (g *Group) Local() *shard.Shard { return g.local }

// noteLeader starts a new tenure.
func (g *Group) noteLeader() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.leaderTenure.end != nil {
		g.leaderTenure.end(shardcore.ErrNoLeader)
	}
	_, leader := g.local.Raft().LeaderWithID()
	ctx, end := context.WithCancelCause(g.closing)
	g.leaderTenure, g.followers = leaderTenure{string(leader), time.Now(), ctx, end}, make(map[string]*follower)
}

func (g *Group) current() leaderTenure {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.leaderTenure
}

// Leader returns the leader that this server knows, or "" if it knows none.
func (g *Group) Leader() string { return g.current().leader }

// Leads reports whether this server believes that it is the leader.
func (g *Group) Leads() bool { return g.Leader() == g.self }

// leadsIn reports whether this server leads in a term. A leader steps down before its term changes.
func (g *Group) leadsIn(term uint64) bool {
	r := g.local.Raft()
	return r.CurrentTerm() == term && r.State() == raft.Leader && r.CurrentTerm() == term
}

// Alone reports whether the group has no other server.
func (g *Group) Alone() bool {
	voters, learners := g.local.Members()
	return len(voters) == 1 && voters[0] == g.self && len(learners) == 0
}

// Stalled reports whether this server's disk hangs.
func (g *Group) Stalled() bool { return g.local.Writing() > g.timeouts(stallAfter) }

func (g *Group) timeouts(n int) time.Duration { return time.Duration(n) * g.cfg.ElectionTimeout }

// LeaderWait returns how long a call waits for a leader.
func (g *Group) LeaderWait() time.Duration { return g.timeouts(leaderWait) }

// Err returns an error if callers should use another server. It is nil while this server is serving, or may soon.
func (g *Group) Err() error {
	switch r := g.current(); {
	case g.closing.Err() != nil:
		return shardcore.ErrClosed
	case g.Stalled() && !g.Alone():
		return shardcore.ErrDiskStalled
	case r.leader == "" && time.Since(r.since) > g.LeaderWait() && !g.Alone():
		return g.noMajority()
	}
	return nil
}

func (g *Group) noMajority() error { return &NoMajorityError{g.cfg.Shard.Number, g.cfg.Silent()} }

// WithLeader calls try with the leader, and retries for up to LeaderWait while try returns shardcore.ErrNoLeader. When
// the leader changes, the context of the current attempt is canceled with that error as its cause.
func (g *Group) WithLeader(ctx context.Context, try func(ctx context.Context, leader string) error) error {
	ctx, cancel := context.WithTimeoutCause(ctx, g.LeaderWait(), shardcore.ErrNoLeader)
	defer cancel()
	retry := backoff.New(time.Millisecond, g.cfg.ElectionTimeout/5)
	for ctx.Err() == nil {
		if err := g.Err(); err != nil {
			return err
		}
		r := g.current()
		if r.leader != "" {
			if err := r.during(ctx, try); !errors.Is(err, shardcore.ErrNoLeader) {
				return err
			}
		}
		select {
		case <-time.After(retry.Next()):
		case <-r.ctx.Done():
		case <-ctx.Done():
		}
	}
	if err := context.Cause(ctx); !errors.Is(err, shardcore.ErrNoLeader) {
		return err
	}
	return g.noMajority()
}

func (r leaderTenure) during(ctx context.Context, try func(context.Context, string) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(r.ctx, func() { cancel(shardcore.ErrNoLeader) })()
	return try(ctx, r.leader)
}
