package service

import (
	"bytes"
	"context"
	"net"
	"slices"
	"testing"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// dialedBy opens a link as the driver's node of a job would. number stands for the link's id, and closed for the links that the Hello names.
func (w *world) dialedBy(number byte, closed ...byte) *peer {
	from, jid := id.Node{9}, id.Job{9}
	p := w.connect(func(nc net.Conn) error { return w.n.ServeNode(nc, from, ProtocolSession) })
	h := hello()
	h.Role, h.JobId, h.DriverNodeId, h.LinkId = mobulav1.Role_ROLE_NODE, jid[:], from[:], bytes.Repeat([]byte{number}, linkIDSize)
	for _, c := range closed {
		h.ClosedLinkIds = append(h.ClosedLinkIds, bytes.Repeat([]byte{c}, linkIDSize)...)
	}
	p.send(h)
	return p
}

func TestALateHelloDoesNotCloseTheLinkThatHasReplacedIt(t *testing.T) {
	t.Parallel()
	_, there := openTwo(t)
	second := there.dialedBy(2, 1)
	expect[*mobulav1.Welcome](second)
	first := there.dialedBy(1)
	expect[*mobulav1.Welcome](first)
	first.hungUp()
	second.silence()
}

func TestAHelloThatNamesTheDriverLinkClosesIt(t *testing.T) {
	t.Parallel()
	for name, openedHere := range map[string]bool{"the peer has opened it": false, "this node has opened it": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			_, there := openTwo(t)
			first := there.dialedBy(1)
			expect[*mobulav1.Welcome](first)
			there.locked(func(n *Node) { n.jobs.get(id.Job{9}).driverLink.replacesDriverLink = openedHere })
			expect[*mobulav1.Refused](there.dialedBy(3, 1, 2))
			first.cutOff()
			expect[*mobulav1.Welcome](there.dialedBy(4, 1, 2))
		})
	}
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

func TestAHelloNamesTheLinksThatThePeerMayStillRegardAsOpen(t *testing.T) {
	t.Parallel()
	network := dialRecorder{t, make(chan net.Conn)}
	w := open(t, func(c *Config) { c.Network, c.HeartbeatInterval = network, time.Hour })
	jid := id.Job(w.driver().welcome.GetJobId())
	var want []byte
	for _, answer := range []message{&mobulav1.Welcome{}, nil, &mobulav1.Refused{}, &mobulav1.Welcome{}, nil} {
		w.locked(func(n *Node) { n.peers.connect(n.jobs.get(jid), id.Node{2}, "", 0) })
		p := w.over(<-network.accepted)
		h := expect[*mobulav1.Hello](p)
		if !bytes.Equal(h.GetClosedLinkIds(), want) {
			t.Fatalf("the Hello names %x, want %x", h.GetClosedLinkIds(), want)
		}
		switch answer.(type) {
		case nil:
			want = slices.Concat(want, h.GetLinkId())
		case *mobulav1.Welcome:
			want = h.GetLinkId()
		}
		if answer != nil {
			p.send(answer)
		}
		p.hangUp()
		wait.UntilMet(t, func() (why string) {
			w.locked(func(n *Node) {
				if len(n.jobs.get(jid).links) > 0 {
					why = "the link is open"
				}
			})
			return why
		})
	}
}
