package nodetest

import (
	"context"
	"net"
	"os"
	"sync/atomic"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/system/channel"
)

// PlayedNode is another node, whose links the test plays frame by frame.
type PlayedNode struct {
	w        *World
	id       id.Node
	Pool     *channel.Pool
	Accepted chan *channel.Channel
}

// PlayNode lets the test play another node, which connects to the world's node.
func (w *World) PlayNode(node id.Node, epoch uint64) *PlayedNode {
	p := &PlayedNode{w: w, id: node, Accepted: make(chan *channel.Channel, 1)}
	p.Pool = channel.NewPool(channel.Config{
		Node: node, Epoch: epoch, Fenced: func() error { return nil },
		Dial: func(context.Context, id.Node, string) (net.Conn, error) {
			near, far := socketpair(w.T)
			// The tests check what arrives at the near end.
			go func() { _ = w.N.ServeNode(far, node, kernel.ProtocolSession) }()
			return near, nil
		},
		Serve: func(ch *channel.Channel) {
			select {
			case p.Accepted <- ch:
			case <-w.T.Context().Done():
			}
			<-w.T.Context().Done()
		},
	})
	w.T.Cleanup(p.Pool.Close)
	return p
}

// Link sends the Hello of a link for a job whose driver is on the played node.
func (p *PlayedNode) Link(job id.Job, change ...func(*mobulav1.Hello)) *Peer {
	p.w.T.Helper()
	ch, err := p.Pool.Open(p.w.T.Context(), p.w.N.ID, "")
	if err != nil {
		p.w.T.Fatal(err)
	}
	h := Hello()
	h.Role, h.JobId, h.DriverNodeId = mobulav1.Role_ROLE_NODE, job[:], p.id[:]
	for _, f := range change {
		f(h)
	}
	return p.over(ch, h)
}

// over returns the played end of a channel, which has sent the given frames.
func (p *PlayedNode) over(ch *channel.Channel, frames ...Message) *Peer {
	l := p.w.Over(&timedChannel{Channel: ch})
	l.Send(frames...)
	return l
}

// Accept answers a connection that the node has dialed, and returns its first link.
func (p *PlayedNode) Accept(nc net.Conn) *Peer {
	go func() { _ = p.Pool.Accept(nc, p.w.N.ID) }() // The tests check what arrives on the link.
	return p.over(<-p.Accepted)
}

// DialedBy opens a link as the driver's node of a job would.
func (w *World) DialedBy(change ...func(*mobulav1.Hello)) *Peer {
	return w.PlayNode(id.Node{9}, 1).Link(id.Job{9}, change...)
}

// timedChannel is a channel whose reads time out, as those of the tests' sockets do.
type timedChannel struct{ *channel.Channel }

// SetReadDeadline implements net.Conn.
func (timedChannel) SetReadDeadline(time.Time) error { return nil }

// Read implements net.Conn.
func (c timedChannel) Read(b []byte) (int, error) {
	var late atomic.Bool
	defer time.AfterFunc(WaitTimeout, func() {
		late.Store(true)
		_ = c.Close() // It never fails.
	}).Stop()
	n, err := c.Channel.Read(b)
	if late.Load() {
		err = os.ErrDeadlineExceeded
	}
	return n, err
}
