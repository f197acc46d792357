package record

import (
	"bytes"
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	serversv1 "github.com/mobula-dev/mobula/gen/mobula/servers/v1"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

const cluster = mobulav1.Scope_SCOPE_CLUSTER

const (
	// rowsMax limits each list of a record. A list's total says how many rows there were.
	rowsMax = 500
	// detailsMax limits the failed tasks whose output is recorded, and the waiting tasks and actors that are explained.
	detailsMax = 20
	// outputLines is how many lines of each output of a failed task are recorded.
	outputLines = 100
)

// run makes the calls of a record, the most important first. They are the calls that the pages of a job make.
func (c *capture) run(ctx context.Context) {
	job := c.job.GetRecord().GetJobId()
	c.addResponse("ListJobs", &mobulav1.ListJobsRequest{Scope: cluster}, &mobulav1.ListJobsResponse{Jobs: []*mobulav1.JobInfo{c.job}, Total: 1})
	ask[proto.Message](ctx, c, &mobulav1.GetStatusRequest{})
	failed := ask[*mobulav1.ListTasksResponse](ctx, c, &mobulav1.ListTasksRequest{Scope: cluster, JobId: job, Limit: rowsMax, State: mobulav1.TaskState_TASK_STATE_FAILED})
	tasks := ask[*mobulav1.ListTasksResponse](ctx, c, &mobulav1.ListTasksRequest{Scope: cluster, JobId: job, Limit: rowsMax})
	actors := ask[*mobulav1.ListActorsResponse](ctx, c, &mobulav1.ListActorsRequest{Scope: cluster, JobId: job, Limit: rowsMax})
	ask[proto.Message](ctx, c, &mobulav1.ListNodesRequest{Scope: cluster, WithoutClocks: true})
	ask[proto.Message](ctx, c, &mobulav1.ListWorkersRequest{Scope: cluster, JobId: job, Limit: rowsMax})
	ask[proto.Message](ctx, c, &mobulav1.ListPlacementGroupsRequest{Scope: cluster, JobId: job, Limit: rowsMax})
	ask[proto.Message](ctx, c, &mobulav1.ListObjectsRequest{Scope: cluster, JobId: job, Limit: rowsMax})
	ask(ctx, c, &mobulav1.ListEventsRequest{Scope: cluster}, func(r *mobulav1.ListEventsResponse) {
		r.Events, r.Total = withoutOtherJobs(r.GetEvents(), r.GetTotal(), job)
	})
	ask(ctx, c, &mobulav1.ListRuntimeEnvsRequest{Scope: cluster}, func(r *mobulav1.ListRuntimeEnvsResponse) {
		r.RuntimeEnvs, r.Total = withoutOtherJobs(r.GetRuntimeEnvs(), r.GetTotal(), job)
	})
	ask[proto.Message](ctx, c, &serversv1.ListServersRequest{})

	for _, t := range first(failed.GetTasks(), detailsMax) {
		for _, stream := range []mobulav1.LogStream{mobulav1.LogStream_LOG_STREAM_OUT, mobulav1.LogStream_LOG_STREAM_ERR} {
			ask[proto.Message](ctx, c, &mobulav1.ReadLogRequest{Scope: cluster, TaskId: t.GetTaskId(), Stream: stream, Tail: new(uint32(outputLines))})
		}
	}
	for _, waiting := range first(waitingIDs(tasks.GetTasks(), actors.GetActors()), detailsMax) {
		ask[proto.Message](ctx, c, &mobulav1.ExplainRequest{Scope: cluster, Id: waiting})
	}
}

// withoutOtherJobs removes the rows of other jobs from a list, and from its total. A report of one job must not disclose the others.
func withoutOtherJobs[Row interface{ GetJobId() []byte }](rows []Row, total uint64, job []byte) ([]Row, uint64) {
	before := len(rows)
	rows = slices.DeleteFunc(rows, func(r Row) bool { return len(r.GetJobId()) > 0 && !bytes.Equal(r.GetJobId(), job) })
	return rows, total - min(total, uint64(before-len(rows)))
}

// waitingIDs returns the ids of the actors and the tasks that have not started.
func waitingIDs(tasks []*mobulav1.TaskInfo, actors []*mobulav1.ActorInfo) [][]byte {
	var ids [][]byte
	for _, a := range actors {
		if a.GetRecord().GetStatus() == mobulav1.ActorStatus_ACTOR_STATUS_PENDING {
			ids = append(ids, a.GetRecord().GetActorId())
		}
	}
	for _, t := range tasks {
		if t.GetState() == mobulav1.TaskState_TASK_STATE_WAITING || t.GetState() == mobulav1.TaskState_TASK_STATE_QUEUED {
			ids = append(ids, t.GetTaskId())
		}
	}
	return ids
}

func first[T any](items []T, n int) []T { return items[:min(len(items), n)] }
