// Package deaths summarizes which epochs of nodes are dead. Heartbeats carry the summary, so that the leader of the
// control plane can tell when all nodes have handled the same deaths.
package deaths

import (
	"encoding/binary"
	"hash/fnv"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// Digest stands for a set of deaths. The digest of a table of nodes is the exclusive or of the digests of its records.
type Digest uint64

// Through returns the latest epoch of a node that is dead according to its record, or 0. If an epoch is alive, all
// earlier epochs are dead.
func Through(r *mobulav1.NodeRecord) uint64 {
	if r.GetStatus() == mobulav1.NodeStatus_NODE_STATUS_DEAD {
		return r.GetRef().GetEpoch()
	}
	return max(r.GetRef().GetEpoch(), 1) - 1
}

// Of returns the digest of one record, which may be nil. It does not change when a node joins, drains, or starts again
// after its death.
func Of(r *mobulav1.NodeRecord) Digest {
	through := Through(r)
	if through == 0 {
		return 0
	}
	h := fnv.New64a()
	_, _ = h.Write(binary.BigEndian.AppendUint64(nil, through)) // Write never fails.
	_, _ = h.Write(r.GetRef().GetNodeId())
	x := h.Sum64() // The hashes of similar ids differ in few bits, and could cancel each other without this mixing.
	x = (x ^ x>>32) * 0x9e3779b97f4a7c15
	return Digest(x ^ x>>29)
}
