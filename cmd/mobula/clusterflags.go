package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/head"
	"github.com/mobula-dev/mobula/head/cluster"
	"github.com/mobula-dev/mobula/head/fault"
)

// certificateLifetimeLeast leaves a node some tries to renew its certificate.
const certificateLifetimeLeast = 10 * time.Second

// clusterOptions are the flags of up and join that concern the control plane.
type clusterOptions struct {
	shards      int
	certificate time.Duration
	outage      time.Duration
	faults      []string
	seed        uint64
}

func (o *clusterOptions) flags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.DurationVar(&o.certificate, "certificate-lifetime", 24*time.Hour, "for how long the certificates are valid that this server gives; nodes renew them after half of that")
	f.DurationVar(&o.outage, "outage-timeout", 5*time.Minute, "how long the node keeps its work while a majority of several servers is down")
	f.StringArrayVar(&o.faults, "fault", nil, "for tests: have an RPC that this node serves go wrong, by a `rule` such as Beat:lose-reply,rate=0.2; may be repeated")
	f.Uint64Var(&o.seed, "fault-seed", 1, "seed of the luck by which faults strike")
}

// apply adds the flags to a configuration that has all else.
func (o *clusterOptions) apply(cmd *cobra.Command, cfg *head.Config) (err error) {
	alone := cfg.Listen == "" && cfg.Join == nil
	switch {
	case given(cmd, "shards") && checkShards(o.shards) != nil:
		return fmt.Errorf("--shards %d: %w", o.shards, checkShards(o.shards))
	case given(cmd, "certificate-lifetime") && (alone || !cfg.Serves()):
		return errors.New("--certificate-lifetime is for servers of a cluster: up --listen, or join --control")
	case o.certificate < certificateLifetimeLeast:
		return fmt.Errorf("--certificate-lifetime %v: want at least %v", o.certificate, certificateLifetimeLeast)
	case given(cmd, "outage-timeout") && alone:
		return errors.New("--outage-timeout is for nodes of a cluster: up --listen, or join")
	case o.outage < 0:
		return fmt.Errorf("--outage-timeout %v is negative", o.outage)
	}
	cfg.Cluster, cfg.Alone = cluster.Open, cluster.OpenAlone
	cfg.Shards, cfg.CertificateLifetime = o.shards, o.certificate
	cfg.OutageTimeout = max(o.outage, time.Nanosecond) // to a Config, 0 is the default
	if len(o.faults) > 0 {
		if cfg.Faults, err = fault.New(o.faults, o.seed, cfg.Logger); err != nil {
			return fmt.Errorf("--fault %w", err)
		}
	}
	return nil
}
