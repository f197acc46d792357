// Package serve is the HTTP proxy of Python's mobula.serve, with a queue of requests for each deployment.
//
// The controller, a Python actor, decides when replicas start and stop. Another actor on the proxy's node starts this
// process, and passes on the controller's plans: the routes, and the replicas of each deployment. This process is an
// ordinary driver. It finds the replicas by their names and calls them directly, so it keeps serving while there is no
// controller. assigned.go has the plans and the reports, and message.go describes the messages between the proxy and a
// replica. They are a call of the actor (actorcall.go), or within a node they take a socket (linkcall.go).
package serve

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"runtime"
	"sync"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/internal/keyspace"
	"github.com/mobula-dev/mobula/internal/serve/proxy"
	"github.com/mobula-dev/mobula/internal/telemetry"
)

// Config is what the process is started with.
type Config struct {
	// Address is the node's address.
	Address string
	// Node is the node's id in hexadecimal. Without it, all requests pass through the node.
	Node string
	// SessionHeader names the header with a request's session id; empty for X-Session-Id.
	SessionHeader string
	// Namespace has Serve's actors. The name of a replica is ReplicaPrefix and its id.
	Namespace, ReplicaPrefix string
	// Controller names the controller of an earlier Python package; see earlier.go.
	Controller string
	// Listener is an inherited descriptor of a listening socket; 0 for no HTTP. The parent keeps the socket open, so
	// that connections wait while this process is replaced.
	Listener uintptr
	// RootPath is what a proxy in front of this one has taken off the paths.
	RootPath string
	// HTTP holds the limits.
	HTTP proxy.Config
	// ReportTraffic says that the parent understands the reports of traffic.go.
	ReportTraffic bool
}

// server applies the plans of one controller.
type server struct {
	proxy      *proxy.Proxy
	heads      *headEncoder
	sessions   sessionHeader
	unsent     budget        // see partQueue
	news       chan struct{} // has an element when a report is due
	background sync.WaitGroup

	mu          sync.Mutex // guards the fields below; taken before the lock of a pool
	serial      int        // of the plan in force
	deployments map[string]*deployment
}

// Run serves until ctx is done or the standard input is closed.
func Run(ctx context.Context, c Config) error {
	// The heap is so small that it would be collected every few hundred requests. These pages are never touched, so
	// they take no memory.
	ballast := make([]byte, 16<<20)
	defer runtime.KeepAlive(ballast)
	p, err := proxy.New(c.HTTP)
	if err != nil {
		return err
	}
	tracer, _ := telemetry.Open(ctx, telemetry.Config{Role: "proxy"}) // Init reports the same error.
	//nolint:errcheck // the exporter reports its failures
	defer tracer.Close(context.WithoutCancel(ctx))
	p.SetTracer(tracer)
	if tracer.Enabled() { // The client and the node record a part of a request's spans.
		c.Node = ""
	}
	ctx, stop, err := mobula.Init(ctx, mobula.WithAddress(c.Address), mobula.WithNamespace(keyspace.Serve),
		mobula.WithOutput(nil), mobula.WithReconnect(false))
	if err != nil {
		return err
	}
	defer stop()
	s := &server{
		proxy: p, heads: newHeadEncoder(c), sessions: newSessionHeader(c.SessionHeader),
		news: make(chan struct{}, 1), deployments: map[string]*deployment{}, unsent: budget{limit: unsentMax},
	}
	if c.Controller != "" {
		return s.followController(ctx, c)
	}
	return s.followParent(ctx, c, os.Stdin, os.Stdout)
}

func (s *server) listen(ctx context.Context, descriptor uintptr) error {
	file := os.NewFile(descriptor, "listener")
	l, err := net.FileListener(file)
	if err = errors.Join(err, file.Close()); err != nil {
		return fmt.Errorf("take over the listening socket: %w", err)
	}
	return s.proxy.Serve(ctx, l)
}

// call calls a method of a Python actor and waits for its result.
func call[T any](ctx context.Context, actor mobula.Handle, method string, args ...any) (T, error) {
	return mobula.PythonMethod[T](actor, method).Remote(ctx, args...).Get(ctx)
}

// changed triggers a report.
func (s *server) changed() {
	select {
	case s.news <- struct{}{}:
	default:
	}
}
