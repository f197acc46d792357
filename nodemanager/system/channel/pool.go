package channel

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"sync"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

// handshakeTimeout is how long it may take to connect to a peer and to exchange the first frames.
const handshakeTimeout = 15 * time.Second

var (
	errClosed     = errors.New("the node is shutting down")
	errReplaced   = errors.New("it has opened another connection, so it has lost this one")
	errSuperseded = errors.New("the two nodes have a newer connection")
)

// Config describes the node that a Pool belongs to.
type Config struct {
	Node  id.Node
	Epoch uint64
	// Dial connects to a node, and checks its identity.
	Dial func(ctx context.Context, node id.Node, address string) (net.Conn, error)
	// Serve is called on a new goroutine for each channel that a peer opens. The channel is closed when Serve returns.
	Serve func(*Channel)
	// Fenced returns an error once the node must no longer send anything. It must not block.
	Fenced func() error
	// RawSyscalls is as for wire.Conn.UseRawSyscalls.
	RawSyscalls bool
}

// Pool has the connections of one node. It is safe for concurrent use.
type Pool struct {
	cfg     Config
	ctx     context.Context // cancelled by Close
	stop    context.CancelCauseFunc
	running sync.WaitGroup

	mu      sync.Mutex // taken before the lock of a connection
	peers   map[id.Node]*peer
	stamped uint64 // the number of the latest stamp of this node
}

// peer is what a Pool knows about another node.
type peer struct {
	current     *connection // may be nil, or may have failed
	attempt     *attempt    // nil unless this node is dialing
	deadThrough uint64      // the latest epoch that is known to be dead
}

// attempt is one attempt to connect to a peer. All callers of Open share it.
type attempt struct {
	address string
	greeted bool // the Hello was sent, so the peer may accept the connection
	cancel  context.CancelFunc
	done    chan struct{}
	err     error // set before done is closed
}

// NewPool returns a pool without connections. The caller must close it.
func NewPool(cfg Config) *Pool {
	p := &Pool{cfg: cfg, peers: make(map[id.Node]*peer)}
	p.ctx, p.stop = context.WithCancelCause(context.Background())
	return p
}

// Open opens a channel to a node. It connects to that node if there is no connection.
func (p *Pool) Open(ctx context.Context, node id.Node, address string) (*Channel, error) {
	for {
		c, a, err := p.connectionTo(node, address)
		if err != nil {
			return nil, err
		}
		if c != nil {
			return c.open()
		}
		select {
		case <-a.done:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
		if a.err != nil && a.address == address {
			return nil, a.err
		}
	}
}

// connectionTo returns the open connection to a node, or else the attempt to make one.
func (p *Pool) connectionTo(node id.Node, address string) (*connection, *attempt, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := cmp.Or(context.Cause(p.ctx), p.cfg.Fenced()); err != nil {
		return nil, nil, err
	}
	other := p.peer(node)
	if other.connected() {
		return other.current, nil, nil
	}
	if other.attempt == nil {
		ctx, cancel := context.WithTimeout(p.ctx, handshakeTimeout)
		a := &attempt{address: address, cancel: cancel, done: make(chan struct{})}
		other.attempt = a
		p.running.Go(func() { p.dial(ctx, node, a) })
	}
	return nil, other.attempt, nil
}

// dial makes an attempt, and then reads from its connection.
func (p *Pool) dial(ctx context.Context, node id.Node, a *attempt) {
	nc, err := p.cfg.Dial(ctx, node, a.address)
	if err != nil {
		_ = p.conclude(node, a, nil, err) // The callers of Open get the error.
		return
	}
	c := newConnection(nc, node, true, &p.cfg)
	stop := context.AfterFunc(ctx, func() { c.fail(context.Cause(ctx)) })
	var w mobulav1.Welcome
	if err = p.sendHello(c, a); err == nil {
		err = c.expect(mobulav1.FrameKind_FRAME_KIND_WELCOME, &w)
	}
	if c.peer = (stamp{w.GetEpoch(), w.GetConnection()}); !stop() {
		err = context.Cause(ctx)
	}
	if err = p.conclude(node, a, c, err); err == nil {
		err = c.read(p.serve)
	}
	_ = c.release(err) // The channels report the error.
}

// sendHello begins the handshake, unless the peer has connected in the meantime.
func (p *Pool) sendHello(c *connection, a *attempt) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.peer(c.node).attempt != a {
		return errSuperseded
	}
	a.greeted = true
	p.stamped++
	return c.greet(mobulav1.FrameKind_FRAME_KIND_HELLO, &mobulav1.Hello{Epoch: p.cfg.Epoch, Connection: p.stamped})
}

