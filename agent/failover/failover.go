// Package failover connects a node to the servers of its control plane. Any server can answer any call, so the node
// uses one server at a time. While a call is slow or failing, the node probes all servers and switches to a healthier
// one if there is one. A switch retries the calls in progress and closes the streams. Every control plane call is safe
// to repeat.
package failover

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/mobula-dev/mobula/internal/backoff"
)

const (
	// slowAfter is how long a call may take before the servers are probed, and probeTimeout how long they have to
	// respond. Their sum is the delay that a hung server causes, which is no more than the election that follows.
	slowAfter, probeTimeout = 300 * time.Millisecond, 700 * time.Millisecond
	// pause is the delay between two attempts of a call, and between two rounds of probes.
	pause = 100 * time.Millisecond
	// retryLimit is how long calls wait for a leader, counted from the start of the outage. After that, or with a
	// single server, a call is retried for retryLeast.
	retryLimit, retryLeast = 8 * time.Second, 2 * time.Second
)

// Server is a connection to one server. Its methods are called from any goroutine.
type Server interface {
	grpc.ClientConnInterface
	// Probe returns the server's health. It returns no later than when ctx is done.
	Probe(ctx context.Context) Health
	// Close closes the connection.
	Close() error
}

// Conn is a grpc.ClientConnInterface. Any number of goroutines may use it.
type Conn struct {
	connect  func(address string) (Server, error)
	first    string
	troubled atomic.Int64 // the number of calls that are slow or being retried
	kick     chan struct{}
	stop     context.CancelFunc
	running  sync.WaitGroup

	mu        sync.Mutex // guards everything below
	servers   map[string]Server
	voters    []string // sorted; replaced, never changed
	selection *selection
	outage    Outage
}

// selection is the period during which one server is used.
type selection struct {
	address string
	server  Server
	ctx     context.Context // canceled when another server is selected
	end     context.CancelFunc
	// A call has failed since the last probe; a server whose disk hangs knows a leader but is useless.
	failed atomic.Bool
}

// Open starts with the server at the address first. That address always remains a candidate, because it may be the only
// route through a NAT. connect must not block.
func Open(first string, connect func(address string) (Server, error)) (*Conn, error) {
	s, err := connect(first)
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(context.Background())
	c := &Conn{
		connect: connect, first: first, kick: make(chan struct{}, 1), stop: stop, servers: map[string]Server{first: s},
	}
	c.use(first)
	c.running.Go(func() { c.watch(ctx) })
	return c, nil
}

// use selects a server. The caller holds mu.
func (c *Conn) use(address string) {
	if c.selection != nil {
		c.selection.end()
	}
	c.selection = &selection{address: address, server: c.servers[address]}
	c.selection.ctx, c.selection.end = context.WithCancel(context.Background())
}

func (c *Conn) current() *selection {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.selection
}

// Address returns the address of the server in use.
func (c *Conn) Address() string { return c.current().address }

// Voters returns the addresses from the last call of Learn, sorted.
func (c *Conn) Voters() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.voters
}

// Learn records the addresses of all voting servers, and reports whether they have changed. It ignores an empty list.
func (c *Conn) Learn(voters []string) (news bool, err error) {
	voters = slices.Compact(slices.Sorted(slices.Values(voters)))
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(voters) == 0 || slices.Equal(voters, c.voters) {
		return false, nil
	}
	for _, address := range voters {
		if c.servers[address] != nil {
			continue
		}
		s, err := c.connect(address)
		if err != nil {
			return false, err
		}
		c.servers[address] = s
	}
	c.voters = voters
	for address, s := range c.servers {
		if address == c.first || slices.Contains(voters, address) {
			continue
		}
		if delete(c.servers, address); address == c.selection.address {
			c.use(voters[0])
		}
		c.running.Go(func() { _ = s.Close() }) // nothing is sent any more
	}
	return true, nil
}

// Invoke implements grpc.ClientConnInterface. If no server or no leader is available, it retries the call for some
// seconds.
func (c *Conn) Invoke(ctx context.Context, method string, request, reply any, options ...grpc.CallOption) error {
	began := time.Now()
	alarm := time.AfterFunc(slowAfter, c.alarm)
	defer func() {
		if !alarm.Stop() {
			c.troubled.Add(-1)
		}
	}()
	for {
		err := c.current().invoke(ctx, method, request, reply, options)
		switch code := status.Code(err); {
		case code == codes.DeadlineExceeded:
			return c.explain(err)
		case code != codes.Unavailable:
			return err
		case !c.shouldRetry(ctx, began):
			return c.explain(err)
		}
		if alarm.Stop() {
			c.alarm()
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return c.explain(err)
		}
		if backoff.MustStop(ctx) {
			return c.explain(err)
		}
	}
}

// alarm makes watch probe the servers until the slow call is over.
func (c *Conn) alarm() {
	c.troubled.Add(1)
	select {
	case c.kick <- struct{}{}:
	default:
	}
}

// shouldRetry reports whether a call should be tried again. A caller may ask to wait for longer, unless the cluster is
// known to have no majority.
func (c *Conn) shouldRetry(ctx context.Context, began time.Time) bool {
	if backoff.IsUntilDeadline(ctx) && time.Since(c.Outage().Certain) > retryLeast {
		return true
	}
	missed := began
	if since := c.Outage().Since; !since.IsZero() && since.Before(began) {
		missed = since
	}
	return time.Since(began) < retryLeast || len(c.Voters()) > 1 && time.Since(missed) < retryLimit
}

func (t *selection) invoke(ctx context.Context, method string, request, reply any, options []grpc.CallOption) error {
	try, release := t.within(ctx)
	defer release()
	err := t.server.Invoke(try, method, request, reply, options...)
	if code := status.Code(err); code == codes.Unavailable || code == codes.DeadlineExceeded {
		t.failed.Store(true)
	}
	if status.Code(err) == codes.Canceled && ctx.Err() == nil {
		return status.Errorf(codes.Unavailable, "the server at %s does not answer", t.address)
	}
	return err
}

// within returns a context that is also canceled when another server is selected.
func (t *selection) within(ctx context.Context) (_ context.Context, release func()) {
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(t.ctx, cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

// NewStream implements grpc.ClientConnInterface. The stream is canceled when another server is selected.
func (c *Conn) NewStream(
	ctx context.Context, desc *grpc.StreamDesc, method string, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	t := c.current()
	ctx, release := t.within(ctx)
	stream, err := t.server.NewStream(ctx, desc, method, append(options, grpc.OnFinish(func(error) { release() }))...)
	if err != nil {
		release()
	}
	return stream, err
}

// Close closes all connections. Learn must not be called afterwards.
func (c *Conn) Close() (err error) {
	c.stop()
	c.running.Wait()
	c.current().end()
	for _, s := range c.servers {
		err = errors.Join(err, s.Close())
	}
	return err
}
