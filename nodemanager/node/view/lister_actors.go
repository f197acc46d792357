package view

import (
	"bytes"
	"context"
	"iter"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/redact"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/system/stateapi"
)

// Actors implements stateapi.Source. It skips remote actors, and actors whose death a peer has recorded, because the
// control plane's record of them is more complete.
func (ls *Lister) Actors(ctx context.Context, visit func(stateapi.Actor), pause func()) error {
	return kernel.Scan(ctx, ls.Loop, ls.allActors(), kernel.ScanPiece, func(a *kernel.Actor) {
		if a.Remote() || a.DeathRecordedByPeer {
			return
		}
		visit(stateapi.Actor{
			ID: a.ID[:], JobID: a.Job.ID[:], Item: a, Class: a.Template.Frame.GetClass(),
			Status: actorStatus(a), CreatedUnixNs: ls.Wall(a.Creation.Submitted),
		})
	}, pause)
}

// allActors yields the node's actors, and then the recently dead ones. It may yield an actor twice. It needs the lock,
// which the caller may release between two actors.
func (ls *Lister) allActors() iter.Seq[*kernel.Actor] {
	return func(yield func(*kernel.Actor) bool) {
		for aid, a := range ls.actors.All() {
			if aid == a.ID && !yield(a) { // otherwise aid is an alias of the actor
				return
			}
		}
		for _, a := range ls.actors.RecentlyDead() {
			if !yield(a) {
				return
			}
		}
	}
}

// actorStatus returns the actor's state as the state API reports it.
func actorStatus(a *kernel.Actor) mobulav1.ActorStatus {
	switch a.State() {
	case lifecycle.Creating:
		return mobulav1.ActorStatus_ACTOR_STATUS_PENDING
	case lifecycle.Alive:
		return mobulav1.ActorStatus_ACTOR_STATUS_ALIVE
	case lifecycle.Restarting:
		return mobulav1.ActorStatus_ACTOR_STATUS_RESTARTING
	case lifecycle.Dead:
		return mobulav1.ActorStatus_ACTOR_STATUS_DEAD
	default:
		return mobulav1.ActorStatus_ACTOR_STATUS_UNSPECIFIED
	}
}

// actorNode returns the node on which an actor runs, or ran last.
func (ls *Lister) actorNode(a *kernel.Actor) *mobulav1.NodeRef {
	if x := a.Executor(); x != nil {
		if l := kernel.LinkBehind(x); l != nil {
			return &mobulav1.NodeRef{NodeId: bytes.Clone(l.Node[:])}
		}
	}
	if a.State() == lifecycle.Dead && a.IsAway() {
		return &mobulav1.NodeRef{NodeId: bytes.Clone(a.Placement.Away.Node[:])}
	}
	return ls.NodeRef()
}

func (ls *Lister) actorRow(a *kernel.Actor) *mobulav1.ActorInfo {
	record := &mobulav1.ActorRecord{
		ActorId:        bytes.Clone(a.ID[:]),
		JobId:          bytes.Clone(a.Job.ID[:]),
		Status:         actorStatus(a),
		Class:          a.Template.Frame.GetClass(),
		Name:           a.Name,
		Namespace:      a.Namespace,
		MaxRestarts:    a.Template.Options.GetMaxRestarts(),
		Restarts:       a.Incarnation() - 1,
		Spared:         a.UncountedRestarts(),
		Incarnation:    a.Incarnation(),
		Node:           ls.actorNode(a),
		CreatedUnixNs:  ls.Wall(a.Creation.Submitted),
		Detached:       a.Detached(),
		OutlivesDriver: a.OutlivesDriver() && !a.Detached(),
	}
	// Otherwise that worker ran an earlier incarnation.
	if a.LastWorker != nil && (a.Executor() == nil || kernel.LinkBehind(a.Executor()) == nil) {
		record.WorkerId, record.Pid = bytes.Clone(a.LastWorker.ID[:]), a.LastWorker.PID()
	}
	if a.Death() != nil {
		record.Cause = &mobulav1.Cause{Message: stateapi.Shorten(a.Death().GetMessage())}
		if a.DiedAt() > 0 {
			record.EndedUnixNs = ls.Wall(a.DiedAt())
		}
	} else if e := a.LastEnd(); e != nil {
		record.Cause = &mobulav1.Cause{Message: stateapi.Shorten(e.GetMessage())}
	}
	row := &mobulav1.ActorInfo{
		Record: record, WaitingCalls: uint64(a.Waiting()), RunningCalls: uint64(len(a.InFlight())),
		CallSite: a.Creation.From.CallSite(a.Creation.First.CallSite), Labels: a.Template.Options.GetLabels(),
		Resources: resourcesOf(a.Template), RuntimeEnv: redact.URLs(a.Template.Options.GetRuntimeEnv()),
		LabelSelector:    a.Template.Options.GetLabelSelector(),
		FallbackStrategy: a.Template.Options.GetFallbackStrategy(),
		Use:              a.MeasuredUse().Row(),
		Durable:          a.HasDurableCalls(),
	}
	if len(record.GetWorkerId()) > 0 {
		row.ReprName = a.LastWorker.ActorRepr
	}
	if calls := a.InFlight(); len(calls) > 0 && kernel.TaskBehind(calls[0]).Worker() != nil {
		waiting := uint64(len(calls) - len(kernel.CallsWithRoom(&a.Actor)))
		row.RunningCalls -= waiting
		row.WaitingCalls += waiting
	}
	if g := a.Template.Group; g != nil {
		row.PlacementGroupId = bytes.Clone(g.ID[:])
	}
	return row
}

// actorEvent returns the event for an actor's death.
func (ls *Lister) actorEvent(a *kernel.Actor) *mobulav1.EventInfo {
	e := &mobulav1.EventInfo{
		UnixNs:   ls.Wall(a.DiedAt()),
		Source:   mobulav1.EventSource_EVENT_SOURCE_ACTOR,
		Id:       bytes.Clone(a.ID[:]),
		JobId:    bytes.Clone(a.Job.ID[:]),
		Message:  stateapi.Shorten(a.Death().GetMessage()),
		Severity: stateapi.Severity(a.Death().GetCause() == nil),
		NodeId:   ls.actorNode(a).GetNodeId(),
	}
	if a.LastWorker != nil {
		e.Pid = a.LastWorker.PID()
	}
	return e
}
