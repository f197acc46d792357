package service

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/keyspace"
	"github.com/mobula-dev/mobula/nodemanager/stateapi"
)

// groupSearch finds placement groups whose owners a job does not know, by asking all nodes through the state API. It keeps no state.
//
// Its methods run without the lock, and may block.
type groupSearch struct {
	*shared
	loop   *eventLoop
	jobs   *jobTable
	fanout *stateapi.Peers
	peers  *peerLinks
}

// sees is placementGroup.visible for a group on another node.
func (j *job) sees(g stateapi.OwnedGroup) bool {
	open := g.GetDetached() || g.GetInfo().GetName() != ""
	return bytes.Equal(g.GetJobId(), j.id[:]) || open && g.GetNamespace() == j.namespace
}

// listPeers returns the groups that other nodes own and that are visible to a job. It waits for a node that does not answer only if that node is known to
// own such a group. It warns the driver of each other node that it leaves out.
func (gs *groupSearch) listPeers(ctx context.Context, j *job) ([]*mobulav1.PlacementGroupInfo, error) {
	groups, omitted, err := gs.fanout.Groups(ctx, nil, func(silent []id.Node) bool {
		owners, err := gs.knownOwners(ctx, j)
		return err != nil || slices.ContainsFunc(silent, func(node id.Node) bool { return slices.Contains(owners, node) })
	})
	if err != nil {
		return nil, err
	}
	gs.loop.locked(func() {
		for _, node := range omitted {
			gs.jobs.warnOnce(j, fmt.Sprintf("The list of placement groups may be incomplete, because node %v does not answer.", node))
		}
	})
	var found []*mobulav1.PlacementGroupInfo
	for _, g := range slices.DeleteFunc(groups, func(g stateapi.OwnedGroup) bool { return !j.sees(g) }) {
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

// knownOwners returns the nodes that own a group which is visible to a job, as far as this node and the control plane know. The key of a name does not
// show its namespace, so the owner of every named group that is not detached is included.
func (gs *groupSearch) knownOwners(ctx context.Context, j *job) ([]id.Node, error) {
	names, err := keysOf(ctx, gs.shared, keyspace.GroupNames, true)
	if err != nil {
		return nil, err
	}
	records, err := keysOf(ctx, gs.shared, keyspace.DetachedGroups, true)
	if err != nil {
		return nil, err
	}
	var owners []id.Node
	gs.loop.locked(func() { owners = append(slices.Collect(maps.Values(j.groups)), j.driverNode.node) })
	detached := make(map[string]bool)
	for _, key := range records {
		m := decodeDetachedGroup(key)
		detached[string(m.GetRequest().GetPlacementGroupId())] = true
		if m != nil && m.GetNamespace() == j.namespace {
			owners = append(owners, id.Node(m.GetOwner().GetNodeId()))
		}
	}
	for _, key := range names {
		if ids := key.GetValue(); len(ids) == 2*len(gs.id) && !detached[string(ids[len(gs.id):])] {
			owners = append(owners, id.Node(ids))
		}
	}
	return owners, nil
}

// findOwner looks for a group on the other nodes. If there is one, it records the owner in the job and returns it.
func (gs *groupSearch) findOwner(ctx context.Context, j *job, group []byte) (*stateapi.OwnedGroup, error) {
	groups, _, err := gs.fanout.Groups(ctx, group, func([]id.Node) bool { return true })
	if len(groups) == 0 {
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
