package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/agent/cluster"
	"github.com/mobula-dev/mobula/agent/fault"
	"github.com/mobula-dev/mobula/cmd/mobula/leaseflags"
)

// minCertificateLifetime gives a node time for several attempts to renew its certificate.
const minCertificateLifetime = 10 * time.Second

// clusterOptions are the flags of up and join that concern the control plane.
type clusterOptions struct {
	shards      int
	certificate time.Duration
	outage      time.Duration
	rejoin      time.Duration
	faults      []string
	seed        uint64
}

func (o *clusterOptions) flags(cmd *cobra.Command) {
	leaseflags.AddLease(cmd)
	f := cmd.Flags()
	f.DurationVar(&o.certificate, "certificate-lifetime", 24*time.Hour,
		"how long the certificates that this server issues are valid; nodes renew them after half of that time")
	f.DurationVar(&o.outage, "outage-timeout", 5*time.Minute,
		"how long the node keeps running while a majority of the servers is down")
	f.StringArrayVar(&o.faults, "fault", nil,
		"for tests: inject a fault into an RPC that this node serves, "+
			"with a `rule` such as Beat:lose-reply,rate=0.2; may be repeated")
	f.Uint64Var(&o.seed, "fault-seed", 1, "seed for the random choice of injected faults")
}

// apply adds the flags to a configuration that is otherwise complete.
func (o *clusterOptions) apply(cmd *cobra.Command, cfg *agent.Config) (err error) {
	alone := cfg.Listen == "" && cfg.Join == nil
	switch {
	case given(cmd, "shards") && checkShards(o.shards) != nil:
		return fmt.Errorf("--shards %d: %w", o.shards, checkShards(o.shards))
	case given(cmd, "certificate-lifetime") && (alone || !cfg.Serves()):
		return errors.New("--certificate-lifetime is for servers of a cluster: up --listen, or join --control")
	case o.certificate < minCertificateLifetime:
		return fmt.Errorf("--certificate-lifetime %v: want at least %v", o.certificate, minCertificateLifetime)
	case given(cmd, "outage-timeout") && alone:
		return errors.New("--outage-timeout is for nodes of a cluster: up --listen, or join")
	case o.outage < 0:
		return fmt.Errorf("--outage-timeout %v is negative", o.outage)
	case given(cmd, "rejoin-timeout") && cfg.Serves():
		return errors.New(
			"--rejoin-timeout is for members: a server always continues, because the cluster needs its vote",
		)
	}
	if cfg.Lease, err = leaseflags.Lease(cmd, !alone && cfg.Serves()); err != nil {
		return err
	}
	if o.rejoin, err = leaseflags.RejoinTimeout(cmd); err != nil {
		return err
	}
	cfg.Cluster, cfg.Alone = cluster.Open, cluster.OpenAlone
	cfg.Shards, cfg.CertificateLifetime = o.shards, o.certificate
	cfg.OutageTimeout = max(o.outage, time.Nanosecond) // In a Config, 0 means the default.
	if len(o.faults) > 0 {
		if cfg.Faults, err = fault.New(o.faults, o.seed, cfg.Logger); err != nil {
			return fmt.Errorf("--fault %w", err)
		}
	}
	return nil
}
