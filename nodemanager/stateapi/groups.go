package stateapi

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/id"
)

// ListPlacementGroups implements mobulav1.NodeServiceServer. Groups are ordered by id.
func (s *Server) ListPlacementGroups(ctx context.Context, r *mobulav1.ListPlacementGroupsRequest) (*mobulav1.ListPlacementGroupsResponse, error) {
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
		if matches(r.GetJobId(), g.JobID) && matches(r.GetPlacementGroupId(), g.ID) && (r.GetScope() != scopeShare || !g.OwnedByPeer) &&
			(r.GetState() == mobulav1.PlacementGroupInfo_STATE_UNSPECIFIED || r.GetState() == g.State) {
			list.add(0, g.ID, g.Item)
		}
	}, list.trim)
	if err != nil {
		return nil, err
	}
	rows, next, err := n.page(ctx, list)
	return &mobulav1.ListPlacementGroupsResponse{Groups: typed[*mobulav1.PlacementGroupRow](rows), Total: list.total, NextPageToken: next}, err
}

func (s *Server) clusterGroups(ctx context.Context, n *Node, r *mobulav1.ListPlacementGroupsRequest) (*mobulav1.ListPlacementGroupsResponse, error) {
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
	return &mobulav1.ListPlacementGroupsResponse{Groups: rows, Total: m.total, NextPageToken: next, Coverage: coverage}, nil
}

// OwnedGroup is a placement group with the peer that owns it.
type OwnedGroup struct {
	*mobulav1.PlacementGroupRow
	Owner id.Node
}

// Groups returns the placement groups that the peers own. If group is not empty, it returns at most the group with that id.
//
// If some peers do not answer, Groups asks mustAnswer whether the result needs any of them. If so, it asks the peers again, until those that
// are needed have answered or are declared dead, or ctx is done. It returns the peers whose groups are left out.
func (ps *Peers) Groups(ctx context.Context, group []byte, mustAnswer func(silent []id.Node) bool) ([]OwnedGroup, []id.Node, error) {
	for retry := backoff.New(50*time.Millisecond, time.Second); ; {
		var mu sync.Mutex // guards found
		var found []OwnedGroup
		coverage := ps.askAll(ctx, func(ctx context.Context, p *peer) error {
			owned, err := p.groups(ctx, group)
			mu.Lock()
			defer mu.Unlock()
			found = append(found, owned...)
			return err
		})
		if len(coverage.GetMissing()) == 0 || len(group) > 0 && len(found) > 0 {
			return found, nil, nil
		}
		if silent := missingNodes(coverage); len(silent) > 0 && !mustAnswer(silent) {
			return found, silent, nil
		}
		if !retry.Wait(ctx) {
			return nil, nil, errors.New(strings.TrimPrefix(missingNodesText(coverage), "; "))
		}
	}
}

// missingNodes returns the peers that did not answer. It returns none if the peers could not be listed.
func missingNodes(c *mobulav1.Coverage) []id.Node {
	var nodes []id.Node
	for _, m := range c.GetMissing() {
		if node, err := id.FromBytes[id.Node](m.GetNodeId()); err == nil {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// groups returns the placement groups that the peer owns, or the one with an id.
func (p *peer) groups(ctx context.Context, group []byte) (owned []OwnedGroup, err error) {
	for q := (&mobulav1.ListPlacementGroupsRequest{Scope: scopeShare, PlacementGroupId: group, Limit: 10_000}); ; {
		resp, err := p.ListPlacementGroups(ctx, q)
		if err != nil {
			return nil, err
		}
		for _, row := range resp.GetGroups() {
			owned = append(owned, OwnedGroup{row, p.id})
		}
		if q.PageToken = resp.GetNextPageToken(); len(q.GetPageToken()) == 0 {
			return owned, nil
		}
	}
}
