// Package peer carries calls between the servers of a control plane. The caller opens and authenticates the
// connections, and all shards share them.
//
// The package also decides which processes count as servers. Raft is safe only if each voter is a single process that
// never loses its log. Each side of a new connection therefore rejects a server that was removed, that runs twice, or
// whose log is shorter than it once reported; see admit.go.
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
	// protocol is the version of the protocol between servers.
	protocol = 1
	// maxKnown bounds the servers that are known, members or not.
	maxKnown = 32
	// maxCalls bounds the calls to one server at a time, and so the connections: five for each of 16 shards, and 32 for
	// the rest.
	maxCalls = 112
	// idleTimeout is how long a connection is kept without a call; the side that answers waits twice as long.
	idleTimeout = time.Minute
)

// Handler answers a call from another server.
type Handler func(ctx context.Context, from string, r *peerv1.Request, body io.Reader) (*peerv1.Response, error)

// Config of a Mesh. All fields are required.
type Config struct {
	// Server and Address are the id and the address of this server.
	Server, Address string
	// Timeout limits Probe.
	Timeout time.Duration
	// Dial connects to a server.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// Handle answers a call, and bounds its own time. The body is valid until it returns.
	Handle Handler
	// Logged returns the last index of this server's log for each shard.
	Logged func() []uint64
	// Removed reports whether a server was removed from the cluster.
	Removed func(server string) bool
	// Refused is called when another server permanently rejects this one. It must not block.
	Refused func(error)
}

// Known is the information about another server that is kept across restarts.
type Known struct {
	// Address is its last known address.
	Address string `json:"address"`
	// Committed is a lower bound of the length of its log, for each shard.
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
	served  int // The number of incoming connections.
}

// remote is another server.
type remote struct {
	Known
	process   uint64        // The last admitted process; 0 if there is none.
	own       string        // The address that this process has named.
	suggested bool          // Suggest has replaced that address.
	heard     time.Time     // When this process last connected or called.
	calls     chan struct{} // Holds a token for each call under way.
	idle      []*conn       // The most recently used is last.
}

// New returns a mesh that sends and accepts no calls before Start.
func New(cfg Config) *Mesh {
	//nolint:gosec // It is no secret.
	m := &Mesh{cfg: cfg, process: rand.Uint64() | 1, remotes: make(map[string]*remote)}
	m.closing, m.close = context.WithCancel(context.Background())
	return m
}

// Start sets the server's cluster and enables calls.
func (m *Mesh) Start(cluster string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.cluster = cluster
}

// Self returns the id of this server.
func (m *Mesh) Self() string { return m.cfg.Server }

// Suggest sets the address of a server, unless that server has connected or called within quiet. A server that has
// moved knows its address before anyone else does.
func (m *Mesh) Suggest(server, address string, quiet time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if r := m.enter(server); r != nil && address != "" && time.Since(r.heard) > quiet {
		r.Address, r.suggested = address, true
	}
}

// Meet records information about a server. An empty address keeps the known one, and committed indexes never decrease.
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

// enter returns the entry of a server and creates it if necessary. It returns nil if the limit is reached. The caller
// holds mu.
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

// Stop cancels all calls and refuses new ones. It does not wait.
func (m *Mesh) Stop() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.close()
}

// Close calls Stop, and waits until all handlers have returned.
func (m *Mesh) Close() {
	m.Stop()
	for server := range m.Known() {
		m.hangUp(server)
	}
	m.serving.Wait()
}
