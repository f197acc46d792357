package recovery

import (
	"context"
	"fmt"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/nodemanager/cluster/forward"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/peerref"
)

// HostFinder follows the actors that this node owns after the link to their host has closed (ADR 18). A closed link
// does not show that the host has stopped, so the actor stays there. This node connects again and reattaches the actor
// to the new link. It restarts the actor only if the host is declared dead, or says that it does not have the actor.
// ActorHandover is the host's side.
//
// Invariants:
//   - One goroutine follows each actor that awaits its host.
//   - The next incarnation is not scheduled before the previous one is known to have exited.
//   - The host keeps this node's hold on the handle until that goroutine has returned.
//
// follow, finish, ask, checkReplaced and afterLoss run without the lock.
type HostFinder struct {
	*kernel.Shared
	objects *objects.Table
	actors  *execution.ActorTable
	peers   *peers.Links
	remote  *remoteobjects.Table
	settler *peers.DeathSettler
	replace *ReplaceSteps
}

// hostSearch is the state of the search for one actor's host.
type hostSearch struct {
	actor   *kernel.Actor
	lost    *kernel.Link
	cause   *mobulav1.ErrorValue
	host    peerref.Ref
	started bool // the owner has had the outcome of the incarnation's constructor
	absent  bool // the host does not have the actor
	pending bool // the host's latest answer has decided nothing
	over    bool
	// retained says that the search holds the handle. Values on the host may contain it, and their records outlive the
	// host.
	retained bool
}

// actorsAt returns the actors of this node that the peer of a link runs or is creating.
func actorsAt(l *kernel.Link) []*kernel.Actor {
	var actors []*kernel.Actor
	for _, a := range l.Actors() {
		if !a.Remote() {
			actors = append(actors, kernel.ActorOf(a))
		}
	}
	for _, t := range forward.TasksAt(l) {
		if t.Spec.Kind == lifecycle.Creation && t.Actor() != nil && t.Run != 0 { // The others were never sent.
			actors = append(actors, kernel.ActorOf(t.Actor()))
		}
	}
	return actors
}

// LinkEnded starts to follow the actors of a closed link. They must await their host by the end of the event.
func (hf *HostFinder) LinkEnded(l *kernel.Link, cause *mobulav1.ErrorValue) {
	for _, a := range actorsAt(l) {
		if a.Killed { // The kill may have been lost with the link, so it is recorded.
			hf.actors.End(a, a.Identity().Killed(), true)
			continue
		}
		x := &hostSearch{actor: a, lost: l, cause: cause, host: l.Ref(), started: a.State() == lifecycle.Alive}
		a.NoteHost(x.host)
		if hf.Loop.GoBackground(func() { hf.follow(x) }) {
			hf.settler.Begin(l)
			if x.retained = a.Handle.Live() && a.MayRestart(); x.retained {
				hf.Dir.Retain(a.Handle)
			}
		}
	}
}

// follow returns once the actor no longer awaits its host, or the node closes.
func (hf *HostFinder) follow(x *hostSearch) {
	defer hf.finish(x)
	a, reached := x.actor, time.Now()
	hf.settler.Repeat(backoff.New(kernel.RecordRetry, kernel.RecordRetryMax), func(change context.Context) (done bool) {
		if hf.Loop.Locked(func() { done = x.over || !a.AwaitsHost() || hf.Loop.Closing() }); done {
			return true
		}
		var err error
		if !x.absent && !hf.peers.HasDied(x.host) {
			err = hf.ask(change, x)
		}
		if x.absent || hf.peers.HasDied(x.host) {
			err = hf.afterLoss(x)
		} else if x.pending && !x.over && a.Detached() {
			hf.checkReplaced(x)
		}
		if err == nil {
			reached = time.Now()
		} else if time.Since(reached) > execution.LookupTimeout(hf.Shared) {
			reached = time.Now()
			hf.Loop.Locked(func() {
				if a.AwaitsHost() {
					hf.Lifecycle.Routing().Unreached(&a.Actor, a.Identity().Unreachable(err), hf.Loop.Now())
					hf.Loop.ApplyLifecycleEffects()
				}
			})
		}
		return x.over
	})
}

// finish ends a search. After the host's death, the handle stays held until the host's values have new owners.
func (hf *HostFinder) finish(x *hostSearch) {
	hf.Loop.Locked(func() { hf.settler.End(x.lost) })
	if !x.retained {
		return
	}
	if hf.peers.HasDied(x.lost.Ref()) {
		hf.settler.Await(x.lost)
	}
	hf.Loop.Locked(func() { hf.Dir.Drop(x.actor.Handle) })
}

// ask asks the host to reattach the actor.
func (hf *HostFinder) ask(change context.Context, x *hostSearch) error {
	opening, cancel := context.WithTimeout(change, kernel.RecordRetryMax) // The dial continues.
	defer cancel()
	l, err := hf.peers.LinkForCalls(opening, x.actor.Job, x.host.Node, &x.host.Address)
	if err == nil && l.Ref().Epoch == x.host.Epoch {
		q := &mobulav1.Query{Kind: &mobulav1.Query_ReattachActor{ReattachActor: x.actor.ID[:]}}
		err = hf.peers.AskThen(l, q, func(r *mobulav1.Reply) { hf.onAnswer(x, l, r) })
	}
	if err != nil {
		return fmt.Errorf("node %v does not answer: %w", x.host.Node, err)
	}
	return nil
}

