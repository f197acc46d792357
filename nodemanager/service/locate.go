package service

import (
	"fmt"
	"maps"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/labels"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

// noLabel says that no node meets a condition.
func noLabel(label, expression string) string {
	return fmt.Sprintf("no node has a label %s that is %s", label, expression)
}

// locate sets where a template's tasks run; the error says why they never can. For a label they wait: a node that has it may join.
func (n *Node) locate(t *template, j *job, spec *scheduler.Spec) *mobulav1.ErrorValue {
	o := t.options
	t.undecided = false
	if label, expression := labels.Unmet(n.labels, o.GetLabelSelector()); label != "" && !labels.MeetsAny(n.labels, o.GetFallbackStrategy()) {
		spec.Unmet = noLabel(label, expression)
	}
	switch k := o.GetSchedulingStrategy().GetKind().(type) {
	case *mobulav1.SchedulingStrategy_NodeAffinity_:
		wanted, err := id.FromBytes[id.Node](k.NodeAffinity.GetNodeId())
		if err != nil {
			return badRequest(err.Error())
		}
		return n.locateAt(t, spec, wanted, k.NodeAffinity.GetSoft())
	case *mobulav1.SchedulingStrategy_Spread:
		t.spread = k.Spread && n.cfg.Network != nil && !t.stays
		if t.spread && !t.job.spreading.ready {
			t.undecided, spec.Unmet = true, "the job is being connected to other nodes"
			n.gather(t.job)
		}
	case *mobulav1.SchedulingStrategy_NodeLabels_:
		if label, expression := labels.Unmet(n.labels, k.NodeLabels.GetHard()); label != "" {
			spec.Unmet = noLabel(label, expression)
		}
	case *mobulav1.SchedulingStrategy_PlacementGroup_:
		return n.locateInGroup(t, j, spec, k.PlacementGroup)
	}
	return nil
}

// locateAt sets that a template's tasks run at one node; with soft at others too when that one does not live.
func (n *Node) locateAt(t *template, spec *scheduler.Spec, wanted id.Node, soft bool) *mobulav1.ErrorValue {
	switch {
	case wanted == n.id:
		t.stays = !soft || t.stays
	case t.noNode != nil:
		return t.noNode
	case n.cfg.Network != nil && !t.stays && !t.anywhere:
		t.targets, spec.Unmet = []id.Node{wanted}, fmt.Sprintf("it is to run at node %v", wanted)
	case !soft:
		return (&noNodeError{node: wanted}).refusal(t)
	}
	return nil
}

func (n *Node) locateInGroup(t *template, j *job, spec *scheduler.Spec, g *mobulav1.SchedulingStrategy_PlacementGroup) *mobulav1.ErrorValue {
	if len(g.GetPlacementGroupId()) != 16 {
		return badRequest("the id of a placement group has 16 bytes")
	}
	p := n.placements[[16]byte(g.GetPlacementGroupId())]
	if t.noNode != nil {
		return t.noNode
	}
	if maker, ok := t.groupMaker(p, g); ok {
		t.targets, spec.Unmet = []id.Node{maker}, "what it needs of its placement group is at another node"
		return nil
	}
	if p == nil && t.guest { // it has ended with its job
		p = &placement{id: [16]byte(g.GetPlacementGroupId()), job: j, removed: true}
	}
	if p == nil || !p.visible(j) {
		return badRequest(fmt.Sprintf("%s: there is no placement group %x", t.name, g.GetPlacementGroupId()))
	}
	t.group = p
	if p.removed {
		e := n.placementGone(p)
		e.Execution = mobulav1.Execution_EXECUTION_NOT_EXECUTED
		return e
	}
	bundle := int(g.GetBundleIndex())
	if bundle < -1 || bundle >= len(p.info.GetBundles()) {
		return badRequest(fmt.Sprintf("%s: the placement group %x has %d bundles, and no bundle %d", t.name, p.id, len(p.info.GetBundles()), bundle))
	}
	if p.span != nil {
		n.locateInSpan(t, spec, p, bundle)
		return nil
	}
	spec.Pool, spec.Bundle = p.pool, bundle
	return nil
}

// groupMaker returns the node that is to say where a template's tasks run in a group, if that is another one. p is what is here of the group, or nil.
func (t *template) groupMaker(p *placement, g *mobulav1.SchedulingStrategy_PlacementGroup) (id.Node, bool) {
	lies := p != nil && p.lies(int(g.GetBundleIndex()))
	if maker, known := t.job.groups[string(g.GetPlacementGroupId())]; known {
		return maker, p == nil || lies || p.partial && !t.guest
	}
	if home := t.job.home; home != nil {
		return home.node, lies || p == nil && !t.guest
	}
	return id.Node{}, false
}

// lies reports whether a bundle is empty here because it lies at another node, which only the node that made the group knows.
func (p *placement) lies(bundle int) bool {
	return p.partial && bundle >= 0 && bundle < len(p.info.GetBundles()) && len(p.info.GetBundles()[bundle].GetResources()) == 0
}

// nodeLabels returns the labels that a node has been given, and those that every node has.
func nodeLabels(cfg Config) map[string]string {
	all := map[string]string{"ray.io/node-id": cfg.NodeID.String(), "mobula.dev/node-id": cfg.NodeID.String()}
	maps.Copy(all, cfg.Labels)
	return all
}
