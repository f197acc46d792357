package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/mobula-dev/mobula/controlplane"
	"github.com/mobula-dev/mobula/controlplane/peer"
	"github.com/mobula-dev/mobula/controlplane/shard"
	"github.com/mobula-dev/mobula/controlplane/state"
	"github.com/mobula-dev/mobula/internal/backupfiles"
)

// MaxShards is the maximum number of shards in a control plane.
const MaxShards = state.MaxShards

// Config says how to run a server. The bounds of controlplane.Config hold for each shard.
type Config struct {
	controlplane.Config
	// Network connects the server to other servers; nil means a standalone server.
	Network *Network
	// Shards is the minimum number of shards. It is a minimum so that the same configuration still works after the
	// number was increased.
	Shards int
	// DiskFault is called around each write of the logs, as shard.Config.Fault is. It may block or fail, to try out a
	// bad disk.
	DiskFault func(op string) error
	// ActorFiles returns the source of the files that a backup includes. It returns nil while there is none, and may be
	// nil itself.
	ActorFiles func() backupfiles.Source

	// adjust changes how a shard is run, for tests.
	adjust func(*shard.Config)
	// intercept wraps the handler of calls from other servers, for tests.
	intercept func(peer.Handler) peer.Handler
}

// Network says how servers reach each other.
type Network struct {
	// Name is the server's name for users. A new server replaces an unresponsive one that has the same name or address.
	Name string
	// Address is where the others dial this server. It may change between starts.
	Address string
	// Dial makes a connection that ends in another server's ServePeer. Both ends must have proved that they are servers
	// of the control plane.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Join lists the addresses of other servers. A server with an empty directory joins their cluster, or creates a new
	// cluster if the list is empty. A server that has joined remembers the others, and needs the list only if all of
	// them have moved.
	Join []string
	// ElectionTimeout is how long a server waits for its leader; 0 is 500 ms. A disk write and a round trip must take
	// much less.
	ElectionTimeout time.Duration
}

const (
	defaultElection = 500 * time.Millisecond
	leastElection   = 20 * time.Millisecond
)

// withDefaults returns the configuration and its network with the defaults filled in.
func (c Config) withDefaults() (Config, Network, error) {
	n := Network{
		Dial: func(context.Context, string) (net.Conn, error) { return nil, errors.New("the server has no network") },
	}
	if c.Network != nil {
		n = *c.Network
	}
	n.ElectionTimeout = cmp.Or(n.ElectionTimeout, defaultElection)
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.intercept == nil {
		c.intercept = func(h peer.Handler) peer.Handler { return h }
	}
	switch {
	case c.Shards < 0 || c.Shards > MaxShards:
		return c, n, fmt.Errorf("%d shards were requested; want 1 to %d", c.Shards, MaxShards)
	case c.Network != nil && (n.Address == "" || n.Dial == nil):
		return c, n, errors.New("a network needs Address and Dial")
	case c.InMemory && len(n.Join) > 0:
		return c, n, errors.New("one of several servers needs a directory: a voter must keep its log on disk")
	case len(n.Name) > state.MaxName || len(n.Address) > state.MaxName:
		return c, n, fmt.Errorf("the name and the address of a server have at most %d bytes", state.MaxName)
	case n.ElectionTimeout < leastElection:
		return c, n, fmt.Errorf("the election timeout is %v, the minimum is %v", n.ElectionTimeout, leastElection)
	}
	return c, n, c.Validate()
}

// actorFiles returns the source for one backup.
func (c Config) actorFiles() backupfiles.Source {
	if c.ActorFiles != nil {
		if source := c.ActorFiles(); source != nil {
			return source
		}
	}
	return noFiles{}
}

// shard returns the configuration of the shard with the given number.
func (c Config) shard(number int) shard.Config {
	return shard.Config{
		Dir:           shardDir(c.Dir, number),
		Disk:          disk,
		InMemory:      c.InMemory,
		Number:        uint32(number),
		Logger:        c.Logger,
		Limits:        c.FullLimits(),
		QueueBytes:    c.QueueBytes,
		HistoryBytes:  c.HistoryBytes,
		SnapshotBytes: c.SnapshotBytes,
		DiskReserve:   c.DiskReserve,
		DiskTimeout:   c.DiskTimeout,
	}
}
