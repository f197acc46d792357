package execution_test

import (
	"strings"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

func inZoneB(q *mobulav1.CreatePlacementGroup) {
	q.Bundles[0].LabelSelector = map[string]string{"zone": "b"}
}

func TestABundleWaitsOnAStandaloneNodeThatDoesNotMatch(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, nodetest.FourCPUs)
		d := w.Driver()
		q := &mobulav1.CreatePlacementGroup{
			PlacementGroupId: make([]byte, 16), Strategy: mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_PACK,
			Bundles: []*mobulav1.Bundle{
				{Resources: map[string]int64{"CPU": kernel.Unit}}, {Resources: map[string]int64{"CPU": kernel.Unit}},
			},
		}
		inZoneB(q)
		if e := d.Ask(&mobulav1.Query{
			Kind: &mobulav1.Query_CreatePlacementGroup{CreatePlacementGroup: q},
		}).GetError(); e != nil {
			t.Fatal(e)
		}
		waiting, _, err := w.N.Reporter.Waiting(t.Context(), nil)
		if err != nil || len(waiting) != 1 || !strings.Contains(waiting[0].Group.GetDetail(), "matches zone=b") {
			t.Fatalf("the waiting work is %v, %v", waiting, err)
		}
		if b := waiting[0].Demand.GetBundles(); len(b) != 2 || b[0].GetLabelSelector()["zone"] != "b" ||
			len(b[1].GetLabelSelector()) > 0 {
			t.Errorf("the demand is %v", b)
		}
	})
}
