package stateapi

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/system/recorder"
)

const (
	// PeerTimeout is the usual limit of a call to a peer.
	PeerTimeout = 3 * time.Second // limits.md: listingAnswer
	// peersAtOnce bounds how many peers one request calls at a time.
	peersAtOnce = 32
	// peerIdleTimeout is how long an unused connection stays open.
	peerIdleTimeout = time.Minute
	// peerResponseMax is the largest response that is accepted from a peer, in bytes.
	peerResponseMax = 16 << 20
)

// Dialer opens an authenticated connection to the state API of the node at an address.
type Dialer func(ctx context.Context, node id.Node, address string) (net.Conn, error)

// Peers calls the state API of the other nodes. It keeps one connection to each live peer.
type Peers struct {
	ctx      context.Context // cancelled when the node closes
	self     id.Node
	dial     Dialer
	timeout  time.Duration // bounds a call to a peer
	recorder *recorder.Recorder
	loop     Loop

	mu   sync.Mutex // guards open
	open map[id.Node]*peer
}

// peer is a client for one other node.
type peer struct {
	mobulav1.NodeServiceClient
	inspect  mobulav1.InspectServiceClient
	activity mobulav1.ActivityServiceClient
	id       id.Node
	address  string
	timeout  time.Duration
	close    context.CancelFunc
	dialErr  atomic.Pointer[error] // the outcome of the last attempt to connect
}

// NewPeers returns the peers of the node self. dial is nil if the node is not in a cluster. The connections close when
// ctx is cancelled.
func NewPeers(
	ctx context.Context, self id.Node, dial Dialer, timeout time.Duration, r *recorder.Recorder, loop Loop,
) *Peers {
	return &Peers{
		ctx: ctx, self: self, dial: dial, timeout: timeout, recorder: r, loop: loop, open: make(map[id.Node]*peer),
	}
}

// inCluster reports whether the node can have peers.
func (ps *Peers) inCluster() bool { return ps.dial != nil }

// askAll calls ask for every live peer, on several goroutines at once, and reports which calls failed.
func (ps *Peers) askAll(ctx context.Context, ask func(context.Context, *peer) error) *mobulav1.Coverage {
	return ps.askEach(ctx, peersAtOnce, ask)
}

// askEach is askAll with a limit on the calls that run at a time.
func (ps *Peers) askEach(ctx context.Context, atOnce int, ask func(context.Context, *peer) error) *mobulav1.Coverage {
	all, err := ps.live(ctx)
	if err != nil {
		return &mobulav1.Coverage{
			Nodes: 1,
			Missing: []*mobulav1.MissingNode{
				{Reason: "the other nodes could not be listed: " + status.Convert(err).Message()},
			},
		}
	}
	missing := make([]*mobulav1.MissingNode, len(all))
	slots := make(chan struct{}, atOnce)
	var calls sync.WaitGroup
	for i, p := range all {
		slots <- struct{}{}
		calls.Go(func() {
			defer func() { <-slots }()
			if err := p.call(ctx, ask); err != nil {
				missing[i] = &mobulav1.MissingNode{NodeId: p.id[:], Reason: p.describe(err)}
			}
		})
	}
	calls.Wait()
	return &mobulav1.Coverage{
		Nodes:   uint32(len(all) + 1),
		Missing: slices.DeleteFunc(missing, func(m *mobulav1.MissingNode) bool { return m == nil }),
	}
}

// askOne calls ask for the peer with an id. If the peer does not answer and has restarted at another address, askOne
// tries that address.
func (ps *Peers) askOne(ctx context.Context, node []byte, ask func(context.Context, *peer) error) error {
	p := ps.cached(node)
	var unreachable error
	for {
		if p != nil {
			err := p.call(ctx, ask)
			if code := status.Code(err); code != codes.Unavailable && code != codes.DeadlineExceeded {
				return err
			}
			ps.drop(p)
			unreachable = status.Errorf(codes.Unavailable, "node %x: %s", node, p.describe(err))
		}
		all, err := ps.live(ctx)
		if err != nil {
			return err
		}
		i := slices.IndexFunc(all, func(p *peer) bool { return bytes.Equal(p.id[:], node) })
		switch {
		case i < 0:
			return status.Errorf(codes.NotFound, "no node %x is alive", node)
		case p != nil && all[i].address == p.address:
			return unreachable
		}
		p = all[i]
	}
}

