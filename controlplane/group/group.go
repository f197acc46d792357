// Package group makes the replicas of a shard one: at any server, a write goes to the leader and a read sees all that was acknowledged.
//
// A call that finds no leader waits for the next. Writes are repeated across elections, which is safe because the state machine knows
// requests that it has applied. After eight election timeouts without a leader, calls fail at once with a [NoMajorityError].
//
// The package is also the transport of the Raft library (send.go, receive.go), and makes up there for what the library lacks: deadlines, checks
// of what arrives, and a way to depose a leader whose disk hangs.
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
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// Times, in election timeouts.
const (
	// patience is how long a call waits for a leader. Followers notice a silence within three, and a split vote costs up to two more.
	patience = 8
	// stallAfter is how long a write takes before the disk counts as hanging.
	stallAfter = 2
)

// Config of a group.
type Config struct {
	// Shard is this server's replica; its Replica is filled in.
	Shard shard.Config
	// Mesh reaches the other servers. It is stopped before the group is closed.
	Mesh *peer.Mesh
	// Founders and ElectionTimeout are those of shard.Replica.
	Founders        []string
	ElectionTimeout time.Duration
	// Silent says for people which servers do not answer.
	Silent func() string
}

// Group is a shard as one of its servers has it. Its methods may be called from any goroutine.
type Group struct {
	cfg       Config
	self      string
	local     *shard.Shard
	opened    chan struct{} // Closed when local is set.
	inbox     chan raft.RPC
	extending chan struct{} // Holds a token while a leader's entries or snapshot are taken.

	writes    *gatherer[*mobulav1.Batch, *mobulav1.BatchResult] // On their way to the leader.
	reads     *gatherer[struct{}, struct{}]
	confirms  *gatherer[struct{}, position]
	appended  shard.Signal  // Fires when a leader's entries have been stored.
	caughtUp  atomic.Bool   // All that was ever committed is applied here, or was proposed here.
	abdicated atomic.Uint64 // The last term that this server gave up because of its disk.

	closing context.Context
	close   context.CancelCauseFunc
	wg      sync.WaitGroup

	mu        sync.Mutex
	reign     reign // guarded by mu, as is followers.
	followers map[string]*follower
}

// reign is the time during which this server knows one leader, or none.
type reign struct {
	leader string
	since  time.Time
	ctx    context.Context // Ends with it.
	end    context.CancelCauseFunc
}

// NoMajorityError says that a shard has had no leader, or none that answers, for longer than an election takes. It matches shard.ErrNoLeader.
type NoMajorityError struct {
	shard  uint32
	silent string
}

// Error says what still works, and what to do.
func (e *NoMajorityError) Error() string {
	return fmt.Sprintf("control plane has no leader for shard %d: no majority of its servers answers%s. Running tasks, known actors and objects go on; "+
		"names, keys, placement and new nodes wait. Start the missing servers, or if they are lost, run \"mobula controlplane recover\"", e.shard, e.silent)
}

// Unwrap returns shard.ErrNoLeader.
func (e *NoMajorityError) Unwrap() error { return shard.ErrNoLeader }

// Open opens this server's replica. It waits for no other server.
func Open(ctx context.Context, cfg Config) (*Group, error) {
	g := &Group{cfg: cfg, self: cfg.Mesh.Self(), opened: make(chan struct{}), inbox: make(chan raft.RPC), extending: make(chan struct{}, 1)}
	g.closing, g.close = context.WithCancelCause(context.Background())
	cfg.Shard.Replica = &shard.Replica{Server: g.self, Founders: cfg.Founders, Transport: transport{g}, ElectionTimeout: cfg.ElectionTimeout}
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
	g.writes, g.reads, g.confirms = gather(g, g.forward), gather(g, shared(g.catchUp)), gather(g, shared(g.confirm))
	close(g.opened)
	return g, nil
}

// Close stops the replica.
func (g *Group) Close() error {
	g.close(shard.ErrClosed)
	g.wg.Wait()
	return g.local.Close()
}

// Local returns this server's replica.
func (g *Group) Local() *shard.Shard { return g.local }

// noteLeader begins a reign.
func (g *Group) noteLeader() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.reign.end != nil {
		g.reign.end(shard.ErrNoLeader)
	}
	_, leader := g.local.Raft().LeaderWithID()
	ctx, end := context.WithCancelCause(g.closing)
	g.reign, g.followers = reign{string(leader), time.Now(), ctx, end}, make(map[string]*follower)
}

func (g *Group) current() reign {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.reign
}

// Leader returns the server that leads as far as this one knows; empty if none does.
func (g *Group) Leader() string { return g.current().leader }

// Leads reports whether this server takes itself for the leader.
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

// Patience returns how long a call waits for a leader.
func (g *Group) Patience() time.Duration { return g.timeouts(patience) }

// Err says why callers had better turn to another server; it is nil while this one serves, or may soon.
func (g *Group) Err() error {
	switch r := g.current(); {
	case g.closing.Err() != nil:
		return shard.ErrClosed
	case g.Stalled() && !g.Alone():
		return shard.ErrDiskStalled
	case r.leader == "" && time.Since(r.since) > g.Patience() && !g.Alone():
		return g.noMajority()
	}
	return nil
}

func (g *Group) noMajority() error { return &NoMajorityError{g.cfg.Shard.Number, g.cfg.Silent()} }

// WithLeader calls try with the leader, again and again for as long as it returns shard.ErrNoLeader and there is hope. The context of a
// try ends, with that cause, when the leader changes.
func (g *Group) WithLeader(ctx context.Context, try func(ctx context.Context, leader string) error) error {
	ctx, cancel := context.WithTimeoutCause(ctx, g.Patience(), shard.ErrNoLeader)
	defer cancel()
	for pause := time.Millisecond; ctx.Err() == nil; pause = min(2*pause, g.cfg.ElectionTimeout/5) {
		if err := g.Err(); err != nil {
			return err
		}
		r := g.current()
		if r.leader != "" {
			if err := r.during(ctx, try); !errors.Is(err, shard.ErrNoLeader) {
				return err
			}
		}
		select {
		case <-time.After(pause):
		case <-r.ctx.Done():
		case <-ctx.Done():
		}
	}
	if err := context.Cause(ctx); !errors.Is(err, shard.ErrNoLeader) {
		return err
	}
	return g.noMajority()
}

func (r reign) during(ctx context.Context, try func(context.Context, string) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(r.ctx, func() { cancel(shard.ErrNoLeader) })()
	return try(ctx, r.leader)
}
