package stateapi

import (
	"cmp"
	"context"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

// ListWorkers implements mobulav1.NodeServiceServer. The oldest worker comes first.
func (s *Server) ListWorkers(
	ctx context.Context, r *mobulav1.ListWorkersRequest,
) (*mobulav1.ListWorkersResponse, error) {
	n, err := s.attached()
	if err != nil {
		return nil, err
	}
	if r.GetScope() == scopeCluster {
		return s.clusterWorkers(ctx, n, r)
	}
	list, err := newShortlist(r.GetLimit(), r.GetPageToken())
	if err := cmp.Or(err, checkJob(r.GetJobId()), checkID("worker", r.GetWorkerId(), len(id.Worker{}))); err != nil {
		return nil, err
	}
	err = n.Source.Workers(ctx, func(w Worker) {
		if matches(r.GetWorkerId(), w.ID) && matches(r.GetJobId(), w.JobID) &&
			(r.GetState() == mobulav1.WorkerState_WORKER_STATE_UNSPECIFIED || r.GetState() == w.State) {
			list.add(w.StartedUnixNs, w.ID, w.Item)
		}
	}, list.trim)
	if err != nil {
		return nil, err
	}
	rows, next, err := n.page(ctx, list)
	return &mobulav1.ListWorkersResponse{
		Workers: typed[*mobulav1.WorkerInfo](rows), Total: list.total, NextPageToken: next,
	}, err
}

func (s *Server) clusterWorkers(
	ctx context.Context, n *Node, r *mobulav1.ListWorkersRequest,
) (*mobulav1.ListWorkersResponse, error) {
	q := proto.CloneOf(r)
	q.Scope = scopeShare
	m := &merger[*mobulav1.ListWorkersResponse, *mobulav1.WorkerInfo]{
		rows: (*mobulav1.ListWorkersResponse).GetWorkers,
		key:  func(w *mobulav1.WorkerInfo) (int64, []byte) { return w.GetStartedUnixNs(), w.GetWorkerId() },
	}
	coverage, err := gather(ctx, n.Peers, m, q, s.ListWorkers, mobulav1.NodeServiceClient.ListWorkers)
	if err != nil {
		return nil, err
	}
	rows, next := m.page()
	return &mobulav1.ListWorkersResponse{Workers: rows, Total: m.total, NextPageToken: next, Coverage: coverage}, nil
}
