package stateapi

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

// ListTasks implements mobulav1.NodeServiceServer. The oldest task comes first, unless the request asks for the newest.
func (s *Server) ListTasks(ctx context.Context, r *mobulav1.ListTasksRequest) (*mobulav1.ListTasksResponse, error) {
	n, err := s.attached()
	if err != nil {
		return nil, err
	}
	if r.GetScope() == scopeCluster {
		// Only the owner knows the parent.
		return s.clusterTasks(ctx, n, r, isUnfinished(r.GetState()) && len(r.GetParentTaskId()) == 0)
	}
	list, err := newShortlist(r.GetLimit(), r.GetPageToken())
	if err := cmp.Or(err, checkTaskFilters(r)); err != nil {
		return nil, err
	}
	ids, err := idSet("task", r.GetTaskIds())
	if err != nil {
		return nil, err
	}
	// An owner asks for its forwarded tasks by id. Only the node that runs a task knows the task's worker.
	ownedOnly := r.GetScope() == scopeShare && len(ids) == 0 && len(r.GetWorkerId()) == 0
	err = n.Source.Tasks(ctx, func(t Task) {
		if (len(ids) == 0 || ids[string(t.ID)]) && (!ownedOnly || t.inShare(r.GetByExecutor())) && t.passes(r) {
			tie := tieBreaker(t.ID, r.GetNewestFirst())
			list.add(timeKey(t.SubmittedUnixNs, r.GetNewestFirst()), tie[:], t.Item)
		}
	}, list.trim)
	if err != nil {
		return nil, err
	}
	rows, next, err := n.page(ctx, list)
	return &mobulav1.ListTasksResponse{
		Tasks:           typed[*mobulav1.TaskInfo](rows),
		Total:           list.total,
		NextPageToken:   next,
		KnowsAllFilters: true,
		ByExecutor:      r.GetByExecutor(),
	}, err
}

// inShare reports whether this node is the one that lists a task for the cluster.
func (t *Task) inShare(byExecutor bool) bool {
	if byExecutor && isUnfinished(t.State) {
		return !t.AtPeer
	}
	return !t.OwnedByPeer
}

func isUnfinished(state mobulav1.TaskState) bool {
	return state >= mobulav1.TaskState_TASK_STATE_WAITING && state <= mobulav1.TaskState_TASK_STATE_BLOCKED
}

// tieBreaker returns the bytes that order tasks with the same time. Tasks that are submitted together have the same
// time, and rising ids.
func tieBreaker(task []byte, newestFirst bool) (tie id.Task) {
	copy(tie[:], task)
	if newestFirst {
		for i := range tie {
			tie[i] = ^tie[i]
		}
	}
	return tie
}

func checkTaskFilters(r *mobulav1.ListTasksRequest) error {
	return cmp.Or(checkJob(r.GetJobId()), checkText("function", r.GetFunction()),
		checkID("task", r.GetTaskId(), id.TaskSize),
		checkID("actor", r.GetActorId(), id.TaskSize), checkID("parent task", r.GetParentTaskId(), id.TaskSize),
		checkID("node", r.GetNodeId(), len(id.Node{})), checkID("worker", r.GetWorkerId(), len(id.Worker{})))
}

// passes reports whether a task passes the filters of a request.
func (t *Task) passes(r *mobulav1.ListTasksRequest) bool {
	return matches(r.GetTaskId(), t.ID) && matches(r.GetJobId(), t.JobID) && matches(r.GetActorId(), t.ActorID) &&
		matches(r.GetParentTaskId(), t.ParentID) && matches(r.GetNodeId(), t.NodeID) &&
		matches(r.GetWorkerId(), t.WorkerID) &&
		(r.GetSubmittedAfterUnixNs() == 0 || t.SubmittedUnixNs > r.GetSubmittedAfterUnixNs()) &&
		(r.GetState() == mobulav1.TaskState_TASK_STATE_UNSPECIFIED || r.GetState() == t.State) &&
		strings.Contains(t.Function, r.GetFunction())
}

