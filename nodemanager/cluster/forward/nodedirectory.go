package forward

import (
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/accelerator"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/topic"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
)

// nodeTopicsMax is the number of topics above which a node follows all nodes instead of further single ones.
const nodeTopicsMax = 1024

// NodeDirectory has the records of the nodes that decide where tasks go. It asks for a record only when a decision
// needs it, and has it from then on (ADR 78).
type NodeDirectory struct {
	watch       *kernel.Watch
	accelerated bool // this node has accelerators

	records map[id.Node]*mobulav1.NodeRecord // of the nodes that are not dead
	plain   map[id.Node]*mobulav1.NodeRecord // of those that are alive and have no accelerators
	version int                              // changes with each update
	anyDied bool
}

// OnRecords notes changed records. A nil record is deleted. If complete is set, there are no other records.
func (nd *NodeDirectory) OnRecords(changed map[id.Node]*mobulav1.NodeRecord, complete, death bool) {
	if nd.version, nd.anyDied = nd.version+1, nd.anyDied || death; complete {
		clear(nd.records)
		clear(nd.plain)
	}
	for node, r := range changed {
		if nd.records[node] = r; r == nil || r.GetStatus() == mobulav1.NodeStatus_NODE_STATUS_DEAD {
			delete(nd.records, node)
		}
		if nd.plain[node] = r; !topic.IsPlain(r) {
			delete(nd.plain, node)
		}
	}
}

// IsFirstServer reports whether no live server has a smaller id than a node, which must be a server if any is alive.
// That chooses one node for a task of the cluster.
func (nd *NodeDirectory) IsFirstServer(node id.Node) bool {
	for _, other := range kernel.SortedIDs(nd.records) {
		if topic.IsServer(nd.records[other]) && nd.isAlive(other) {
			return other == node
		}
	}
	return true
}

// follow has the changes of a node's record delivered, and reports whether they are already.
func (nd *NodeDirectory) follow(node id.Node) (known bool) {
	one := topic.Record(topic.Nodes, node)
	if nd.watch.Holds(one) || nd.watch.Holds(topic.AllNodes) {
		return true
	}
	if nd.watch.Len() >= nodeTopicsMax {
		return nd.watch.Need(topic.AllNodes)
	}
	return nd.watch.Need(one)
}

// labels returns the labels of a node. If they are not known, they come with a later update. A dead node has none.
func (nd *NodeDirectory) labels(node id.Node) (has map[string]string, known bool) {
	known = nd.follow(node)
	return labelsOf(nd.records[node]), known
}

// isOverdue reports whether the records that are not known will not come soon, as while the servers have no majority.
func (nd *NodeDirectory) isOverdue() bool { return nd.watch.IsOverdue() }

// isAlive reports whether a node is known to be alive and not to drain. That is always known of a node that has started
// again.
func (nd *NodeDirectory) isAlive(node id.Node) bool {
	return nd.records[node].GetStatus() == mobulav1.NodeStatus_NODE_STATUS_ALIVE
}

// isAccelerated reports whether this node has accelerators.
func (nd *NodeDirectory) isAccelerated() bool { return nd.accelerated }

// mayPreferPlain reports whether this node has accelerators, and other nodes may have none.
func (nd *NodeDirectory) mayPreferPlain() bool {
	return nd.accelerated && (len(nd.plain) > 0 || !nd.watch.Holds(topic.PlainNodes))
}

// plainRecords returns the records of the live nodes without accelerators. If they are not known, they come with a
// later update. The caller must not change the map.
func (nd *NodeDirectory) plainRecords() (records map[id.Node]*mobulav1.NodeRecord, known bool) {
	return nd.plain, nd.watch.Need(topic.PlainNodes)
}

// currentVersion returns a number that changes whenever a record does.
func (nd *NodeDirectory) currentVersion() int { return nd.version }

// hasDied reports whether this node has heard of the death of any node.
func (nd *NodeDirectory) hasDied() bool { return nd.anyDied }

// hasAccelerators reports whether a node's resources include accelerators.
func hasAccelerators(l *resource.Ledger) bool {
	for i := range l.Columns() {
		if c := resource.Column(i); l.Total(c) > 0 && accelerator.Is(l.Name(c)) {
			return true
		}
	}
	return false
}

// needsAccelerator reports whether no plain node can have room for a shape.
func needsAccelerator(shape *resource.Shape, set *resource.Set) bool {
	for i := range shape.Len() {
		if c, need := shape.At(i); need > 0 && accelerator.Is(set.Name(c)) {
			return true
		}
	}
	return false
}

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
