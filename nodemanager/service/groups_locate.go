package service

import (
	"fmt"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/recorder"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

// locate sets where the tasks of a template run in their placement group. It returns an error if they cannot run.
func (pg *placementGroups) locate(
	t *template, spec *scheduler.Spec, g *mobulav1.SchedulingStrategy_PlacementGroup,
) *mobulav1.ErrorValue {
	group, bundle := g.GetPlacementGroupId(), int(g.GetBundleIndex())
	if len(group) != 16 {
		return badRequest("the id of a placement group has 16 bytes")
	}
	p, searching := pg.byID[[16]byte(group)], false
	if p == nil && keepsDetached(pg.shared) {
		p, searching = pg.directory.find(t, [16]byte(group))
	}
	switch t.group = p; {
	case searching:
		t.routing.postpone(spec, "the node looks for its placement group")
	case p == nil:
		e := badRequest(fmt.Sprintf("%s: there is no placement group %x", t.name, group))
		e.Hint = groupRemovedHint
		return e
	case p.removed:
		e := groupRemovedError(p)
		e.Execution = mobulav1.Execution_EXECUTION_NOT_EXECUTED
		return e
	case bundle < -1 || bundle >= len(p.info.GetBundles()):
		return badRequest(fmt.Sprintf("%s: the placement group %x has %d bundles, so there is no bundle %d", t.name,
			p.id, len(p.info.GetBundles()), bundle))
	case p.plan != nil || p.managedElsewhere:
		return pg.directory.route(t, spec, p, bundle)
	case !t.selects(pg.labels):
		return t.selectsNoBundle()
	default:
		spec.Pool, spec.Bundle = p.pool, bundle
	}
	return nil
}

// setNodes sets the node of each bundle in which work may run, and routes the group's work to these nodes. Other
// bundles have the zero node.
func (pg *placementGroups) setNodes(p *placementGroup, nodes []id.Node) {
	if describeNodes(p.info, nodes); !slices.Equal(p.nodes, nodes) {
		p.nodes = nodes
		pg.reroute(p)
	}
}

// describeNodes sets the state of a group that is not removed. A pending group lists no nodes.
func describeNodes(info *mobulav1.PlacementGroupInfo, nodes []id.Node) {
	info.State, info.BundleNodes = mobulav1.PlacementGroupInfo_STATE_PENDING, nil
	if !slices.Contains(nodes, id.Node{}) {
		info.State, info.BundleNodes, info.Reason = mobulav1.PlacementGroupInfo_STATE_CREATED, nodeBytes(nodes), ""
	}
}

// reroute decides again where the work of a group runs.
func (pg *placementGroups) reroute(p *placementGroup) {
	for _, j := range pg.jobs.all() {
		for _, t := range j.sortedTemplates() {
			if t.group == p {
				pg.spillback.reroute(t)
			}
		}
	}
}

// nodeOf returns the node on which work may run in a bundle, or zero.
func (p *placementGroup) nodeOf(bundle int) id.Node {
	if p.nodes == nil {
		return id.Node{}
	}
	return p.nodes[bundle]
}

// isOnlyAt reports whether this node, which is self, manages a group and no other node has its bundles.
func (p *placementGroup) isOnlyAt(self id.Node) bool {
	return !p.managedElsewhere &&
		!slices.ContainsFunc(p.nodes, func(node id.Node) bool { return node != self && node != id.Node{} })
}

// groupID returns the id of the placement group in which a template's tasks run, or nil.
func (t *template) groupID() []byte {
	return t.options.GetSchedulingStrategy().GetPlacementGroup().GetPlacementGroupId()
}

// keepGroup records that an actor's placement group outlives the driver, if the actor does.
func (a *actor) keepGroup(sh *shared, r *recorder.Recorder) {
	if group := a.tmpl.groupID(); len(group) == 16 && a.OutlivesDriver() && sh.cfg.Network != nil {
		r.Record(&mobulav1.Command{Kind: &mobulav1.Command_KeepGroup{KeepGroup: group}}, nil)
	}
}
