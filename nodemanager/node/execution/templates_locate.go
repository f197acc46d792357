package execution

import (
	"fmt"
	"maps"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/labels"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// noLabel says that no node matches a label condition.
func noLabel(label, expression string) string {
	return fmt.Sprintf("no node has a label %s that is %s", label, expression)
}

// locate decides on which nodes a template's tasks run. It returns an error if they can never run. Tasks that ask for a
// missing label wait, because a node with that label may join.
func (tp *TemplateTable) locate(t *kernel.Template, spec *scheduler.Spec) *mobulav1.ErrorValue {
	o := t.Options
	t.Routing.BeginDecision()
	if ids := WantedNodeIDs(t); ids != nil && tp.Config.Network == nil &&
		!slices.Contains(ids, tp.Labels[kernel.RayNodeIDLabel]) &&
		!slices.Contains(ids, tp.Labels[kernel.NodeIDLabel]) {
		return UnknownNodes(t, ids)
	}
	if label, expression := labels.Unmet(tp.Labels, o.GetLabelSelector()); label != "" &&
		!labels.MeetsAny(tp.Labels, o.GetFallbackStrategy()) {
		spec.UnmetConstraint = noLabel(label, expression)
	}
	switch k := o.GetSchedulingStrategy().GetKind().(type) {
	case *mobulav1.SchedulingStrategy_NodeAffinity_:
		wanted, err := id.FromBytes[id.Node](k.NodeAffinity.GetNodeId())
		if err != nil {
			return kernel.BadRequest(err.Error())
		}
		return tp.locateAt(t, spec, wanted, k.NodeAffinity.GetSoft())
	case *mobulav1.SchedulingStrategy_Spread:
		t.Routing.Spread = k.Spread && tp.Config.Network != nil && !t.Routing.LocalOnly
		if t.Routing.Spread && tp.Cluster.Placement.AwaitsSpread(t.Job) {
			t.Routing.Postpone(spec, "the job is being connected to other nodes")
		}
	case *mobulav1.SchedulingStrategy_NodeLabels_:
		if label, expression := labels.Unmet(tp.Labels, k.NodeLabels.GetHard()); label != "" {
			spec.UnmetConstraint = noLabel(label, expression)
		}
	case *mobulav1.SchedulingStrategy_PlacementGroup_:
		return tp.groups.locate(t, spec, k.PlacementGroup)
	}
	return nil
}

// locateAt handles node affinity. If soft is set, the tasks may run on any node while the wanted node is gone.
func (tp *TemplateTable) locateAt(
	t *kernel.Template, spec *scheduler.Spec, wanted id.Node, soft bool,
) *mobulav1.ErrorValue {
	switch {
	case wanted == tp.ID:
		t.Routing.LocalOnly = !soft || t.Routing.LocalOnly
	case tp.Config.Network != nil && !t.Routing.LocalOnly && !t.Routing.Anywhere:
		t.AddTarget(wanted)
		spec.UnmetConstraint = fmt.Sprintf("it must run on node %v", wanted)
	case !soft:
		return (&kernel.NoNodeError{Node: wanted}).Refusal(t)
	}
	return nil
}

// SelectNodesMax is how many new nodes one request finds, unless the tasks need more.
const SelectNodesMax = 8

// DemandOf returns the resources and labels that a node needs for the tasks of a template.
func DemandOf(t *kernel.Template, sh *kernel.Shared) *mobulav1.FindRoomRequest {
	shape, l, o := t.Class.Spec().Shape, sh.Sched.Ledger(), t.Options
	r := &mobulav1.FindRoomRequest{From: sh.NodeRef(), Nodes: SelectNodesMax, Fallbacks: o.GetFallbackStrategy()}
	for i := range shape.Len() {
		c, amount := shape.At(i)
		r.Demand = append(r.Demand, &mobulav1.Quantity{Name: l.Name(c), Units: amount})
	}
	conditions := o.GetLabelSelector()
	switch k := o.GetSchedulingStrategy().GetKind().(type) {
	case *mobulav1.SchedulingStrategy_NodeAffinity_:
		if !k.NodeAffinity.GetSoft() {
			r.NodeId = k.NodeAffinity.GetNodeId()
		}
	case *mobulav1.SchedulingStrategy_NodeLabels_:
		conditions = k.NodeLabels.GetHard()
	}
	for _, label := range slices.Sorted(maps.Keys(conditions)) {
		r.Labels = append(r.Labels, &mobulav1.NodeLabel{Name: label, Value: conditions[label]})
	}
	return r
}
