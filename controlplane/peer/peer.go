// Package peer carries calls between the servers of a control plane, over connections that somebody else makes and authenticates. All
// shards share them.
//
// It also decides who is a server. Raft is safe only if a voter is one process that forgets nothing, so each side of a new connection
// refuses a server that was removed, that runs twice, or whose log is shorter than it once said; see admit.go.
package peer

import (
	"context"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	peerv1 "github.com/mobula-dev/mobula/gen/mobula/peer/v1"
)

const (
	// protocol is the version of what servers say to each other.
	protocol = 1
	// maxKnown bounds the servers that are known, members or not.
	maxKnown = 32
	// maxCalls bounds the calls to one server at a time, and so the connections: five for each of 16 shards, and 32 for the rest.
	maxCalls = 112
	// idleTimeout is how long a connection is kept without a call; the side that answers waits twice as long.
	idleTimeout = time.Minute
)

// Config of a Mesh. All fields are required.
type Config struct {
	// Server and Address say who this server is, and where.
	Server, Address string
	// Timeout bounds the question who is at an address.
	Timeout time.Duration
	// Dial connects to a server.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Handle answers a call, and bounds its own time. The body is valid until it returns.
	Handle func(ctx context.Context, from string, r *peerv1.Request, body io.Reader) (*peerv1.Response, error)
	// Logged returns the last index of this server's log for each shard.
	Logged func() []uint64
	// Removed reports whether a server was removed from the cluster.
	Removed func(server string) bool
	// Refused is told that this server will never be let in. It does not block.
	Refused func(error)
}

// Known is what is remembered of another server, also across starts.
type Known struct {
	// Address is where it was last.
	Address string `json:"address"`
	// Committed is how long its log is at least, for each shard.
	Committed []uint64 `json:"committed,omitempty"`
}

// Mesh is a server's connections to the others. Its methods may be called from any goroutine.
type Mesh struct {
	cfg     Config
	process uint64
	closing context.Context
	close   context.CancelFunc
	serving sync.WaitGroup

	mu      sync.Mutex
	cluster string // guarded by mu, as are the fields below and those of each remote; empty before Start.
	remotes map[string]*remote
	served  int // Connections that others have made.
}

// remote is another server.
type remote struct {
	Known
	process uint64        // That was let in last; 0 if none was.
	calls   chan struct{} // Holds a token for each call under way.
	idle    []*conn       // The one that was used last is last.
}

// New returns a mesh that makes and takes no calls before Start.
func New(cfg Config) *Mesh {
	m := &Mesh{cfg: cfg, process: rand.Uint64() | 1, remotes: make(map[string]*remote)} //nolint:gosec // It is no secret.
	m.closing, m.close = context.WithCancel(context.Background())
	return m
}

// Start makes the server one of a cluster.
func (m *Mesh) Start(cluster string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.cluster = cluster
}

// Self returns the id of this server.
func (m *Mesh) Self() string { return m.cfg.Server }

// Meet takes note of a server. An empty address leaves the one that is known, and what is committed never gets less.
func (m *Mesh) Meet(server string, k Known) {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := m.enter(server)
	if r == nil {
		return
	}
	if k.Address != "" {
		r.Address = k.Address
	}
	for i, index := range k.Committed {
		if i == len(r.Committed) {
			r.Committed = append(r.Committed, 0)
		}
		r.Committed[i] = max(r.Committed[i], index)
	}
}

// enter returns what is known of a server, or nil if there is no room for it. It needs mu.
func (m *Mesh) enter(server string) *remote {
	if m.remotes[server] == nil && len(m.remotes) < maxKnown && server != m.cfg.Server {
		m.remotes[server] = &remote{calls: make(chan struct{}, maxCalls)}
	}
	return m.remotes[server]
}

// Forget forgets a server. Its connections carry no further call.
func (m *Mesh) Forget(server string) {
	m.hangUp(server)
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.remotes, server)
}

// Known returns the other servers by their ids.
func (m *Mesh) Known() map[string]Known {
	m.mu.Lock()
	defer m.mu.Unlock()
	all := make(map[string]Known, len(m.remotes))
	for server, r := range m.remotes {
		all[server] = Known{r.Address, slices.Clone(r.Committed)}
	}
	return all
}

// Stop ends all calls, and refuses new ones. It does not wait.
func (m *Mesh) Stop() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.close()
}

// Close is Stop, and waits until no call is handled any more.
func (m *Mesh) Close() {
	m.Stop()
	for server := range m.Known() {
		m.hangUp(server)
	}
	m.serving.Wait()
}