// conclude ends an attempt. It returns nil if c has become the connection to the node.
func (p *Pool) conclude(node id.Node, a *attempt, c *connection, err error) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	other := p.peer(node)
	if other.attempt != a {
		return errSuperseded
	}
	if err == nil {
		err = cmp.Or(context.Cause(p.ctx), other.admit(c))
	}
	if err == nil {
		other.current = c
	}
	other.endAttempt(err)
	return err
}

// Accept serves a connection that a node has dialed until it ends, and closes it.
func (p *Pool) Accept(nc net.Conn, from id.Node) error {
	if !p.enter() {
		return nc.Close()
	}
	defer p.running.Done()
	c := newConnection(nc, from, false, &p.cfg)
	ctx, cancel := context.WithTimeout(p.ctx, handshakeTimeout)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { c.fail(context.Cause(ctx)) })
	var h mobulav1.Hello
	err := c.expect(mobulav1.FrameKind_FRAME_KIND_HELLO, &h)
	if c.peer = (stamp{h.GetEpoch(), h.GetConnection()}); !stop() {
		err = context.Cause(ctx)
	}
	if err != nil {
		return c.release(err)
	}
	for {
		own, err := p.welcome(c)
		if err != nil {
			c.refuse(err)
			return c.release(err)
		}
		if own == nil {
			return c.release(c.read(p.serve))
		}
		<-own.done
	}
}

// enter counts the calling goroutine as one for which Close waits. It returns false if the pool is closed.
func (p *Pool) enter() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ctx.Err() != nil {
		return false
	}
	p.running.Add(1)
	return true
}

// welcome makes c the connection to its node. If both nodes have dialed at once, the connection that the node with the
// lower id has dialed wins. welcome then returns this node's attempt, and must be called again when that has ended.
func (p *Pool) welcome(c *connection) (*attempt, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	other := p.peer(c.node)
	if err := cmp.Or(context.Cause(p.ctx), other.admit(c)); err != nil {
		return nil, err
	}
	if a := other.attempt; a != nil && a.greeted && bytes.Compare(p.cfg.Node[:], c.node[:]) < 0 {
		return a, nil
	}
	if other.current != nil {
		other.current.fail(errReplaced)
	}
	p.stamped++
	if err := c.greet(mobulav1.FrameKind_FRAME_KIND_WELCOME,
		&mobulav1.Welcome{Epoch: p.cfg.Epoch, Connection: p.stamped}); err != nil {
		return nil, err
	}
	other.current = c
	other.endAttempt(nil)
	return nil, nil
}

// serve starts to serve a channel that a peer has opened.
func (p *Pool) serve(ch *Channel) {
	p.running.Go(func() {
		p.cfg.Serve(ch)
		_ = ch.Close() // It never fails.
	})
}

// IsDead reports whether an epoch of a node was declared dead.
func (p *Pool) IsDead(node id.Node, epoch uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	other := p.peers[node]
	return other != nil && other.deadThrough >= max(1, epoch)
}

// DeclareDead closes the connection to a node if its epoch is at most through, and refuses those epochs from now on. It
// returns false if that was known already.
func (p *Pool) DeclareDead(node id.Node, through uint64, why error) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if through == 0 || through <= p.peer(node).deadThrough {
		return false
	}
	other := p.peer(node)
	other.deadThrough = through
	if other.current != nil && other.current.peer.epoch <= through {
		other.current.fail(why)
		other.current = nil
	}
	return true
}

// Forget forgets the nodes that are not connected, and for which gone returns true.
func (p *Pool) Forget(gone func(id.Node) bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.peers, func(node id.Node, other *peer) bool {
		return !other.connected() && other.attempt == nil && gone(node)
	})
}

// Close closes all connections, and waits until all calls of Accept and of Config.Serve have returned.
func (p *Pool) Close() {
	p.mu.Lock()
	p.stop(errClosed)
	for _, other := range p.peers {
		if other.current != nil {
			other.current.fail(errClosed)
		}
	}
	p.mu.Unlock()
	p.running.Wait()
}

// peer returns the entry of a node. It needs the lock.
func (p *Pool) peer(node id.Node) *peer {
	if p.peers[node] == nil {
		p.peers[node] = new(peer)
	}
	return p.peers[node]
}

func (other *peer) connected() bool { return other.current != nil && other.current.isOpen() }

// admit returns an error if a new connection is outdated. That is so if the peer has dialed it, and has then accepted
// the current one.
func (other *peer) admit(c *connection) error {
	switch {
	case other.deadThrough > 0 && c.peer.epoch <= other.deadThrough:
		return fmt.Errorf("epoch %d of node %v was declared dead", c.peer.epoch, c.node)
	case other.connected() && c.peer.before(other.current.peer):
		return errSuperseded
	default:
		return nil
	}
}

// endAttempt ends the attempt to connect, if there is one.
func (other *peer) endAttempt(err error) {
	if a := other.attempt; a != nil {
		other.attempt, a.err = nil, err
		a.cancel()
		close(a.done)
	}
}
