package stateapi

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/pure/activity"
)

const (
	// progressJobsMax bounds the jobs of an answer.
	progressJobsMax = 1000
	// pixelsDefault and pixelsMax bound the width of a task stream.
	pixelsDefault, pixelsMax = 1000, 4000
)

// ActivitySource provides one node's part of the answers of ActivityService. Its methods take the node's lock, and the
// caller owns what they return. A nil job means all jobs. Errors are gRPC status errors.
type ActivitySource interface {
	// Progress returns the shares of jobs, for activity.Merge. The shares of all jobs are brief.
	Progress(ctx context.Context, job *id.Job) ([]*mobulav1.JobProgress, error)
	// Waiting returns the work that waits on the node, and the deadlocks.
	Waiting(ctx context.Context, job *id.Job) ([]Waiting, []*mobulav1.Deadlock, error)
	// Spans returns the spans of a job that a picture of a window needs. It also counts the forgotten attempts.
	Spans(job id.Job, from, to int64, pixels uint32) (spans []activity.Span, forgotten uint64)
	// Task returns what the node remembers of a task. The field Task is nil if it has no record of the task itself.
	Task(id.Task) *mobulav1.GetTaskResponse
	// WaitGraph returns the node's part of the graph of waits that begins at some tasks.
	WaitGraph(roots []id.Task) []*mobulav1.WaitingTask
	// Usage returns the node's use.
	Usage(*mobulav1.GetUsageRequest) *mobulav1.NodeUsage
}

// activityServer implements mobulav1.ActivityServiceServer. For SCOPE_CLUSTER, it merges this node's share with those
// of the peers.
type activityServer struct {
	mobulav1.UnimplementedActivityServiceServer
	state *Server
}

// Activity returns the node's ActivityService, for callers in the node's process.
func (s *Server) Activity() mobulav1.ActivityServiceServer { return &activityServer{state: s} }

// withPeers returns this node's share, followed by the shares of the peers if the scope is the cluster.
func withPeers[A any](
	ctx context.Context, n *Node, scope mobulav1.Scope, own *A, ask func(
		context.Context, mobulav1.ActivityServiceClient,
	) (*A, error),
) ([]*A, *mobulav1.Coverage) {
	shares := []*A{own}
	if scope != scopeCluster {
		return shares, nil
	}
	var mu sync.Mutex
	coverage := n.Peers.askAll(ctx, func(ctx context.Context, p *peer) error {
		share, err := ask(ctx, p.activity)
		if err == nil {
			mu.Lock()
			defer mu.Unlock()
			shares = append(shares, share)
		}
		return err
	})
	return shares, coverage
}

// attachedWithJob returns the node, and the job of a filter or nil if the filter is empty.
func (s *activityServer) attachedWithJob(filter []byte) (*Node, *id.Job, error) {
	n, err := s.state.attached()
	if err = cmp.Or(err, checkJob(filter)); err != nil || len(filter) == 0 {
		return n, nil, err
	}
	return n, new(id.Job(filter)), nil
}

// GetProgress implements mobulav1.ActivityServiceServer.
func (s *activityServer) GetProgress(
	ctx context.Context, r *mobulav1.GetProgressRequest,
) (*mobulav1.GetProgressResponse, error) {
	n, job, err := s.attachedWithJob(r.GetJobId())
	if err != nil {
		return nil, err
	}
	own := new(mobulav1.GetProgressResponse)
	if own.Jobs, err = n.Activity.Progress(ctx, job); err != nil {
		return nil, err
	}
	shares, coverage := withPeers(ctx, n, r.GetScope(),
		own, func(ctx context.Context, c mobulav1.ActivityServiceClient) (*mobulav1.GetProgressResponse, error) {
			return c.GetProgress(ctx, &mobulav1.GetProgressRequest{Scope: scopeShare, JobId: r.GetJobId()})
		})
	resp := &mobulav1.GetProgressResponse{UnixNs: time.Now().UnixNano(), Coverage: coverage}
	for _, share := range shares {
		resp.Jobs, resp.JobsOmitted = append(resp.Jobs, share.GetJobs()...),
			max(resp.JobsOmitted, share.GetJobsOmitted())
	}
	if r.GetScope() == scopeShare {
		activity.SortJobs(resp.Jobs)
	} else {
		resp.Jobs = activity.Merge(resp.Jobs, job == nil)
	}
	if excess := len(resp.Jobs) - progressJobsMax; excess > 0 {
		resp.Jobs, resp.JobsOmitted = resp.Jobs[:progressJobsMax], resp.JobsOmitted+uint32(excess)
	}
	return resp, nil
}

