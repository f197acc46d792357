package members

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

const (
	pack         = mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_PACK
	strictSpread = mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_SPREAD
)

func bundles(cpu ...int64) (all []*mobulav1.BundleDemand) {
	for _, n := range cpu {
		all = append(all, &mobulav1.BundleDemand{Demand: cpus(n)})
	}
	return all
}

func TestBundlesArePlacedOnNodesThatTakeWork(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	for n := 1; n <= 3; n++ {
		r.register(n, 1)
		r.mustHeartbeat(n)
	}
	place := func(q *mobulav1.PlaceBundlesRequest) string {
		t.Helper()
		got, err := r.PlaceBundles(q)
		if err != nil {
			t.Fatal(err)
		}
		answer := fmt.Sprintf("%t %s", got.GetNever(), got.GetReason())
		for _, room := range got.GetRooms() {
			answer += fmt.Sprintf("%s:%d ", room.GetAddress(), room.GetTasks())
		}
		return answer
	}
	three := &mobulav1.PlaceBundlesRequest{From: ref(2, 1), Bundles: bundles(4, 4, 4), Strategy: strictSpread}
	if got, want := place(three), "false address-2:1 address-1:1 address-3:1 "; got != want {
		t.Errorf("three bundles: %q, want %q", got, want)
	}
	if got := place(three); !strings.HasPrefix(got, "false bundle 0 needs") {
		t.Errorf("while their room is promised: %q", got)
	}
	r.apply(&mobulav1.Command{Kind: &mobulav1.Command_DrainNode{DrainNode: &mobulav1.DrainNode{Ref: ref(3, 1)}}})
	r.mustHeartbeat(3)
	if got := place(three); !strings.HasPrefix(got, "true each of its 3 bundles needs a node of its own") {
		t.Errorf("when a node is drained: %q", got)
	}
	r.mustHeartbeat(1)
	r.mustHeartbeat(2)
	again := &mobulav1.PlaceBundlesRequest{
		Bundles: bundles(4), Strategy: strictSpread, Taken: [][]byte{ref(2, 1).GetNodeId()},
	}
	if got, want := place(again), "false address-1:1 "; got != want {
		t.Errorf("a bundle that was lost: %q, want %q", got, want)
	}
}

func TestBundlesThatCannotBeAreRefused(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	many := make([]*mobulav1.Quantity, 65)
	for i := range many {
		many[i] = &mobulav1.Quantity{Name: fmt.Sprint(i)}
	}
	var different []*mobulav1.BundleDemand
	for i := range 1000 {
		different = append(different,
			&mobulav1.BundleDemand{
				Demand: []*mobulav1.Quantity{{Name: fmt.Sprint("a", i)}, {Name: fmt.Sprint("b", i)}},
			})
	}
	for want, q := range map[string]*mobulav1.PlaceBundlesRequest{
		"0 bundles, want 1 to 16384": {Strategy: pack},
		"16385 bundles, want 1 to 16384": {
			Strategy: pack, Bundles: make([]*mobulav1.BundleDemand, 16385),
		},
		"placement strategy 0 is not known":                        {Bundles: bundles(1)},
		"placement strategy 5 is not known":                        {Bundles: bundles(1), Strategy: 5},
		`bundle 1: demand for "CPU" is negative or is given twice`: {Bundles: bundles(1, -1), Strategy: pack},
		`bundle 0: demand for "CPU" is negative or is given twice`: {
			Bundles: []*mobulav1.BundleDemand{{Demand: append(cpus(1), cpus(1)...)}}, Strategy: pack,
		},
		"bundle 0 needs 65 resources, the limit is 64": {
			Bundles: []*mobulav1.BundleDemand{{Demand: many}}, Strategy: pack,
		},
		"the bundles need 2000 different resources, the limit is 102": {Bundles: different, Strategy: pack},
		"bundle 0 needs a resource whose name is longer": {
			Bundles:  []*mobulav1.BundleDemand{{Demand: []*mobulav1.Quantity{{Name: strings.Repeat("x", 257)}}}},
			Strategy: pack,
		},
		"from: ": {
			Bundles: bundles(1), Strategy: pack, From: &mobulav1.NodeRef{NodeId: []byte("short")},
		},
		"2 indexes for 1": {Bundles: bundles(1), Strategy: pack, Indexes: []uint32{0, 1}},
		"avoid, node 0: ": {Bundles: bundles(1), Strategy: pack, Avoid: [][]byte{nil}},
		"taken, node 1: ": {
			Bundles: bundles(1), Strategy: pack, Taken: [][]byte{make([]byte, 16), []byte("short")},
		},
		"taken has 16385 nodes, the ": {Bundles: bundles(1), Strategy: pack, Taken: make([][]byte, 16385)},
	} {
		if _, err := r.PlaceBundles(q); status.Code(err) != codes.InvalidArgument ||
			!strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

func TestASilentNodeGetsNoBundles(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	for n := 1; n <= 2; n++ {
		r.register(n, 1)
		r.mustHeartbeat(n)
	}
	silent := r.members[id.Node(ref(1, 1).GetNodeId())]
	silent.lastHeartbeat = silent.lastHeartbeat.Add(-2 * silenceMax)
	got, err := r.PlaceBundles(&mobulav1.PlaceBundlesRequest{From: ref(1, 1), Bundles: bundles(1), Strategy: pack})
	if err != nil || len(got.GetRooms()) != 1 || got.GetRooms()[0].GetAddress() != "address-2" {
		t.Errorf("got %v, %v", got, err)
	}
}
