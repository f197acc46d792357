package stateapi

import (
	"bytes"
	"cmp"
	"context"
	"sync"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// ListEvents implements mobulav1.NodeServiceServer. The newest event comes first. The list has only one page.
//
// Each node keeps its recent warnings. The other events are derived from each node's recently exited workers, dead
// actors and groups of failed tasks, and from the control plane's records of jobs and nodes.
func (s *Server) ListEvents(ctx context.Context, r *mobulav1.ListEventsRequest) (*mobulav1.ListEventsResponse, error) {
	n, err := s.attached()
	if err != nil {
		return nil, err
	}
	list, err := newShortlist(r.GetLimit(), nil)
	if err := cmp.Or(err, checkJob(r.GetJobId())); err != nil {
		return nil, err
	}
	add := func(e *mobulav1.EventInfo) {
		if eventPasses(r, e) {
			list.add(-e.GetUnixNs(), append(bytes.Clone(e.GetId()), byte(e.GetSeverity())), e)
		}
	}
	if err := n.Source.Events(ctx, add, list.trim); err != nil {
		return nil, err
	}
	submitted, err := s.submissionsFor(ctx, n, r.GetScope())
	if err != nil {
		return nil, err
	}
	tables := map[mobulav1.Table]func(*mobulav1.Record, func(*mobulav1.EventInfo)){
		mobulav1.Table_TABLE_JOBS: submitted.jobEvents, mobulav1.Table_TABLE_NODES: nodeEvents,
	}
	if r.GetScope() == scopeShare {
		tables = nil // the calling node reads the control plane itself
	}
	for table, events := range tables {
		if len(r.GetJobId()) > 0 && table != mobulav1.Table_TABLE_JOBS {
			continue // The events of nodes have no job.
		}
		err := n.Recorder.List(ctx, &mobulav1.RecordKey{Table: table, Id: r.GetJobId()},
			nil, func(records []*mobulav1.Record) {
				for _, record := range records {
					events(record, add)
				}
				list.trim()
			})
		if err != nil {
			return nil, err
		}
	}
	rows, _, err := n.page(ctx, list)
	resp := &mobulav1.ListEventsResponse{Events: typed[*mobulav1.EventInfo](rows), Total: list.total}
	if err == nil && r.GetScope() == scopeCluster {
		n.addPeerEvents(ctx, r, resp, list.limit)
	}
	return resp, err
}

// eventPasses reports whether an event has happened, and passes the filters of a request.
func eventPasses(r *mobulav1.ListEventsRequest, e *mobulav1.EventInfo) bool {
	return e.GetUnixNs() > max(0, r.GetAfterUnixNs()) && matches(r.GetJobId(), e.GetJobId()) &&
		(!r.GetProblemsOnly() || e.GetSeverity() != mobulav1.EventSeverity_EVENT_SEVERITY_INFO)
}

// addPeerEvents adds the events of the peers to a response.
func (n *Node) addPeerEvents(
	ctx context.Context, r *mobulav1.ListEventsRequest, resp *mobulav1.ListEventsResponse, limit int,
) {
	q := proto.CloneOf(r)
	q.Scope, q.Limit = scopeShare, uint32(limit)
	var mu sync.Mutex
	resp.Coverage = n.Peers.askAll(ctx, func(ctx context.Context, p *peer) error {
		share, err := p.ListEvents(ctx, q)
		mu.Lock()
		defer mu.Unlock()
		resp.Total += share.GetTotal()
		resp.Events = firstRows(limit, append(resp.Events, share.GetEvents()...), func(a, b *mobulav1.EventInfo) int {
			return cmp.Or(cmp.Compare(b.GetUnixNs(), a.GetUnixNs()), bytes.Compare(a.GetId(), b.GetId()))
		})
		return err
	})
}

// jobEvents adds the start and the end of a job. Mobula's own jobs have no events.
func (all submissions) jobEvents(record *mobulav1.Record, add func(*mobulav1.EventInfo)) {
	row := &mobulav1.JobInfo{Record: record.GetJob()}
	if all.describe(row); row.GetInternal() {
		return
	}
	j := row.GetRecord()
	event := func(at int64, expected bool, message string) {
		add(&mobulav1.EventInfo{
			UnixNs:   at,
			Source:   mobulav1.EventSource_EVENT_SOURCE_JOB,
			Severity: Severity(expected),
			Id:       j.GetJobId(),
			JobId:    j.GetJobId(),
			Pid:      j.GetPid(),
			Message:  Shorten(message),
			NodeId:   j.GetNode().GetNodeId(),
		})
	}
	event(j.GetStartedUnixNs(), true, "job started: "+j.GetProgram())
	finished := "job finished: " + j.GetProgram()
	if cause := j.GetCause().GetMessage(); cause != "" {
		finished += ": " + cause
	}
	event(j.GetEndedUnixNs(), j.GetStatus() == mobulav1.JobStatus_JOB_STATUS_SUCCEEDED, finished)
}

// nodeEvents adds the start and the end of a node.
func nodeEvents(record *mobulav1.Record, add func(*mobulav1.EventInfo)) {
	n := record.GetNode()
	event := func(at int64, expected bool, message string) {
		add(&mobulav1.EventInfo{
			UnixNs:   at,
			Source:   mobulav1.EventSource_EVENT_SOURCE_NODE,
			Severity: Severity(expected),
			Id:       n.GetRef().GetNodeId(),
			Pid:      n.GetPid(),
			Message:  message,
			NodeId:   n.GetRef().GetNodeId(),
		})
	}
	event(n.GetRegisteredUnixNs(), true, "node started on "+n.GetHostname())
	event(n.GetEndedUnixNs(), n.GetCause().GetKind() == mobulav1.CauseKind_CAUSE_KIND_EXITED,
		Shorten("node stopped: "+n.GetCause().GetMessage()))
}