// clusterTasks merges the tasks of all nodes.
func (s *Server) clusterTasks(
	ctx context.Context, n *Node, r *mobulav1.ListTasksRequest, byExecutor bool,
) (*mobulav1.ListTasksResponse, error) {
	q := proto.CloneOf(r)
	q.Scope, q.TaskIds, q.ByExecutor = scopeShare, nil, byExecutor
	m := &merger[*mobulav1.ListTasksResponse, *mobulav1.TaskInfo]{
		rows: (*mobulav1.ListTasksResponse).GetTasks,
		key: func(t *mobulav1.TaskInfo) (int64, []byte) {
			tie := tieBreaker(t.GetTaskId(), r.GetNewestFirst())
			return timeKey(t.GetSubmittedUnixNs(), r.GetNewestFirst()), tie[:]
		},
	}
	coverage, err := gather(ctx, n.Peers, m, q, s.ListTasks, mobulav1.NodeServiceClient.ListTasks)
	if err != nil {
		return nil, err
	}
	rows, next := m.page()
	if byExecutor {
		s.completeFromOwners(ctx, n, rows, coverage)
	} else {
		s.completeForwardedTasks(ctx, n, rows, r.GetState() == mobulav1.TaskState_TASK_STATE_UNSPECIFIED, coverage)
	}
	return &mobulav1.ListTasksResponse{
		Tasks: rows, Total: m.total, NextPageToken: next, Coverage: coverage, KnowsAllFilters: true,
	}, nil
}

// completeFromOwners adds what only the owner of a forwarded task knows. If the owner does not answer, the row stays as
// it is.
func (s *Server) completeFromOwners(
	ctx context.Context, n *Node, rows []*mobulav1.TaskInfo, coverage *mobulav1.Coverage,
) {
	if len(rows) == 0 || coverage.GetNodes() < 2 {
		return
	}
	q, byID := &mobulav1.ListTasksRequest{Scope: scopeShare, Limit: limitMax}, make(map[string]*mobulav1.TaskInfo)
	for _, t := range rows {
		q.TaskIds, byID[string(t.GetTaskId())] = append(q.TaskIds, t.GetTaskId()), t
	}
	var mu sync.Mutex
	complete := func(resp *mobulav1.ListTasksResponse, err error) error {
		mu.Lock()
		defer mu.Unlock()
		for _, t := range resp.GetTasks() {
			if row := byID[string(t.GetTaskId())]; row != nil && t.GetEndedUnixNs() == 0 {
				row.CallSite, row.SubmittedUnixNs = cmp.Or(row.CallSite, t.GetCallSite()),
					min(row.SubmittedUnixNs, t.GetSubmittedUnixNs())
				row.Speculation = cmp.Or(row.Speculation, t.GetSpeculation())
				if len(row.ParentTaskId) == 0 {
					row.ParentTaskId = t.GetParentTaskId()
				}
			}
		}
		return err
	}
	_ = complete(s.ListTasks(ctx, q)) // the details are optional
	n.Peers.askAll(ctx, func(ctx context.Context, p *peer) error {
		for _, m := range coverage.GetMissing() {
			if bytes.Equal(m.GetNodeId(), p.id[:]) {
				return nil
			}
		}
		return complete(p.ListTasks(ctx, q))
	})
}

