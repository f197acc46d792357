package simulator

import (
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/mobula-dev/mobula/agent/failover"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/tests/simulator/network"
)

var errDisconnected = status.Error(codes.Unavailable, "the connection has closed")

// message is a generated protobuf message.
type message interface {
	MarshalVT() ([]byte, error)
	UnmarshalVT([]byte) error
}

//nolint:errcheck // The control plane's API has only such messages.
func asMessage(m any) message { return m.(message) }

func encode(m message) []byte {
	encoded, err := m.MarshalVT()
	must(err)
	return encoded
}

// serverClient is a node's connection to the servers. It implements failover.Server.
type serverClient struct {
	servers           *servers
	node              *node
	rand              *rand.Rand
	requests, replies *network.Queue
	open              []*serverStream
	losesReplies      int
}

func (s *servers) connect(n *node) *serverClient {
	return &serverClient{
		servers: s, node: n, rand: s.clock.Rand(n.name + " commits"),
		requests: s.clock.NewQueue(n.name+" requests", remoteLatency, func() bool {
			return s.wiring.carries(n.machine, nil) && n.thaw == nil
		}),
		replies: s.clock.NewQueue(n.name+" replies", remoteLatency, func() bool {
			return s.wiring.carries(nil, n.machine) && n.thaw == nil
		}),
	}
}

// Invoke implements grpc.ClientConnInterface. Commands may still be applied after the caller has given up.
func (c *serverClient) Invoke(
	ctx context.Context, method string, request, reply any, _ ...grpc.CallOption,
) (err error) {
	if c.node.exited != 0 {
		return errDisconnected
	}
	encoded, writes := encode(asMessage(request)), method == mobulav1.ControlPlaneService_ApplyCommands_FullMethodName
	if writes {
		c.servers.history.checkLease(c.node, "a command")
		c.awaitCommit(encoded)
	}
	var answer []byte
	answered := make(chan error, 1)
	c.requests.Post(func() {
		if ctx.Err() != nil && !writes || c.node.lostPower {
			return
		}
		m, err := c.servers.handle(c.node, method, encoded)
		if err == nil && writes && c.losesReplies > 0 {
			err = errDisconnected
		} else if err == nil {
			answer = encode(m)
		}
		c.replies.Post(func() { answered <- err })
	})
	select {
	case err = <-answered:
	case <-ctx.Done():
		err = status.FromContextError(ctx.Err()).Err()
	}
	if err != nil {
		return err
	}
	return asMessage(reply).UnmarshalVT(answer)
}

// awaitCommit delays a batch of commands. The claims in a batch go to several shards, which commit them at different
// times. So about half of them are applied before the delay, and the batch later finds them unchanged.
func (c *serverClient) awaitCommit(encoded []byte) {
	longest := c.node.machine.world.scenario.CommitDelay
	if longest == 0 {
		return
	}
	for _, command := range decode[mobulav1.ApplyCommandsRequest](encoded).GetBatch().GetCommands() {
		early := filter(command.GetPutLineage().GetRecords(), func(r *mobulav1.LineageRecord) bool {
			return !bytes.Equal(r.GetOwner().GetNodeId(), c.node.ref.GetNodeId()) && c.rand.IntN(2) == 0
		})
		if len(early) > 0 {
			c.requests.Post(func() { c.servers.applyClaims(c.node, early) })
		}
	}
	time.Sleep(time.Duration(c.rand.Int64N(int64(longest))))
}

// Probe implements failover.Server.
func (c *serverClient) Probe(ctx context.Context) failover.Health {
	switch {
	case !c.servers.wiring.connects(c.node.machine, nil) || c.node.thaw != nil:
		<-ctx.Done()
		return failover.Silent
	case c.servers.outages > 0:
		return failover.Leaderless
	default:
		return failover.HasLeader
	}
}

// Close implements failover.Server.
func (*serverClient) Close() error { return nil }

// NewStream implements grpc.ClientConnInterface.
func (c *serverClient) NewStream(
	ctx context.Context, _ *grpc.StreamDesc, method string, _ ...grpc.CallOption,
) (grpc.ClientStream, error) {
	if c.node.exited != 0 {
		return nil, errDisconnected
	}
	s := &serverStream{client: c, method: method}
	s.ctx, s.cancel = context.WithCancel(ctx)
	context.AfterFunc(s.ctx, s.readable.Broadcast)
	c.open = append(slices.DeleteFunc(c.open, func(other *serverStream) bool { return other.ctx.Err() != nil }), s)
	return clientStream{s}, nil
}

// breakStreams ends the node's watches.
func (c *serverClient) breakStreams() {
	for _, s := range c.open {
		s.end(errDisconnected)
	}
}

// serverStream is a watch. It implements grpc.ServerStream.
type serverStream struct {
	client   *serverClient
	method   string
	ctx      context.Context
	cancel   context.CancelFunc
	request  []byte
	arrived  [][]byte
	err      error
	readable network.Signal
	watched  watchedStream
}

func (s *serverStream) start() {
	servers := s.client.servers
	go func() {
		err := errNoLeader
		if servers.outages == 0 {
			err = servers.streams[s.method](servers.handler, s)
		}
		s.client.replies.Post(func() { s.end(err) })
	}()
}

func (s *serverStream) end(err error) {
	if s.err == nil {
		if s.err = err; err == nil {
			s.err = io.EOF
		}
	}
	s.cancel()
}

func (s *serverStream) Context() context.Context   { return s.ctx }
func (*serverStream) SetHeader(metadata.MD) error  { return nil }
func (*serverStream) SendHeader(metadata.MD) error { return nil }
func (*serverStream) SetTrailer(metadata.MD)       {}
func (s *serverStream) RecvMsg(m any) error        { return asMessage(m).UnmarshalVT(s.request) }

func (s *serverStream) SendMsg(m any) error {
	encoded := encode(asMessage(m))
	s.client.replies.Post(func() {
		if s.err == nil {
			s.arrived = append(s.arrived, encoded)
			s.readable.Broadcast()
		}
	})
	return nil
}

// clientStream is the node's end of a watch. It implements grpc.ClientStream.
type clientStream struct{ s *serverStream }

func (c clientStream) Context() context.Context   { return c.s.ctx }
func (clientStream) Header() (metadata.MD, error) { return metadata.MD{}, nil }
func (clientStream) Trailer() metadata.MD         { return nil }
func (clientStream) CloseSend() error             { return nil }

func (c clientStream) SendMsg(m any) error {
	c.s.request = encode(asMessage(m))
	c.s.client.requests.Post(c.s.start)
	return nil
}

func (c clientStream) RecvMsg(m any) error {
	s := c.s
	for len(s.arrived) == 0 {
		if s.err != nil {
			return s.err
		}
		if err := s.ctx.Err(); err != nil {
			return status.FromContextError(err).Err()
		}
		s.readable.Wait()
	}
	next := s.arrived[0]
	s.arrived = s.arrived[1:]
	err := asMessage(m).UnmarshalVT(next)
	if changes, ok := m.(*mobulav1.WatchRecordsResponse); ok {
		s.watched.receive(s.client.servers.history, s.client.node, changes)
	}
	return err
}
