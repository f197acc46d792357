package cluster

import (
	"context"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// checkpointPort implements kernel.CheckpointPort. It only passes each call to the component that it concerns.
type checkpointPort struct{ *Components }

func (c checkpointPort) CheckCallers(
	ctx context.Context, node id.Node, m *mobulav1.CheckCallers,
) []*mobulav1.CallerStatus {
	l, err := c.Peers.Links.LinkForCalls(ctx, c.Peers.Links.NodeLinks(), node, nil)
	if err != nil {
		return nil
	}
	r, err := c.Peers.Links.Ask(ctx, l,
		kernel.PeerQuery(&mobulav1.PeerRequest{Kind: &mobulav1.PeerRequest_CheckCallers{CheckCallers: m}}))
	if err != nil {
		return nil
	}
	return r.GetPeer().GetCallers()
}

func (c checkpointPort) DescribeRefs(state *mobulav1.CheckpointState, refs []*ownership.Object) {
	c.Recovery.Checkpoints.DescribeRefs(state, refs)
}

func (c checkpointPort) ProvideRefs(s *kernel.Session, state *mobulav1.CheckpointState) {
	c.Recovery.Checkpoints.ProvideRefs(s, state)
}

func (c checkpointPort) AwaitSpec(ctx context.Context, a *kernel.Actor) error {
	if err := c.Recovery.Checkpoints.AwaitSpec(ctx, a); err != nil {
		return err
	}
	return c.Recovery.RestorableFiles.AwaitProgram(ctx, a)
}

func (c checkpointPort) Copy(ctx context.Context, aid id.Actor, oid id.Object, state *mobulav1.CheckpointState) error {
	return c.CheckpointFiles.Copier.Copy(ctx, aid, oid, state)
}

func (c checkpointPort) Load(ctx context.Context, aid id.Actor, oid id.Object, state *mobulav1.CheckpointState) error {
	return c.CheckpointFiles.Copier.Load(ctx, aid, oid, state)
}

func (c checkpointPort) NeedsCopy(state *mobulav1.CheckpointState) bool {
	return c.CheckpointFiles.Nodes.NeedsCopy(state)
}

func (c checkpointPort) LastCopies() int { return c.CheckpointFiles.Sweeper.LastCopies() }

// onNodeRecord routes a change of the table of nodes to the components that keep copies on other nodes, and to
// spillback.
func (c *Components) onNodeRecord(node id.Node, r *mobulav1.NodeRecord) {
	if r.GetStatus() == mobulav1.NodeStatus_NODE_STATUS_ALIVE {
		c.Forwarding.Spillback.OnNodeAlive(node)
	}
	if !c.CheckpointFiles.Nodes.OnRecord(node, r) {
		return
	}
	c.CheckpointFiles.Repairer.Wake()
	if c.Checkpoints.Committer.OnNodesChanged(); r.GetStatus() == mobulav1.NodeStatus_NODE_STATUS_ALIVE {
		c.Recovery.Checkpoints.OnNodeJoined()
	}
}