// onAnswer handles the host's answer, before any later frame of the link.
func (hf *HostFinder) onAnswer(x *hostSearch, l *kernel.Link, r *mobulav1.Reply) {
	a, state := x.actor, r.GetLocation().GetState()
	switch x.pending = state == mobulav1.ActorLocation_STATE_PENDING; {
	case !a.AwaitsHost():
		if state == mobulav1.ActorLocation_STATE_RUNNING {
			remoteobjects.ReleaseAt(hf.Loop, l, a.Handle.ID)
		}
	case state == mobulav1.ActorLocation_STATE_RUNNING:
		x.over = true
		if a.Handle.Live() {
			hf.remote.TrackHeld(l, a.Handle)
			hf.objects.Resolve(a.Handle, objects.EmptyValue())
		} else {
			remoteobjects.ReleaseAt(hf.Loop, l, a.Handle.ID)
		}
		hf.Lifecycle.Routing().HostFound(&a.Actor, &l.Executor, r.GetLocation().GetIncarnation(), hf.Loop.Now())
		hf.Loop.ApplyLifecycleEffects()
		if a.TakeKill() {
			hf.Loop.Send(l.Session, mobulav1.FrameKind_FRAME_KIND_KILL_ACTOR, &mobulav1.KillActor{ActorId: a.ID[:]})
		}
	case state == mobulav1.ActorLocation_STATE_DEAD:
		a.SetIncarnation(max(a.Incarnation(), r.GetLocation().GetIncarnation()))
		a.LeaveDeathToPeer()
		hf.actors.End(a, r.GetError(), false)
	case state == mobulav1.ActorLocation_STATE_STOPPED:
		x.absent = true
	}
}

// checkReplaced ends the search if a replacement has taken the actor from this node. The host may by now run it for the
// new owner, and would then never give another answer.
func (hf *HostFinder) checkReplaced(x *hostSearch) {
	ctx, cancel := context.WithTimeout(hf.Ctx, kernel.RecordRetryMax)
	defer cancel()
	if record, err := kernel.ReadActor(ctx, hf.Shared, x.actor.ID); err == nil { // Otherwise the next round reads it.
		hf.Loop.Locked(func() { x.over = x.actor.AwaitsHost() && hf.replace.followRecord(x.actor, record, x.cause) })
	}
}

// afterLoss restarts an actor that its host no longer runs, unless its record says that it is dead or on another node.
func (hf *HostFinder) afterLoss(x *hostSearch) error {
	ctx, cancel := context.WithTimeout(hf.Ctx, hf.Limits.Answer)
	defer cancel()
	a := x.actor
	record, err := kernel.ReadActor(ctx, hf.Shared, a.Handle.ID.Task())
	if err != nil {
		return err
	}
	hf.Loop.Locked(func() { x.over = a.AwaitsHost() && hf.replace.followRecord(a, record, x.cause) })
	if x.over {
		return nil
	}
	at, dead := peerref.OfRecord(record.GetNode()), record.GetStatus() == mobulav1.ActorStatus_ACTOR_STATUS_DEAD
	// The host had passed the constructor on.
	if !dead && at.Known() && at.Node != hf.ID && at.Node != x.host.Node && !hf.peers.HasDied(at) {
		if at, err = hf.peers.WithAddress(ctx, at); err == nil {
			x.host, x.absent = at, false
			hf.Loop.Locked(func() { a.NoteHost(at) })
		}
		return err
	}
	hf.Loop.Locked(func() {
		if x.over = true; !a.AwaitsHost() {
			return
		}
		incarnation := record.GetIncarnation()
		if at.Node == hf.ID && record.GetStatus() == mobulav1.ActorStatus_ACTOR_STATUS_RESTARTING {
			incarnation-- // The record already has the next one.
		}
		if dead && (record.GetCause().GetKind() != mobulav1.CauseKind_CAUSE_KIND_NODE_LOST || a.MayRestart() ||
			x.lost.Spares(&a.Actor) && a.Movable()) {
			a.LeaveDeathToPeer()
			hf.actors.End(a, a.Identity().Recorded(record), false)
			return
		}
		unclaimed := record.GetUnclaimed() && record.GetIncarnation() <= a.Incarnation()
		spared := x.lost.Spares(&a.Actor) || !x.started && (x.absent || unclaimed)
		if a.NoteHostLost(spared); !record.GetHasCheckpoint() {
			a.Checkpoint.NoteCurrentFor(max(incarnation, a.Incarnation()) + 1)
		}
		hf.Lifecycle.Routing().HostLost(&a.Actor, incarnation, spared, x.cause, hf.Loop.Now())
		hf.Loop.ApplyLifecycleEffects()
	})
	return nil
}
