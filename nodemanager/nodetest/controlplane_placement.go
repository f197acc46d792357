package nodetest

import (
	"context"
	"slices"

	"google.golang.org/grpc"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

// FindRoom implements mobulav1.ControlPlaneServiceClient. Every other node has room for one task, unless the task needs
// the resource "nowhere".
func (c *Control) FindRoom(
	_ context.Context, r *mobulav1.FindRoomRequest, _ ...grpc.CallOption,
) (*mobulav1.FindRoomResponse, error) {
	resp := new(mobulav1.FindRoomResponse)
	if slices.ContainsFunc(r.GetDemand(), func(q *mobulav1.Quantity) bool { return q.GetName() == "nowhere" }) {
		return resp, nil
	}
	c.Mu.Lock()
	others := c.Others
	c.Mu.Unlock()
	for _, q := range r.GetDemand() {
		if node, ok := c.Alone[q.GetName()]; ok {
			others = []id.Node{node}
		}
	}
	for _, node := range others[:min(len(others), int(r.GetNodes()))] {
		resp.Rooms = append(resp.Rooms, &mobulav1.Room{Ref: &mobulav1.NodeRef{NodeId: node[:], Epoch: 1}, Tasks: 1})
	}
	return resp, nil
}

// PlaceBundles implements mobulav1.ControlPlaneServiceClient. It places bundles in round-robin order, starting with the
// caller's node.
func (c *Control) PlaceBundles(
	_ context.Context, r *mobulav1.PlaceBundlesRequest, _ ...grpc.CallOption,
) (*mobulav1.PlaceBundlesResponse, error) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	nodes := append([]id.Node{id.Node(r.GetFrom().GetNodeId())}, c.Others...)
	resp := new(mobulav1.PlaceBundlesResponse)
	for i := range r.GetBundles() {
		resp.Rooms = append(resp.Rooms,
			&mobulav1.Room{Ref: &mobulav1.NodeRef{NodeId: nodes[i%len(nodes)][:], Epoch: 1}})
	}
	return resp, nil
}
