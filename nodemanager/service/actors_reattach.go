package service

import (
	"context"
	"fmt"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/peerref"
)

// hostFinder follows the actors that this node owns after the link to their host has closed (ADR 18). A closed link
// does not show that the host has stopped, so the actor stays there. This node connects again and reattaches the actor
// to the new link. It restarts the actor only if the host is declared dead, or says that it does not have the actor.
// actorHandover is the host's side.
//
// Invariants:
//   - One goroutine follows each actor that awaits its host.
//   - The next incarnation is not scheduled before the previous one is known to have exited.
//   - The host keeps this node's hold on the handle until that goroutine has returned.
//
// follow, finish, ask and afterLoss run without the lock.
type hostFinder struct {
	*shared
	loop    *eventLoop
	objects *objectTable
	actors  *actorTable
	peers   *peerLinks
	remote  *remoteObjects
	settler *deathSettler
}

// hostSearch is the state of the search for one actor's host.
type hostSearch struct {
	actor   *actor
	lost    *link
	cause   *mobulav1.ErrorValue
	host    peerref.Ref
	started bool // the owner has had the outcome of the incarnation's constructor
	absent  bool // the host does not have the actor
	over    bool
	// retained says that the search holds the handle. Values on the host may contain it, and their records outlive the
	// host.
	retained bool
}

// actorsAt returns the actors of this node that the peer of a link runs or is creating.
func actorsAt(l *link) []*actor {
	var actors []*actor
	for _, a := range l.Actors() {
		if !a.Remote() {
			actors = append(actors, actorOf(a))
		}
	}
	for _, t := range l.tasks() {
		if t.Spec.Kind == lifecycle.Creation && t.Actor() != nil {
			actors = append(actors, actorOf(t.Actor()))
		}
	}
	return actors
}

// linkEnded starts to follow the actors of a closed link. They must await their host by the end of the event.
func (hf *hostFinder) linkEnded(l *link, cause *mobulav1.ErrorValue) {
	for _, a := range actorsAt(l) {
		if a.killed { // The kill may have been lost with the link, so it is recorded.
			hf.actors.end(a, a.Identity().Killed(), true)
			continue
		}
		x := &hostSearch{actor: a, lost: l, cause: cause, host: l.ref(), started: a.State() == lifecycle.Alive}
		a.noteHost(x.host)
		if hf.loop.goBackground(func() { hf.follow(x) }) {
			hf.settler.begin(l)
			if x.retained = a.handle.Live() && a.MayRestart(); x.retained {
				hf.dir.Retain(a.handle)
			}
		}
	}
}

// follow returns once the actor no longer awaits its host, or the node closes.
func (hf *hostFinder) follow(x *hostSearch) {
	defer hf.finish(x)
	a, reached := x.actor, time.Now()
	hf.settler.repeat(backoff.New(recordRetry, recordRetryMax), func(change context.Context) (done bool) {
		if hf.loop.locked(func() { done = x.over || !a.AwaitsHost() || hf.loop.closing() }); done {
			return true
		}
		var err error
		if !x.absent && !hf.peers.hasDied(x.host) {
			err = hf.ask(change, x)
		}
		if x.absent || hf.peers.hasDied(x.host) {
			err = hf.afterLoss(x)
		}
		if err == nil {
			reached = time.Now()
		} else if time.Since(reached) > lookupTimeout(hf.shared) {
			reached = time.Now()
			hf.loop.locked(func() {
				if a.AwaitsHost() {
					hf.lifecycle.Routing().Unreached(&a.Actor, a.Identity().Unreachable(err), hf.loop.now())
					hf.loop.applyLifecycleEffects()
				}
			})
		}
		return x.over
	})
}

// finish ends a search. After the host's death, the handle stays held until the host's values have new owners.
func (hf *hostFinder) finish(x *hostSearch) {
	hf.loop.locked(func() { hf.settler.end(x.lost) })
	if !x.retained {
		return
	}
	if hf.peers.hasDied(x.lost.ref()) {
		hf.settler.await(x.lost)
	}
	hf.loop.locked(func() { hf.dir.Drop(x.actor.handle) })
}

