package stateapi

import (
	"bytes"
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"google.golang.org/grpc/status"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/listlimit"
)

// clockSamples is how often a peer's clock is read. The sample with the shortest round trip is the most accurate.
const clockSamples = 5

// ListNodes implements mobulav1.NodeServiceServer. The newest node comes first.
func (s *Server) ListNodes(ctx context.Context, r *mobulav1.ListNodesRequest) (*mobulav1.ListNodesResponse, error) {
	n, err := s.attached()
	if err != nil {
		return nil, err
	}
	list, err := newShortlist(r.GetLimit(), r.GetPageToken())
	if err != nil {
		return nil, err
	}
	self := n.Source.NodeInfo()
	s.addSettings(self)
	self.Record.Address = n.Address // the other rows also have the address for peers
	list.add(-self.GetRecord().GetRegisteredUnixNs(), n.ID[:], self)
	loads, err := n.loads(ctx)
	if err != nil {
		return nil, err
	}
	err = n.Recorder.List(ctx, &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_NODES},
		nil, func(records []*mobulav1.Record) {
			for _, record := range records {
				if node := record.GetNode(); !bytes.Equal(node.GetRef().GetNodeId(), n.ID[:]) {
					list.add(-node.GetRegisteredUnixNs(), node.GetRef().GetNodeId(),
						peerRow(node, loads[id.Node(node.GetRef().GetNodeId())]))
				}
			}
		})
	if err != nil {
		return nil, err
	}
	rows, next, err := n.page(ctx, list)
	resp := &mobulav1.ListNodesResponse{Nodes: typed[*mobulav1.NodeInfo](rows), Total: list.total, NextPageToken: next}
	if err == nil && r.GetScope() == scopeCluster {
		resp.Coverage = n.completeNodes(ctx, resp.GetNodes(), !r.GetWithoutClocks())
	}
	return resp, err
}

// addSettings adds the settings of this process, and the limit of its drain, to the node's own row.
func (s *Server) addSettings(row *mobulav1.NodeInfo) {
	if row != nil {
		row.MetricsPort, row.ListingLimit = s.metricsPort, listlimit.FromEnvironment()
		if limit := s.drainLimit.Load(); limit != nil &&
			row.GetRecord().GetStatus() == mobulav1.NodeStatus_NODE_STATUS_DRAINING {
			row.DrainTimeLeftNs = new(max(0, time.Until(*limit).Nanoseconds()))
		}
	}
}

// loads asks the control plane for the load in each node's last heartbeat. A node that is not in a cluster sends no
// heartbeats.
func (n *Node) loads(ctx context.Context) (map[id.Node]*mobulav1.NodeLoad, error) {
	if !n.Peers.inCluster() {
		return nil, nil
	}
	resp, err := n.ControlPlane.GetLoads(ctx, &mobulav1.GetLoadsRequest{})
	if err != nil {
		return nil, status.Errorf(status.Code(err), "control plane: %s", status.Convert(err).Message())
	}
	loads := make(map[id.Node]*mobulav1.NodeLoad, len(resp.GetLoads()))
	for _, l := range resp.GetLoads() {
		if node, err := id.FromBytes[id.Node](l.GetRef().GetNodeId()); err == nil {
			loads[node] = l
		}
	}
	return loads, nil
}

// peerRow describes a peer by its record and its last heartbeat. A new leader has no heartbeat yet, and the row then
// shows no free resources.
func peerRow(record *mobulav1.NodeRecord, last *mobulav1.NodeLoad) *mobulav1.NodeInfo {
	info := &mobulav1.NodeInfo{Record: record}
	if record.GetStatus() == mobulav1.NodeStatus_NODE_STATUS_DEAD {
		return info
	}
	if last.GetRef().GetEpoch() != record.GetRef().GetEpoch() {
		last = nil
	}
	info.Queued, info.HeardNs = last.GetQueued(), last.GetAgeNs()
	free := make(map[string]int64, len(last.GetFree()))
	for _, q := range last.GetFree() {
		free[q.GetName()] = q.GetUnits()
	}
	for _, q := range record.GetResources() {
		if q.GetUnits() > 0 {
			info.Resources = append(info.Resources,
				&mobulav1.ResourceUse{Name: q.GetName(), Total: q.GetUnits(), Free: free[q.GetName()]})
		}
	}
	slices.SortStableFunc(info.Resources, func(a, b *mobulav1.ResourceUse) int {
		return cmp.Compare(resourceRank(a.GetName()), resourceRank(b.GetName()))
	})
	return info
}

// resourceRank puts the built-in resources first, in the order that a node uses for its own row.
func resourceRank(name string) int {
	if i := slices.Index([]string{"CPU", "memory", "GPU"}, name); i >= 0 {
		return i
	}
	return 3
}

// completeNodes asks each listed peer for its current resources and the use of its object store. If clocks is set, it
// also reads its clock.
func (n *Node) completeNodes(ctx context.Context, rows []*mobulav1.NodeInfo, clocks bool) *mobulav1.Coverage {
	byID := make(map[string]*mobulav1.NodeInfo)
	for _, row := range rows {
		byID[string(row.GetRecord().GetRef().GetNodeId())] = row
	}
	return n.Peers.askAll(ctx, func(ctx context.Context, p *peer) error {
		row := byID[string(p.id[:])]
		if row == nil {
			return nil
		}
		resp, err := p.GetStatus(ctx, new(mobulav1.GetStatusRequest))
		if err != nil {
			return err
		}
		own := cmp.Or(resp.GetNode(), new(mobulav1.NodeInfo))
		row.Resources, row.Store, row.Queued = own.Resources, own.Store, own.Queued
		row.Busy, row.Drivers, row.Attempts = own.Busy, own.Drivers, own.Attempts
		row.MetricsPort, row.ListingLimit, row.Problems = own.MetricsPort, own.ListingLimit, own.Problems
		row.DrainTimeLeftNs = own.DrainTimeLeftNs
		if clocks {
			row.ClockAheadNs, err = p.clockAhead(ctx)
		}
		return err
	})
}

// clockAhead measures how far the peer's clock is ahead of this node's, in nanoseconds. The peer reads its clock at
// some point during the round trip, so an offset of at most half the round trip is reported as 0.
func (p *peer) clockAhead(ctx context.Context) (int64, error) {
	ahead, best := int64(0), time.Duration(math.MaxInt64)
	for range clockSamples {
		sent := time.Now()
		resp, err := p.GetClock(ctx, new(mobulav1.GetClockRequest))
		roundTrip := time.Since(sent)
		if err != nil {
			return 0, err
		}
		if roundTrip >= best {
			continue
		}
		best = roundTrip
		ahead = resp.GetUnixNs() - sent.Add(roundTrip/2).UnixNano()
		if ahead <= int64(roundTrip/2) && ahead >= -int64(roundTrip/2) {
			ahead = 0
		}
	}
	return ahead, nil
}
