package rayapi

import (
	"context"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

const (
	// idBytes is the length of every id but that of an object, which has objectIDBytes.
	idBytes, objectIDBytes = 16, 20

	cluster = mobulav1.Scope_SCOPE_CLUSTER
)

func scanActors(ctx context.Context, l *listing) error {
	return scanPages(l, func(limit uint32, token []byte) (*mobulav1.ListActorsResponse, error) {
		return l.node.ListActors(ctx, &mobulav1.ListActorsRequest{
			Limit:     limit,
			PageToken: token,
			Scope:     cluster,
			ActorId:   l.requiredID("actor_id", idBytes),
			JobId:     l.requiredID("job_id", idBytes),
			Status:    requiredState(l, actorStates),
		})
	}, (*mobulav1.ListActorsResponse).GetActors, actorRow)
}

func scanTasks(ctx context.Context, l *listing) error { return scanTasksAs(ctx, l, taskRow) }

func scanTasksAs(ctx context.Context, l *listing, row func(*mobulav1.TaskInfo) Row) error {
	return scanPages(l, func(limit uint32, token []byte) (*mobulav1.ListTasksResponse, error) {
		return l.node.ListTasks(ctx, &mobulav1.ListTasksRequest{
			Limit:     limit,
			PageToken: token,
			Scope:     cluster,
			TaskId:    l.requiredID("task_id", idBytes),
			JobId:     l.requiredID("job_id", idBytes),
			State:     requiredState(l, taskStates),
		})
	}, (*mobulav1.ListTasksResponse).GetTasks, row)
}

func scanObjects(ctx context.Context, l *listing) error {
	addresses, err := l.addresses(ctx)
	if err != nil {
		return err
	}
	return scanPages(l, func(limit uint32, token []byte) (*mobulav1.ListObjectsResponse, error) {
		return l.node.ListObjects(ctx, &mobulav1.ListObjectsRequest{
			Limit: limit, PageToken: token, Scope: cluster, ObjectId: l.requiredID("object_id", objectIDBytes),
		})
	}, (*mobulav1.ListObjectsResponse).GetObjects, func(o *mobulav1.ObjectInfo) Row {
		return objectRow(o, addresses[string(o.GetNodeId())])
	})
}

func scanNodes(ctx context.Context, l *listing) error {
	return scanPages(l, func(limit uint32, token []byte) (*mobulav1.ListNodesResponse, error) {
		return l.node.ListNodes(ctx, &mobulav1.ListNodesRequest{Limit: limit, PageToken: token})
	}, (*mobulav1.ListNodesResponse).GetNodes, nodeRow)
}

func scanWorkers(ctx context.Context, l *listing) error {
	addresses, err := l.addresses(ctx)
	if err != nil {
		return err
	}
	return scanPages(l, func(limit uint32, token []byte) (*mobulav1.ListWorkersResponse, error) {
		return l.node.ListWorkers(ctx, &mobulav1.ListWorkersRequest{
			Limit: limit, PageToken: token, Scope: cluster, WorkerId: l.requiredID("worker_id", idBytes),
		})
	}, (*mobulav1.ListWorkersResponse).GetWorkers, func(w *mobulav1.WorkerInfo) Row {
		return workerRow(w, addresses[string(w.GetNodeId())])
	})
}

func scanPlacementGroups(ctx context.Context, l *listing) error {
	return scanPages(l, func(limit uint32, token []byte) (*mobulav1.ListPlacementGroupsResponse, error) {
		return l.node.ListPlacementGroups(ctx,
			&mobulav1.ListPlacementGroupsRequest{Limit: limit, PageToken: token, Scope: cluster})
	}, (*mobulav1.ListPlacementGroupsResponse).GetGroups, placementGroupRow)
}

func scanRuntimeEnvs(ctx context.Context, l *listing) error {
	return scanPages(l, func(limit uint32, _ []byte) (*mobulav1.ListRuntimeEnvsResponse, error) {
		return l.node.ListRuntimeEnvs(ctx, &mobulav1.ListRuntimeEnvsRequest{Limit: limit, Scope: cluster})
	}, (*mobulav1.ListRuntimeEnvsResponse).GetRuntimeEnvs, runtimeEnvRow)
}

func scanEvents(ctx context.Context, l *listing) error {
	return scanPages(l, func(limit uint32, _ []byte) (*mobulav1.ListEventsResponse, error) {
		return l.node.ListEvents(ctx, &mobulav1.ListEventsRequest{Limit: limit, Scope: cluster})
	}, (*mobulav1.ListEventsResponse).GetEvents, eventRow)
}

// scanJobs asks the Jobs API, which knows the submissions as well as the drivers.
func scanJobs(ctx context.Context, l *listing) error {
	var rows []Row
	if err := l.askJobs(ctx, l.request, "/api/jobs", &rows); err != nil {
		return err
	}
	for _, r := range rows {
		l.add(r)
	}
	l.counts.Total = l.counts.Scanned
	return nil
}
