package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/mobula-dev/mobula/agent"
)

// Forever is a timeout that does not expire.
const Forever = 100 * 365 * 24 * time.Hour

// ErrRestart is part of the error of a server whose node has stopped while the cluster still needs its vote. A Runner
// then opens the agent again.
var ErrRestart = errors.New("the server continues, and its node restarts with a new epoch")

// errDraining is part of the error of a node that was about to leave its cluster anyway.
var errDraining = errors.New("it was being drained, so it does not join again")

// LostError says that a node has stopped because it lost its cluster.
type LostError struct {
	// Err is the cause.
	Err error
}

// Error includes the cause.
func (e *LostError) Error() string { return "the node has stopped: " + e.Err.Error() }

// Unwrap returns the cause.
func (e *LostError) Unwrap() error { return e.Err }

// Runner runs a node in this process, and starts it again whenever it has lost its lease.
type Runner struct {
	// Node configures the node. It needs a Logger.
	Node agent.Config
	// RejoinTimeout is how long a member that has lost its lease tries to join again. With 0 it does not try.
	RejoinTimeout time.Duration
	// Open is agent.Open, or a function that calls it. It must wait for the servers for the JoinTimeout of its
	// argument.
	Open func(context.Context, agent.Config) (*agent.Agent, error)
	// Ready is called once, when the node first serves. If it fails, the node stops.
	Ready func(*agent.Agent) error
}

// Run returns nil once ctx is done and the node has stopped. It returns a *LostError if the node has lost its cluster
// and may not join again.
func (r Runner) Run(ctx context.Context) error {
	for {
		err := r.runEpoch(ctx)
		lost, isLost := errors.AsType[*LostError](err)
		switch {
		case !isLost || ctx.Err() != nil:
			return err
		case errors.Is(err, ErrRestart):
		case r.Node.Serves() || r.RejoinTimeout == 0 || errors.Is(err, errDraining):
			return err
		default:
			r.Node.Logger.Warn("the node has stopped its work, and waits to join again", "reason", lost.Err, "timeout",
				DescribeTimeout(r.RejoinTimeout))
			r.Node.JoinTimeout, r.Node.Rejoining = r.RejoinTimeout, true
		}
		r.Ready = func(*agent.Agent) error { return nil }
	}
}

// runEpoch runs the node until ctx is done or the node has lost its cluster.
func (r Runner) runEpoch(ctx context.Context) error {
	start, log, lost := time.Now(), r.Node.Logger, make(chan error, 1)
	r.Node.Lost = func(err error) { lost <- err }
	node, err := r.Open(ctx, r.Node)
	if err != nil && ctx.Err() != nil {
		return nil //nolint:nilerr // The start failed because the node was asked to stop.
	} else if err != nil {
		return err
	}
	log.Info("node is ready", "address", node.Address(), "pid", os.Getpid(), "version", r.Node.Build, "took",
		time.Since(start).Round(time.Millisecond))
	if err := r.Ready(node); err != nil {
		return errors.Join(fmt.Errorf("report that the node is ready: %w", err), node.Close())
	}
	select {
	case <-ctx.Done():
		log.Info("node is stopping", "reason", context.Cause(ctx))
		return node.Close()
	case why := <-lost:
		log.Info("node is stopping", "reason", why)
		return errors.Join(&LostError{Err: why}, node.Close())
	}
}

// DescribeTimeout formats a timeout that may be Forever.
func DescribeTimeout(d time.Duration) string {
	if d == Forever {
		return "none"
	}
	return d.String()
}

// HasJoined reports whether the member in a directory has joined at the same address before. Its servers then exist,
// and are worth waiting for.
func HasJoined(cfg *agent.Config) bool {
	known, err := readAddresses(cfg.Dir)
	return err == nil && !cfg.Serves() && known.Joined != "" && known.Joined == cfg.Join.Address
}
