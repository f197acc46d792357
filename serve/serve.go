// Package serve is the process behind Python's mobula.serve: an HTTP proxy, and a pool of replicas for each deployment.
//
// The controller, a Python actor, starts this process and knows the applications. This side decides when replicas start and stop, and carries
// requests to them. It is a driver like any other, and all that the two say to each other is calls of the controller's methods:
//
//	plan(serial)                          waits for a newer plan: the deployments and routes that there shall be
//	report(serial, states)                says what the pools have made of it
//	create, placed, build, watch, stop    the life of one replica, which only Python can make
//
// No request passes through the controller. message.go has what goes between the proxy and a replica.
package serve

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"runtime"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/serve/pool"
	"github.com/mobula-dev/mobula/serve/proxy"
)

// Config is what the controller starts the process with.
type Config struct {
	// Address is that of the node.
	Address string
	// Controller and Namespace name the controller.
	Controller, Namespace string
	// Listener is an inherited descriptor of a listening socket; 0 for no HTTP. The controller keeps the socket open, so that connections
	// wait while this process is replaced.
	Listener uintptr
	// RootPath is what a proxy in front of this one has taken off the paths.
	RootPath string
	// HTTP holds the limits.
	HTTP proxy.Config
}

// server carries out the plans of one controller.
type server struct {
	controller mobula.Handle
	proxy      *proxy.Proxy
	rootPath   string
	news       chan struct{} // has an element when a report is due
	background sync.WaitGroup

	mu          sync.Mutex // guards the fields below; taken before the lock of a pool
	serial      int        // of the plan in force
	deployments map[string]*deployment
}

// Run serves until ctx or the controller ends.
func Run(ctx context.Context, c Config) error {
	// The heap is so small that it would be collected every few hundred requests. These pages are never touched, so they take no memory.
	ballast := make([]byte, 16<<20)
	defer runtime.KeepAlive(ballast)
	p, err := proxy.New(c.HTTP)
	if err != nil {
		return err
	}
	ctx, stop, err := mobula.Init(ctx, mobula.WithAddress(c.Address), mobula.WithOutput(nil))
	if err != nil {
		return err
	}
	defer stop()
	controller, err := mobula.NewPythonClass("mobula.serve._controller", "ServeController", mobula.Namespace(c.Namespace)).Get(ctx, c.Controller)
	if err != nil {
		return fmt.Errorf("find the controller: %w", err)
	}
	s := &server{controller: controller, proxy: p, rootPath: c.RootPath, news: make(chan struct{}, 1), deployments: map[string]*deployment{}}
	group, running := errgroup.WithContext(ctx)
	group.Go(func() error { return s.report(running) })
	group.Go(func() error {
		err := s.followPlan(running)
		if err == nil && c.Listener != 0 { // not before there are routes: connections may be waiting
			group.Go(func() error { return s.listen(running, c.Listener) })
		}
		for err == nil {
			err = s.followPlan(running)
		}
		return err
	})
	err = group.Wait()
	s.background.Wait()
	if ctx.Err() == nil && !controllerEnded(err) {
		return err
	}
	return nil
}

func controllerEnded(err error) bool {
	e, ok := errors.AsType[*mobula.Error](err)
	return ok && (e.Kind == mobula.ActorDied || e.Kind == mobula.NodeLost || e.Kind == mobula.SessionClosed)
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

// state is what the controller is told of a deployment.
type state struct {
	Target   int      `json:"target"`
	Starting int      `json:"starting"`
	Running  []string `json:"running"`
	Stopping int      `json:"stopping"`
	Settled  bool     `json:"settled"`
	Failure  string   `json:"failure"`
	Refuses  bool     `json:"refuses"`
}

func stateOf(status pool.Status[*replica]) state {
	s := state{Target: status.Target, Starting: status.Starting, Running: []string{}, Stopping: status.Stopping, Settled: status.Settled}
	for _, r := range status.Replicas {
		s.Running = append(s.Running, r.id)
	}
	if status.Failure != nil {
		s.Failure = status.Failure.Error()
		s.Refuses = status.Refusal != nil
	}
	return s
}

// report tells the controller whenever something has changed.
func (s *server) report(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-s.news:
		}
		s.mu.Lock()
		serial, states := s.serial, make(map[string]state, len(s.deployments))
		for name, d := range s.deployments {
			states[name] = stateOf(d.pool.Status())
		}
		s.mu.Unlock()
		text, err := json.Marshal(states)
		if err == nil {
			_, err = call[any](ctx, s.controller, "report", serial, text)
		}
		if err != nil {
			return fmt.Errorf("report to the controller: %w", err)
		}
	}
}

// changed has a report sent.
func (s *server) changed() {
	select {
	case s.news <- struct{}{}:
	default:
	}
}
