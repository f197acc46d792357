package checkpointfiles

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"maps"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/topic"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/system/recorder"
)

// isAmong reports whether a node is one of the places of a file.
func isAmong(n *mobulav1.NodeRecord, places [][]byte) bool {
	return slices.ContainsFunc(places, func(place []byte) bool { return bytes.Equal(place, n.GetRef().GetNodeId()) })
}

// copiesNeeded returns how many of the other servers that are not dead must have a file of this node.
//
// The control plane commits nothing unless a majority of its servers runs. If the table of nodes has fewer, then the
// count includes a server that does not vote yet, or a server is about to register. The Repairer sends the file to it.
func copiesNeeded(cfg *kernel.Config, others int) int {
	self, servers := 0, 0
	if cfg.IsServer() {
		self = 1
	}
	if cfg.CountServers != nil {
		servers = cfg.CountServers()
	}
	live := others + self
	return max(1, min(live, cmp.Or(servers, live)/2+1)) - self
}

// LiveNodes follows the other nodes that can keep copies. These are the servers. Only where the servers are not nodes
// does it follow all nodes, and only once a state needs a copy.
type LiveNodes struct {
	watch      *kernel.Watch
	self       id.Node
	epochs     map[id.Node]uint64               // of the nodes that are alive and are not drained
	servers    map[id.Node]*mobulav1.NodeRecord // those that are not dead. A drained server keeps its disk
	hasServers bool                             // the servers of this cluster are nodes
}

// OnRecords notes changed records. A nil record is deleted. If complete is set, there are no other records. It reports
// whether the live nodes have changed, and whether one has joined.
func (ln *LiveNodes) OnRecords(records map[id.Node]*mobulav1.NodeRecord, complete bool) (changed, joined bool) {
	if complete {
		for _, node := range slices.AppendSeq(slices.Collect(maps.Keys(ln.epochs)), maps.Keys(ln.servers)) {
			changed = records[node] == nil && ln.onRecord(node, nil) || changed
		}
	}
	for node, r := range records {
		if ln.onRecord(node, r) {
			changed, joined = true, joined || r.GetStatus() == mobulav1.NodeStatus_NODE_STATUS_ALIVE
		}
	}
	return changed, joined
}

// onRecord notes the record of a node, which is nil after its deletion. It reports whether the live nodes have changed.
func (ln *LiveNodes) onRecord(node id.Node, r *mobulav1.NodeRecord) (changed bool) {
	before, serverBefore := ln.epochs[node], ln.servers[node].GetRef().GetEpoch()
	if delete(ln.epochs, node); node != ln.self && r.GetStatus() == mobulav1.NodeStatus_NODE_STATUS_ALIVE {
		ln.epochs[node] = r.GetRef().GetEpoch()
	}
	if delete(ln.servers, node); node != ln.self && topic.IsServer(r) {
		if ln.hasServers = true; r.GetStatus() != mobulav1.NodeStatus_NODE_STATUS_DEAD {
			ln.servers[node] = r
		}
	}
	return ln.epochs[node] != before || ln.servers[node].GetRef().GetEpoch() != serverBefore
}

// NeedsCopy reports whether a state must be committed again, because no other live node has it although there is such a
// node. That is never so if the servers are nodes, because the Repairer then restores the copies.
func (ln *LiveNodes) NeedsCopy(state *mobulav1.CheckpointState) bool {
	return !ln.hasServers && ln.watch.Holds(topic.Servers) && ln.watch.Need(topic.AllNodes) &&
		ln.lackCopy(state.GetPlaces())
}

// otherServers returns the other servers that are not dead, in the order of their ids.
func (ln *LiveNodes) otherServers() (servers []*mobulav1.NodeRecord) {
	for _, node := range kernel.SortedIDs(ln.servers) {
		servers = append(servers, ln.servers[node])
	}
	return servers
}

// lackCopy reports whether there are other live nodes, and none of them is among the places of a file.
func (ln *LiveNodes) lackCopy(places [][]byte) bool {
	return len(ln.epochs) > 0 && !slices.ContainsFunc(places, func(place []byte) bool {
		node, err := id.FromBytes[id.Node](place)
		return err == nil && ln.epochs[node] != 0
	})
}

// otherNodes has the records of the other nodes that are not dead.
type otherNodes struct {
	all        []*mobulav1.NodeRecord
	hasServers bool // the servers of this cluster are nodes, although they may all be starting again
}

// serversAnd returns the servers, and the nodes that are among some places.
func (o otherNodes) serversAnd(places [][]byte) []*mobulav1.NodeRecord {
	return slices.DeleteFunc(slices.Clone(o.all), func(n *mobulav1.NodeRecord) bool {
		return !topic.IsServer(n) && !isAmong(n, places)
	})
}

// lackCopy reports whether some nodes are not drained, and none of those is among the places of a file.
func (o otherNodes) lackCopy(places [][]byte) bool {
	staying := slices.DeleteFunc(slices.Clone(o.all), func(n *mobulav1.NodeRecord) bool {
		return n.GetStatus() != mobulav1.NodeStatus_NODE_STATUS_ALIVE
	})
	return len(staying) > 0 &&
		!slices.ContainsFunc(staying, func(n *mobulav1.NodeRecord) bool { return isAmong(n, places) })
}

// nodeLister reads the other nodes from the control plane. Unlike LiveNodes, it never lags behind. It runs without the
// lock.
type nodeLister struct {
	*kernel.Shared
	recorder *recorder.Recorder
}

// list returns the other nodes. Their order differs between seeds, and is the same for each call with one seed.
func (nl *nodeLister) list(ctx context.Context, seed []byte) (o otherNodes, err error) {
	if o.hasServers = nl.Config.IsServer(); nl.Config.Network == nil {
		return o, nil
	}
	err = nl.recorder.List(ctx, &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_NODES}, nil,
		func(records []*mobulav1.Record) {
			for _, r := range records {
				n := r.GetNode()
				o.hasServers = o.hasServers || topic.IsServer(n)
				if n.GetStatus() != mobulav1.NodeStatus_NODE_STATUS_DEAD &&
					!bytes.Equal(n.GetRef().GetNodeId(), nl.ID[:]) {
					o.all = append(o.all, n)
				}
			}
		})
	rank := func(n *mobulav1.NodeRecord) []byte {
		sum := sha256.Sum256(slices.Concat(seed, n.GetRef().GetNodeId()))
		return sum[:]
	}
	slices.SortFunc(o.all, func(a, b *mobulav1.NodeRecord) int { return bytes.Compare(rank(a), rank(b)) })
	return o, err
}
