package nodetest

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/system/stateapi"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// FakeNetwork connects the nodes of a test.
type FakeNetwork struct {
	T       testing.TB
	Nodes   map[id.Node]*Node
	Fetches atomic.Int32      // the number of bulk connections
	Hold    chan struct{}     // if not nil, Dial sends here and then waits for an answer
	Gates   map[id.Node]*Gate // delay the frames that each node reads; nil means no delay
}

func (e *FakeNetwork) members() map[id.Node]*Node { return e.Nodes }

// Port is one node's access to the fake network.
type Port struct {
	*FakeNetwork
	Node id.Node
}

// Dial implements kernel.Network.
func (p Port) Dial(ctx context.Context, node id.Node, _, protocol string) (net.Conn, error) {
	if p.Nodes[node] == nil {
		return nil, errors.New("the node is gone")
	}
	if protocol == kernel.ProtocolBulk {
		p.Fetches.Add(1)
	}
	if protocol == kernel.ProtocolState {
		return dialState(ctx, p.Nodes[node])
	}
	if p.Hold != nil {
		p.Hold <- struct{}{}
		<-p.Hold
	}
	near, far := socketpair(p.T)
	if protocol == kernel.ProtocolSession && p.Gates != nil {
		near, far = p.Gates[p.Node].connect(near), p.Gates[node].connect(far)
	}
	// The tests check the effects of a closed connection.
	go func() { _ = p.Nodes[node].ServeNode(far, p.Node, protocol) }()
	return near, nil
}

// dialState connects to the state API of a node. The server stops when the node closes.
func dialState(ctx context.Context, n *Node) (net.Conn, error) {
	l := bufconn.Listen(1 << 20)
	state, server := stateapi.New(stateapi.Config{}), grpc.NewServer()
	n.AttachState(state)
	state.Register(server)
	go func() { _ = server.Serve(l) }() // Serve closes the listener, even if the server has been stopped.
	context.AfterFunc(n.Ctx, server.Stop)
	return l.DialContext(ctx)
}

// Unreachable is a network in which nobody answers.
type Unreachable struct{}

// Dial implements kernel.Network.
func (Unreachable) Dial(context.Context, id.Node, string, string) (net.Conn, error) {
	return nil, errors.New("nobody answers")
}

// DialRecorder is a network whose connections the test accepts.
type DialRecorder struct {
	T        *testing.T
	Accepted chan net.Conn
}

// Dial implements kernel.Network.
func (r DialRecorder) Dial(ctx context.Context, _ id.Node, _, _ string) (net.Conn, error) {
	near, far := socketpair(r.T)
	select {
	case r.Accepted <- far:
		return near, nil
	case <-ctx.Done():
		_, _ = near.Close(), far.Close() // Nothing was sent.
		return nil, ctx.Err()
	}
}

// Knows sets the other nodes that the world's control plane lists.
func (w *World) Knows(others ...id.Node) { w.Control.Locked(func() { w.Control.Others = others }) }

func (w *World) otherNodes() (others []*Node) {
	if network, ok := w.N.Config.Network.(interface{ members() map[id.Node]*Node }); ok {
		for _, n := range network.members() {
			if n != nil && n != w.N {
				others = append(others, n)
			}
		}
	}
	return others
}

// OnlyLink returns the link of a node that has one job with one peer. The caller holds the node's lock.
func OnlyLink(n *Node) (l *kernel.Link) {
	for j := range n.Jobs.Values() {
		l = j.Links[0]
	}
	return l
}

// Cut closes the links of a node, as if its peers were lost.
func (w *World) Cut() { w.Locked(cutLinks) }

func cutLinks(n *Node) {
	for _, s := range n.Loop.AllSessions() {
		if s.Link != nil {
			s.Conn.Fail(wire.ErrClosed)
		}
	}
}

// Lose cuts a node off for good. The other nodes consider it dead, and it considers them dead.
func (w *World) Lose() {
	w.declareDead()
	w.N.Loop.Locked(func() { cutLinks(w.N) })
	for _, other := range w.otherNodes() {
		learnOfDeath(w.N, other)
	}
	settle()
}

// declareDead tells the other nodes of the fake network that this node is dead.
func (w *World) declareDead() {
	w.Control.Locked(func() { w.Control.dead = true })
	for _, other := range w.otherNodes() {
		learnOfDeath(other, w.N)
	}
}

func learnOfDeath(n, dead *Node) {
	r := &mobulav1.NodeRecord{Ref: dead.NodeRef(), Status: mobulav1.NodeStatus_NODE_STATUS_DEAD}
	n.Loop.Locked(func() { n.Peers.OnNodeRecord(r) })
}

// LoseJobs closes the links of a node, and stops the other nodes until this node has ended its jobs. It ends them
// because its fake control plane has no record of them. Otherwise a new link could bring work that would end with the
// job.
func (w *World) LoseJobs() {
	w.T.Helper()
	for _, other := range w.otherNodes() {
		other.Loop.Lock()
		defer other.Loop.Unlock() //nolint:gocritic // All stay locked until the function returns.
	}
	w.Cut()
	wait.UntilMet(w.T, func() (why string) {
		w.Locked(func(n *Node) {
			for _, j := range n.Jobs.All() {
				if !j.Ended() {
					why = "a job has not ended"
				}
			}
		})
		return why
	})
}

// Alone waits until a node has handled the loss of its peer and has no remote objects.
func (w *World) Alone() {
	w.T.Helper()
	wait.UntilMet(w.T, func() string {
		w.N.Loop.Lock()
		defer w.N.Loop.Unlock()
		if w.N.Remote.Count() > 0 {
			return "the loss of the other node is not noticed"
		}
		return ""
	})
}
