package record

import (
	"bytes"
	"context"
	"encoding/hex"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	serversv1 "github.com/mobula-dev/mobula/gen/mobula/servers/v1"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

const cluster = mobulav1.Scope_SCOPE_CLUSTER

const (
	// rowsMax limits each list of a record. A list's total says how many rows there were.
	rowsMax = 500 // limits.md: recordRows
	// detailsMax limits the tasks that are recorded in detail for each reason: that they failed, that they wait, or
	// that they create an actor.
	detailsMax = 20 // limits.md: recordDetails
	// outputLines is how many lines of the output of a failed task are recorded, and logLines how many of the whole
	// job.
	outputLines = 20
	logLines    = 2000 // limits.md: recordLogLines
	// streamPixels is the width at which the task stream is recorded.
	streamPixels = 2000
	// usageMargin is the time before and after the job for which the use of the nodes is recorded.
	usageMargin = 5 * time.Second
	// secondsKept is how far back a node has a sample of its use for every second.
	secondsKept = 10 * time.Minute
)

// run makes the calls of a record, the most important first. They are the calls that the pages of a job make.
func (c *capture) run(ctx context.Context) {
	job := c.job.GetRecord().GetJobId()
	c.addResponse("ListJobs", &mobulav1.ListJobsRequest{Scope: cluster},
		&mobulav1.ListJobsResponse{Jobs: []*mobulav1.JobInfo{c.job}, Total: 1})
	progress := ask[*mobulav1.GetProgressResponse](ctx, c, &mobulav1.GetProgressRequest{Scope: cluster, JobId: job})
	waiting := ask[*mobulav1.GetWaitingResponse](ctx, c, &mobulav1.GetWaitingRequest{Scope: cluster, JobId: job})
	ask[proto.Message](ctx, c, &mobulav1.SearchLogsRequest{JobId: job, Tail: true, Limit: logLines})
	ask[proto.Message](ctx, c, &mobulav1.GetTaskStreamRequest{Scope: cluster, JobId: job, Pixels: streamPixels})
	actors := ask[*mobulav1.ListActorsResponse](ctx, c,
		&mobulav1.ListActorsRequest{Scope: cluster, JobId: job, Limit: rowsMax})
	ask[proto.Message](ctx, c, &mobulav1.ListNodesRequest{Scope: cluster, WithoutClocks: true})
	ask[proto.Message](ctx, c, &mobulav1.ListWorkersRequest{Scope: cluster, JobId: job, Limit: rowsMax})
	ask[proto.Message](ctx, c, &mobulav1.ListPlacementGroupsRequest{Scope: cluster, JobId: job, Limit: rowsMax})
	ask[proto.Message](ctx, c, &mobulav1.ListLibrariesRequest{JobId: job})
	c.askForDeployments(ctx)
	ask[proto.Message](ctx, c, &mobulav1.ListEventsRequest{Scope: cluster, JobId: job, Limit: rowsMax})
	ask[proto.Message](ctx, c, &serversv1.ListServersRequest{})
	c.askAboutFailures(ctx, progress)
	c.askAboutWaiting(ctx, waiting.GetGroups(), actors.GetActors())
	c.askForUsage(ctx)

	// These calls scan all tasks or objects. They come last, because the final record has a time limit.
	if jobs := progress.GetJobs(); len(jobs) == 0 || jobs[0].GetTotal().GetFailed() > 0 {
		failed := ask[*mobulav1.ListTasksResponse](ctx, c,
			&mobulav1.ListTasksRequest{
				Scope: cluster, JobId: job, Limit: rowsMax, State: mobulav1.TaskState_TASK_STATE_FAILED,
			})
		for _, t := range first(failed.GetTasks(), detailsMax) {
			ask[proto.Message](ctx, c, &mobulav1.GetTaskRequest{Scope: cluster, TaskId: t.GetTaskId()})
		}
	}
	if c.brief {
		return
	}
	ask[proto.Message](ctx, c,
		&mobulav1.ListTasksRequest{Scope: cluster, JobId: job, Limit: rowsMax, NewestFirst: true})
	ask[proto.Message](ctx, c, &mobulav1.SummarizeMemoryRequest{JobId: job, Limit: rowsMax})
	for _, a := range first(actors.GetActors(), detailsMax) { // An actor has the id of its constructor.
		ask[proto.Message](ctx, c, &mobulav1.GetTaskRequest{Scope: cluster, TaskId: a.GetRecord().GetActorId()})
	}
}

// askForDeployments records the job's own status documents together with the document of Serve that has its
// deployments. Another job may have published that one.
func (c *capture) askForDeployments(ctx context.Context) {
	job := c.job.GetRecord().GetJobId()
	ask(ctx, c, &mobulav1.ListLibrariesRequest{}, func(r *mobulav1.ListLibrariesResponse) {
		r.Statuses = slices.DeleteFunc(r.Statuses, func(s *mobulav1.LibraryStatus) bool {
			hasDeployment := s.GetLibrary() == "serve" && strings.Contains(s.GetJson(), hex.EncodeToString(job))
			return !hasDeployment && !bytes.Equal(s.GetJobId(), job)
		})
	})
}

// askAboutFailures records the details and the output of the first task of each group of failures.
func (c *capture) askAboutFailures(ctx context.Context, progress *mobulav1.GetProgressResponse) {
	for _, job := range progress.GetJobs() {
		for _, g := range first(job.GetFailures(), detailsMax) {
			if task := g.GetError().GetTaskId(); len(task) > 0 {
				ask[proto.Message](ctx, c, &mobulav1.GetTaskRequest{Scope: cluster, TaskId: task})
				ask[proto.Message](ctx, c, &mobulav1.SearchLogsRequest{TaskId: task, Tail: true, Limit: outputLines})
			}
		}
	}
}

// askAboutWaiting records why the first task of each group waits, and why actors have not started.
func (c *capture) askAboutWaiting(ctx context.Context, groups []*mobulav1.WaitingGroup, actors []*mobulav1.ActorInfo) {
	for _, g := range first(groups, detailsMax) {
		if task := g.GetTaskId(); len(task) > 0 {
			ask[proto.Message](ctx, c, &mobulav1.GetTaskRequest{Scope: cluster, TaskId: task})
			ask[proto.Message](ctx, c, &mobulav1.ExplainRequest{Scope: cluster, Id: task})
		}
	}
	pending := slices.DeleteFunc(slices.Clone(actors), func(a *mobulav1.ActorInfo) bool {
		return a.GetRecord().GetStatus() != mobulav1.ActorStatus_ACTOR_STATUS_PENDING
	})
	for _, a := range first(pending, detailsMax) {
		ask[proto.Message](ctx, c, &mobulav1.ExplainRequest{Scope: cluster, Id: a.GetRecord().GetActorId()})
	}
}

// askForUsage records the use of the nodes while the job ran.
func (c *capture) askForUsage(ctx context.Context) {
	job := c.job.GetRecord()
	started := time.Unix(0, job.GetStartedUnixNs())
	byMinute, margin := time.Since(started) > secondsKept, usageMargin
	if byMinute {
		margin = time.Minute
	}
	ask(ctx, c, &mobulav1.GetUsageRequest{
		Scope: cluster, AfterUnixNs: started.Add(-margin).UnixNano(), ByMinute: byMinute,
	}, func(r *mobulav1.GetUsageResponse) {
		if job.GetEndedUnixNs() != 0 {
			dropSamplesAfter(r, time.Unix(0, job.GetEndedUnixNs()).Add(margin))
		}
	})
}

// dropSamplesAfter shortens all series of each node.
func dropSamplesAfter(usage *mobulav1.GetUsageResponse, end time.Time) {
	for _, node := range usage.GetNodes() {
		kept, _ := slices.BinarySearch(node.GetUnixS(), float64(end.Unix()+1))
		node.ProtoReflect().Range(func(field protoreflect.FieldDescriptor, v protoreflect.Value) bool {
			if field.IsList() && field.Kind() == protoreflect.DoubleKind {
				v.List().Truncate(min(kept, v.List().Len()))
			}
			return true
		})
	}
}

func first[T any](items []T, n int) []T { return items[:min(len(items), n)] }
