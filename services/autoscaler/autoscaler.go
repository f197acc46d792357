// Package autoscaler adds nodes to a cluster while work waits, and removes them when they are idle. See
// docs/deploy/autoscaling.md.
//
// It works in rounds. Each round lists the provider's instances, observes the cluster, asks package decision what to
// do, and does it. The provider's list is the only record of which nodes belong to the autoscaler. An instance and its
// node are matched by the node's label "mobula.dev/instance".
package autoscaler

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/services/autoscaler/decision"
)

const (
	// parallelMax limits the concurrent drains, and the concurrent launches and terminations of each group.
	parallelMax = 8
	// retryMax is the longest pause after a round that failed.
	retryMax = 15 * time.Second
	// restFactor times the duration of an observation is the least pause between rounds, so that a large cluster is
	// asked less often.
	restFactor = 4
	// drainWatch is how long a round waits for a node that it has begun to drain, and drainPoll how often it asks
	// meanwhile.
	drainWatch, drainPoll = time.Second, 25 * time.Millisecond
)

// Provider creates and destroys instances. Its calls must have time limits. Terminate is called concurrently for
// different instances, and Launch for different groups. List overlaps with them only if the Description allows that.
type Provider interface {
	// Describe returns the facts that do not change.
	Describe() Description
	// List returns the groups, and every instance that was launched and has not been terminated, also by an earlier
	// process.
	List(ctx context.Context) (Inventory, error)
	// Launch creates up to count instances in a group of the last List. After an error, some of them may exist.
	Launch(ctx context.Context, group string, count int) error
	// Terminate destroys an instance of the last List. It may be repeated after an error.
	Terminate(ctx context.Context, instance decision.Instance) error
}

// Description describes a Provider.
type Description struct {
	// Kind names the provider for people, and ID identifies the autoscaler across its restarts.
	Kind, ID string
	// Interval is the pause between two rounds.
	Interval time.Duration
	// Background says that the rounds may continue during Launch and Terminate.
	Background bool
}

// clusterBinder is a Provider whose record of instances could be that of another cluster.
type clusterBinder interface {
	// bind assigns the instances to a cluster. Unless force is set, it fails with errOtherCluster if some may be
	// running in another.
	bind(cluster string, o decision.Observation, force bool) error
}

// Inventory is what a Provider offers and has.
type Inventory struct {
	Groups    []decision.Group
	Instances []decision.Instance
	// StartingMax limits how many instances are starting at a time. It is 0 for no limit.
	StartingMax int
	// Problems are shown in the autoscaler's status.
	Problems []string
}

// Config configures Run.
type Config struct {
	// Dial connects to the cluster.
	Dial Dial
	// Provider supplies the nodes.
	Provider Provider
	// RemoveNodes makes Run drain and terminate all instances, and then return.
	RemoveNodes bool
	// AdoptState makes Run accept a state directory that has the instances of another cluster.
	AdoptState bool
	// Logger gets each action, and each problem when it appears.
	Logger *slog.Logger
}

// scaler is the state of Run.
type scaler struct {
	cfg     Config
	cluster *link
	board   *board
	started time.Time
	bound   bool // an observation has shown that the instances belong to the cluster

	mu      sync.Mutex // guards the fields below while drains run concurrently
	calls   *calls
	planner *decision.Planner
}

// Run scales a cluster until ctx is done, and then returns nil. The nodes keep running, and the next Run takes them
// over. It waits for a cluster or a provider that does not answer. It fails if the cluster has another autoscaler, or
// cannot have one, or if the instances belong to another cluster.
func Run(ctx context.Context, cfg Config) error {
	s := &scaler{
		cfg:     cfg,
		cluster: &link{dial: cfg.Dial},
		board:   newBoard(cfg),
		started: time.Now(),
		planner: decision.NewPlanner(),
	}
	defer s.cluster.close()
	defer s.board.close()
	s.calls = newCalls(cfg.Provider, s.board)
	if inventory, err := cfg.Provider.List(ctx); err == nil && !cfg.RemoveNodes { // The first round reports a failure.
		s.board.declare(inventory.Groups)
	}
	if err := s.board.claim(ctx); err != nil || ctx.Err() != nil {
		return err
	}
	cfg.Logger.Info("the autoscaler is running", "provider", cfg.Provider.Describe().Kind)
	rounds, stop := context.WithCancel(ctx)
	defer stop()
	var reporting errgroup.Group
	reporting.Go(func() error {
		defer stop()
		return s.board.keepReporting(rounds)
	})
	err := s.loop(rounds)
	stop()
	s.calls.running.Wait()
	if reportErr := reporting.Wait(); reportErr != nil {
		return reportErr
	}
	return err
}

