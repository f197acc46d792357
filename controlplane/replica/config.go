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
	"github.com/mobula-dev/mobula/controlplane/shard"
	"github.com/mobula-dev/mobula/controlplane/state"
)

// MaxShards is the most shards of a control plane.
const MaxShards = state.MaxShards

// Config says how to run a server. The bounds of controlplane.Config hold for each shard.
type Config struct {
	controlplane.Config
	// Network connects the server to others; nil is one that stays alone.
	Network *Network
	// Shards is the least number of shards. There may be more, so that a server starts as before when the number has been raised.
	Shards int
	// DiskFault is called around each write of the logs, as shard.Config.Fault is. It may block or fail, to try out a bad disk.
	DiskFault func(op string) error

	// adjust changes how a shard is run, for tests.
	adjust func(*shard.Config)
}

// Network says how servers reach each other.
type Network struct {
	// Name is what people call the server. A new server with the name or the address of one that does not answer replaces it.
	Name string
	// Address is where the others dial this server. It may change between starts.
	Address string
	// Dial makes a connection that ends in another server's ServePeer. Both ends must have proved that they are servers of the control plane.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Join has addresses of other servers. With an empty directory the server joins their cluster, and without any it founds one. A server that
	// has joined remembers the others, and needs them only if all have moved.
	Join []string
	// ElectionTimeout is how long a server waits for its leader; 0 is 500 ms. A write to the disk, and a round trip, must take well less.
	ElectionTimeout time.Duration
}

const (
	defaultElection = 500 * time.Millisecond
	leastElection   = 20 * time.Millisecond
)

// withDefaults returns the configuration and its network, with what is zero filled in.
func (c Config) withDefaults() (Config, Network, error) {
	n := Network{Dial: func(context.Context, string) (net.Conn, error) { return nil, errors.New("the server has no network") }}
	if c.Network != nil {
		n = *c.Network
	}
	n.ElectionTimeout = cmp.Or(n.ElectionTimeout, defaultElection)
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	switch {
	case c.Shards < 0 || c.Shards > MaxShards:
		return c, n, fmt.Errorf("%d shards are asked for; there are 1 to %d", c.Shards, MaxShards)
	case c.Network != nil && (n.Address == "" || n.Dial == nil):
		return c, n, errors.New("a network needs Address and Dial")
	case c.InMemory && len(n.Join) > 0:
		return c, n, errors.New("one of several servers needs a directory: a voter must not forget")
	case len(n.Name) > state.MaxName || len(n.Address) > state.MaxName:
		return c, n, fmt.Errorf("the name and the address of a server have at most %d bytes", state.MaxName)
	case n.ElectionTimeout < leastElection:
		return c, n, fmt.Errorf("the election timeout is %v, the least is %v", n.ElectionTimeout, leastElection)
	}
	return c, n, c.Validate()
}
