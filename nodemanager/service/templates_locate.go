package service

import (
	"fmt"
	"maps"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/labels"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

// noLabel says that no node matches a label condition.
func noLabel(label, expression string) string {
	return fmt.Sprintf("no node has a label %s that is %s", label, expression)
}

// locate decides on which nodes a template's tasks run. It returns an error if they can never run. Tasks that ask for a
// missing label wait, because a node with that label may join.
func (tp *templateTable) locate(t *template, spec *scheduler.Spec) *mobulav1.ErrorValue {
	o := t.options
	t.routing.beginDecision()
	if ids := t.wantedNodeIDs(); ids != nil && tp.cfg.Network == nil &&
		!slices.Contains(ids, tp.labels[rayNodeIDLabel]) && !slices.Contains(ids, tp.labels[nodeIDLabel]) {
		return t.unknownNodes(ids)
	}
	if t.routing.noNode != nil {
		return t.routing.noNode
	}
	if label, expression := labels.Unmet(tp.labels, o.GetLabelSelector()); label != "" &&
		!labels.MeetsAny(tp.labels, o.GetFallbackStrategy()) {
		spec.UnmetConstraint = noLabel(label, expression)
	}
	switch k := o.GetSchedulingStrategy().GetKind().(type) {
	case *mobulav1.SchedulingStrategy_NodeAffinity_:
		wanted, err := id.FromBytes[id.Node](k.NodeAffinity.GetNodeId())
		if err != nil {
			return badRequest(err.Error())
		}
		return tp.locateAt(t, spec, wanted, k.NodeAffinity.GetSoft())
	case *mobulav1.SchedulingStrategy_Spread:
		t.routing.spread = k.Spread && tp.cfg.Network != nil && !t.routing.localOnly
		if t.routing.spread && !t.job.spillback.spread.ready {
			t.routing.postpone(spec, "the job is being connected to other nodes")
			tp.spillback.connectForSpread(t.job)
		}
	case *mobulav1.SchedulingStrategy_NodeLabels_:
		if label, expression := labels.Unmet(tp.labels, k.NodeLabels.GetHard()); label != "" {
			spec.UnmetConstraint = noLabel(label, expression)
		}
	case *mobulav1.SchedulingStrategy_PlacementGroup_:
		return tp.groups.locate(t, spec, k.PlacementGroup)
	}
	return nil
}

// locateAt handles node affinity. If soft is set, the tasks may run on any node once the wanted node is dead.
func (tp *templateTable) locateAt(t *template, spec *scheduler.Spec, wanted id.Node, soft bool) *mobulav1.ErrorValue {
	switch {
	case wanted == tp.id:
		t.routing.localOnly = !soft || t.routing.localOnly
	case tp.cfg.Network != nil && !t.routing.localOnly && !t.routing.anywhere:
		t.routing.targetOnly(wanted)
		spec.UnmetConstraint = fmt.Sprintf("it must run on node %v", wanted)
	case !soft:
		return (&noNodeError{node: wanted}).refusal(t)
	}
	return nil
}

// nodeLabels returns the configured labels of a node, together with the labels that every node has.
func nodeLabels(cfg Config) map[string]string {
	all := map[string]string{rayNodeIDLabel: cfg.NodeID.String(), nodeIDLabel: cfg.NodeID.String()}
	maps.Copy(all, cfg.Labels)
	return all
}
