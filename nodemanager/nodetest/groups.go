package nodetest

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// These are the states of a placement group.
const (
	GroupPending = mobulav1.PlacementGroupInfo_STATE_PENDING
	GroupCreated = mobulav1.PlacementGroupInfo_STATE_CREATED
	GroupRemoved = mobulav1.PlacementGroupInfo_STATE_REMOVED
)

// GroupID returns the id of the placement group with a number.
func GroupID(number byte) []byte { return append(make([]byte, 15), number) }

// GroupRequest describes a placement group with one bundle for each number of CPUs.
func GroupRequest(number byte, cpus ...int64) *mobulav1.CreatePlacementGroup {
	q := &mobulav1.CreatePlacementGroup{
		PlacementGroupId: GroupID(number), Strategy: mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_PACK,
	}
	for _, c := range cpus {
		q.Bundles = append(q.Bundles, &mobulav1.Bundle{Resources: map[string]int64{"CPU": c * kernel.Unit}})
	}
	return q
}

// GroupCreation returns the query that creates a placement group.
func GroupCreation(q *mobulav1.CreatePlacementGroup) *mobulav1.Query {
	return &mobulav1.Query{Kind: &mobulav1.Query_CreatePlacementGroup{CreatePlacementGroup: q}}
}

// GroupRemoval returns the query that removes a placement group.
func GroupRemoval(gid []byte) *mobulav1.Query {
	return &mobulav1.Query{
		Kind: &mobulav1.Query_RemovePlacementGroup{
			RemovePlacementGroup: &mobulav1.RemovePlacementGroup{PlacementGroupId: gid},
		},
	}
}

// Group creates the placement group of GroupRequest. It returns the id and the error.
func (p *Peer) Group(
	number byte, change func(*mobulav1.CreatePlacementGroup), cpus ...int64,
) ([]byte, *mobulav1.ErrorValue) {
	p.T.Helper()
	q := GroupRequest(number, cpus...)
	if change != nil {
		change(q)
	}
	return q.GetPlacementGroupId(), p.Ask(GroupCreation(q)).GetError()
}

// Groups lists placement groups.
func (p *Peer) Groups(q *mobulav1.ListPlacementGroups) []*mobulav1.PlacementGroupInfo {
	p.T.Helper()
	return p.Ask(&mobulav1.Query{
		Kind: &mobulav1.Query_ListPlacementGroups{ListPlacementGroups: q},
	}).GetPlacementGroups()
}

// Ungroup removes a placement group.
func (p *Peer) Ungroup(gid []byte) {
	p.T.Helper()
	r := p.Ask(GroupRemoval(gid))
	if r.GetError() != nil {
		p.T.Fatal(r.GetError())
	}
}

// FreeCPUs returns how many CPUs the node has free, in units.
func (p *Peer) FreeCPUs() int64 {
	return p.Ask(&mobulav1.Query{
		Kind: &mobulav1.Query_Resources{Resources: &mobulav1.ResourcesQuery{}},
	}).GetAvailable()["CPU"]
}

// InGroup makes a template run in a bundle of a placement group.
func InGroup(gid []byte, bundle int32) func(*mobulav1.Template) {
	return func(m *mobulav1.Template) {
		if m.Options == nil {
			m.Options = new(mobulav1.Options)
		}
		m.Options.SchedulingStrategy = &mobulav1.SchedulingStrategy{Kind: &mobulav1.SchedulingStrategy_PlacementGroup_{
			PlacementGroup: &mobulav1.SchedulingStrategy_PlacementGroup{PlacementGroupId: gid, BundleIndex: bundle},
		}}
	}
}
