package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/agent/cluster"
)

// standingNode is the node of up or join.
type standingNode struct {
	cfg            agent.Config
	drain          time.Duration // how long SIGTERM drains the node
	rejoin         time.Duration // see cluster.Runner.RejoinTimeout
	hasJoinTimeout bool          // the user has chosen cfg.JoinTimeout
	detached       bool
}

// serve runs the node until it is told to stop. It calls report at most once: with the banner when the node is serving,
// or with a note when a detached member has to wait for its servers.
func (n standingNode) serve(ctx context.Context, report func(text string) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	cfg, reported := n.cfg, false
	cfg.Shutdown = func(reason string) { cancel(errors.New("shutdown requested: " + reason)) }
	stop := agent.DrainOnSignal(&cfg, n.drain, func(s os.Signal) { cancel(fmt.Errorf("signal: %v", s)) })
	defer stop()
	reportOnce := func(text string) error {
		if reported {
			return nil
		}
		reported = true
		return report(text)
	}
	if !n.hasJoinTimeout && cluster.HasJoined(&cfg) { // After a power cut, the machines start in any order.
		cfg.JoinTimeout = n.rejoin
		cfg.Waiting = func(why error) error {
			switch {
			case cluster.IsOtherCluster(why):
				return why
			case n.detached:
				return reportOnce(
					fmt.Sprintf("The node waits for its cluster in process %d, and joins when a server answers.\n%v\n",
						os.Getpid(), why),
				)
			default:
				return nil
			}
		}
	}
	ready := func(node *agent.Agent) error { return reportOnce(banner(cfg, node)) }
	return cluster.Runner{Node: cfg, RejoinTimeout: n.rejoin, Open: agent.Open, Ready: ready}.Run(ctx)
}
