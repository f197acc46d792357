package members

import (
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/lease"
)

// recordedLease returns the lease in a node's record, or 0 if the node is of a version that records none.
func recordedLease(record *mobulav1.NodeRecord) time.Duration {
	for _, l := range record.GetLabels() {
		if l.GetName() == lease.Label {
			d, _ := lease.Parse(l.GetValue()) // A node records only a valid lease.
			return d
		}
	}
	return 0
}

// timeoutOf returns how long a node may send no heartbeat. The record is replicated, so every leader waits equally
// long.
func (m *Members) timeoutOf(record *mobulav1.NodeRecord) time.Duration {
	if d := recordedLease(record); d > 0 && m.lease > 0 {
		return d + lease.Margin
	}
	return m.lease
}
