package serve

// This file serves the controller of an earlier Python package, which may be run with this program. That controller
// leaves it to the pools to decide when replicas start and stop. This process communicates with it only by calling its
// methods:
//
//	plan(serial)                          waits for a newer plan: the desired deployments and routes
//	report(serial, states)                reports the state of the pools
//	create, placed, build, watch, stop    the lifecycle of one replica, which only Python can create

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/internal/serve/pool"
)

// followController serves until ctx is done or the controller has died.
func (s *server) followController(ctx context.Context, c Config) error {
	controller, err := mobula.NewPythonClass("mobula.serve._controller", "ServeController",
		mobula.Namespace(c.Namespace)).Get(ctx, c.Controller)
	if err != nil {
		return fmt.Errorf("find the controller: %w", err)
	}
	group, running := errgroup.WithContext(ctx)
	group.Go(func() error { return s.report(running, controller) })
	group.Go(func() error {
		err := s.followPlan(running, controller)
		if err == nil && c.Listener != 0 { // not before there are routes: connections may be waiting
			group.Go(func() error { return s.listen(running, c.Listener) })
		}
		for err == nil {
			err = s.followPlan(running, controller)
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

// followPlan waits for the next plan and applies it.
func (s *server) followPlan(ctx context.Context, controller mobula.Handle) error {
	text, err := call[[]byte](ctx, controller, "plan", s.serial) // which only this goroutine writes
	if err != nil {
		return fmt.Errorf("ask the controller: %w", err)
	}
	var p plan
	if err := json.Unmarshal(text, &p); err != nil {
		return fmt.Errorf("read the controller's plan: %w", err)
	}
	s.apply(ctx, p, func(ctx context.Context, deployment, version string, at pool.Place) (*replica, error) {
		return startReplica(ctx, controller, deployment, version, at)
	})
	return nil
}

// state is the status of a deployment that is reported to the controller.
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
	s := state{
		Target:   status.Target,
		Starting: status.Starting,
		Running:  []string{},
		Stopping: status.Stopping,
		Settled:  status.Settled,
	}
	for _, r := range status.Replicas {
		s.Running = append(s.Running, r.managed.id)
	}
	if status.Failure != nil {
		s.Failure = status.Failure.Error()
		s.Refuses = status.Refusal != nil
	}
	return s
}

// report tells the controller whenever something has changed.
func (s *server) report(ctx context.Context, controller mobula.Handle) error {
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
			_, err = call[any](ctx, controller, "report", serial, text)
		}
		if err != nil {
			return fmt.Errorf("report to the controller: %w", err)
		}
	}
}

// startReplica asks the controller to create a replica, and waits for the user's constructor.
func startReplica(
	ctx context.Context, controller mobula.Handle, deployment, version string, at pool.Place,
) (*replica, error) {
	m := &managed{id: strings.ToLower(rand.Text()[:8]), controller: controller}
	r := &replica{managed: m}
	var err error
	r.actor, err = call[mobula.Handle](ctx, controller, "create", m.id, deployment, version, at.Rank)
	for placed := false; err == nil && !placed; {
		if placed, err = call[bool](ctx, controller, "placed", m.id); err == nil && !placed {
			at.Crowded()
		}
	}
	if err == nil {
		var failure string
		if failure, err = call[string](ctx, controller, "build", m.id); failure != "" {
			err = errors.New(failure)
		}
	}
	if err != nil {
		r.Stop(context.WithoutCancel(ctx), 0)
		return nil, err
	}
	r.http = httpMethod(r.actor)
	return r, nil
}

// managed is the controller's side of a replica that a pool has started.
type managed struct {
	id         string
	controller mobula.Handle
}

// watch returns when the controller finds the replica dead or unhealthy, and has said why.
func (m *managed) watch(ctx context.Context) {
	// It fails with ctx, or with the controller, which ends this process.
	_, _ = call[any](ctx, m.controller, "watch", m.id)
}

// stop asks the controller to stop the replica.
func (m *managed) stop(ctx context.Context, grace time.Duration) {
	_, _ = call[any](ctx, m.controller, "stop", m.id, grace.Seconds()) // as in watch
}
