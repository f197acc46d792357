package stateapi

import (
	"cmp"
	"context"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// ListPlacementGroups implements mobulav1.NodeServiceServer. Groups are ordered by id.
func (s *Server) ListPlacementGroups(
	ctx context.Context, r *mobulav1.ListPlacementGroupsRequest,
) (*mobulav1.ListPlacementGroupsResponse, error) {
	n, err := s.attached()
	if err != nil {
		return nil, err
	}
	if r.GetScope() == scopeCluster {
		return s.clusterGroups(ctx, n, r)
	}
	list, err := newShortlist(r.GetLimit(), r.GetPageToken())
	if err := cmp.Or(err, checkJob(r.GetJobId())); err != nil {
		return nil, err
	}
	err = n.Source.Groups(ctx, func(g Group) {
		if matches(r.GetJobId(), g.JobID) && matches(r.GetPlacementGroupId(), g.ID) &&
			(r.GetScope() != scopeShare || !g.OwnedByPeer) &&
			(r.GetState() == mobulav1.PlacementGroupInfo_STATE_UNSPECIFIED || r.GetState() == g.State) {
			list.add(0, g.ID, g.Item)
		}
	}, list.trim)
	if err != nil {
		return nil, err
	}
	rows, next, err := n.page(ctx, list)
	return &mobulav1.ListPlacementGroupsResponse{
		Groups: typed[*mobulav1.PlacementGroupRow](rows), Total: list.total, NextPageToken: next,
	}, err
}

func (s *Server) clusterGroups(
	ctx context.Context, n *Node, r *mobulav1.ListPlacementGroupsRequest,
) (*mobulav1.ListPlacementGroupsResponse, error) {
	q := proto.CloneOf(r)
	q.Scope = scopeShare
	m := &merger[*mobulav1.ListPlacementGroupsResponse, *mobulav1.PlacementGroupRow]{
		rows: (*mobulav1.ListPlacementGroupsResponse).GetGroups,
		key:  func(g *mobulav1.PlacementGroupRow) (int64, []byte) { return 0, g.GetInfo().GetPlacementGroupId() },
	}
	coverage, err := gather(ctx, n.Peers, m, q, s.ListPlacementGroups, mobulav1.NodeServiceClient.ListPlacementGroups)
	if err != nil {
		return nil, err
	}
	rows, next := m.page()
	return &mobulav1.ListPlacementGroupsResponse{
		Groups: rows, Total: m.total, NextPageToken: next, Coverage: coverage,
	}, nil
}
