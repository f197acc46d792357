package service

import (
	"bytes"
	"context"
	"iter"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/redact"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/stateapi"
)

// Actors implements stateapi.Source. It skips remote actors, and actors whose death a peer has recorded, because the
// control plane's record of them is more complete.
func (ls *lister) Actors(ctx context.Context, visit func(stateapi.Actor), pause func()) error {
	return scan(ctx, ls.loop, ls.allActors(), scanPiece, func(a *actor) {
		if a.Remote() || a.deathRecordedByPeer {
			return
		}
		visit(stateapi.Actor{
			Entry: stateapi.Entry{ID: a.id[:], JobID: a.job.id[:], Item: a}, Class: a.tmpl.frame.GetClass(),
			Status: a.status(), CreatedUnixNs: ls.wall(a.creation.submitted),
		})
	}, pause)
}

// allActors yields the node's actors, and then the recently dead ones. It may yield an actor twice. It needs the lock,
// which the caller may release between two actors.
func (ls *lister) allActors() iter.Seq[*actor] {
	return func(yield func(*actor) bool) {
		for aid, a := range ls.actors.all() {
			if aid == a.id && !yield(a) { // otherwise aid is an alias of the actor
				return
			}
		}
		for _, a := range ls.actors.recentlyDead() {
			if !yield(a) {
				return
			}
		}
	}
}

// status returns the actor's state as the state API reports it.
func (a *actor) status() mobulav1.ActorStatus {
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
func (ls *lister) actorNode(a *actor) *mobulav1.NodeRef {
	if x := a.Executor(); x != nil {
		if l := linkBehind(x); l != nil {
			return &mobulav1.NodeRef{NodeId: bytes.Clone(l.node[:])}
		}
	}
	if a.State() == lifecycle.Dead && a.isAway() {
		return &mobulav1.NodeRef{NodeId: bytes.Clone(a.placement.away[:])}
	}
	return ls.nodeRef()
}

func (ls *lister) actorRow(a *actor) *mobulav1.ActorInfo {
	record := &mobulav1.ActorRecord{
		ActorId:        bytes.Clone(a.id[:]),
		JobId:          bytes.Clone(a.job.id[:]),
		Status:         a.status(),
		Class:          a.tmpl.frame.GetClass(),
		Name:           a.name,
		Namespace:      a.namespace,
		MaxRestarts:    a.tmpl.options.GetMaxRestarts(),
		Restarts:       a.Incarnation() - 1,
		Spared:         a.UncountedRestarts(),
		Incarnation:    a.Incarnation(),
		Node:           ls.actorNode(a),
		CreatedUnixNs:  ls.wall(a.creation.submitted),
		Detached:       a.detached(),
		OutlivesDriver: a.OutlivesDriver() && !a.detached(),
	}
	// Otherwise that worker ran an earlier incarnation.
	if a.lastWorker != nil && (a.Executor() == nil || linkBehind(a.Executor()) == nil) {
		record.WorkerId, record.Pid = bytes.Clone(a.lastWorker.id[:]), a.lastWorker.pid()
	}
	if a.Death() != nil {
		record.Cause = &mobulav1.Cause{Message: stateapi.Shorten(a.Death().GetMessage())}
		if a.DiedAt() > 0 {
			record.EndedUnixNs = ls.wall(a.DiedAt())
		}
	}
	row := &mobulav1.ActorInfo{
		Record: record, WaitingCalls: uint64(a.Waiting()), RunningCalls: uint64(len(a.InFlight())),
		CallSite: a.creation.from.callSite(a.creation.first.CallSite), Labels: a.tmpl.options.GetLabels(),
		Resources: a.tmpl.resources(), RuntimeEnv: redact.URLs(a.tmpl.options.GetRuntimeEnv()),
	}
	if calls := a.InFlight(); len(calls) > 0 && taskBehind(calls[0]).worker() != nil {
		waiting := uint64(len(calls) - len(callsWithRoom(&a.Actor)))
		row.RunningCalls -= waiting
		row.WaitingCalls += waiting
	}
	if g := a.tmpl.group; g != nil {
		row.PlacementGroupId = bytes.Clone(g.id[:])
	}
	return row
}

// actorEvent returns the event for an actor's death.
func (ls *lister) actorEvent(a *actor) *mobulav1.EventInfo {
	e := &mobulav1.EventInfo{
		UnixNs:   ls.wall(a.DiedAt()),
		Source:   mobulav1.EventSource_EVENT_SOURCE_ACTOR,
		Id:       bytes.Clone(a.id[:]),
		JobId:    bytes.Clone(a.job.id[:]),
		Message:  stateapi.Shorten(a.Death().GetMessage()),
		Severity: stateapi.Severity(a.Death().GetCause() == nil),
		NodeId:   ls.actorNode(a).GetNodeId(),
	}
	if a.lastWorker != nil {
		e.Pid = a.lastWorker.pid()
	}
	return e
}
