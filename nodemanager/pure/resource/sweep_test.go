package resource

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestSweepsKeepTheLiveShapesAndFreeTheOthers(t *testing.T) {
	t.Parallel()
	set, r := NewSet(), rand.New(rand.NewPCG(1, 1))
	node, err := set.NewLedger(Request{Memory: MaxMemory, Custom: map[string]int64{"own": 1}})
	if err != nil {
		t.Fatal(err)
	}
	var live [200]*Shape
	var requests [len(live)]Request
	for i := range int64(70_000) {
		if set.SweepDue() {
			set.Sweep(node, slices.Values(live[:]))
		}
		at, name := r.IntN(len(live)), fmt.Sprint(r.Int())
		if again, _ := set.Shape(requests[at]); live[at] != nil && again != live[at] {
			t.Fatalf("%v has become %v", requests[at], live[at])
		}
		if i%1000 == 0 {
			name = "own"
		}
		requests[at] = Request{Memory: i + 1, Custom: map[string]int64{name: 1}}
		if live[at], err = set.Shape(requests[at]); err != nil || node.Fits(live[at]) != (name == "own") {
			t.Fatalf("%v is %v, error %v", requests[at], live[at], err)
		}
	}
	if len(set.shapes) > 1000 || set.Len() > 1000 {
		t.Errorf("%d shapes and %d columns are left", len(set.shapes), set.Len())
	}
}
