// Package lease has the settings of a lease on which nodes and servers must agree. A lease is the time for which a node
// keeps running its work while no server answers its heartbeats. ADR 34 has the protocol.
package lease

import (
	"fmt"
	"time"
)

const (
	// Default outlasts an outage of 20 seconds. The rest covers the age of the last heartbeat, and the time to connect
	// again.
	Default = 30 * time.Second // limits.md: lease
	// Shortest is the shortest lease. It is also the fixed lease of the versions that do not know Label.
	Shortest = 5 * time.Second // limits.md: leaseMin
	// Longest is the longest lease.
	Longest = time.Hour // limits.md: leaseMax
	// Margin is how much longer than its lease the servers wait before they declare a node dead.
	Margin = time.Second

	// Label is the node label that has the lease of a node's epoch.
	Label = "mobula.dev/lease"
	// Variable is the environment variable that sets the lease of a server without --lease.
	Variable = "MOBULA_LEASE"
)

// Parse reads a duration from Shortest to Longest.
func Parse(text string) (time.Duration, error) {
	d, err := time.ParseDuration(text)
	if err != nil || d < Shortest || d > Longest {
		return 0, fmt.Errorf("%q is not a duration from 5s to 1h", text)
	}
	return d, nil
}
