package agent

import (
	"context"
	"errors"
	"os"
	"strings"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// drainPoll is how often a drain checks that its node still runs.
const drainPoll = 250 * time.Millisecond

// DrainOnSignal is like OnSignal for the process of the node in cfg.Dir. If timeout is above zero and the first signal
// is SIGTERM, it first drains the node. A drained node calls cfg.Shutdown as usual. DrainOnSignal calls end when the
// timeout has passed, when the node cannot be drained, or when another signal arrives. Only a signal after that exits
// at once.
func DrainOnSignal(cfg *Config, timeout time.Duration, end func(os.Signal)) (stop func()) {
	if timeout <= 0 {
		return OnSignal(end)
	}
	dir, log := cfg.Dir, cfg.Logger
	return onSignal(func(ctx context.Context) {
		// Without a deadline, no call can time out before ctx is done.
		ctx, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		defer time.AfterFunc(timeout, func() { cancel(context.DeadlineExceeded) }).Stop()
		log.Info("received SIGTERM: draining the node; another signal stops it", "timeout", timeout)
		switch remaining, err := drain(ctx, dir, timeout); {
		case errors.Is(context.Cause(ctx), context.DeadlineExceeded):
			log.Warn("the drain has timed out", "remaining", strings.Join(remaining, "; "))
		case err != nil && ctx.Err() == nil:
			log.Warn("the node cannot be drained, and stops now", "reason", err)
		}
	}, end)
}

// drain starts to drain the node in a directory, and waits until the node has stopped or ctx is done. It returns the
// work that the node last reported, or an error if the drain does not start.
func drain(ctx context.Context, dir string, timeout time.Duration) (remaining []string, err error) {
	c, err := Dial(ctx, dir)
	if err != nil {
		return nil, err
	}
	defer c.Close() //nolint:errcheck // no call is pending
	self, err := c.GetStatus(ctx, new(mobulav1.GetStatusRequest))
	if err != nil {
		return nil, err
	}
	request := &mobulav1.DrainRequest{
		NodeId: self.GetNode().GetRecord().GetRef().GetNodeId(), Reason: "it received SIGTERM",
		TimeLeftNs: timeout.Nanoseconds(),
	}
	answer, err := c.Drain(ctx, request)
	if err != nil {
		return nil, err
	}
	request.TimeLeftNs = 0 // The later calls keep the limit.
	// A node that loses its cluster stops without completing the drain, and must not start another epoch.
	for runs := true; runs; {
		select {
		case <-time.After(drainPoll):
		case <-ctx.Done():
		}
		if latest, refused := c.Drain(ctx, request); refused == nil {
			answer = latest
		} else { // A server that is no longer allowed to leave keeps draining.
			_, stopped := c.GetStatus(ctx, new(mobulav1.GetStatusRequest))
			runs = stopped == nil
		}
	}
	return answer.GetHeld(), nil
}
