package stateapi

import (
	"context"
	"sync"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/pure/activity"
)

// waitHopsMax is how often a collection of waits follows the referrals of the nodes.
const waitHopsMax = 32

// WaitTick is how long a get must have lasted before a node reports it in a graph of waits.
const WaitTick = 2 * time.Second

// GetWaitGraph implements mobulav1.ActivityServiceServer.
func (s *activityServer) GetWaitGraph(
	_ context.Context, r *mobulav1.GetWaitGraphRequest,
) (*mobulav1.GetWaitGraphResponse, error) {
	n, err := s.state.attached()
	if err != nil {
		return nil, err
	}
	if _, err := idSet("task", r.GetTaskIds()); err != nil {
		return nil, err
	}
	roots := make([]id.Task, len(r.GetTaskIds()))
	for i, task := range r.GetTaskIds() {
		roots[i] = id.Task(task)
	}
	return &mobulav1.GetWaitGraphResponse{Tasks: n.Activity.WaitGraph(roots)}, nil
}

// CollectWaits collects the graph of waits that begins at some tasks of this node. local returns this node's part. Only
// the peers that the waits lead to are asked. If a peer does not answer, its tasks are left out, and so count as
// proceeding.
//
// inTime is false if the collection took WaitTick or longer. A cycle in such a graph may never have existed.
func (ps *Peers) CollectWaits(
	ctx context.Context, roots []id.Task, local func([]id.Task) []*mobulav1.WaitingTask,
) (_ *activity.WaitGraph, inTime bool) {
	ctx, cancel := context.WithTimeout(ctx, WaitTick)
	defer cancel()
	graph, questions := new(activity.WaitGraph), map[id.Node][]id.Task{ps.self: roots}
	for hop := 0; hop < waitHopsMax && len(questions) > 0 && ctx.Err() == nil; hop++ {
		var mu sync.Mutex // guards graph
		var calls sync.WaitGroup
		slots := make(chan struct{}, peersAtOnce)
		for node, tasks := range questions {
			slots <- struct{}{}
			calls.Go(func() {
				defer func() { <-slots }()
				var rows []*mobulav1.WaitingTask
				if node == ps.self {
					rows = local(tasks)
				} else {
					rows = ps.askForWaits(ctx, node, tasks)
				}
				mu.Lock()
				defer mu.Unlock()
				graph.Add(rows)
			})
		}
		calls.Wait()
		questions = graph.Questions()
	}
	return graph, ctx.Err() == nil
}

// askForWaits returns a peer's part of the graph of waits, or nil.
func (ps *Peers) askForWaits(ctx context.Context, node id.Node, tasks []id.Task) []*mobulav1.WaitingTask {
	r := new(mobulav1.GetWaitGraphRequest)
	for i := range min(len(tasks), limitMax) {
		r.TaskIds = append(r.TaskIds, tasks[i][:])
	}
	var resp *mobulav1.GetWaitGraphResponse
	_ = ps.askOne(ctx, node[:], func(ctx context.Context, p *peer) (err error) { // The next search asks again.
		resp, err = p.activity.GetWaitGraph(ctx, r)
		return err
	})
	return resp.GetTasks()
}
