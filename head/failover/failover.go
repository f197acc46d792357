// Package failover is a node's connection to the servers of its control plane. Any server answers any call, so the node uses one at a time. While a call
// is slow or fails, it asks all of them how they are, and moves on if another is better: calls are then made again, and streams end. Every call of the
// control plane may be repeated.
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
)

const (
	// slowAfter is how long a call takes before the servers are asked, and probeTimeout how long they have to answer. Together they are
	// what a server that hangs costs a node: no more than the election that follows.
	slowAfter, probeTimeout = 300 * time.Millisecond, 700 * time.Millisecond
	// pause is between two tries of a call, and between two surveys.
	pause = 100 * time.Millisecond
	// patience is how long calls wait for a leader from when the last one was missed. After that, and with a sole server, a call is tried for patienceLeast.
	patience, patienceLeast = 8 * time.Second, 2 * time.Second
)

// Server is a connection to one server. Its methods are called from any goroutine.
type Server interface {
	grpc.ClientConnInterface
	// Probe says how the server is. It returns when ctx ends at the latest.
	Probe(ctx context.Context) Health
	// Close ends the connection.
	Close() error
}

// Conn is a grpc.ClientConnInterface. Any number of goroutines may use it.
type Conn struct {
	connect  func(address string) (Server, error)
	first    string
	troubled atomic.Int64 // calls that are slow, or have failed and are tried again
	kick     chan struct{}
	stop     context.CancelFunc
	running  sync.WaitGroup

	mu      sync.Mutex // guards everything below
	servers map[string]Server
	voters  []string // sorted; replaced, never changed
	turn    *turn
	outage  Outage
}

// turn is the time for which one server is used.
type turn struct {
	address string
	server  Server
	ctx     context.Context // ends with the turn
	end     context.CancelFunc
	failed  atomic.Bool // a call, since the last survey: the server may know a leader and be of no use, as when its disk hangs
}

// Open begins with the server at an address, which stays among those that are tried: it may be the only way through a NAT. connect must not wait.
func Open(first string, connect func(address string) (Server, error)) (*Conn, error) {
	s, err := connect(first)
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(context.Background())
	c := &Conn{connect: connect, first: first, kick: make(chan struct{}, 1), stop: stop, servers: map[string]Server{first: s}}
	c.use(first)
	c.running.Go(func() { c.watch(ctx) })
	return c, nil
}

// use begins the turn of a server. It needs mu.
func (c *Conn) use(address string) {
	if c.turn != nil {
		c.turn.end()
	}
	c.turn = &turn{address: address, server: c.servers[address]}
	c.turn.ctx, c.turn.end = context.WithCancel(context.Background())
}

func (c *Conn) current() *turn {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.turn
}

// Address returns that of the server in use.
func (c *Conn) Address() string { return c.current().address }

// Voters returns the addresses that Learn was given last, sorted.
func (c *Conn) Voters() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.voters
}

// Learn takes the addresses of all servers that vote, and reports whether they are news. None are no news.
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
		if delete(c.servers, address); address == c.turn.address {
			c.use(voters[0])
		}
		c.running.Go(func() { _ = s.Close() }) // nothing is sent any more
	}
	return true, nil
}

// Invoke implements grpc.ClientConnInterface. A call that finds no server, or no leader, is tried again for some seconds.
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
		case !c.patient(began):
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
	}
}

// alarm has the servers surveyed until the call that raises it is over.
func (c *Conn) alarm() {
	c.troubled.Add(1)
	select {
	case c.kick <- struct{}{}:
	default:
	}
}

// patient reports whether a call shall be tried again.
func (c *Conn) patient(began time.Time) bool {
	missed := began
	if since := c.Outage().Since; !since.IsZero() && since.Before(began) {
		missed = since
	}
	return time.Since(began) < patienceLeast || len(c.Voters()) > 1 && time.Since(missed) < patience
}

func (t *turn) invoke(ctx context.Context, method string, request, reply any, options []grpc.CallOption) error {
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

// within returns a context that ends with the turn too.
func (t *turn) within(ctx context.Context) (_ context.Context, release func()) {
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(t.ctx, cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

// NewStream implements grpc.ClientConnInterface. The stream ends when another server is used.
func (c *Conn) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, options ...grpc.CallOption) (grpc.ClientStream, error) {
	t := c.current()
	ctx, release := t.within(ctx)
	stream, err := t.server.NewStream(ctx, desc, method, append(options, grpc.OnFinish(func(error) { release() }))...)
	if err != nil {
		release()
	}
	return stream, err
}

// Close ends all connections. Learn must not be called any more.
func (c *Conn) Close() (err error) {
	c.stop()
	c.running.Wait()
	c.current().end()
	for _, s := range c.servers {
		err = errors.Join(err, s.Close())
	}
	return err
}
