package service

import (
	"bytes"
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/stateapi"
)

// groupSearch finds placement groups whose owners a job does not know, by asking all nodes through the state API. It keeps no state.
//
// Its methods run without the lock, and may block.
type groupSearch struct {
	loop   *eventLoop
	fanout *stateapi.Peers
	peers  *peerLinks
}

// mayUse is placementGroup.visible for a group on another node. An older node does not report the namespace, so its named and detached groups
// pass. That node checks them when it is asked over a link.
func (j *job) mayUse(g stateapi.OwnedGroup) bool {
	open := g.GetDetached() || g.GetInfo().GetName() != ""
	return bytes.Equal(g.GetJobId(), j.id[:]) || open && (g.GetNamespace() == j.namespace || g.GetNamespace() == "")
}

// listPeers returns the groups that other nodes own and a job may use.
func (gs *groupSearch) listPeers(ctx context.Context, j *job) ([]*mobulav1.PlacementGroupInfo, error) {
	groups, err := gs.fanout.Groups(ctx, nil)
	if err != nil {
		return nil, err
	}
	var found []*mobulav1.PlacementGroupInfo
	for _, g := range slices.DeleteFunc(groups, func(g stateapi.OwnedGroup) bool { return !j.mayUse(g) }) {
		if g.GetNamespace() != "" || bytes.Equal(g.GetJobId(), j.id[:]) {
			found = append(found, g.GetInfo())
			continue
		}
		r := new(mobulav1.Reply)
		if err := gs.peers.askGroupOwner(ctx, j, g.Owner, groupQuery(g.GetInfo().GetPlacementGroupId()), r); err != nil {
			return nil, err
		}
		found = append(found, r.GetPlacementGroups()...)
	}
	return found, nil
}

// findOwner looks for a group on the other nodes. If there is one that the job may use, it records the owner in the job and returns it.
func (gs *groupSearch) findOwner(ctx context.Context, j *job, group []byte) (*stateapi.OwnedGroup, error) {
	groups, err := gs.fanout.Groups(ctx, group)
	if len(groups) == 0 || !j.mayUse(groups[0]) {
		return nil, err
	}
	gs.loop.locked(func() { j.setGroupOwner(group, groups[0].Owner) })
	return &groups[0], nil
}

// askUnknownOwner sends a query about one group to its owner. It tries the driver's node first, which knows the job's own groups. driverLink is
// nil on that node. If no node has the group, the reply stays empty.
func (gs *groupSearch) askUnknownOwner(ctx context.Context, j *job, driverLink *link, group []byte, q *mobulav1.Query, r *mobulav1.Reply) error {
	if driverLink != nil {
		if answer, err := gs.peers.ask(ctx, driverLink, groupQuery(group)); err == nil && len(answer.GetPlacementGroups()) > 0 {
			if q.GetListPlacementGroups() == nil {
				answer, err = gs.peers.ask(ctx, driverLink, proto.CloneOf(q))
			}
			r.Error, r.PlacementGroups = answer.GetError(), answer.GetPlacementGroups()
			return err
		}
	}
	g, err := gs.findOwner(ctx, j, group)
	if g == nil {
		return err
	}
	return gs.peers.askGroupOwner(ctx, j, g.Owner, proto.CloneOf(q), r)
}

// groupQuery returns the query for the state of one group.
func groupQuery(group []byte) *mobulav1.Query {
	return &mobulav1.Query{Kind: &mobulav1.Query_ListPlacementGroups{ListPlacementGroups: &mobulav1.ListPlacementGroups{PlacementGroupId: group}}}
}
