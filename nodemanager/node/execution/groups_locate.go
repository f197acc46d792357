package execution

import (
	"fmt"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// locate sets where the tasks of a template run in their placement group. It returns an error if they cannot run.
func (gt *GroupTable) locate(
	t *kernel.Template, spec *scheduler.Spec, g *mobulav1.SchedulingStrategy_PlacementGroup,
) *mobulav1.ErrorValue {
	group, bundle := g.GetPlacementGroupId(), int(g.GetBundleIndex())
	if len(group) != 16 {
		return kernel.BadRequest("the id of a placement group has 16 bytes")
	}
	p, searching := gt.byID[[16]byte(group)], false
	if p == nil {
		p, searching = gt.Cluster.Placement.FindGroup(t, [16]byte(group))
	}
	switch t.Group = p; {
	case searching:
		t.Routing.Postpone(spec, "the node looks for its placement group")
	case p == nil:
		e := kernel.BadRequest(fmt.Sprintf("%s: there is no placement group %x", t.Name, group))
		e.Hint = groupRemovedHint
		return e
	case p.Removed:
		e := groupRemovedError(p)
		e.Execution = mobulav1.Execution_EXECUTION_NOT_EXECUTED
		return e
	case bundle < -1 || bundle >= len(p.Info.GetBundles()):
		return kernel.BadRequest(fmt.Sprintf("%s: the placement group %x has %d bundles, so there is no bundle %d",
			t.Name, p.ID, len(p.Info.GetBundles()), bundle))
	case p.Plan != nil || p.ManagedElsewhere:
		return gt.Cluster.Placement.RouteInGroup(t, spec, p, bundle)
	case !Selects(t, gt.Labels):
		return SelectsNoBundle(t)
	default:
		spec.Pool, spec.Bundle = p.Pool, bundle
	}
	return nil
}

// SetNodes sets the node of each bundle in which work may run, and reports whether that is a change. Other bundles have
// the zero node.
func (*GroupTable) SetNodes(p *kernel.Group, nodes []id.Node) (changed bool) {
	if DescribeNodes(p.Info, nodes); slices.Equal(p.Nodes, nodes) {
		return false
	}
	p.Nodes = nodes
	return true
}

// DescribeNodes sets the state of a group that is not removed. A pending group lists no nodes.
func DescribeNodes(info *mobulav1.PlacementGroupInfo, nodes []id.Node) {
	info.State, info.BundleNodes = mobulav1.PlacementGroupInfo_STATE_PENDING, nil
	if !slices.Contains(nodes, id.Node{}) {
		info.State, info.BundleNodes, info.Reason = mobulav1.PlacementGroupInfo_STATE_CREATED, NodeBytes(nodes), ""
	}
}

// NodeBytes returns copies of the ids of nodes.
func NodeBytes(nodes []id.Node) (ids [][]byte) {
	for _, node := range nodes {
		ids = append(ids, node[:])
	}
	return ids
}
