package service

import (
	"fmt"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// callRouter sends calls straight to the node of an actor that this node neither owns nor hosts. Each job has its own
// route to an actor, over its own link. A route does not depend on the link over which the handle is held.
//
// Invariants:
//   - A route lasts until its handle is freed, its job ends, or its actor is known to be dead.
//   - A route that has calls or a kill either has a link, or actorLocator is searching for the actor.
//   - A job's unfinished calls of one actor are all on its route, or all at this node's own record of the actor.
//     Reconstructions are exempt, because they keep no order with other calls.
type callRouter struct {
	*shared
	loop         *eventLoop
	jobs         *jobTable
	actors       *actorTable
	peers        *peerLinks
	remote       *remoteObjects
	remoteActors *remoteActors
	locator      *actorLocator
	specs        *specKeeper

	byActor  map[routeKey]*route
	byHandle map[*ownership.Object][]*route
}

// routeKey identifies a route.
type routeKey struct {
	job   *job
	actor id.Actor
}

// route is the record at which one job's calls of a remote actor wait. Its handle is the first through which the job
// has called the actor.
type route struct {
	*actor
	key       routeKey            // keeps its id if the actor turns out to be an alias
	kill      *mobulav1.KillActor // waits for a link, and holds the handle meanwhile
	searching bool
}

// callee returns the record at which a job's call must be queued. handle is the object that the job holds, or nil. The
// caller must then call queued.
func (cr *callRouter) callee(j *job, aid id.Actor, handle *ownership.Object, class string) *actor {
	if handle != nil && cr.actors.get(aid) == nil {
		cr.remoteActors.add(aid, handle, class)
	}
	// These calls may have been made before the id was known as an alias.
	if r := cr.find(j, aid); r != nil && r.HasCalls() {
		return r.actor
	}
	aid = cr.actors.targetOf(aid)
	known := cr.actors.get(aid)
	if known != nil && known.handle.Live() {
		aid, handle = known.id, known.handle
	} else {
		known = nil
	}
	r := cr.find(j, aid)
	if known != nil && !known.Remote() && !known.mayRunElsewhere() {
		passedOn := r != nil && r.State() == lifecycle.Alive && !known.HasCalls() &&
			known.State() == lifecycle.Alive && !known.TakesPeerCalls()
		if r == nil || !r.HasCalls() && !passedOn {
			return known
		}
	}
	if r == nil {
		r = cr.peering.addRoute(cr, j, aid, handle, class)
	}
	return r.actor
}

// queued is called after calls were offered to a record that callee has returned.
func (cr *callRouter) queued(a *actor) {
	if r := cr.routeOf(a); r != nil {
		cr.search(r)
	}
}

// find returns a job's route to an actor, or nil. A route whose handle was freed during this event does not count.
func (cr *callRouter) find(j *job, aid id.Actor) *route {
	if r := cr.byActor[routeKey{j, aid}]; r != nil && r.handle.Live() {
		return r
	}
	return nil
}

// routesOf returns the routes whose calls hold a handle.
func (cr *callRouter) routesOf(handle *ownership.Object) []*route { return cr.byHandle[handle] }

// records yields the records of all routes, in no particular order.
func (cr *callRouter) records(yield func(*actor) bool) {
	for _, r := range cr.byActor {
		if !yield(r.actor) {
			return
		}
	}
}

// routeOf returns the route whose record is a, or nil.
func (cr *callRouter) routeOf(a *actor) *route {
	for _, r := range cr.byHandle[a.handle] {
		if r.actor == a {
			return r
		}
	}
	return nil
}

// add creates a route. It has a link at once if the job has one to the node on which the actor was last found. Without
// a handle, the route lasts only as long as it has calls.
func (cr *callRouter) add(j *job, aid id.Actor, handle *ownership.Object, class string) *route {
	if handle == nil {
		handle = newPlaceholderHandle(cr.dir, j, nil)
		// The calls of this event hold it by then.
		cr.loop.goBackground(func() { cr.loop.locked(func() { cr.dir.Drop(handle) }) })
	}
	r := &route{actor: newRemoteActor(aid, j, handle, class), key: routeKey{j, aid}}
	cr.byActor[r.key], cr.byHandle[handle] = r, append(cr.byHandle[handle], r)
	if found, ok := cr.locator.recall(j, aid); ok {
		cr.attach(r, found)
	}
	return r
}

// remove forgets a route that has no calls.
func (cr *callRouter) remove(r *route) {
	cr.lifecycle.Routing().RemoteActorReleased(&r.Actor)
	if cr.byActor[r.key] == r {
		delete(cr.byActor, r.key)
	}
	if left := slices.DeleteFunc(slices.Clone(cr.byHandle[r.handle]),
		func(other *route) bool { return other == r }); len(left) > 0 {
		cr.byHandle[r.handle] = left
	} else {
		delete(cr.byHandle, r.handle)
	}
	cr.takeKill(r)
	cr.specs.releaseIfUnused(r.actor)
}

// handleFreed removes the routes of a handle that has been freed. It is called for every object.
func (cr *callRouter) handleFreed(o *ownership.Object) {
	for _, r := range cr.byHandle[o] {
		cr.peering.removeRoute(cr, r)
	}
}

// search starts to look for the actor of a route that needs a link.
func (cr *callRouter) search(r *route) {
	if r.searching || !r.needsLink() {
		return
	}
	r.searching = cr.loop.goBackground(func() { cr.peering.searchRoute(cr, r) })
}

// runSearch searches until a route needs no link. It runs without the lock.
func (cr *callRouter) runSearch(r *route) {
	var s *actorSearch
	cr.loop.locked(func() { s = cr.locator.newSearch(r.job, r.id) })
	for searching := true; searching; {
		found := s.next()
		cr.loop.locked(func() {
			if r.needsLink() && !cr.loop.closing() {
				cr.apply(r, found)
			}
			searching = r.needsLink() && !cr.loop.closing()
			r.searching = searching
		})
	}
}

// needsLink reports whether calls or a kill wait for the actor to be found.
func (r *route) needsLink() bool {
	return r.State() == lifecycle.Restarting && (r.HasCalls() || r.kill != nil)
}

// apply handles the result of one round of a search.
func (cr *callRouter) apply(r *route, found located) {
	switch own := cr.actors.get(found.actor); {
	case found.death != nil:
		cr.fail(r, found.death)
	case found.unreachable != nil:
		cr.dropKill(r, found.unreachable.Error())
		cr.lifecycle.Routing().Unreached(&r.Actor, r.Identity().Unreachable(found.unreachable), cr.loop.now())
	case found.link != nil && found.link.session != nil:
		cr.attach(r, found)
	case found.here && own != nil && own.TakesPeerCalls():
		if m := cr.takeKill(r); m != nil {
			cr.actors.kill(own, m)
		}
		if own.State() != lifecycle.Dead {
			cr.move(r.actor, func(*task) *actor { return own }, r.interruption(own.Incarnation()))
		}
	}
	cr.loop.applyLifecycleEffects()
}

// attach gives a route its link, and sends what has waited for it.
func (cr *callRouter) attach(r *route, found located) {
	r.learnIdentity(found.actor, found.location.GetName())
	if m := cr.takeKill(r); m != nil {
		cr.sendKill(r, found.link, m)
	}
	incarnation := found.location.GetIncarnation()
	cr.lifecycle.Routing().Routed(&r.Actor, &found.link.Executor, incarnation, found.location.GetCallRetries(),
		r.interruption(incarnation), cr.loop.now())
}

// interruption returns the error of the calls without retries that were interrupted before the actor was found in an
// incarnation.
func (r *route) interruption(incarnation uint32) lifecycle.Interruption {
	if incarnation == r.Incarnation() {
		return r.Identity().Disconnected
	}
	return r.Identity().Restarting
}

// move moves all calls of a record to other records of the same actor.
func (cr *callRouter) move(from *actor, to func(*task) *actor, interrupted lifecycle.Interruption) {
	moved := make(map[*task]*actor)
	var order []*task
	cr.lifecycle.Routing().MoveCalls(&from.Actor, func(call *lifecycle.Task) *lifecycle.Actor {
		t := taskBehind(call)
		moved[t], order = to(t), append(order, t)
		return &moved[t].Actor
	}, callerOf, interrupted, cr.loop.now())
	for _, t := range order {
		if next := moved[t]; t.actor() == next { // A call holds the handle of its record.
			cr.dir.Retain(next.handle)
			cr.dir.Drop(from.handle)
			cr.queued(next)
		}
	}
}

// fail fails the calls of a route with a death, and removes the route.
func (cr *callRouter) fail(r *route, death *mobulav1.ErrorValue) {
	cr.lifecycle.TerminateActor(&r.Actor, death, false, cr.loop.now())
	cr.remove(r)
}

// onRefused handles an actor whose node has returned all its calls. This node may own the actor, if the peer to which
// it has sent the constructor has passed that on.
func (cr *callRouter) onRefused(a *actor) {
	if !a.NeedsRoute() {
		return
	}
	cr.locator.forget(a.id)
	if r := cr.routeOf(a); r != nil {
		cr.lifecycle.Routing().Suspend(&r.Actor, nil, cr.loop.now())
		cr.search(r)
		return
	}
	cr.move(a, func(t *task) *actor {
		r := cr.find(t.tmpl.job, a.id)
		if r == nil {
			r = cr.add(t.tmpl.job, a.id, a.handle, a.tmpl.name)
		}
		return r.actor
	}, a.Identity().Restarting)
}

// linkEnded looks for new routes instead of those over a closed link.
func (cr *callRouter) linkEnded(l *link, cause *mobulav1.ErrorValue) {
	for _, a := range slices.Clone(l.Actors()) {
		if r := cr.routeOf(actorOf(a)); r != nil {
			cr.locator.forget(r.id)
			cr.lifecycle.Routing().Suspend(a, cause, cr.loop.now())
			cr.search(r)
		}
	}
	cr.loop.applyLifecycleEffects()
}

// kill sends a client's kill on the route of its job, so that the client's later calls cannot overtake it.
func (cr *callRouter) kill(a *actor, m *mobulav1.KillActor) {
	switch r := cr.routeOf(a); {
	case r.State() == lifecycle.Alive:
		cr.sendKill(r, linkBehind(r.Executor()), m)
	case r.kill == nil:
		r.kill = m
		cr.dir.Retain(r.handle)
		cr.search(r)
	case m.GetNoRestart():
		r.kill = m
	}
}

// killUpstream sends a kill to the peer at which the actor's handle is held. It returns false if there is no such peer,
// or if the kill has come from that peer.
func (cr *callRouter) killUpstream(s *session, m *mobulav1.KillActor, aid id.Actor) bool {
	x := cr.remote.get(aid.Object(0))
	if x == nil || x.link == s.link {
		return false
	}
	if a := cr.actors.get(aid); a == nil || a.State() != lifecycle.Dead {
		cr.loop.send(x.link.session, mobulav1.FrameKind_FRAME_KIND_KILL_ACTOR, m)
		cr.confirmKill(s.job, x.link, aid, m)
	}
	return true
}

func (cr *callRouter) sendKill(r *route, l *link, m *mobulav1.KillActor) {
	cr.loop.send(l.session, mobulav1.FrameKind_FRAME_KIND_KILL_ACTOR,
		&mobulav1.KillActor{ActorId: r.id[:], NoRestart: m.GetNoRestart()})
	cr.confirmKill(r.job, l, r.id, m)
}

// confirmKill warns a job's driver if a link closes before its peer has answered a query that follows a kill. The kill
// is not sent again, because it might hit the next incarnation. A final kill needs no warning, because it is recorded.
func (cr *callRouter) confirmKill(j *job, l *link, aid id.Actor, m *mobulav1.KillActor) {
	if m.GetNoRestart() || j.Ended() {
		return
	}
	cr.loop.goBackground(func() {
		if _, err := cr.peers.ask(cr.ctx, l,
			&mobulav1.Query{Kind: &mobulav1.Query_LocateActor{LocateActor: aid[:]}}); err != nil {
			cr.loop.locked(func() {
				cr.jobs.warn(j, fmt.Sprintf("actor %v may not have been killed for a restart, "+
					"because the connection to %s has closed; kill it again if it has not restarted", aid, l.name()))
			})
		}
	})
}

// takeKill returns the kill that has waited for a link, or nil, and forgets it.
func (cr *callRouter) takeKill(r *route) *mobulav1.KillActor {
	m := r.kill
	if r.kill = nil; m != nil {
		cr.dir.Drop(r.handle)
	}
	return m
}

// dropKill gives up the kill that has waited for a link, and warns the job's driver. A final kill needs no warning,
// because it is recorded.
func (cr *callRouter) dropKill(r *route, why string) {
	if m := cr.takeKill(r); m != nil && !m.GetNoRestart() {
		cr.jobs.warn(r.job, fmt.Sprintf(
			"actor %s was not killed for a restart, because it cannot be reached: %s; kill it again", r.actor, why,
		))
	}
}

// ofJob returns the routes of a job, in the order of their actors.
func (cr *callRouter) ofJob(j *job) []*route {
	var routes []*route
	for key, r := range cr.byActor {
		if key.job == j {
			routes = append(routes, r)
		}
	}
	slices.SortFunc(routes, func(a, b *route) int { return slices.Compare(a.key.actor[:], b.key.actor[:]) })
	return routes
}

// endJob fails the calls of a job that has ended. A kill that has found no link goes to the peer at which the handle is
// held.
func (cr *callRouter) endJob(j *job) {
	for _, r := range cr.ofJob(j) {
		if l := cr.remote.upstreamOf(r.handle); l != nil && r.kill != nil {
			cr.sendKill(r, l, r.kill)
		} else {
			cr.dropKill(r, "the job has ended before the actor was found")
		}
		cr.fail(r, j.EndError())
	}
	cr.loop.applyLifecycleEffects()
}

// record returns the record of a job's route to an actor, or nil.
func (cr *callRouter) record(j *job, aid id.Actor) *actor {
	if r := cr.find(j, aid); r != nil {
		return r.actor
	}
	return nil
}

// inUse reports whether there is any route.
func (cr *callRouter) inUse() bool { return len(cr.byActor) > 0 }

func (cr *callRouter) leftovers() int { return len(cr.byHandle) + len(cr.byActor) }
