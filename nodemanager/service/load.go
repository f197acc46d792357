package service

import (
	"cmp"
	"context"
	"math"
	"slices"

	"google.golang.org/grpc/status"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

// Load returns what the node has free, by name, and how many tasks wait for resources or a worker: what a beat tells the control plane.
func (n *Node) Load() (free []*mobulav1.Quantity, queued uint32) {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.sched.Ledger()
	for i := range l.Columns() {
		if c := columnOf(i); l.Total(c) > 0 {
			free = append(free, &mobulav1.Quantity{Name: l.Name(c), Units: l.Free(c)})
		}
	}
	waiting := 0
	for _, c := range n.sched.Stats().Classes {
		waiting += c.Queued
	}
	return free, uint32(min(waiting, math.MaxUint32))
}

// loads asks the control plane what the nodes have said with their last beats. A node that is alone does not beat.
func (n *Node) loads(ctx context.Context) (map[id.Node]*mobulav1.NodeLoad, error) {
	if n.cfg.Network == nil {
		return nil, nil
	}
	got, err := n.cfg.ControlPlane.GetLoads(ctx, &mobulav1.GetLoadsRequest{})
	if err != nil {
		return nil, status.Errorf(status.Code(err), "control plane: %s", status.Convert(err).Message())
	}
	loads := make(map[id.Node]*mobulav1.NodeLoad, len(got.GetLoads()))
	for _, l := range got.GetLoads() {
		if node, err := id.FromBytes[id.Node](l.GetRef().GetNodeId()); err == nil {
			loads[node] = l
		}
	}
	return loads, nil
}

// otherNode describes another node by its record and its last beat. A new leader has heard none yet: nothing is known to be free then.
func otherNode(record *mobulav1.NodeRecord, last *mobulav1.NodeLoad) *mobulav1.NodeInfo {
	info := &mobulav1.NodeInfo{Record: record}
	if record.GetStatus() == mobulav1.NodeStatus_NODE_STATUS_DEAD {
		return info
	}
	if last.GetRef().GetEpoch() != record.GetRef().GetEpoch() {
		last = nil
	}
	info.Queued, info.HeardNs = last.GetQueued(), last.GetAgeNs()
	free := make(map[string]int64, len(last.GetFree()))
	for _, q := range last.GetFree() {
		free[q.GetName()] = q.GetUnits()
	}
	for _, q := range record.GetResources() {
		if q.GetUnits() > 0 {
			info.Resources = append(info.Resources, &mobulav1.ResourceUse{Name: q.GetName(), Total: q.GetUnits(), Free: free[q.GetName()]})
		}
	}
	slices.SortStableFunc(info.Resources, func(a, b *mobulav1.ResourceUse) int { return cmp.Compare(rank(a.GetName()), rank(b.GetName())) })
	return info
}

// rank has the resources that every node has come first, as in the rows of the node itself.
func rank(name string) int {
	if i := slices.Index([]string{"CPU", "memory", "GPU"}, name); i >= 0 {
		return i
	}
	return 3
}

// Reserved tells when the next beat should not wait: the node has been registered, or a placement group has got or given back what it reserves here. The control
// plane keeps room for groups until it hears of the node.
func (n *Node) Reserved() <-chan struct{} { return n.reserved }

func (n *Node) tellReserved() {
	select {
	case n.reserved <- struct{}{}:
	default: // it was not heard yet
	}
}
