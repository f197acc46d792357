package transfer

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// unreachableFor is how long a node that has never answered is not tried again as an optional source.
const unreachableFor = time.Minute

// Config has the limits of a Client.
type Config struct {
	// Connections bounds the open connections; 0 means 4.
	Connections int
	// IdleAfter is how long an unused connection is kept; 0 means 30 seconds.
	IdleAfter time.Duration
	// Outage is how long a request is repeated after the remote node has first been silent or unreachable. Such
	// attempts do not count as failures.
	Outage time.Duration
}

// Client reads from one remote node, and opens connections on demand. Its methods may be called from any goroutine.
type Client struct {
	dial func(context.Context) (net.Conn, error)
	cfg  Config
	// root is cancelled by Close, which ends all connections and fetches.
	root  context.Context
	close context.CancelCauseFunc

	slots    chan struct{} // has an element for each fetch in progress
	fetches  atomic.Uint32 // the number of the latest fetch
	speed    speed
	answered atomic.Bool // a connection has been open
	near     atomic.Bool // the latest connection is a Unix socket
	created  time.Time
	heardAt  atomic.Int64 // when the remote node has last sent something, as the time since created
	pieceAt  atomic.Int64 // like heardAt, for the bytes of values

	mu       sync.Mutex // guards the fields below
	gaveUpAt time.Time  // when a fetch has last lost its patience
	conns    []*conn    // nil where no connection was needed yet
}

// NewClient returns a Client that opens connections with dial. The remote node must call Serve on each of them. dial
// must return when its context is cancelled. The client is closed when ctx is cancelled.
func NewClient(ctx context.Context, dial func(context.Context) (net.Conn, error), cfg Config) *Client {
	cfg.Connections, cfg.IdleAfter = cmp.Or(cfg.Connections, 4), cmp.Or(cfg.IdleAfter, 30*time.Second)
	c := &Client{
		dial: dial, cfg: cfg, slots: make(chan struct{}, fetchesMax), created: time.Now(),
		conns: make([]*conn, cfg.Connections),
	}
	c.pieceAt.Store(-int64(optionalSilence))
	c.root, c.close = context.WithCancelCause(ctx)
	return c
}

// Close closes all connections. Requests in progress fail with ErrClosed.
func (c *Client) Close() error {
	c.close(ErrClosed)
	return nil
}

// Size returns the length of the data that key names.
func (c *Client) Size(ctx context.Context, key Key) (int64, error) {
	f := &fetch{client: c, template: request{op: askSize, key: key}, wanted: []byteRange{{}}}
	if err := f.run(ctx); err != nil {
		return 0, fmt.Errorf("ask for the length of %v: %w", key, err)
	}
	return f.found, nil
}

// Fetch reads all of the data that key names into to, which must have exactly the data's length. After Fetch returns,
// with or without an error, nothing writes to the buffer.
func (c *Client) Fetch(ctx context.Context, key Key, to []byte) error {
	d := NewDownload(int64(len(to)), new(atomic.Uint64))
	d.Into(to)
	return c.Resume(ctx, key, d)
}

// Resume is like Fetch, but reads only the bytes that a download lacks. The caller must know that the remote node has
// the same data as the earlier sources of the download.
func (c *Client) Resume(ctx context.Context, key Key, d *Download) error {
	return c.resume(ctx, key, d, 0)
}

// resume is Resume. Unless patience is 0, it returns ErrNotYet if the remote node is silent for that long.
func (c *Client) resume(ctx context.Context, key Key, d *Download, patience time.Duration) error {
	f := &fetch{client: c, template: request{op: askRange, key: key, size: d.size}, download: d, patience: patience}
	if f.to, f.wanted = d.missing(); d.size == 0 { // Empty data still needs one request, to check that it exists.
		f.wanted = []byteRange{{}}
	}
	if err := f.run(ctx); err != nil {
		return fmt.Errorf("fetch %v: %w", key, err)
	}
	return nil
}

// OnThisMachine reports whether the remote node is known to run on the same machine.
func (c *Client) OnThisMachine() bool { return c.near.Load() }

// Delivers reports whether the remote node has recently sent bytes of any value.
func (c *Client) Delivers() bool {
	return time.Since(c.created)-time.Duration(c.pieceAt.Load()) < optionalSilence
}

// heard returns when the remote node has last sent something.
func (c *Client) heard() time.Time { return c.created.Add(time.Duration(c.heardAt.Load())) }

// gaveUp records that a fetch has lost its patience.
func (c *Client) gaveUp() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.gaveUpAt = time.Now()
}

// isUnreachable reports whether the remote node has never answered, and a fetch has recently given it up. A firewall
// may drop the packets, so further fetches with other sources do not wait for it.
func (c *Client) isUnreachable() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.answered.Load() && time.Since(c.gaveUpAt) < unreachableFor
}

// start gives a call to the connection with the fewest calls, and returns its index. open has the number of calls that
// the call's fetch has on each connection. If all that are worth using have enough, start returns -1.
func (c *Client) start(x *call, open []int) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	best := -1
	for i := range c.speed.connections(len(c.conns)) {
		if open[i] < rangesAhead && (best < 0 || c.conns[i].load() < c.conns[best].load()) {
			best = i
		}
	}
	if best >= 0 && (c.conns[best] == nil || !c.conns[best].start(x)) {
		cn := &conn{client: c}
		c.conns[best] = cn
		cn.start(x)
		go cn.run(c.root)
	}
	return best
}
