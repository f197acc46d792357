package service

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

func inZoneB(q *mobulav1.CreatePlacementGroup) {
	q.Bundles[0].LabelSelector = map[string]string{"zone": "b"}
}

func TestABundleWaitsOnAStandaloneNodeThatDoesNotMatch(t *testing.T) {
	t.Parallel()
	w := open(t, fourCPUs)
	d := w.driver()
	q := &mobulav1.CreatePlacementGroup{
		PlacementGroupId: make([]byte, 16), Strategy: mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_PACK,
		Bundles: []*mobulav1.Bundle{{Resources: map[string]int64{"CPU": unit}}, {Resources: map[string]int64{"CPU": unit}}},
	}
	inZoneB(q)
	if e := d.ask(&mobulav1.Query{Kind: &mobulav1.Query_CreatePlacementGroup{CreatePlacementGroup: q}}).GetError(); e != nil {
		t.Fatal(e)
	}
	waiting, _, err := w.n.reporter.Waiting(t.Context(), nil)
	if err != nil || len(waiting) != 1 || !strings.Contains(waiting[0].Group.GetDetail(), "matches zone=b") {
		t.Fatalf("the waiting work is %v, %v", waiting, err)
	}
	if b := waiting[0].Demand.GetBundles(); len(b) != 2 || b[0].GetLabelSelector()["zone"] != "b" || len(b[1].GetLabelSelector()) > 0 {
		t.Errorf("the demand is %v", b)
	}
}

func TestAGroupIsNotPlacedByAServerThatIgnoresSelectors(t *testing.T) {
	t.Parallel()
	here, _ := openTwo(t) // Its control plane does not read selectors.
	d := here.driver()
	if _, e := d.group(1, inZoneB, 1); e != nil {
		t.Fatal(e)
	}
	if text := d.warning(); !strings.Contains(text, "the servers must be upgraded") {
		t.Errorf("the warning is %q", text)
	}
}

func TestOlderNodesFindNoRequestInTheRecordOfAGroupWithSelectors(t *testing.T) {
	t.Parallel()
	m := &mobulav1.DetachedGroup{
		Request: &mobulav1.CreatePlacementGroup{PlacementGroupId: make([]byte, 16), Bundles: []*mobulav1.Bundle{{}}},
		Owner:   &mobulav1.NodeRef{NodeId: make([]byte, 16)},
	}
	for _, selects := range []bool{false, true} {
		if selects {
			inZoneB(m.GetRequest())
		}
		value, raw := encodeDetachedGroup(m), new(mobulav1.DetachedGroup)
		if err := raw.UnmarshalVT(value); err != nil || (raw.GetRequest() == nil) != selects {
			t.Errorf("the stored record is %v, %v", raw, err)
		}
		if got := decodeDetachedGroup(&mobulav1.KeyRecord{Value: value}); !proto.Equal(got, m) {
			t.Errorf("the record is read as %v", got)
		}
	}
}
