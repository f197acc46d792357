package forward

import (
	"fmt"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// CallRouter sends calls straight to the node of an actor that this node neither owns nor hosts. Each job has its own
// route to an actor, over its own link. A route does not depend on the link over which the handle is held.
//
// Invariants:
//   - A route lasts until its handle is freed, its job ends, or its actor is known to be dead.
//   - A route that has calls or a kill either has a link, or ActorLocator is searching for the actor.
//   - A job's unfinished calls of one actor are all on its route, or all at this node's own record of the actor.
//     Reconstructions are exempt, because they keep no order with other calls.
type CallRouter struct {
	*kernel.Shared
	jobs    *kernel.JobTable
	aliases *remoteobjects.Aliases
	actors  *execution.ActorTable
	peers   *peers.Links
	remote  *remoteobjects.Table
	locator *ActorLocator
	specs   *SpecKeeper

	byActor  map[routeKey]*route
	byHandle map[*ownership.Object][]*route
}

// routeKey identifies a route.
type routeKey struct {
	job   *kernel.Job
	actor id.Actor
}

// route is the record at which one job's calls of a remote actor wait. Its handle is the first through which the job
// has called the actor.
type route struct {
	*kernel.Actor
	key       routeKey            // keeps its id if the actor turns out to be an alias
	kill      *mobulav1.KillActor // waits for a link, and holds the handle meanwhile
	searching bool
}

// Callee returns the record at which a job's call must be queued. handle is the object that the job holds, or nil. The
// caller must then call Queued.
func (cr *CallRouter) Callee(j *kernel.Job, aid id.Actor, handle *ownership.Object, class string) *kernel.Actor {
	if handle != nil && cr.actors.Get(aid) == nil {
		cr.actors.AddRemote(aid, handle, class)
	}
	// These calls may have been made before the id was known as an alias.
	if r := cr.find(j, aid); r != nil && r.HasCalls() {
		return r.Actor
	}
	aid = cr.aliases.TargetOf(aid)
	known := cr.actors.Get(aid)
	if known != nil && known.Handle.Live() {
		aid, handle = known.ID, known.Handle
	} else {
		known = nil
	}
	r := cr.find(j, aid)
	if known != nil && !known.Remote() && !known.MayRunElsewhere() && !known.OnTrial() {
		passedOn := r != nil && r.State() == lifecycle.Alive && !known.HasCalls() &&
			known.State() == lifecycle.Alive && !known.TakesPeerCalls()
		if r == nil || !r.HasCalls() && !passedOn {
			return known
		}
	}
	if r == nil {
		r = cr.add(j, aid, handle, class)
	}
	return r.Actor
}

// Queued is called after calls were offered to a record that Callee has returned.
func (cr *CallRouter) Queued(a *kernel.Actor) {
	if r := cr.routeOf(a); r != nil {
		cr.search(r)
	}
}

// find returns a job's route to an actor, or nil. A route whose handle was freed during this event does not count.
func (cr *CallRouter) find(j *kernel.Job, aid id.Actor) *route {
	if r := cr.byActor[routeKey{j, aid}]; r != nil && r.Handle.Live() {
		return r
	}
	return nil
}

// Record returns the record of a job's route to an actor, or nil.
func (cr *CallRouter) Record(j *kernel.Job, aid id.Actor) *kernel.Actor {
	if r := cr.find(j, aid); r != nil {
		return r.Actor
	}
	return nil
}

// RecordsOf returns the records of the routes that have a handle.
func (cr *CallRouter) RecordsOf(handle *ownership.Object) (records []*kernel.Actor) {
	for _, r := range cr.byHandle[handle] {
		records = append(records, r.Actor)
	}
	return records
}

// Records yields the records of all routes, in no particular order.
func (cr *CallRouter) Records(yield func(*kernel.Actor) bool) {
	for _, r := range cr.byActor {
		if !yield(r.Actor) {
			return
		}
	}
}

// routeOf returns the route whose record is a, or nil.
func (cr *CallRouter) routeOf(a *kernel.Actor) *route {
	for _, r := range cr.byHandle[a.Handle] {
		if r.Actor == a {
			return r
		}
	}
	return nil
}

// add creates a route. It has a link at once if the job has one to the node on which the actor was last found. Without
// a handle, the route lasts only as long as it has calls.
func (cr *CallRouter) add(j *kernel.Job, aid id.Actor, handle *ownership.Object, class string) *route {
	if handle == nil {
		handle = execution.NewPlaceholderHandle(cr.Dir, j, nil)
		// The calls of this event hold it by then.
		cr.Loop.GoBackground(func() { cr.Loop.Locked(func() { cr.Dir.Drop(handle) }) })
	}
	r := &route{Actor: kernel.NewRemoteActor(aid, j, handle, class), key: routeKey{j, aid}}
	cr.byActor[r.key], cr.byHandle[handle] = r, append(cr.byHandle[handle], r)
	if found, ok := cr.locator.recall(j, aid); ok {
		cr.attach(r, found)
	}
	return r
}

// remove forgets a route that has no calls.
func (cr *CallRouter) remove(r *route) {
	cr.Lifecycle.Routing().RemoteActorReleased(&r.Actor.Actor)
	if cr.byActor[r.key] == r {
		delete(cr.byActor, r.key)
	}
	if left := slices.DeleteFunc(slices.Clone(cr.byHandle[r.Handle]),
		func(other *route) bool { return other == r }); len(left) > 0 {
		cr.byHandle[r.Handle] = left
	} else {
		delete(cr.byHandle, r.Handle)
	}
	cr.takeKill(r)
	cr.specs.releaseIfUnused(r.Actor)
}

// HandleFreed removes the routes of a handle that has been freed. It is called for every object.
func (cr *CallRouter) HandleFreed(o *ownership.Object) {
	for _, r := range cr.byHandle[o] {
		cr.remove(r)
	}
}

// search starts to look for the actor of a route that needs a link.
func (cr *CallRouter) search(r *route) {
	if r.searching || !r.needsLink() {
		return
	}
	r.searching = cr.Loop.GoBackground(func() { cr.runSearch(r) })
}

// runSearch searches until a route needs no link. It runs without the lock.
func (cr *CallRouter) runSearch(r *route) {
	var s *actorSearch
	cr.Loop.Locked(func() { s = cr.locator.newSearch(r.Job, r.ID) })
	for searching := true; searching; {
		found := s.next()
		cr.Loop.Locked(func() {
			if r.needsLink() && !cr.Loop.Closing() {
				cr.apply(r, found)
			}
			searching = r.needsLink() && !cr.Loop.Closing()
			r.searching = searching
		})
	}
}

// needsLink reports whether calls or a kill wait for the actor to be found.
func (r *route) needsLink() bool {
	return r.State() == lifecycle.Restarting && (r.HasCalls() || r.kill != nil)
}

// apply handles the result of one round of a search.
func (cr *CallRouter) apply(r *route, found located) {
	switch own := cr.actors.Get(found.actor); {
	case found.death != nil:
		cr.fail(r, found.death)
	case found.unreachable != nil:
		cr.dropKill(r, found.unreachable.Error())
		cr.Lifecycle.Routing().Unreached(&r.Actor.Actor, r.Identity().Unreachable(found.unreachable), cr.Loop.Now())
	case found.link != nil && found.link.Session != nil:
		cr.attach(r, found)
	case found.here && own != nil && own.TakesPeerCalls():
		if m := cr.takeKill(r); m != nil {
			cr.actors.Kill(own, m)
		}
		if own.State() != lifecycle.Dead {
			cr.move(r.Actor, func(*kernel.Task) *kernel.Actor { return own }, r.interruption(own.Incarnation()))
		}
	}
	cr.Loop.ApplyLifecycleEffects()
}

// attach gives a route its link, and sends what has waited for it.
func (cr *CallRouter) attach(r *route, found located) {
	r.LearnIdentity(found.actor, found.location.GetName())
	r.Checkpoint.LearnDurable(found.location.GetDurable())
	if m := cr.takeKill(r); m != nil {
		cr.sendKill(r, found.link, m)
	}
	incarnation := found.location.GetIncarnation()
	cr.Lifecycle.Routing().Routed(&r.Actor.Actor, &found.link.Executor, incarnation, found.location.GetCallRetries(),
		r.interruption(incarnation), cr.Loop.Now())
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
func (cr *CallRouter) move(
	from *kernel.Actor, to func(*kernel.Task) *kernel.Actor, interrupted lifecycle.Interruption,
) {
	moved := make(map[*kernel.Task]*kernel.Actor)
	var order []*kernel.Task
	cr.Lifecycle.Routing().MoveCalls(&from.Actor, func(call *lifecycle.Task) *lifecycle.Actor {
		t := kernel.TaskBehind(call)
		moved[t], order = to(t), append(order, t)
		return &moved[t].Actor
	}, kernel.CallerOf, interrupted, cr.Loop.Now())
	for _, t := range order {
		if next := moved[t]; t.Target() == next { // A call holds the handle of its record.
			cr.Dir.Retain(next.Handle)
			cr.Dir.Drop(from.Handle)
			cr.Queued(next)
		}
	}
}

// fail fails the calls of a route with a death, and removes the route.
func (cr *CallRouter) fail(r *route, death *mobulav1.ErrorValue) {
	cr.Lifecycle.TerminateActor(&r.Actor.Actor, death, false, cr.Loop.Now())
	cr.remove(r)
}

// OnRefused handles an actor whose node has returned all its calls. This node may own the actor, if the peer to which
// it has sent the constructor has passed that on.
func (cr *CallRouter) OnRefused(a *kernel.Actor) {
	if !a.NeedsRoute() {
		return
	}
	cr.locator.forget(a.ID)
	if r := cr.routeOf(a); r != nil {
		cr.Lifecycle.Routing().Suspend(&r.Actor.Actor, nil, cr.Loop.Now())
		cr.search(r)
		return
	}
	cr.TakeCalls(a)
}

// TakeCalls moves the calls of this node's own record of an actor to routes. Its executor must have none of them. The
// calls of a job that has ended fail, because such a job has no links.
func (cr *CallRouter) TakeCalls(a *kernel.Actor) {
	cr.locator.forget(a.ID)
	var ended []*route
	cr.move(a, func(t *kernel.Task) *kernel.Actor {
		r := cr.find(t.Template.Job, a.ID)
		if r == nil {
			if r = cr.add(t.Template.Job, a.ID, a.Handle, a.Template.Name); r.Job.Ended() {
				ended = append(ended, r)
			}
		}
		return r.Actor
	}, a.Identity().Restarting)
	for _, r := range ended {
		cr.fail(r, r.Job.EndError())
	}
}

// LinkEnded looks for new routes instead of those over a closed link.
func (cr *CallRouter) LinkEnded(l *kernel.Link, cause *mobulav1.ErrorValue) {
	for _, a := range slices.Clone(l.Actors()) {
		if r := cr.routeOf(kernel.ActorOf(a)); r != nil {
			cr.locator.forget(r.ID)
			cr.Lifecycle.Routing().Suspend(a, cause, cr.Loop.Now())
			cr.search(r)
		}
	}
	cr.Loop.ApplyLifecycleEffects()
}

// Kill sends a client's kill on the route of its job, so that the client's later calls cannot overtake it.
func (cr *CallRouter) Kill(a *kernel.Actor, m *mobulav1.KillActor) {
	switch r := cr.routeOf(a); {
	case r.State() == lifecycle.Alive:
		cr.sendKill(r, kernel.LinkBehind(r.Executor()), m)
	case r.kill == nil:
		r.kill = m
		cr.Dir.Retain(r.Handle)
		cr.search(r)
	case m.GetNoRestart():
		r.kill = m
	}
}

// KillUpstream sends a kill to the peer at which the actor's handle is held. It returns false if there is no such peer,
// or if the kill has come from that peer.
func (cr *CallRouter) KillUpstream(s *kernel.Session, m *mobulav1.KillActor, aid id.Actor) bool {
	x := cr.remote.Get(aid.Object(0))
	if x == nil || x.Link == s.Link {
		return false
	}
	if a := cr.actors.Get(aid); a == nil || a.State() != lifecycle.Dead {
		cr.Loop.Send(x.Link.Session, mobulav1.FrameKind_FRAME_KIND_KILL_ACTOR, m)
		cr.confirmKill(s.Job, x.Link, aid, m)
	}
	return true
}

func (cr *CallRouter) sendKill(r *route, l *kernel.Link, m *mobulav1.KillActor) {
	cr.Loop.Send(l.Session, mobulav1.FrameKind_FRAME_KIND_KILL_ACTOR,
		&mobulav1.KillActor{ActorId: r.ID[:], NoRestart: m.GetNoRestart()})
	cr.confirmKill(r.Job, l, r.ID, m)
}

// confirmKill warns a job's driver if a link closes before its peer has answered a query that follows a kill. The kill
// is not sent again, because it might hit the next incarnation. A final kill needs no warning, because it is recorded.
func (cr *CallRouter) confirmKill(j *kernel.Job, l *kernel.Link, aid id.Actor, m *mobulav1.KillActor) {
	if m.GetNoRestart() || j.Ended() {
		return
	}
	cr.Loop.GoBackground(func() {
		if _, err := cr.peers.Ask(cr.Ctx, l,
			&mobulav1.Query{Kind: &mobulav1.Query_LocateActor{LocateActor: aid[:]}}); err != nil {
			cr.Loop.Locked(func() {
				cr.jobs.Warn(j, fmt.Sprintf("actor %v may not have been killed for a restart, "+
					"because the connection to %s has closed; kill it again if it has not restarted", aid, l.Name()))
			})
		}
	})
}

// takeKill returns the kill that has waited for a link, or nil, and forgets it.
func (cr *CallRouter) takeKill(r *route) *mobulav1.KillActor {
	m := r.kill
	if r.kill = nil; m != nil {
		cr.Dir.Drop(r.Handle)
	}
	return m
}

// dropKill gives up the kill that has waited for a link, and warns the job's driver. A final kill needs no warning,
// because it is recorded.
func (cr *CallRouter) dropKill(r *route, why string) {
	if m := cr.takeKill(r); m != nil && !m.GetNoRestart() {
		cr.jobs.Warn(r.Job, fmt.Sprintf(
			"actor %s was not killed for a restart, because it cannot be reached: %s; kill it again", r.Actor, why,
		))
	}
}

// ofJob returns the routes of a job, in the order of their actors.
func (cr *CallRouter) ofJob(j *kernel.Job) []*route {
	var routes []*route
	for key, r := range cr.byActor {
		if key.job == j {
			routes = append(routes, r)
		}
	}
	slices.SortFunc(routes, func(a, b *route) int { return slices.Compare(a.key.actor[:], b.key.actor[:]) })
	return routes
}

// EndJob fails the calls of a job that has ended. A kill that has found no link goes to the peer at which the handle is
// held.
func (cr *CallRouter) EndJob(j *kernel.Job) {
	if len(cr.byActor) == 0 {
		return
	}
	for _, r := range cr.ofJob(j) {
		if l := cr.remote.UpstreamOf(r.Handle); l != nil && r.kill != nil {
			cr.sendKill(r, l, r.kill)
		} else {
			cr.dropKill(r, "the job has ended before the actor was found")
		}
		cr.fail(r, j.EndError())
	}
	cr.Loop.ApplyLifecycleEffects()
}

// Leftovers returns the number of entries in the indexes of routes.
func (cr *CallRouter) Leftovers() int { return len(cr.byHandle) + len(cr.byActor) }
