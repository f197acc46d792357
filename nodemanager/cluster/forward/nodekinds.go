package forward

import (
	"bytes"
	"maps"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/accelerator"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
)

// NodeKinds says which live nodes have accelerators.
type NodeKinds struct {
	plain       map[id.Node]*mobulav1.NodeRecord
	accelerated map[id.Node]bool
	version     int // changes with each record
}

// OnRecord notes the record of a node. r is nil if the record was deleted.
func (k *NodeKinds) OnRecord(node id.Node, r *mobulav1.NodeRecord) {
	if k.plain == nil {
		k.plain, k.accelerated = make(map[id.Node]*mobulav1.NodeRecord), make(map[id.Node]bool)
	}
	k.version++
	delete(k.plain, node)
	delete(k.accelerated, node)
	switch {
	case r.GetStatus() != mobulav1.NodeStatus_NODE_STATUS_ALIVE:
	case slices.ContainsFunc(r.GetResources(), func(q *mobulav1.Quantity) bool {
		return q.GetUnits() > 0 && accelerator.Is(q.GetName())
	}):
		k.accelerated[node] = true
	default:
		k.plain[node] = r
	}
}

// IsFirst reports whether no live node has a smaller id than a node. That chooses one node for a task of the cluster.
func (k *NodeKinds) IsFirst(node id.Node) bool {
	others := slices.AppendSeq(slices.Collect(maps.Keys(k.plain)), maps.Keys(k.accelerated))
	return !slices.ContainsFunc(others, func(other id.Node) bool { return bytes.Compare(other[:], node[:]) < 0 })
}

// isAccelerated reports whether a node is alive and has accelerators.
func (k *NodeKinds) isAccelerated(node id.Node) bool { return k.accelerated[node] }

// isAlive reports whether a node is alive and does not drain.
func (k *NodeKinds) isAlive(node id.Node) bool { return k.plain[node] != nil || k.accelerated[node] }

// isMixed reports whether the cluster has nodes of both kinds.
func (k *NodeKinds) isMixed() bool { return len(k.plain) > 0 && len(k.accelerated) > 0 }

// plainRecords returns the records of the live nodes without accelerators. The caller must not change the map.
func (k *NodeKinds) plainRecords() map[id.Node]*mobulav1.NodeRecord { return k.plain }

// currentVersion returns a number that changes whenever a record does.
func (k *NodeKinds) currentVersion() int { return k.version }

// hasResources reports whether a node would have room for a shape if it were idle.
func hasResources(r *mobulav1.NodeRecord, shape *resource.Shape, set *resource.Set) bool {
	for i := range shape.Len() {
		c, need := shape.At(i)
		if !slices.ContainsFunc(r.GetResources(), func(q *mobulav1.Quantity) bool {
			return q.GetName() == set.Name(c) && q.GetUnits() >= need
		}) {
			return false
		}
	}
	return true
}

// labelsOf returns the labels in the record of a node.
func labelsOf(r *mobulav1.NodeRecord) map[string]string {
	has := make(map[string]string, len(r.GetLabels()))
	for _, l := range r.GetLabels() {
		has[l.GetName()] = l.GetValue()
	}
	return has
}
