package stateapi

import (
	"cmp"
	"context"
	"sync"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

// ListJobs implements mobulav1.NodeServiceServer. The newest job comes first.
func (s *Server) ListJobs(ctx context.Context, r *mobulav1.ListJobsRequest) (*mobulav1.ListJobsResponse, error) {
	n, err := s.attached()
	if err != nil {
		return nil, err
	}
	list, err := newShortlist(r.GetLimit(), r.GetPageToken())
	if err := cmp.Or(err, checkJob(r.GetJobId())); err != nil {
		return nil, err
	}
	submitted, err := s.submissionsFor(ctx, n, r.GetScope())
	if err != nil {
		return nil, err
	}
	var hidden uint64
	add := func(row *mobulav1.JobInfo) {
		submitted.describe(row)
		switch j := row.GetRecord(); {
		case cmp.Or(r.GetStatus(), j.GetStatus()) != j.GetStatus() || !matches(r.GetJobId(), j.GetJobId()):
		case row.GetInternal() && r.GetHideInternal():
			hidden++
		default:
			list.add(-j.GetStartedUnixNs(), j.GetJobId(), row)
		}
	}
	local, ended := make(map[id.Job]bool), make(map[id.Job]*mobulav1.JobInfo)
	err = n.Source.Jobs(ctx, func(j Job) {
		if j.Remote && r.GetScope() == scopeCluster {
			return // the control plane's record is more complete
		}
		if r.GetScope() == scopeShare {
			j.Info.Tasks = j.OwnedTasks
		} else if j.Ended { // Only the control plane's record says how the job has ended.
			ended[id.Job(j.Info.GetRecord().GetJobId())] = j.Info
			return
		}
		local[id.Job(j.Info.GetRecord().GetJobId())] = true
		add(j.Info)
	}, list.trim)
	if err == nil && r.GetScope() != scopeShare { // for a share, the calling node reads the control plane itself
		err = n.Recorder.List(ctx, &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_JOBS, Id: r.GetJobId()},
			nil, func(records []*mobulav1.Record) {
				for _, record := range records {
					if jid, err := id.FromBytes[id.Job](record.GetJob().GetJobId()); err == nil && !local[jid] {
						row := cmp.Or(ended[jid], new(mobulav1.JobInfo))
						row.Record = record.GetJob()
						add(row)
					}
				}
			})
	}
	if err != nil {
		return nil, err
	}
	rows, next, err := n.page(ctx, list)
	resp := &mobulav1.ListJobsResponse{
		Jobs: typed[*mobulav1.JobInfo](rows), Total: list.total, NextPageToken: next, Hidden: hidden,
	}
	if err == nil && r.GetScope() == scopeCluster {
		resp.Coverage, err = s.sumJobs(ctx, n, resp.GetJobs())
	}
	return resp, err
}

// submissionsFor returns the submissions. For a share it returns none, because the calling node reads the control plane
// itself.
func (s *Server) submissionsFor(ctx context.Context, n *Node, scope mobulav1.Scope) (submissions, error) {
	if scope == scopeShare {
		return submissions{}, nil
	}
	return s.submissions.load(ctx, n.ControlPlane)
}

// sumJobs replaces the counts in the rows of jobs with the sums over all nodes.
func (s *Server) sumJobs(ctx context.Context, n *Node, rows []*mobulav1.JobInfo) (*mobulav1.Coverage, error) {
	byID := make(map[string]*mobulav1.JobInfo)
	for _, j := range rows {
		j.Tasks, j.Workers, j.InlineBytes = 0, 0, 0
		byID[string(j.GetRecord().GetJobId())] = j
	}
	var mu sync.Mutex
	add := func(share *mobulav1.ListJobsResponse, err error) error {
		mu.Lock()
		defer mu.Unlock()
		for _, j := range share.GetJobs() {
			if row := byID[string(j.GetRecord().GetJobId())]; row != nil {
				row.Tasks, row.Workers, row.InlineBytes = row.Tasks+j.GetTasks(), row.Workers+j.GetWorkers(),
					row.InlineBytes+j.GetInlineBytes()
			}
		}
		return err
	}
	q := &mobulav1.ListJobsRequest{Scope: scopeShare, Limit: limitMax}
	if err := add(s.ListJobs(ctx, q)); err != nil {
		return nil, err
	}
	return n.Peers.askAll(ctx, func(ctx context.Context, p *peer) error { return add(p.ListJobs(ctx, q)) }), nil
}
