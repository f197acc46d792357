package service

import (
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/resource"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

// Any job that has the id of a group may submit work to it, on any node. Only the group's owner knows where all bundles are, so another node
// forwards to the owner the work that it does not run in its own bundles. The owner may choose the node from which the work came. It forwards a
// task back to that node. A node cannot run its own actor for a peer, so the owner accepts such an actor only if another node has room for it.

// locate sets where the tasks of a template run in their placement group. It returns an error if they cannot run.
func (pg *placementGroups) locate(t *template, j *job, spec *scheduler.Spec, g *mobulav1.SchedulingStrategy_PlacementGroup) *mobulav1.ErrorValue {
	group := g.GetPlacementGroupId()
	if len(group) != 16 {
		return badRequest("the id of a placement group has 16 bytes")
	}
	p := pg.byID[[16]byte(group)]
	if t.routing.noNode != nil {
		return t.routing.noNode
	}
	owner, detached := pg.detached.ownerOf([16]byte(group))
	switch t.routing.followsGroup = detached; {
	case !detached && p != nil && p.partial && p.job != j:
		j.setGroupOwner(group, p.from.node)
	case !detached || p != nil && (!p.partial || t.routing.fromPeer):
	case owner == pg.id:
		t.routing.postpone(spec, "its placement group is changing its owner")
		return nil
	default:
		j.setGroupOwner(group, owner)
	}
	if owner, ok := pg.decidingPeer(t, p, g, spec.Shape); ok {
		t.routing.targetOnly(owner)
		spec.UnmetConstraint = "its placement group bundle is on another node"
		return nil
	}
	if pg.cfg.Network != nil && t.mustSearch(p, group) {
		t.routing.postpone(spec, "the node looks for its placement group")
		pg.searchOwnerFor(t, group)
		return nil
	}
	if p == nil && t.routing.fromPeer { // The group was removed when its job ended.
		p = &placementGroup{id: [16]byte(group), job: j, removed: true}
	}
	if p == nil {
		e := badRequest(fmt.Sprintf("%s: there is no placement group %x", t.name, group))
		e.Hint = groupRemovedHint
		return e
	}
	return pg.locateIn(t, spec, p, int(g.GetBundleIndex()))
}

// mustSearch reports whether all nodes must be asked for the owner of a template's group. p is this node's record of the group, or nil.
func (t *template) mustSearch(p *placementGroup, group []byte) bool {
	_, known := t.job.groups[string(group)]
	return !known && !t.routing.groupSearched && (p == nil || p.partial && !t.routing.fromPeer && t.job.linkToDriver() == nil)
}

// locateIn is locate for a group that this node owns, or for this node's bundles of a peer's group.
func (pg *placementGroups) locateIn(t *template, spec *scheduler.Spec, p *placementGroup, bundle int) *mobulav1.ErrorValue {
	t.group = p
	switch {
	case p.removed:
		e := groupRemovedError(p)
		e.Execution = mobulav1.Execution_EXECUTION_NOT_EXECUTED
		return e
	case bundle < -1 || bundle >= len(p.info.GetBundles()):
		return badRequest(fmt.Sprintf("%s: the placement group %x has %d bundles, so there is no bundle %d", t.name, p.id, len(p.info.GetBundles()), bundle))
	case p.multiNode != nil:
		pg.locateInMultiNode(t, spec, p, bundle)
		if e := pg.checkFit(t, spec.Shape, p, bundle); e != nil {
			return e
		}
		if t.routing.undecided && p.multiNode.Complete() {
			return t.selectsNoBundle()
		}
		return nil
	case !t.selects(pg.labels):
		return t.selectsNoBundle()
	case p.partial && bundle == -1 && !t.routing.fromPeer && p.hasRemoteBundles(): // The owner places what this node has no room for.
		owner, detached := pg.detached.ownerOf(p.id)
		if !detached {
			owner = p.from.node
		}
		t.routing.targetOnly(owner)
	}
	spec.Pool, spec.Bundle = p.pool, bundle
	return nil
}

// decidingPeer returns the peer that must decide where a template's tasks run in their placement group. It returns false if this node decides.
// p is this node's record of the group, or nil.
func (pg *placementGroups) decidingPeer(t *template, p *placementGroup, g *mobulav1.SchedulingStrategy_PlacementGroup, shape *resource.Shape) (id.Node, bool) {
	bundle := int(g.GetBundleIndex())
	ownWork := p != nil && p.partial && !t.routing.fromPeer
	elsewhere := p != nil && p.isRemoteBundle(bundle) || ownWork && bundle == -1 && (!fitsBundle(p.pool, bundle, shape) || !t.selects(pg.labels))
	if owner, known := t.job.groups[string(g.GetPlacementGroupId())]; known {
		staysHere := ownWork && t.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR && (bundle >= 0 || t.routing.usesOwnBundles) && p.lane != nil && !p.removed
		return owner, p == nil || elsewhere || ownWork && !staysHere
	}
	if ownWork && elsewhere && (bundle == -1 || !p.detached) {
		return p.from.node, true
	}
	// If the driver's node is not the owner, work that goes through it could reach a node twice. So the work waits for a search.
	needsOwner := p == nil && !t.routing.groupSearched
	if driverLink := t.job.linkToDriver(); driverLink != nil && !needsOwner {
		return driverLink.node, elsewhere || p == nil && !t.routing.fromPeer
	}
	return id.Node{}, false
}

// isRemoteBundle reports whether a bundle is on another node. Only the group's owner knows on which.
func (p *placementGroup) isRemoteBundle(bundle int) bool {
	return p.partial && bundle >= 0 && bundle < len(p.info.GetBundles()) && len(p.info.GetBundles()[bundle].GetResources()) == 0
}

// hasRemoteBundles reports whether isRemoteBundle holds for any bundle.
func (p *placementGroup) hasRemoteBundles() bool {
	for i := range p.info.GetBundles() {
		if p.isRemoteBundle(i) {
			return true
		}
	}
	return false
}

// createsActorsInGroup reports whether a template is that of an actor in a placement group.
func (t *template) createsActorsInGroup() bool {
	return t.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR && t.options.GetSchedulingStrategy().GetPlacementGroup() != nil
}

// createsActorOf reports whether a task creates an actor that the peer of a link has forwarded to this node.
func (t *task) createsActorOf(l *link) bool {
	return t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR && t.from.link != nil && t.from.link.node == l.node
}
