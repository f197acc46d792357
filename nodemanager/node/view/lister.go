package view

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/observation"
	"github.com/mobula-dev/mobula/nodemanager/node/workers"
	"github.com/mobula-dev/mobula/nodemanager/pure/activity"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/system/stateapi"
)

// Lister implements stateapi.Source: it describes the records of the other components to the state API, and never
// changes them.
//
// Its methods are called without the node's lock, and take it for a few records at a time. A record may therefore
// change or disappear between the scan that reports it and the call of Row. Row, and the helpers that build rows, run
// under the lock. A row outlives the lock, so it shares no mutable memory with a record.
type Lister struct {
	*kernel.Shared
	running  *kernel.RunningTasks
	history  *observation.TaskHistory
	events   *kernel.EventLog
	activity *observation.ActivityRecorder
	jobs     *kernel.JobTable
	problems *kernel.ProblemBoard
	workers  *workers.Table
	envs     *workers.EnvBuilder
	actors   *execution.ActorTable
	groups   *execution.GroupTable

	server atomic.Pointer[stateapi.Server] // answers the state calls of sessions; nil until SetServer
}

// SetServer lets sessions call the state API.
func (ls *Lister) SetServer(s *stateapi.Server) { ls.server.Store(s) }

// StateCall answers a session's call of the state API.
func (ls *Lister) StateCall(ctx context.Context, q *mobulav1.StateCall, r *mobulav1.Reply) error {
	var resp proto.Message
	err := stateapi.ErrUnknownMethod
	if s := ls.server.Load(); s != nil {
		resp, err = s.Call(ctx, q.GetMethod(), q.GetRequest())
	}
	if err == nil {
		r.State, err = proto.Marshal(resp)
		return err
	}
	message := q.GetMethod() + ": " + status.Convert(err).Message()
	if errors.Is(err, stateapi.ErrUnknownMethod) {
		message = fmt.Sprintf("this node does not answer the state call %q", q.GetMethod())
	}
	r.Error = &mobulav1.ErrorValue{Kind: mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT, Message: message}
	return nil
}

// Row implements stateapi.Source.
func (ls *Lister) Row(item any) proto.Message {
	switch x := item.(type) {
	case *kernel.Task:
		return ls.taskRow(x)
	case *observation.FinishedTask:
		return ls.finishedTaskRow(x)
	case *kernel.Actor:
		return ls.actorRow(x)
	case workers.Exit:
		return ls.workerRow(x)
	case *ownership.Object:
		if !x.Live() {
			return nil
		}
		return ls.objectRow(x)
	case *kernel.Group:
		return &mobulav1.PlacementGroupRow{
			Info: ls.groups.Info(x), JobId: bytes.Clone(x.Job.ID[:]), Detached: x.Detached, Namespace: x.Job.Namespace,
		}
	default:
		panic(fmt.Sprintf("invariant: no scan reports a %T", item))
	}
}

// Status implements stateapi.Source.
func (ls *Lister) Status(ctx context.Context) (*mobulav1.GetStatusResponse, error) {
	r := &mobulav1.GetStatusResponse{StartedUnixNs: ls.Started.UnixNano(), ClusterId: ls.Config.ClusterID}
	err := kernel.Scan(ctx, ls.Loop, ls.actors.Values(), kernel.ScanPiece, func(a *kernel.Actor) {
		if a.State() != lifecycle.Dead {
			r.Actors++
		}
	}, nil)
	if err != nil {
		return nil, err
	}
	unfinished := uint64(0)
	if err := kernel.Scan(ctx, ls.Loop, ls.jobs.Values(), kernel.ScanPiece, func(j *kernel.Job) {
		unfinished += uint64(max(j.Budget.Tasks, 0))
	}, nil); err != nil {
		return nil, err
	}
	ls.Loop.Lock()
	defer ls.Loop.Unlock()
	sched := ls.Sched.Stats()
	r.Node = ls.nodeRow()
	r.Jobs, r.Objects = uint32(ls.jobs.Count()), uint64(ls.Dir.Len())
	r.Workers = &mobulav1.WorkerCounts{
		Starting: uint32(sched.Starting),
		Idle:     uint32(sched.Idle),
		Busy:     uint32(max(0, sched.Workers-sched.Starting-sched.Idle)),
	}
	r.Tasks = &mobulav1.TaskCounts{Running: ls.countBegun()}
	r.Tasks.Queued = uint64(ls.running.Count()) - r.Tasks.Running
	for _, c := range sched.Classes {
		r.Tasks.Queued += uint64(c.Queued)
	}
	if known := r.Tasks.GetQueued() + r.Tasks.GetRunning(); unfinished > known {
		r.Tasks.Waiting = unfinished - known
	}
	r.Node.Busy = new(unfinished > 0 || ls.running.Count() > 0 || r.Workers.GetBusy() > 0)
	r.Node.Drivers, r.Node.Attempts = uint32(execution.CountDrivers(ls.Loop)), ls.activity.ReturnedCount()
	return r, nil
}

