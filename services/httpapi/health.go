package httpapi

import (
	"context"
	"encoding/hex"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"golang.org/x/net/netutil"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	serversv1 "github.com/mobula-dev/mobula/gen/mobula/servers/v1"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/dashboardconfig"
	"github.com/mobula-dev/mobula/internal/httproute"
)

const (
	// DefaultHealthPort is the port at which KubeRay's probes expect a node.
	DefaultHealthPort = 52365
	// probeTimeout leaves time for the answer within the two seconds that KubeRay's probes wait.
	probeTimeout = 1500 * time.Millisecond
	// healthConnectionsMax limits the connections of the health port, and healthTimeout the time for which one of them
	// can be silent.
	healthConnectionsMax, healthTimeout = 256, 5 * time.Second
)

// probe answers whether a check succeeds. Its route needs no token, so it runs one check at a time, and says only the
// code of an error.
type probe struct {
	check func(context.Context) error
	turn  chan struct{}
}

func newProbe(check func(context.Context) error) http.HandlerFunc {
	return probe{check, make(chan struct{}, 1)}.ServeHTTP
}

// ServeHTTP implements http.Handler.
func (p probe) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), probeTimeout)
	defer cancel()
	var err error
	select {
	case p.turn <- struct{}{}:
		err = p.check(ctx)
		<-p.turn
	case <-ctx.Done():
		err = status.FromContextError(ctx.Err()).Err()
	}
	if err != nil {
		http.Error(w, "unhealthy: "+status.Code(err).String(), http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = io.WriteString(w, "success") // The client has disconnected if this fails.
}

// healthRoutes returns the routes that both ports serve.
func healthRoutes(node dashboardconfig.Node) []httproute.Route {
	nodeManager := newProbe(func(ctx context.Context) error {
		_, err := mobulav1.NewNodeServiceClient(node.Conn).GetStatus(ctx, &mobulav1.GetStatusRequest{})
		return err
	})
	controlPlane := newProbe(func(ctx context.Context) error {
		_, err := mobulav1.NewNodeServiceClient(node.Conn).ListNodes(ctx, &mobulav1.ListNodesRequest{Limit: 1})
		return err
	})
	return []httproute.Route{
		{Pattern: "GET /api/healthz", Role: httproute.Anyone, Handler: nodeManager},
		{Pattern: "GET /api/local_raylet_healthz", Role: httproute.Anyone, Handler: nodeManager},
		{Pattern: "GET /api/gcs_healthz", Role: httproute.Anyone, Handler: controlPlane},
		{
			Pattern: "GET /api/voter_healthz",
			Role:    httproute.Anyone,
			Handler: newProbe(func(ctx context.Context) error { return checkVoter(ctx, node) }),
		},
	}
}

// checkVoter fails unless the node's server votes, and follows a leader that has a majority. A restarted server that
// the others cannot reach yet passes the other checks, because its node uses another server meanwhile.
func checkVoter(ctx context.Context, node dashboardconfig.Node) error {
	list, err := serversv1.NewServersServiceClient(node.Conn).ListServers(ctx, new(serversv1.ListServersRequest))
	if err != nil {
		return err
	}
	self := hex.EncodeToString(node.Ref.GetNodeId())
	for _, s := range list.GetServers() {
		if r := s.GetRecord(); list.GetMajority() && r.GetName() == self &&
			r.GetStatus() == mobulav1.ServerStatus_SERVER_STATUS_VOTING {
			return nil
		}
	}
	return status.Error(codes.Unavailable, "the node is not a voting server with a majority")
}

// healthServer serves the health routes on a port of their own, which every node can have.
type healthServer struct {
	http    http.Server
	serving sync.WaitGroup
}

func serveHealth(address string, node dashboardconfig.Node) (*healthServer, error) {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	mux := http.NewServeMux()
	for _, route := range healthRoutes(node) {
		mux.Handle(route.Pattern, route.Handler)
	}
	s := &healthServer{http: http.Server{
		Handler:           mux,
		ReadHeaderTimeout: healthTimeout,
		ReadTimeout:       healthTimeout,
		WriteTimeout:      healthTimeout,
		IdleTimeout:       healthTimeout,
		MaxHeaderBytes:    16 << 10,
		ErrorLog:          slog.NewLogLogger(node.Logger.Handler(), slog.LevelWarn),
	}}
	s.serving.Go(func() {
		if err := s.http.Serve(netutil.LimitListener(listener, healthConnectionsMax)); !errors.Is(err,
			http.ErrServerClosed) {
			node.Logger.Error("the health port is no longer served", "error", err)
		}
	})
	node.Logger.Info("the health port is served", "address", listener.Addr().String())
	return s, nil
}

// Close closes the port and its connections.
func (s *healthServer) Close() error {
	err := s.http.Close()
	s.serving.Wait()
	return err
}
