package cluster

import (
	"context"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/topic"
	"github.com/mobula-dev/mobula/nodemanager/cluster/recovery"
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
	c.followJoins(s.Job)
	c.Recovery.Checkpoints.ProvideRefs(s, state)
}

func (c checkpointPort) AwaitSpec(ctx context.Context, a *kernel.Actor) error {
	c.Loop.Locked(func() { c.followJoins(a.Job) })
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

// followJoins has this node told of the nodes that join, if they need the program of a job whose actor has a
// checkpoint (see CheckpointInputs.OnNodeJoined).
func (c checkpointPort) followJoins(j *kernel.Job) {
	if c.Config.Network != nil && c.Peers.Links.DescribeJob(j).GetSendsExecutable() {
		c.Peers.Nodes.Need(topic.AllNodes)
	}
}

// onNodes routes an update of the watch of nodes to the components that keep copies on other nodes, and to those that
// place tasks.
func (c *Components) onNodes(u recovery.NodeUpdate) {
	changed, joined := c.CheckpointFiles.Nodes.OnRecords(u.Records, u.Complete)
	for _, node := range kernel.SortedIDs(u.Records) {
		if u.Records[node].GetStatus() == mobulav1.NodeStatus_NODE_STATUS_ALIVE {
			c.Forwarding.Spillback.OnNodeAlive(node)
		}
	}
	if slices.Contains(u.Read, topic.PlainNodes) {
		c.Forwarding.Spillback.OnPlainNodesRead()
	}
	if len(u.Read) > 0 {
		c.Forwarding.GroupDirectory.OnNodesRead()
	} else if !changed {
		return
	}
	c.CheckpointFiles.Repairer.Wake()
	c.Checkpoints.Committer.OnNodesChanged()
	if joined {
		c.Recovery.Checkpoints.OnNodeJoined()
	}
}