// completeForwardedTasks asks the nodes that execute forwarded tasks for each task's worker, start time and end time.
// If withStates is set, it also takes the task's state from that node, because an owner reports every forwarded task as
// running. It skips the nodes that coverage lists as missing. If a node does not answer, its rows stay as they are.
func (s *Server) completeForwardedTasks(
	ctx context.Context, n *Node, rows []*mobulav1.TaskInfo, withStates bool, coverage *mobulav1.Coverage,
) {
	forwarded := make(map[id.Node][][]byte)
	byID := make(map[string]*mobulav1.TaskInfo)
	for _, t := range rows {
		if node, err := id.FromBytes[id.Node](t.GetNodeId()); err == nil && len(t.GetWorkerId()) == 0 {
			forwarded[node] = append(forwarded[node], t.GetTaskId())
			byID[string(t.GetTaskId())] = t
		}
	}
	var mu sync.Mutex
	complete := func(resp *mobulav1.ListTasksResponse, err error) error {
		mu.Lock()
		defer mu.Unlock()
		for _, t := range resp.GetTasks() {
			if row := byID[string(t.GetTaskId())]; bytes.Equal(t.GetNodeId(), row.GetNodeId()) {
				row.WorkerId, row.Pid, row.BegunUnixNs = t.GetWorkerId(), t.GetPid(), t.GetBegunUnixNs()
				row.Use = t.GetUse()
				switch finished := row.GetEndedUnixNs() > 0; {
				case finished && t.GetEndedUnixNs() > 0:
					row.EndedUnixNs = t.GetEndedUnixNs()
				case !finished && t.GetEndedUnixNs() == 0 && withStates:
					row.State = t.GetState()
				}
			}
		}
		return err
	}
	if ids := forwarded[n.ID]; ids != nil {
		// The details are optional.
		_ = complete(s.ListTasks(ctx, &mobulav1.ListTasksRequest{Scope: scopeShare, TaskIds: ids, Limit: limitMax}))
		delete(forwarded, n.ID)
	}
	for _, m := range coverage.GetMissing() {
		if node, err := id.FromBytes[id.Node](m.GetNodeId()); err == nil {
			delete(forwarded, node)
		}
	}
	if len(forwarded) == 0 {
		return
	}
	n.Peers.askAll(ctx, func(ctx context.Context, p *peer) error {
		if ids := forwarded[p.id]; ids != nil {
			return complete(p.ListTasks(ctx,
				&mobulav1.ListTasksRequest{Scope: scopeShare, TaskIds: ids, Limit: limitMax}))
		}
		return nil
	})
}

// SummarizeTasks implements mobulav1.NodeServiceServer.
func (s *Server) SummarizeTasks(
	ctx context.Context, r *mobulav1.SummarizeTasksRequest,
) (*mobulav1.SummarizeTasksResponse, error) {
	n, err := s.attached()
	if err != nil {
		return nil, err
	}
	return n.summarizeTasks(ctx, r.GetScope(), r.GetByExecutor() || r.GetScope() == scopeCluster)
}

// summarizeTasks counts the tasks of a scope.
func (n *Node) summarizeTasks(
	ctx context.Context, scope mobulav1.Scope, byExecutor bool,
) (*mobulav1.SummarizeTasksResponse, error) {
	counts := make(map[summaryKey]uint64)
	err := n.Source.Tasks(ctx, func(t Task) {
		if scope == scopeNode || t.inShare(byExecutor) {
			counts[summaryKey{t.Function, t.Kind, t.State}]++
		}
	}, nil)
	if err != nil {
		return nil, err
	}
	resp := &mobulav1.SummarizeTasksResponse{ByExecutor: byExecutor}
	if scope == scopeCluster {
		var mu sync.Mutex
		resp.Coverage = n.Peers.askAll(ctx, func(ctx context.Context, p *peer) error {
			share, err := p.SummarizeTasks(ctx,
				&mobulav1.SummarizeTasksRequest{Scope: scopeShare, ByExecutor: byExecutor})
			mu.Lock()
			defer mu.Unlock()
			for _, row := range share.GetRows() {
				counts[summaryKey{row.GetFunction(), row.GetKind(), row.GetState()}] += row.GetCount()
			}
			return err
		})
	}
	for k, count := range counts {
		resp.Total += count
		resp.Rows = append(resp.Rows,
			&mobulav1.TaskSummary{Function: k.function, Kind: k.kind, State: k.state, Count: count})
	}
	slices.SortFunc(resp.Rows, func(a, b *mobulav1.TaskSummary) int {
		return cmp.Or(cmp.Compare(a.GetFunction(), b.GetFunction()), cmp.Compare(a.GetKind(), b.GetKind()),
			cmp.Compare(a.GetState(), b.GetState()))
	})
	resp.Rows = resp.Rows[:min(len(resp.Rows), limitMax)]
	return resp, nil
}

// summaryKey identifies a row of a summary of tasks.
type summaryKey struct {
	function string
	kind     mobulav1.TemplateKind
	state    mobulav1.TaskState
}
