package service

import (
	"context"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/channel"
)

// playedNode is another node, whose links the test plays frame by frame.
type playedNode struct {
	w        *world
	id       id.Node
	pool     *channel.Pool
	accepted chan *channel.Channel
}

func (w *world) playNode(node id.Node, epoch uint64) *playedNode {
	p := &playedNode{w: w, id: node, accepted: make(chan *channel.Channel, 1)}
	p.pool = channel.NewPool(channel.Config{
		Node: node, Epoch: epoch, Fenced: func() error { return nil },
		Dial: func(context.Context, id.Node, string) (net.Conn, error) {
			near, far := socketpair(w.t)
			// The tests check what arrives at the near end.
			go func() { _ = w.n.ServeNode(far, node, ProtocolSession) }()
			return near, nil
		},
		Serve: func(ch *channel.Channel) {
			select {
			case p.accepted <- ch:
			case <-w.t.Context().Done():
			}
			<-w.t.Context().Done()
		},
	})
	w.t.Cleanup(p.pool.Close)
	return p
}

// link sends the Hello of a link for a job whose driver is on the played node.
func (p *playedNode) link(job id.Job, change ...func(*mobulav1.Hello)) *peer {
	p.w.t.Helper()
	ch, err := p.pool.Open(p.w.t.Context(), p.w.n.id, "")
	if err != nil {
		p.w.t.Fatal(err)
	}
	h := hello()
	h.Role, h.JobId, h.DriverNodeId = mobulav1.Role_ROLE_NODE, job[:], p.id[:]
	for _, f := range change {
		f(h)
	}
	return p.over(ch, h)
}

// over returns the played end of a channel, which has sent the given frames.
func (p *playedNode) over(ch *channel.Channel, frames ...message) *peer {
	l := p.w.over(&timedChannel{Channel: ch})
	l.send(frames...)
	return l
}

// accept answers a connection that the node has dialed, and returns its first link.
func (p *playedNode) accept(nc net.Conn) *peer {
	go func() { _ = p.pool.Accept(nc, p.w.n.id) }() // The tests check what arrives on the link.
	return p.over(<-p.accepted)
}

// dialedBy opens a link as the driver's node of a job would.
func (w *world) dialedBy(change ...func(*mobulav1.Hello)) *peer {
	return w.playNode(id.Node{9}, 1).link(id.Job{9}, change...)
}

// timedChannel is a channel whose reads time out, as those of the tests' sockets do.
type timedChannel struct{ *channel.Channel }

// SetReadDeadline implements net.Conn.
func (timedChannel) SetReadDeadline(time.Time) error { return nil }

// Read implements net.Conn.
func (c timedChannel) Read(b []byte) (int, error) {
	var late atomic.Bool
	defer time.AfterFunc(waitTimeout, func() {
		late.Store(true)
		_ = c.Close() // It never fails.
	}).Stop()
	n, err := c.Channel.Read(b)
	if late.Load() {
		err = os.ErrDeadlineExceeded
	}
	return n, err
}

// dialRecorder is a network whose connections the test accepts.
type dialRecorder struct {
	t        *testing.T
	accepted chan net.Conn
}

// Dial implements Network.
func (r dialRecorder) Dial(ctx context.Context, _ id.Node, _, _ string) (net.Conn, error) {
	near, far := socketpair(r.t)
	select {
	case r.accepted <- far:
		return near, nil
	case <-ctx.Done():
		_, _ = near.Close(), far.Close() // Nothing was sent.
		return nil, ctx.Err()
	}
}
