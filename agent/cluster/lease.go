package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"google.golang.org/grpc/status"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/agent/heartbeat"
	"github.com/mobula-dev/mobula/agent/transport"
	clusterv1 "github.com/mobula-dev/mobula/gen/mobula/cluster/v1"
	"github.com/mobula-dev/mobula/internal/lease"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// configuredLease returns the lease that a node's configuration or environment asks for, or 0.
func configuredLease(cfg *agent.Config) (time.Duration, error) {
	source, text := lease.Variable, os.Getenv(lease.Variable)
	if cfg.Lease != 0 {
		source, text = "the lease", cfg.Lease.String()
	} else if text == "" {
		return 0, nil
	}
	d, err := lease.Parse(text)
	if err != nil {
		return 0, fmt.Errorf("%s: %w", source, err)
	}
	return d, nil
}

// learnLease asks the server that has admitted the node for the cluster's lease and for the node's exit token.
func (c *cluster) learnLease(ctx context.Context) error {
	conn, err := c.connect(c.firstServer)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	answer, err := clusterv1.NewAccessServiceClient(conn).Probe(ctx, &clusterv1.ProbeRequest{Epoch: c.ref.GetEpoch()})
	if err != nil {
		return errors.Join(&agent.APIError{Code: status.Code(err), Message: status.Convert(err).Message()},
			conn.Close())
	}
	c.lease, c.exitToken = time.Duration(answer.GetLeaseNs()), answer.GetExitToken()
	return conn.Close()
}

// firstLease returns the first of some leases that is set, or the default.
func firstLease(leases ...time.Duration) time.Duration {
	return min(max(cmp.Or(cmp.Or(leases...), lease.Default), lease.Shortest), lease.Longest)
}

// runHeartbeats sends heartbeats until ctx is done. It stops the node if the node was declared dead or its lease has
// expired.
func (c *cluster) runHeartbeats(ctx context.Context, heard func()) {
	sender := heartbeat.Sender{
		Ref:           c.ref,
		Node:          c.node.Membership(),
		Control:       c.control,
		Lease:         c.lease,
		OutageTimeout: c.cfg.OutageTimeout,
		Server:        c.server != nil,
		Learn:         c.learn,
		Replaced:      c.replaced.Load,
		Log:           c.log,
	}
	why := sender.Run(ctx, heard)
	switch {
	case why == nil:
		return
	case c.server != nil && len(c.control.Voters()) > 1:
		why = fmt.Errorf("%w; %w", why, ErrRestart)
	case c.node.Membership().Draining():
		why = fmt.Errorf("%w; %w", why, errDraining)
	}
	c.lose(why)
}

// applyLease makes the connection of a link last as long as the lease, because the actors of a link stop with it. Other
// connections fail early and are dialed again.
func (c *cluster) applyLease(nc net.Conn, protocol string) {
	if protocol != kernel.ProtocolSession {
		return
	}
	if err := transport.Outlast(nc, c.lease); err != nil {
		c.log.Warn("a link may close before the lease has expired", "peer", nc.RemoteAddr(), "error", err)
	}
}
