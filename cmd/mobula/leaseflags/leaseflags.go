// Package leaseflags has the flags that set a cluster's lease, and that say what a member does when it has lost its
// lease.
package leaseflags

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/agent/cluster"
	"github.com/mobula-dev/mobula/internal/lease"
	"github.com/mobula-dev/mobula/internal/registry"
)

const (
	leaseFlag, rejoinFlag = "lease", "rejoin-timeout"
	// slurmRejoinTimeout is the default in a Slurm job, where a member that waits would hold its allocation until the
	// job's time limit.
	slurmRejoinTimeout = 10 * time.Minute
)

// AddLease adds --lease to a command.
func AddLease(cmd *cobra.Command) {
	cmd.Flags().Duration(leaseFlag, 0, fmt.Sprintf(
		"on a server: how long nodes keep their work during an outage, from 5s to 1h (default: $%s, "+
			"or else the current lease; %v for a new cluster)",
		lease.Variable, lease.Default))
}

// Lease returns the value of --lease, or 0 if the flag was not given.
func Lease(cmd *cobra.Command, isServer bool) (time.Duration, error) {
	flag := cmd.Flag(leaseFlag)
	if !flag.Changed {
		return 0, nil
	}
	if !isServer {
		return 0, errors.New("--lease is for servers of a cluster: a member learns the lease when it joins")
	}
	d, err := lease.Parse(flag.Value.String())
	if err != nil {
		return 0, fmt.Errorf("--lease: %w", err)
	}
	return d, nil
}

// AddRejoinTimeout adds --rejoin-timeout to a command.
func AddRejoinTimeout(cmd *cobra.Command) {
	cmd.Flags().Duration(rejoinFlag, 0,
		"how long a member that has lost its lease tries to join again; with 0 it exits (default: no limit, "+
			"or 10m in a Slurm job)")
}

// RejoinTimeout returns the value of --rejoin-timeout, or its default.
func RejoinTimeout(cmd *cobra.Command) (time.Duration, error) {
	switch d, _ := cmd.Flags().GetDuration(rejoinFlag); { // A command without the flag gets the default.
	case d < 0:
		return 0, fmt.Errorf("--rejoin-timeout %v is negative", d)
	case cmd.Flags().Changed(rejoinFlag):
		return d, nil
	case registry.SlurmJob() != "":
		return slurmRejoinTimeout, nil
	default:
		return cluster.Forever, nil
	}
}