// GetTaskStream implements mobulav1.ActivityServiceServer.
func (s *activityServer) GetTaskStream(
	ctx context.Context, r *mobulav1.GetTaskStreamRequest,
) (*mobulav1.GetTaskStreamResponse, error) {
	n, job, err := s.attachedWithJob(r.GetJobId())
	from, to, pixels := r.GetFromUnixNs(), r.GetToUnixNs(), cmp.Or(r.GetPixels(), pixelsDefault)
	switch {
	case err != nil:
		return nil, err
	case job == nil:
		return nil, status.Error(codes.InvalidArgument, "the request has no job id")
	case pixels > pixelsMax:
		return nil, status.Errorf(codes.InvalidArgument, "pixels is %d, but at most %d is allowed", pixels, pixelsMax)
	case from < 0 || to < 0 || to != 0 && to < from:
		return nil, status.Errorf(codes.InvalidArgument, "the window from %d to %d is not a period of time", from, to)
	}
	spans, forgotten := n.Activity.Spans(*job, from, to, pixels)
	own := activity.Picture(n.ID, spans, from, to, pixels)
	own.TasksOmitted += forgotten
	shares, coverage := withPeers(ctx, n, r.GetScope(),
		own, func(ctx context.Context, c mobulav1.ActivityServiceClient) (*mobulav1.GetTaskStreamResponse, error) {
			return c.GetTaskStream(ctx, &mobulav1.GetTaskStreamRequest{
				Scope: scopeShare, JobId: job[:], FromUnixNs: from, ToUnixNs: to, Pixels: pixels,
			})
		})
	resp := own
	if len(shares) > 1 {
		resp = activity.MergePictures(shares, pixels)
	}
	resp.Coverage = coverage
	return resp, nil
}

// GetUsage implements mobulav1.ActivityServiceServer.
func (s *activityServer) GetUsage(
	ctx context.Context, r *mobulav1.GetUsageRequest,
) (*mobulav1.GetUsageResponse, error) {
	n, err := s.state.attached()
	if err != nil {
		return nil, err
	}
	own := &mobulav1.GetUsageResponse{Nodes: []*mobulav1.NodeUsage{n.Activity.Usage(r)}}
	shares, coverage := withPeers(ctx, n, r.GetScope(),
		own, func(ctx context.Context, c mobulav1.ActivityServiceClient) (*mobulav1.GetUsageResponse, error) {
			return c.GetUsage(ctx, &mobulav1.GetUsageRequest{
				Scope: scopeShare, ByMinute: r.GetByMinute(), AfterUnixNs: r.GetAfterUnixNs(), Workers: r.GetWorkers(),
			})
		})
	resp := &mobulav1.GetUsageResponse{Coverage: coverage}
	for _, share := range shares {
		resp.Nodes = append(resp.Nodes, share.GetNodes()...)
	}
	slices.SortFunc(resp.Nodes, func(a, b *mobulav1.NodeUsage) int {
		return bytes.Compare(a.GetNodeId(), b.GetNodeId())
	})
	return resp, nil
}

// GetTask implements mobulav1.ActivityServiceServer.
func (s *activityServer) GetTask(ctx context.Context, r *mobulav1.GetTaskRequest) (*mobulav1.GetTaskResponse, error) {
	n, err := s.state.attached()
	if err != nil {
		return nil, err
	}
	tid, err := id.FromBytes[id.Task](r.GetTaskId())
	if err != nil {
		return nil, status.Errorf(codes.InvalidArgument, "task id has %d bytes, want %d",
			len(r.GetTaskId()), id.TaskSize)
	}
	own := n.Activity.Task(tid)
	if r.GetScope() == scopeShare {
		return own, nil
	}
	shares, coverage := withPeers(ctx, n, r.GetScope(),
		own, func(ctx context.Context, c mobulav1.ActivityServiceClient) (*mobulav1.GetTaskResponse, error) {
			return c.GetTask(ctx, &mobulav1.GetTaskRequest{Scope: scopeShare, TaskId: tid[:]})
		})
	resp := activity.MergeTask(shares)
	if resp.GetTask() == nil {
		return nil, status.Errorf(codes.NotFound,
			"task %v is not known: it never existed, or it is no longer among the tasks that a node remembers%s",
			tid, missingNodesText(coverage))
	}
	resp.Coverage = coverage
	return resp, nil
}
