package service

import (
	"slices"
	"time"

	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

const (
	// reclaimInterval is the time between two searches.
	reclaimInterval = 2 * time.Second
	// reclaimSearches is how many searches in a row must find an actor unreachable. They span ten seconds.
	reclaimSearches = 6
	// reclaimHoldsMax limits the holds that one search looks at, because it has the lock.
	reclaimHoldsMax = 100_000 // limits.md: searchedRefs
)

// reclaimer stops actors that only hold each other, which reference counts never do (ADR 39).
//
// Invariant: it stops no actor whose handle is held by a peer, a driver, a task or a call, directly or through values
// and other actors.
type reclaimer struct {
	*shared
	loop   *eventLoop
	jobs   *jobTable
	actors *actorTable

	searched int64 // the time of the last search, on the node's clock
}

// workerReach is what the reclaimer remembers of a worker's actor.
type workerReach struct {
	received    uint64 // the session's receivedCount at the last search
	unreachable int    // how many searches in a row have found the actor unreachable
}

// check searches if that is due.
func (rc *reclaimer) check() {
	if rc.loop.now()-rc.searched >= int64(reclaimInterval) {
		rc.searched = rc.loop.now()
		rc.stopUnreachableActors()
	}
}

func (rc *reclaimer) stopUnreachableActors() {
	var all []*actor
	var described []ownership.Actor
	for aid, a := range rc.actors.all() {
		if w := a.ownWorker(); aid == a.id && w != nil {
			all, described = append(all, a), append(described, describeHolds(a, w))
			w.reach.received = w.session.flow.receivedCount
		}
	}
	if len(all) == 0 {
		return
	}
	for aid, a := range rc.actors.all() { // A named actor dies with its last holder, wherever it runs.
		if aid == a.id && a.name != "" && a.State() != lifecycle.Dead && a.ownWorker() == nil {
			described = append(described, ownership.Actor{Handle: a.handle})
		}
	}
	unreachable := rc.dir.UnreachableActors(described, reclaimHoldsMax)
	for i, a := range all {
		reach := &a.lastWorker.reach
		if reach.unreachable++; !unreachable[i] {
			reach.unreachable = 0
		} else if reach.unreachable >= reclaimSearches {
			stopUnreachable(rc.jobs, rc.actors, a)
		}
	}
}

// stopUnreachable stops an actor, and tells its driver, because a background thread of the actor may still have had
// work to do.
func stopUnreachable(jobs *jobTable, actors *actorTable, a *actor) {
	jobs.warnOnce(a.job, "an idle actor of "+a.tmpl.name+
		" was stopped, because only unreachable actors held its handle.",
		"If it must keep running, keep a handle or give it a name.")
	actors.end(a, a.Identity().OutOfScope(), false)
}

// ownWorker returns the worker of a live actor that has a process to itself on this node, or nil.
func (a *actor) ownWorker() *worker {
	if w := a.lastWorker; w != nil && w.isolated && w.session != nil && a.Executor() == &w.Executor {
		return w
	}
	return nil
}

// describeHolds describes an actor and its own worker for the search. A thread of the actor that submits or puts counts
// as work.
func describeHolds(a *actor, w *worker) ownership.Actor {
	working := w.Tasks()+len(w.abandoned) > 0 || w.session.flow.receivedCount != w.reach.received
	d := describeRecord(a)
	d.Session, d.Needed = w.session.id, d.Needed || working
	return d
}

// describeRecord describes an actor without its worker.
func describeRecord(a *actor) ownership.Actor {
	d := ownership.Actor{Handle: a.handle, Retained: a.spec.refs, Needed: a.name != ""}
	if saved := a.checkpoint.saved; saved != nil {
		d.Retained = append(slices.Clip(d.Retained), saved)
	}
	return d
}
