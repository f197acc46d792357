package service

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
	"github.com/mobula-dev/mobula/nodemanager/activity"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/stateapi"
)

// scanPiece is how many records a scan visits before it releases the node's lock, and rowPiece is that number for a
// scan that builds rows. Either takes about 50 µs.
const scanPiece, rowPiece = 512, 64

// lister implements stateapi.Source: it describes the records of the other components to the state API, and never
// changes them.
//
// Its methods are called without the node's lock, and take it for a few records at a time. A record may therefore
// change or disappear between the scan that reports it and the call of Row. Row, and the helpers that build rows, run
// under the lock. A row outlives the lock, so it shares no mutable memory with a record.
type lister struct {
	*shared
	loop      *eventLoop
	running   *runningTasks
	history   *taskHistory
	events    *eventLog
	activity  *activityRecorder
	jobs      *jobTable
	problems  *problemBoard
	workers   *workerTable
	actors    *actorTable
	locations *locationTracker
	remote    *remoteObjects
	groups    *placementGroups
	drainer   *drainer

	server atomic.Pointer[stateapi.Server] // answers the state calls of sessions; nil until Node.AttachState
}

// setServer lets sessions call the state API.
func (ls *lister) setServer(s *stateapi.Server) { ls.server.Store(s) }

// stateCall answers a session's call of the state API.
func (ls *lister) stateCall(ctx context.Context, q *mobulav1.StateCall, r *mobulav1.Reply) error {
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
func (ls *lister) Row(item any) proto.Message {
	switch x := item.(type) {
	case *task:
		return ls.taskRow(x)
	case *finishedTask:
		return ls.finishedTaskRow(x)
	case *actor:
		return ls.actorRow(x)
	case workerExit:
		return ls.workerRow(x)
	case *ownership.Object:
		if !x.Live() {
			return nil
		}
		return ls.objectRow(x)
	case *placementGroup:
		return &mobulav1.PlacementGroupRow{
			Info: ls.groups.info(x), JobId: bytes.Clone(x.job.id[:]), Detached: x.detached, Namespace: x.job.namespace,
		}
	default:
		panic(fmt.Sprintf("invariant: no scan reports a %T", item))
	}
}

// Status implements stateapi.Source.
func (ls *lister) Status(ctx context.Context) (*mobulav1.GetStatusResponse, error) {
	r := &mobulav1.GetStatusResponse{StartedUnixNs: ls.started.UnixNano(), ClusterId: ls.cfg.ClusterID}
	err := scan(ctx, ls.loop, ls.actors.values(), scanPiece, func(a *actor) {
		if a.State() != lifecycle.Dead {
			r.Actors++
		}
	}, nil)
	if err != nil {
		return nil, err
	}
	unfinished := uint64(0)
	if err := scan(ctx, ls.loop, ls.jobs.values(), scanPiece, func(j *job) {
		unfinished += uint64(max(j.budget.tasks, 0))
	}, nil); err != nil {
		return nil, err
	}
	ls.loop.lock()
	defer ls.loop.unlock()
	sched := ls.sched.Stats()
	r.Node = ls.nodeRow()
	r.Jobs, r.Objects = uint32(ls.jobs.count()), uint64(ls.dir.Len())
	r.Workers = &mobulav1.WorkerCounts{
		Starting: uint32(sched.Starting),
		Idle:     uint32(sched.Idle),
		Busy:     uint32(max(0, sched.Workers-sched.Starting-sched.Idle)),
	}
	r.Tasks = &mobulav1.TaskCounts{Running: countBegun(ls.running, ls.workers)}
	r.Tasks.Queued = uint64(ls.running.count()) - r.Tasks.Running
	for _, c := range sched.Classes {
		r.Tasks.Queued += uint64(c.Queued)
	}
	if known := r.Tasks.GetQueued() + r.Tasks.GetRunning(); unfinished > known {
		r.Tasks.Waiting = unfinished - known
	}
	r.Node.Busy = new(unfinished > 0 || ls.running.count() > 0 || r.Workers.GetBusy() > 0)
	r.Node.Drivers, r.Node.Attempts = uint32(countDrivers(ls.loop)), ls.activity.returnedCount()
	return r, nil
}

// countBegun returns how many of the tasks in workers do not wait for their turn.
func countBegun(running *runningTasks, workers *workerTable) (count uint64) {
	for w := range workers.values() {
		for t := range w.begunTasks {
			if t.Spec.Kind == lifecycle.Call {
				count++
			}
		}
	}
	for _, slot := range running.slots() {
		if t := slot.task; t != nil && (t.worker() == nil || t.Spec.Kind != lifecycle.Call && hasTurn(t)) {
			count++
		}
	}
	return count
}

// NodeInfo implements stateapi.Source.
func (ls *lister) NodeInfo() *mobulav1.NodeInfo {
	ls.loop.lock()
	defer ls.loop.unlock()
	return ls.nodeRow()
}

// nodeRow describes this node.
func (ls *lister) nodeRow() *mobulav1.NodeInfo {
	st := ls.store.Stats()
	info := &mobulav1.NodeInfo{
		Record: &mobulav1.NodeRecord{
			Ref:              &mobulav1.NodeRef{NodeId: bytes.Clone(ls.id[:]), Epoch: ls.cfg.Epoch},
			Status:           mobulav1.NodeStatus_NODE_STATUS_ALIVE,
			Address:          ls.cfg.Address,
			Hostname:         ls.cfg.Hostname,
			Build:            ls.cfg.Build,
			Pid:              int32(ls.cfg.PID),
			RegisteredUnixNs: ls.started.UnixNano(),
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
			SpillDir:      ls.cfg.SpillDir,
		},
	}
	info.Store.SentBytes, info.Store.ReceivedBytes = ls.locations.traffic()
	info.Problems = ls.problems.all()
	for _, name := range slices.Sorted(maps.Keys(ls.labels)) {
		info.Record.Labels = append(info.Record.Labels, &mobulav1.NodeLabel{Name: name, Value: ls.labels[name]})
	}
	if ls.drainer.currentReason() != "" {
		info.Record.Status, info.Record.DrainReason = mobulav1.NodeStatus_NODE_STATUS_DRAINING,
			ls.drainer.currentReason()
	}
	sched := ls.sched.Stats()
	for _, c := range sched.Resources {
		info.Resources = append(info.Resources, &mobulav1.ResourceUse{Name: c.Name, Total: c.Total, Free: c.Free})
	}
	for _, c := range sched.Classes {
		info.Queued += uint32(c.Queued)
	}
	return info
}

// Groups implements stateapi.Source.
func (ls *lister) Groups(ctx context.Context, visit func(stateapi.Group), pause func()) error {
	return scan(ctx, ls.loop, ls.groups.values(), scanPiece, func(p *placementGroup) {
		visit(stateapi.Group{
			Entry:       stateapi.Entry{ID: p.id[:], JobID: p.job.id[:], Item: p},
			State:       p.info.GetState(),
			OwnedByPeer: p.managedElsewhere,
		})
	}, pause)
}

// Events implements stateapi.Source.
func (ls *lister) Events(ctx context.Context, visit func(*mobulav1.EventInfo), pause func()) error {
	ls.loop.lock()
	exits, dead := ls.workers.recentExits(), ls.actors.recentlyDead()
	warnings, jobs := ls.events.all(), slices.Collect(ls.activity.records().Jobs())
	ls.loop.unlock()
	for _, e := range warnings {
		visit(proto.CloneOf(e))
	}
	if err := scan(ctx, ls.loop, slices.Values(exits), rowPiece, func(e workerExit) { visit(ls.workerEvent(e)) },
		pause); err != nil {
		return err
	}
	if err := scan(ctx, ls.loop, slices.Values(jobs), 2, func(j *activity.Job) {
		j.FailureEvents(ls.id, visit)
	}, pause); err != nil {
		return err
	}
	return scan(ctx, ls.loop, slices.Values(dead), rowPiece, func(a *actor) { visit(ls.actorEvent(a)) }, pause)
}