// live asks the control plane for the live peers, and returns their clients in the order of their ids.
func (ps *Peers) live(ctx context.Context) ([]*peer, error) {
	if !ps.inCluster() {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, ps.timeout)
	defer cancel()
	addresses := make(map[id.Node]string)
	err := ps.recorder.List(ctx, &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_NODES},
		nil, func(records []*mobulav1.Record) {
			for _, record := range records {
				r := record.GetNode()
				node, err := id.FromBytes[id.Node](r.GetRef().GetNodeId())
				if err == nil && node != ps.self && r.GetStatus() != mobulav1.NodeStatus_NODE_STATUS_DEAD {
					addresses[node] = r.GetAddress()
				}
			}
		})
	if err != nil {
		return nil, err
	}
	return ps.reconcile(addresses)
}

// reconcile returns a client for each of these nodes, and closes all other clients.
func (ps *Peers) reconcile(addresses map[id.Node]string) ([]*peer, error) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for node, p := range ps.open {
		if addresses[node] != p.address {
			p.close()
			delete(ps.open, node)
		}
	}
	all := make([]*peer, 0, len(addresses))
	for node, address := range addresses {
		p := ps.open[node]
		if p == nil {
			var err error
			if p, err = ps.newPeer(node, address); err != nil {
				return nil, err
			}
			ps.open[node] = p
		}
		all = append(all, p)
	}
	slices.SortFunc(all, func(a, b *peer) int { return bytes.Compare(a.id[:], b.id[:]) })
	return all, nil
}

// cached returns the open client for a node, or nil.
func (ps *Peers) cached(node []byte) *peer {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if len(node) != len(id.Node{}) {
		return nil
	}
	return ps.open[id.Node(node)]
}

// drop closes a client. The next call of live opens a new one.
func (ps *Peers) drop(p *peer) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if ps.open[p.id] == p {
		p.close()
		delete(ps.open, p.id)
	}
}

// newPeer returns a client that connects on first use, and reconnects when its connection is lost.
func (ps *Peers) newPeer(node id.Node, address string) (*peer, error) {
	p := &peer{id: node, timeout: ps.timeout, address: address}
	conn, err := grpc.NewClient("passthrough:///"+node.String(),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			nc, err := ps.dial(ctx, node, address)
			p.dialErr.Store(&err)
			return nc, err
		}),
		grpc.WithTransportCredentials(insecure.NewCredentials()), // the Dialer has authenticated the peer
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff: backoff.Config{
				BaseDelay: 50 * time.Millisecond, Multiplier: 2, Jitter: 0.2, MaxDelay: time.Second,
			}, MinConnectTimeout: ps.timeout,
		}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(peerResponseMax)), grpc.WithIdleTimeout(peerIdleTimeout),
	)
	if err != nil {
		return nil, status.Errorf(codes.Internal, "create a client for node %v: %v", node, err)
	}
	p.NodeServiceClient = mobulav1.NewNodeServiceClient(conn)
	p.inspect = mobulav1.NewInspectServiceClient(conn)
	p.activity = mobulav1.NewActivityServiceClient(conn)
	ctx, cancel := context.WithCancel(ps.ctx)
	p.close = cancel
	ps.loop.Lock()
	defer ps.loop.Unlock()
	if !ps.loop.Go(func() { <-ctx.Done(); _ = conn.Close() }) { // Close fails only if the connection is closed already
		cancel()
		_ = conn.Close() // The client has not connected, but it has goroutines.
		return nil, status.FromContextError(context.Canceled).Err()
	}
	return p, nil
}

// call runs ask with the timeout for a peer.
func (p *peer) call(ctx context.Context, ask func(context.Context, *peer) error) error {
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	return ask(ctx, p)
}

// describe explains to the user why a call to the peer failed.
func (p *peer) describe(err error) string {
	s := status.Convert(err)
	dialErr := p.dialErr.Load()
	switch {
	case s.Code() == codes.DeadlineExceeded:
		return "it did not answer within " + p.timeout.String()
	case s.Code() == codes.Unavailable && dialErr != nil && *dialErr != nil:
		return (*dialErr).Error()
	default:
		return s.Message()
	}
}

// missingNodesText names the nodes that did not answer, as a suffix for an error message.
func missingNodesText(c *mobulav1.Coverage) string {
	var text strings.Builder
	for _, m := range c.GetMissing() {
		fmt.Fprintf(&text, "; node %x did not answer: %s", m.GetNodeId(), m.GetReason())
	}
	return text.String()
}
