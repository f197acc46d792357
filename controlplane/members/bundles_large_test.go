package members

import (
	"fmt"
	"slices"
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

func TestAGroupMayFillAThousandNodes(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	for n := 1; n <= 1000; n++ {
		r.apply(&mobulav1.Command{Kind: &mobulav1.Command_RegisterNode{RegisterNode: &mobulav1.RegisterNode{
			Ref: ref(n, 1), Address: fmt.Sprint("address-", n), Resources: cpus(8),
		}}})
	}
	for _, strategy := range []mobulav1.PlacementGroupStrategy{
		pack, mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_SPREAD,
	} {
		for n := 1; n <= 1000; n++ {
			if err := r.heartbeat(n, 1, 8); err != nil {
				t.Fatal(err)
			}
		}
		got, err := r.PlaceBundles(&mobulav1.PlaceBundlesRequest{
			Bundles: bundles(slices.Repeat([]int64{1}, 8000)...), Strategy: strategy,
		})
		if err != nil || len(got.GetRooms()) != 8000 {
			t.Errorf("%v: %d bundles are placed: %s, error %v", strategy, len(got.GetRooms()), got.GetReason(), err)
		}
	}
}
