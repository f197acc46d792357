package kernel

import (
	"slices"
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

func TestTheIndexesFollowTheTemplatesAndKeepNothingAfterThem(t *testing.T) {
	t.Parallel()
	j, group, a, b := new(Job), [16]byte{1}, id.Node{1}, id.Node{2}
	inGroup := &mobulav1.Options{SchedulingStrategy: &mobulav1.SchedulingStrategy{
		Kind: &mobulav1.SchedulingStrategy_PlacementGroup_{
			PlacementGroup: &mobulav1.SchedulingStrategy_PlacementGroup{PlacementGroupId: group[:]},
		},
	}}
	all := []*Template{
		{Job: j, Key: "first", Number: 1, Options: inGroup},
		{Job: j, Key: "second", Number: 2, Options: inGroup},
		{Job: j, Key: "outside", Number: 3},
	}
	for _, each := range all {
		each.AddTarget(a) // A new template gets its targets before it is added.
		j.Templates.Add(each)
	}
	all[0].ClearTargets()
	all[0].AddTarget(b)
	if got := j.Templates.OfGroup(group); !slices.Equal(got, all[:2]) {
		t.Errorf("the group has the templates %v", got)
	}
	if index := j.Templates.byTarget; len(index[a]) != 2 || len(index[b]) != 1 {
		t.Errorf("the nodes have the templates %v", index)
	}
	for _, each := range all {
		j.Templates.Remove(each)
		each.AddTarget(id.Node{3})
	}
	if ts := j.Templates; len(ts.ByKey)+len(ts.ByNumber)+len(ts.byGroup)+len(ts.byTarget) > 0 {
		t.Errorf("removed templates have left %+v", ts)
	}
}