// ask asks the host to reattach the actor.
func (hf *hostFinder) ask(change context.Context, x *hostSearch) error {
	opening, cancel := context.WithTimeout(change, recordRetryMax) // The dial continues.
	defer cancel()
	l, err := hf.peers.linkForCalls(opening, x.actor.job, x.host.Node, &x.host.Address)
	if err == nil && l.ref().Epoch == x.host.Epoch {
		q := &mobulav1.Query{Kind: &mobulav1.Query_ReattachActor{ReattachActor: x.actor.id[:]}}
		err = hf.peers.askThen(l, q, func(r *mobulav1.Reply) { hf.onAnswer(x, l, r) })
	}
	if err != nil {
		return fmt.Errorf("node %v does not answer: %w", x.host.Node, err)
	}
	return nil
}

// onAnswer handles the host's answer, before any later frame of the link.
func (hf *hostFinder) onAnswer(x *hostSearch, l *link, r *mobulav1.Reply) {
	a := x.actor
	switch state := r.GetLocation().GetState(); {
	case !a.AwaitsHost():
		if state == mobulav1.ActorLocation_STATE_RUNNING {
			releaseAt(hf.loop, l, a.handle.ID)
		}
	case state == mobulav1.ActorLocation_STATE_RUNNING:
		x.over = true
		if a.handle.Live() {
			hf.remote.trackHeld(l, a.handle)
			hf.objects.resolve(a.handle, emptyValue())
		} else {
			releaseAt(hf.loop, l, a.handle.ID)
		}
		hf.lifecycle.Routing().HostFound(&a.Actor, &l.Executor, r.GetLocation().GetIncarnation(), hf.loop.now())
		hf.loop.applyLifecycleEffects()
		if a.takeKill() {
			hf.loop.send(l.session, mobulav1.FrameKind_FRAME_KIND_KILL_ACTOR, &mobulav1.KillActor{ActorId: a.id[:]})
		}
	case state == mobulav1.ActorLocation_STATE_DEAD:
		a.SetIncarnation(max(a.Incarnation(), r.GetLocation().GetIncarnation()))
		a.leaveDeathToPeer()
		hf.actors.end(a, r.GetError(), false)
	case state == mobulav1.ActorLocation_STATE_STOPPED:
		x.absent = true
	}
}

// afterLoss restarts an actor that its host no longer runs, unless its record says that it is dead or on another node.
func (hf *hostFinder) afterLoss(x *hostSearch) error {
	ctx, cancel := context.WithTimeout(hf.ctx, hf.limits.answer)
	defer cancel()
	a := x.actor
	found, err := readRecord(ctx, hf.shared,
		&mobulav1.RecordKey{Table: mobulav1.Table_TABLE_ACTORS, Id: a.handle.ID[:id.TaskSize]})
	if err != nil {
		return err
	}
	record := found.GetActor()
	at, dead := peerref.OfRecord(record.GetNode()), record.GetStatus() == mobulav1.ActorStatus_ACTOR_STATUS_DEAD
	// The host had passed the constructor on.
	if !dead && at.Known() && at.Node != hf.id && at.Node != x.host.Node && !hf.peers.hasDied(at) {
		if at, err = hf.peers.withAddress(ctx, at); err == nil {
			x.host, x.absent = at, false
			hf.loop.locked(func() { a.noteHost(at) })
		}
		return err
	}
	hf.loop.locked(func() {
		if x.over = true; !a.AwaitsHost() {
			return
		}
		incarnation := record.GetIncarnation()
		if at.Node == hf.id && record.GetStatus() == mobulav1.ActorStatus_ACTOR_STATUS_RESTARTING {
			incarnation-- // The record already has the next one.
		}
		if dead && (record.GetCause().GetKind() != mobulav1.CauseKind_CAUSE_KIND_NODE_LOST || a.MayRestart() ||
			x.lost.Spares(&a.Actor) && a.Movable()) {
			a.leaveDeathToPeer()
			hf.actors.end(a, a.Identity().Recorded(record), false)
			return
		}
		unclaimed := record.GetUnclaimed() && record.GetIncarnation() <= a.Incarnation()
		spared := x.lost.Spares(&a.Actor) || !x.started && (x.absent || unclaimed)
		a.noteHostLost(spared)
		hf.lifecycle.Routing().HostLost(&a.Actor, incarnation, spared, x.cause, hf.loop.now())
		hf.loop.applyLifecycleEffects()
	})
	return nil
}
