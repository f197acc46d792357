package execution

import (
	"slices"
	"time"

	"github.com/mobula-dev/mobula/nodemanager/kernel"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

const (
	// ReclaimInterval is the time between two searches.
	ReclaimInterval = 2 * time.Second
	// ReclaimSearches is how many searches in a row must find an actor unreachable. They span ten seconds.
	ReclaimSearches = 6
	// ReclaimHoldsMax limits the holds that one search looks at, because it has the lock.
	ReclaimHoldsMax = 100_000 // limits.md: searchedRefs
)

// reclaimer stops actors that only hold each other, which reference counts never do (ADR 39).
//
// Invariant: it stops no actor whose handle is held by a peer, a driver, a task or a call, directly or through values
// and other actors.
type reclaimer struct {
	*kernel.Shared
	jobs   *kernel.JobTable
	actors *ActorTable

	searched int64 // the time of the last search, on the node's clock
}

// check searches if that is due.
func (rc *reclaimer) check() {
	if rc.Loop.Now()-rc.searched >= int64(ReclaimInterval) {
		rc.searched = rc.Loop.Now()
		rc.stopUnreachableActors()
	}
}

func (rc *reclaimer) stopUnreachableActors() {
	var all []*kernel.Actor
	var described []ownership.Actor
	for aid, a := range rc.actors.All() {
		if w := a.OwnWorker(); aid == a.ID && w != nil {
			all, described = append(all, a), append(described, describeHolds(a, w))
			w.Reach.Received = w.Session.Flow.ReceivedCount
		}
	}
	if len(all) == 0 {
		return
	}
	for aid, a := range rc.actors.All() { // A named actor dies with its last holder, wherever it runs.
		if aid == a.ID && a.Name != "" && a.State() != lifecycle.Dead && a.OwnWorker() == nil {
			described = append(described, ownership.Actor{Handle: a.Handle})
		}
	}
	unreachable := rc.Dir.UnreachableActors(described, ReclaimHoldsMax)
	for i, a := range all {
		reach := &a.LastWorker.Reach
		if reach.Unreachable++; !unreachable[i] {
			reach.Unreachable = 0
		} else if reach.Unreachable >= ReclaimSearches {
			StopUnreachable(rc.jobs, rc.actors, a)
		}
	}
}

// StopUnreachable stops an actor, and tells its driver, because a background thread of the actor may still have had
// work to do.
func StopUnreachable(jobs *kernel.JobTable, actors *ActorTable, a *kernel.Actor) {
	jobs.WarnOnce(a.Job, "an idle actor of "+a.Template.Name+
		" was stopped, because only unreachable actors held its handle.",
		"If it must keep running, keep a handle or give it a name.")
	actors.End(a, a.Identity().OutOfScope(), false)
}

// describeHolds describes an actor and its own worker for the search. A thread of the actor that submits or puts counts
// as work.
func describeHolds(a *kernel.Actor, w *kernel.Worker) ownership.Actor {
	working := w.Tasks()+len(w.Abandoned) > 0 || w.Session.Flow.ReceivedCount != w.Reach.Received
	d := DescribeRecord(a)
	d.Session, d.Needed = w.Session.ID, d.Needed || working
	return d
}

// DescribeRecord describes an actor without its worker.
func DescribeRecord(a *kernel.Actor) ownership.Actor {
	d := ownership.Actor{Handle: a.Handle, Retained: a.Spec.Refs, Needed: a.Name != ""}
	if saved := a.Checkpoint.Saved; saved != nil {
		d.Retained = append(slices.Clip(d.Retained), saved)
	}
	return d
}