// loop runs rounds until ctx is done, or until no instance is left to remove.
func (s *scaler) loop(ctx context.Context) error {
	interval := s.cfg.Provider.Describe().Interval
	for retry := backoff.New(interval, retryMax); ctx.Err() == nil; {
		began := time.Now()
		s.calls.collect(s.now(), s.planner)
		o, problems, err := s.observe(ctx)
		pause := max(interval, restFactor*time.Since(began))
		switch {
		case ctx.Err() != nil:
		case errors.Is(err, errOtherCluster) && !s.bound:
			return err
		case err != nil:
			s.board.showFailure(err)
			pause = retry.Next()
		default:
			retry.Reset()
			d := s.decide(o)
			if s.board.show(o, d, append(problems, s.calls.problems(o.Instances)...)); s.cfg.RemoveNodes &&
				len(o.Instances) == 0 {
				return nil
			}
			s.remove(ctx, d)
			s.awaitCalls()
			s.calls.launch(ctx, d, o.StartingMax)
			s.awaitCalls()
		}
		select {
		case <-time.After(min(pause, retryMax)):
		case <-ctx.Done():
		}
	}
	return nil
}

// awaitCalls waits for the calls of a provider that cannot run them in the background.
func (s *scaler) awaitCalls() {
	if !s.cfg.Provider.Describe().Background {
		s.calls.running.Wait()
	}
}

func (s *scaler) now() int64 { return int64(time.Since(s.started)) }

// observe returns the input of a decision, and the problems that do not prevent one.
func (s *scaler) observe(ctx context.Context) (decision.Observation, []string, error) {
	inventory, err := s.cfg.Provider.List(ctx)
	if err != nil {
		return decision.Observation{}, nil, fmt.Errorf("list the instances: %w", err)
	}
	binder, binds := s.cfg.Provider.(clusterBinder)
	o, cluster, problems, err := s.cluster.observe(ctx, binds)
	o.Now, o.Instances, o.StartingMax = s.now(), inventory.Instances, inventory.StartingMax
	for _, g := range inventory.Groups {
		if s.cfg.RemoveNodes {
			g.Min, g.Max = 0, 0
		}
		o.Groups = append(o.Groups, g)
	}
	if err == nil && binds {
		err = binder.bind(cluster, o, s.cfg.AdoptState && !s.bound)
		s.bound = s.bound || err == nil
	}
	return o, append(problems, inventory.Problems...), err
}

// decide returns the planner's decision. With RemoveNodes, it gives the user's reason, because the planner knows only a
// maximum of 0.
func (s *scaler) decide(o decision.Observation) decision.Decision {
	d := s.planner.Decide(o)
	if s.cfg.RemoveNodes {
		for _, removals := range [][]decision.Removal{d.Drain, d.Terminate} {
			for i := range removals {
				removals[i].Reason = "all nodes are being removed"
			}
		}
	}
	return d
}

// remove drains and terminates what a decision lists.
func (s *scaler) remove(ctx context.Context, d decision.Decision) {
	var removals errgroup.Group
	removals.SetLimit(parallelMax)
	for _, r := range d.Drain {
		removals.Go(func() error {
			if s.drain(ctx, r) {
				s.terminate(ctx, r)
			}
			return nil
		})
	}
	for _, r := range d.Terminate {
		s.terminate(ctx, r)
	}
	_ = removals.Wait() // Each removal reports its own failure.
}

// drain starts or continues a drain, and reports whether it is complete. The instance must then be terminated at once:
// a pod whose node has exited would otherwise be restarted, and join again.
func (s *scaler) drain(ctx context.Context, r decision.Removal) (complete bool) {
	held, err := s.cluster.drain(ctx, r)
	switch {
	case r.Begun || ctx.Err() != nil:
	case err != nil:
		// An idle node may leave before it answers. The next round shows whether it is draining, gone or still running.
		s.board.record("asked %s to drain, and got no confirmation: %v", r.Instance.Name, err)
	default:
		s.board.record("draining %s, because %s", r.Instance.Name, r.Reason)
	}
	if err == nil && (!r.Begun || len(held) == 0) {
		held, complete = s.awaitExit(ctx, r, held)
	}
	s.board.showDrain(r.Instance.Name, held)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.planner.Draining(s.now(), r, complete)
	return complete
}

// awaitExit follows a drain for a moment. The drain is complete if the node has held nothing, and has then stopped
// answering. That it holds nothing is not enough, because a task may be on its way to it.
func (s *scaler) awaitExit(ctx context.Context, r decision.Removal, held []string) (_ []string, complete bool) {
	for deadline := time.Now().Add(drainWatch); time.Now().Before(deadline); {
		time.Sleep(drainPoll)
		now, err := s.cluster.drain(ctx, r)
		if err != nil {
			return held, len(held) == 0 && ctx.Err() == nil
		}
		held = now
	}
	return held, false
}

func (s *scaler) terminate(ctx context.Context, r decision.Removal) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.calls.terminate(ctx, r)
}

// launchEach calls launch count times, and stops at the first failure. The first call is alone, so a provider that
// fails is asked once.
func launchEach(count int, launch func() error) error {
	if err := launch(); err != nil {
		return err
	}
	launches, failed := errgroup.WithContext(context.Background())
	launches.SetLimit(parallelMax)
	for range count - 1 {
		launches.Go(func() error {
			if failed.Err() != nil {
				return context.Cause(failed)
			}
			return launch()
		})
	}
	return launches.Wait()
}

func plural(count int, noun string) string {
	if count == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", count, noun)
}

// IsRunning reports whether a status, which may be nil, is that of a running autoscaler.
func IsRunning(s *mobulav1.AutoscalerStatus) bool {
	return s.GetState() == mobulav1.AutoscalerStatus_STATE_RUNNING
}
