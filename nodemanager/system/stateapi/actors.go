package stateapi

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

// ListActors implements mobulav1.NodeServiceServer. The oldest actor comes first, unless the request asks for the
// newest.
func (s *Server) ListActors(ctx context.Context, r *mobulav1.ListActorsRequest) (*mobulav1.ListActorsResponse, error) {
	n, err := s.attached()
	if err != nil {
		return nil, err
	}
	list, err := newShortlist(r.GetLimit(), r.GetPageToken())
	if err := cmp.Or(err, checkJob(r.GetJobId()), checkText("class", r.GetClass()),
		checkID("actor", r.GetActorId(), id.TaskSize)); err != nil {
		return nil, err
	}
	ids, err := idSet("actor", r.GetActorIds())
	if err != nil {
		return nil, err
	}
	add := func(a Actor) {
		if (len(ids) == 0 || ids[string(a.ID)]) && matches(r.GetActorId(), a.ID) && matches(r.GetJobId(), a.JobID) &&
			(r.GetStatus() == mobulav1.ActorStatus_ACTOR_STATUS_UNSPECIFIED || r.GetStatus() == a.Status) &&
			strings.Contains(a.Class, r.GetClass()) {
			list.add(timeKey(a.CreatedUnixNs, r.GetNewestFirst()), a.ID, a.Item)
		}
	}
	local := make(map[id.Actor]bool)
	err = n.Source.Actors(ctx, func(a Actor) {
		if aid := id.Actor(a.ID); !local[aid] {
			local[aid] = true
			add(a)
		}
	}, list.trim)
	if err == nil && r.GetScope() != scopeShare { // for a share, the calling node reads the control plane itself
		err = n.Recorder.List(ctx, &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_ACTORS},
			r.GetJobId(), func(records []*mobulav1.Record) {
				for _, record := range records {
					a := record.GetActor()
					if aid, err := id.FromBytes[id.Actor](a.GetActorId()); err == nil && !local[aid] {
						a.Spec = nil
						row := &mobulav1.ActorInfo{Record: a, Durable: a.GetDurable()}
						entry := Entry{ID: a.GetActorId(), JobID: a.GetJobId(), Item: row}
						add(Actor{
							Entry:         entry,
							Class:         a.GetClass(),
							Status:        a.GetStatus(),
							CreatedUnixNs: a.GetCreatedUnixNs(),
						})
					}
				}
				list.trim()
			})
	}
	if err != nil {
		return nil, err
	}
	rows, next, err := n.page(ctx, list)
	resp := &mobulav1.ListActorsResponse{
		Actors: typed[*mobulav1.ActorInfo](rows), Total: list.total, NextPageToken: next,
	}
	if err == nil && r.GetScope() == scopeCluster {
		resp.Coverage = n.completeActors(ctx, resp.GetActors())
	}
	if err == nil && r.GetScope() != scopeShare && len(r.GetActorId()) > 0 && len(resp.GetActors()) == 1 {
		err = n.addCheckpoint(ctx, resp.GetActors()[0])
	}
	return resp, err
}

// completeActors adds to the rows of live actors the details that only an actor's owner and the node that runs it know.
// The row of a dead actor gets its use from its last node, if that node answers.
func (n *Node) completeActors(ctx context.Context, rows []*mobulav1.ActorInfo) *mobulav1.Coverage {
	byID, deadAt := make(map[string]*mobulav1.ActorInfo), make(map[string][][]byte)
	var live [][]byte
	for _, a := range rows {
		r := a.GetRecord()
		byID[string(r.GetActorId())] = a
		if node := string(r.GetNode().GetNodeId()); r.GetStatus() != mobulav1.ActorStatus_ACTOR_STATUS_DEAD {
			live = append(live, r.GetActorId())
		} else if a.GetUse() == nil {
			deadAt[node] = append(deadAt[node], r.GetActorId())
		}
	}
	var mu sync.Mutex
	return n.Peers.askAll(ctx, func(ctx context.Context, p *peer) error {
		ids := slices.Concat(live, deadAt[string(p.id[:])])
		if len(ids) == 0 {
			return nil
		}
		share, err := p.ListActors(ctx, &mobulav1.ListActorsRequest{Scope: scopeShare, Limit: limitMax, ActorIds: ids})
		if len(live) == 0 {
			err = nil // No row is missing.
		}
		mu.Lock()
		defer mu.Unlock()
		for _, other := range share.GetActors() {
			if row := byID[string(other.GetRecord().GetActorId())]; row != nil {
				mergeActor(row, other)
			}
		}
		return err
	})
}

// mergeActor merges a peer's row for the same actor into row.
func mergeActor(row, other *mobulav1.ActorInfo) {
	row.ReprName = cmp.Or(row.GetReprName(), other.GetReprName())
	row.Durable = row.GetDurable() || other.GetDurable()
	if row.GetRecord().GetStatus() == mobulav1.ActorStatus_ACTOR_STATUS_DEAD {
		row.Use = cmp.Or(row.GetUse(), other.GetUse())
		return
	}
	row.WaitingCalls += other.GetWaitingCalls()
	// That peer has seen the latest restart.
	if r := other.GetRecord(); r.GetCause() != nil && r.GetIncarnation() >= row.GetRecord().GetIncarnation() {
		row.Record.Cause, row.Record.Incarnation, row.Record.Restarts = r.GetCause(), r.GetIncarnation(), r.GetRestarts()
		if r.GetStatus() == mobulav1.ActorStatus_ACTOR_STATUS_RESTARTING {
			row.Record.Status = r.GetStatus()
		}
	}
	// The actor runs on that peer.
	if r := other.GetRecord(); len(r.GetWorkerId()) > 0 && r.GetIncarnation() >= row.GetRecord().GetIncarnation() {
		row.RunningCalls, row.Use = other.GetRunningCalls(), other.GetUse()
		row.Record.Node, row.Record.WorkerId, row.Record.Pid = r.GetNode(), r.GetWorkerId(), r.GetPid()
		// The report that the actor is alive may have reached the control plane before the actor's creation did.
		if row.Record.GetStatus() == mobulav1.ActorStatus_ACTOR_STATUS_PENDING {
			row.Record.Status = r.GetStatus()
		}
	}
	row.CallSite, row.RuntimeEnv = cmp.Or(row.GetCallSite(), other.GetCallSite()),
		cmp.Or(row.GetRuntimeEnv(), other.GetRuntimeEnv())
	if row.Labels == nil {
		row.Labels = other.GetLabels()
	}
	if row.LabelSelector == nil && row.FallbackStrategy == nil {
		row.LabelSelector, row.FallbackStrategy = other.GetLabelSelector(), other.GetFallbackStrategy()
	}
	if row.Resources == nil {
		row.Resources = other.GetResources()
	}
	if row.PlacementGroupId == nil {
		row.PlacementGroupId = other.GetPlacementGroupId()
	}
}
