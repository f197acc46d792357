package service

import (
	"slices"
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/bundleplan"
	"github.com/mobula-dev/mobula/nodemanager/resource"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

func TestWorkWaitsUntilTheNewNodeOfItsBundleHasReservedIt(t *testing.T) {
	t.Parallel()
	kept, replacement := id.Node{2}, id.Node{3}
	bundle := &mobulav1.Bundle{Resources: map[string]int64{"CPU": unit}}
	plan, effects := bundleplan.Adopt([]id.Node{kept, {}}, kept)
	plan.Answered(effects[len(effects)-1].Ticket, []id.Node{replacement}, false, 1)
	p := &placementGroup{
		info:      &mobulav1.PlacementGroupInfo{Bundles: []*mobulav1.Bundle{bundle, bundle}},
		multiNode: &multiNodeGroup{Plan: plan},
	}
	open(t).locked(func(n *Node) {
		shape, err := n.resources.Shape(resource.Request{CPUs: unit})
		if err != nil {
			t.Error(err)
			return
		}
		for index, want := range map[int][]id.Node{-1: {kept}, 0: {kept}, 1: nil} {
			tmpl := new(template)
			n.groups.locateInMultiNode(tmpl, &scheduler.Spec{Shape: shape}, p, index)
			if r := tmpl.routing; !slices.Equal(r.targets, want) || r.undecided != (want == nil) {
				t.Errorf("the work of bundle %d goes to %v, undecided %v", index, r.targets, r.undecided)
			}
		}
	})
}
