package cluster

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/mobula-dev/mobula/controlplane/replica"
	clusterv1 "github.com/mobula-dev/mobula/gen/mobula/cluster/v1"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/head/failover"
	"github.com/mobula-dev/mobula/head/link"
	"github.com/mobula-dev/mobula/head/role"
	"github.com/mobula-dev/mobula/internal/id"
)

const (
	// answerMax is the longest answer that a node takes of a server, in bytes.
	answerMax = 64 << 20
	// callsMax bounds the calls that one connection has under way, and headerMax the metadata of each in bytes. A request has at most gRPC's 4 MiB.
	callsMax, headerMax = 4096, 16 << 10
)

// rpcServer serves gRPC on the connections that are put into its queue.
type rpcServer struct {
	server  *grpc.Server
	queue   *link.Queue
	running sync.WaitGroup
}

func (c *cluster) serveRPC(register func(grpc.ServiceRegistrar)) *rpcServer {
	options := append(role.Guard(caller),
		grpc.Creds(link.Shaken{}), grpc.MaxConcurrentStreams(callsMax), grpc.MaxHeaderListSize(headerMax), grpc.ChainUnaryInterceptor(beatsForItself))
	if c.cfg.Faults != nil {
		options = append(options, c.cfg.Faults.ServerOptions()...)
	}
	s := &rpcServer{server: grpc.NewServer(options...), queue: link.NewQueue(c.listener.Addr())}
	register(s.server)
	s.running.Go(func() {
		if err := s.server.Serve(s.queue); err != nil && !errors.Is(err, grpc.ErrServerStopped) {
			c.log.Error("other nodes are not answered any more", "error", err)
		}
	})
	return s
}

func (s *rpcServer) close() {
	if s == nil {
		return
	}
	s.server.Stop()
	_ = s.queue.Close() // it has nothing to fail
	s.running.Wait()
}

// caller returns the role of whoever calls over the port for other nodes.
func caller(ctx context.Context) (role.Role, error) {
	if node, ok := link.Caller(ctx); ok && node != (id.Node{}) {
		return role.Node, nil
	}
	return role.Stranger, nil
}

// beatsForItself keeps a node from beating for another.
func beatsForItself(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	node, _ := link.Caller(ctx)
	if beat, ok := req.(*mobulav1.BeatRequest); ok && string(beat.GetRef().GetNodeId()) != string(node[:]) {
		return nil, status.Errorf(codes.PermissionDenied, "node %v cannot beat for another", node)
	}
	return handler(ctx, req)
}

// otherServer is the connection to a server in another process.
type otherServer struct {
	*grpc.ClientConn
	address string
}

// connect makes a client of the server at an address; the connection is made when it is first needed.
func (c *cluster) connect(address string) (otherServer, error) {
	conn, err := grpc.NewClient("passthrough:///head",
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return c.identity.DialControl(ctx, address) }),
		grpc.WithTransportCredentials(link.Shaken{}),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff: backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 2, Jitter: 0.2, MaxDelay: 500 * time.Millisecond}, MinConnectTimeout: lease,
		}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(answerMax)),
	)
	return otherServer{conn, address}, err
}

// Probe implements failover.Server.
func (s otherServer) Probe(ctx context.Context) failover.Health {
	answer, err := clusterv1.NewAccessServiceClient(s).Probe(ctx, new(clusterv1.ProbeRequest))
	if err == nil {
		return healthOf(answer.GetLed())
	}
	if status.Code(err) == codes.Unavailable && link.Refuses(ctx, s.address) { // asked anew: gRPC repeats the error of its last try
		return failover.Down
	}
	return failover.Silent
}

func healthOf(led bool) failover.Health {
	if led {
		return failover.Led
	}
	return failover.Leaderless
}

// ownServer is the connection to the server in this process.
type ownServer struct {
	grpc.ClientConnInterface
	control *replica.Server
}

// Probe implements failover.Server.
func (s ownServer) Probe(context.Context) failover.Health { return healthOf(s.control.Led()) }

// Close implements failover.Server: the connection is the head's.
func (ownServer) Close() error { return nil }
