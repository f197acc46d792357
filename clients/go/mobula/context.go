package mobula

import (
	"context"
	"slices"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/core"
)

// TaskInfo describes a running task or method call.
type TaskInfo struct {
	// TaskID, JobID, NodeID and ActorID are in hexadecimal; ActorID is empty outside of an actor.
	TaskID, JobID, NodeID, ActorID string
	// Function is the function or method, "import/path.Name".
	Function string
	// Attempt counts the runs of this task, from 1.
	Attempt int
	// Incarnation is 1 when the actor first starts, and rises with each restart. It is 0 outside an actor.
	Incarnation int
	// Resources are the assigned resources, in units. It is nil for the default of one CPU.
	Resources map[string]float64
	// GPUs are the GPUs that are assigned, by index in the node's list.
	GPUs []int
	// GPUIDs are CUDA's names for those GPUs, numbers or UUIDs. The task's CUDA_VISIBLE_DEVICES lists them.
	GPUIDs []string
}

// Task describes the task that ctx belongs to. Outside a task, ok is false.
func Task(ctx context.Context) (info TaskInfo, ok bool) {
	rt, t := core.From(ctx)
	if t == nil {
		info, ok = ctx.Value(replayedKey{}).(TaskInfo)
		return info, ok
	}
	w := rt.Session.Welcome()
	info = TaskInfo{
		TaskID: t.ID.String(), JobID: rt.Session.Job().String(), NodeID: hexID(w.GetNodeId()), Function: t.Func.Name,
		Attempt: int(t.Attempt), Incarnation: int(t.Incarnation), GPUIDs: slices.Clone(t.GPUIDs),
	}
	if !t.Actor.IsZero() {
		info.ActorID = t.Actor.String()
	}
	if len(t.Resources) > 0 {
		info.Resources = quantities(t.Resources)
	}
	for _, g := range t.GPUs {
		info.GPUs = append(info.GPUs, int(g))
	}
	return info, true
}

// NodeAddress returns the address of the node that this process is connected to, as WithAddress and MOBULA_ADDRESS take
// it. A task can pass it to a program that it starts. The result is empty without a session. In a remote driver, it is
// the cluster's address.
func NodeAddress(ctx context.Context) string {
	rt, _ := core.From(ctx)
	if rt == nil {
		return ""
	}
	if remote := rt.Session.Remote(); remote != nil {
		return remote.Address
	}
	return rt.Session.Welcome().GetAddress()
}

// ExitActor makes the current actor exit when the method that got ctx returns. Queued calls then fail with ActorDied.
// Outside an actor it does nothing.
func ExitActor(ctx context.Context) {
	if _, t := core.From(ctx); t != nil && !t.Actor.IsZero() {
		t.ExitActor()
	}
}
