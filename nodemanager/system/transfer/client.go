package transfer

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/mobula-dev/mobula/internal/backoff"
)

const (
	// failuresMax is how many connections may break before a request, or a part of a large fetch, fails.
	failuresMax = 4
	// The first retry is immediate. The second waits for pauseFirst, and the delay then doubles up to pauseMax.
	pauseFirst, pauseMax = 100 * time.Millisecond, 200 * time.Millisecond
)

// Config has the limits of a Client.
type Config struct {
	// Connections bounds the open connections; 0 means 4. Further callers wait for a connection.
	Connections int
	// IdleAfter is how long an unused connection is kept; 0 means 30 seconds.
	IdleAfter time.Duration
	// Outage is how long a request is repeated after the remote node has first been silent or unreachable. Such
	// attempts do not count as failures.
	Outage time.Duration
}

func (c Config) withDefaults() Config {
	if c.Connections <= 0 {
		c.Connections = 4
	}
	if c.IdleAfter <= 0 {
		c.IdleAfter = 30 * time.Second
	}
	return c
}

// Client reads from one remote node, and opens connections on demand. Its methods may be called from any goroutine.
type Client struct {
	dial func(context.Context) (net.Conn, error)
	cfg  Config
	// root is cancelled by Close, which aborts all requests in progress.
	root  context.Context
	close context.CancelCauseFunc

	// slots has an element for each connection in use.
	slots chan struct{}
	// waiting counts the callers that wait for a slot.
	waiting atomic.Int32

	mu     sync.Mutex // guards the fields below
	idle   []*conn    // most recently used last
	closed bool
}

// NewClient returns a Client that opens connections with dial. The remote node must call Serve on each of them. dial
// must return when its context is cancelled.
func NewClient(dial func(context.Context) (net.Conn, error), cfg Config) *Client {
	cfg = cfg.withDefaults()
	c := &Client{dial: dial, cfg: cfg, slots: make(chan struct{}, cfg.Connections)}
	c.root, c.close = context.WithCancelCause(context.Background())
	return c
}

// Close closes all connections. Requests in progress fail with ErrClosed.
func (c *Client) Close() error {
	c.close(ErrClosed)
	c.mu.Lock()
	idle := c.idle
	c.idle, c.closed = nil, true
	c.mu.Unlock()
	for _, cn := range idle {
		cn.idle.Stop()
		hangUp(cn.nc)
	}
	return nil
}

// Size returns the length of the data that key names.
func (c *Client) Size(ctx context.Context, key Key) (int64, error) {
	ctx, end := c.begin(ctx)
	defer end()
	var size int64
	err := c.withConn(ctx, ctx, func(cn *conn) (err error) {
		r := request{op: askSize, key: key}
		if err = cn.ask(r); err == nil {
			size, _, err = cn.receive(r, nil)
		}
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("ask for the length of %v: %w", key, err)
	}
	return size, nil
}

// begin returns a context that is also cancelled when the Client is closed.
func (c *Client) begin(ctx context.Context) (_ context.Context, end func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(c.root, func() { cancel(ErrClosed) })
	return ctx, func() {
		stop()
		cancel(nil)
	}
}

// withConn calls do with a connection. If the connection breaks, it retries with another one, up to failuresMax
// attempts. needed is ctx or a context derived from it. If only needed is cancelled, withConn starts nothing new and
// returns nil.
func (c *Client) withConn(ctx, needed context.Context, do func(*conn) error) error {
	var silent outage
	for failures := 0; ; {
		select {
		case c.slots <- struct{}{}:
		default:
			if !c.wait(needed) {
				return context.Cause(ctx)
			}
		}
		stale, err := c.try(ctx, needed, do)
		<-c.slots
		broken := (*brokenError)(nil)
		switch {
		case err == nil:
			return nil
		case needed.Err() != nil:
			return context.Cause(ctx)
		case silent.tolerates(err, c.cfg.Outage):
			pause(needed, pauseMax)
			continue
		case !errors.As(err, &broken):
			return err
		case stale: // not counted as a failure, because the number of idle connections is bounded
			continue
		}
		if failures++; failures == failuresMax {
			return fmt.Errorf("%w, %d times: %w", ErrDisconnected, failures, broken.cause)
		}
		if failures > 1 && !pause(needed, backoff.Delay(pauseFirst, pauseMax, failures-1)) {
			return context.Cause(ctx)
		}
	}
}

// outage is the period since a request first got no answer.
type outage struct{ since time.Time }

// tolerates reports whether an error may be due to an outage that has lasted for less than limit.
func (o *outage) tolerates(err error, limit time.Duration) bool {
	for _, silent := range []error{
		ErrStalled, context.DeadlineExceeded, os.ErrDeadlineExceeded, syscall.ETIMEDOUT, syscall.EHOSTUNREACH,
		syscall.ENETUNREACH,
	} {
		if !errors.Is(err, silent) {
			continue
		}
		if o.since.IsZero() {
			o.since = time.Now()
		}
		return time.Since(o.since) < limit
	}
	return false
}

// wait waits for a slot, and reports whether it got one.
func (c *Client) wait(ctx context.Context) bool {
	c.waiting.Add(1)
	defer c.waiting.Add(-1)
	select {
	case c.slots <- struct{}{}:
		return true
	case <-ctx.Done():
	}
	return false
}

// pause sleeps for about d. It returns false if ctx is cancelled first.
func pause(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d/2 + rand.N(d)) //nolint:gosec // it only keeps nodes from trying at the same time
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// try calls do with a connection, and keeps the connection if it is still usable afterwards. stale means that the
// connection had been idle and has received nothing since.
func (c *Client) try(ctx, needed context.Context, do func(*conn) error) (stale bool, err error) {
	cn, err := c.open(needed)
	if err != nil {
		return false, err
	}
	end := cn.begin(ctx)
	err = do(cn)
	stale = cn.reused
	if whole := end(); whole && cn.unanswered == 0 {
		c.putIdle(cn)
	} else {
		hangUp(cn.nc)
	}
	return stale, err
}

// open returns an idle connection or a new one.
func (c *Client) open(ctx context.Context) (*conn, error) {
	c.mu.Lock()
	for n := len(c.idle); n > 0; n = len(c.idle) {
		cn := c.idle[n-1]
		c.idle = c.idle[:n-1]
		if cn.idle.Stop() {
			c.mu.Unlock()
			cn.reused = true
			return cn, nil
		}
	}
	c.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, stallTimeout)
	defer cancel()
	nc, err := c.dial(ctx)
	if err != nil {
		return nil, &brokenError{fmt.Errorf("open a connection: %w", err)}
	}
	return &conn{nc: nc}, nil
}

// putIdle keeps a connection for reuse until Config.IdleAfter has passed.
func (c *Client) putIdle(cn *conn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		hangUp(cn.nc)
		return
	}
	c.idle = append(c.idle, cn)
	cn.idle = time.AfterFunc(c.cfg.IdleAfter, func() {
		c.mu.Lock()
		c.idle = slices.DeleteFunc(c.idle, func(other *conn) bool { return other == cn })
		c.mu.Unlock()
		_ = cn.nc.Close() // the connection is unused, so an error does not matter
	})
}