// countBegun returns how many of the tasks in workers do not wait for their turn.
func (ls *Lister) countBegun() (count uint64) {
	for w := range ls.workers.Values() {
		for t := range w.BegunTasks {
			if t.Spec.Kind == lifecycle.Call {
				count++
			}
		}
	}
	for _, slot := range ls.running.Slots() {
		if t := slot.Task; t != nil && (t.Worker() == nil || t.Spec.Kind != lifecycle.Call && observation.HasTurn(t)) {
			count++
		}
	}
	return count
}

// NodeInfo implements stateapi.Source.
func (ls *Lister) NodeInfo() *mobulav1.NodeInfo {
	ls.Loop.Lock()
	defer ls.Loop.Unlock()
	return ls.nodeRow()
}

// nodeRow describes this node.
func (ls *Lister) nodeRow() *mobulav1.NodeInfo {
	st := ls.Store.Stats()
	info := &mobulav1.NodeInfo{
		Record: &mobulav1.NodeRecord{
			Ref:              &mobulav1.NodeRef{NodeId: bytes.Clone(ls.ID[:]), Epoch: ls.Config.Epoch},
			Status:           mobulav1.NodeStatus_NODE_STATUS_ALIVE,
			Address:          ls.Config.Address,
			Hostname:         ls.Config.Hostname,
			Build:            ls.Config.Build,
			Pid:              int32(ls.Config.PID),
			RegisteredUnixNs: ls.Started.UnixNano(),
		},
		Store: &mobulav1.StoreUse{
			CapacityBytes: st.CapacityBytes,
			UsedBytes:     st.UsedBytes,
			ObjectBytes:   st.ObjectBytes,
			PinnedBytes:   st.PinnedBytes,
			Segments:      uint32(st.Segments),
			Objects:       uint32(st.Objects),
			Waiting:       uint32(st.Waiting),
			DiskBytes:     st.DiskBytes,
			SpilledBytes:  st.SpilledBytes,
			SpillDir:      ls.Config.SpillDir,
		},
	}
	transfers := ls.Cluster.Objects.Transfers()
	info.Store.SentBytes, info.Store.ReceivedBytes = transfers.SentBytes, transfers.ReceivedBytes
	over := ls.jobs.OverBudget()
	info.LineageOverBudget, info.RecordsOverBudget = over.Lineage, over.Records
	info.CheckpointTablePercent = ls.jobs.CheckpointTablePercent()
	info.Problems = ls.problems.All()
	for _, name := range slices.Sorted(maps.Keys(ls.Labels)) {
		info.Record.Labels = append(info.Record.Labels, &mobulav1.NodeLabel{Name: name, Value: ls.Labels[name]})
	}
	if reason := ls.jobs.DrainReason(); reason != "" {
		info.Record.Status, info.Record.DrainReason = mobulav1.NodeStatus_NODE_STATUS_DRAINING, reason
	}
	sched := ls.Sched.Stats()
	for _, c := range sched.Resources {
		info.Resources = append(info.Resources, &mobulav1.ResourceUse{Name: c.Name, Total: c.Total, Free: c.Free})
	}
	for _, c := range sched.Classes {
		info.Queued += uint32(c.Queued)
	}
	return info
}

// Groups implements stateapi.Source.
func (ls *Lister) Groups(ctx context.Context, visit func(stateapi.Group), pause func()) error {
	return kernel.Scan(ctx, ls.Loop, ls.groups.Values(), kernel.ScanPiece, func(p *kernel.Group) {
		visit(stateapi.Group{
			ID: p.ID[:], JobID: p.Job.ID[:], Item: p,
			State:       p.Info.GetState(),
			OwnedByPeer: p.ManagedElsewhere,
		})
	}, pause)
}

// Events implements stateapi.Source.
func (ls *Lister) Events(ctx context.Context, visit func(*mobulav1.EventInfo), pause func()) error {
	ls.Loop.Lock()
	exits, dead := ls.workers.RecentExits(), ls.actors.RecentlyDead()
	warnings, jobs := ls.events.All(), slices.Collect(ls.activity.Records().Jobs())
	ls.Loop.Unlock()
	for _, e := range warnings {
		visit(proto.CloneOf(e))
	}
	if err := kernel.Scan(ctx, ls.Loop, slices.Values(exits), kernel.RowPiece, func(e workers.Exit) {
		visit(ls.workerEvent(e))
	}, pause); err != nil {
		return err
	}
	if err := kernel.Scan(ctx, ls.Loop, slices.Values(jobs), 2, func(j *activity.Job) {
		j.FailureEvents(ls.ID, visit)
	}, pause); err != nil {
		return err
	}
	return kernel.Scan(ctx, ls.Loop, slices.Values(dead), kernel.RowPiece, func(a *kernel.Actor) {
		visit(ls.actorEvent(a))
	}, pause)
}
