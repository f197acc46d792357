package execution

import (
	"slices"
	"time"

	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/orphan"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

const (
	// ReclaimInterval is the time between two searches.
	ReclaimInterval = 2 * time.Second
	// ReclaimSearches is how many searches in a row must find an actor unreachable. They span ten seconds.
	ReclaimSearches = 6
	// reclaimHoldsMax limits the holds that one search looks at, because it has the lock.
	reclaimHoldsMax = 100_000 // limits.md: searchedRefs
	// candidateHoldsMax limits the holds of peers in the look for candidates, which every job with actors pays for.
	candidateHoldsMax = 10_000 // limits.md: candidateHolds
)

// Reclaimer stops idle actors that only hold each other, which reference counts never do (ADR 39). It searches this
// node by itself. If peers hold the actors, package cluster asks them, and idleView describes this node.
//
// Invariant: it stops no actor whose handle is held by a driver, a task or a call, directly or through values and other
// actors. The same applies to the hold of a peer, unless a verdict has found that hold unreachable.
type Reclaimer struct {
	*kernel.Shared
	jobs   *kernel.JobTable
	actors *ActorTable

	searched int64 // the time of the last search, on the node's clock
}

// check searches if that is due.
func (rc *Reclaimer) check() {
	if rc.Loop.Now()-rc.searched >= int64(ReclaimInterval) {
		rc.searched = rc.Loop.Now()
		rc.stopUnreachableActors()
	}
}

func (rc *Reclaimer) stopUnreachableActors() {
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
	unreachable := rc.Dir.UnreachableActors(described, reclaimHoldsMax)
	for i, a := range all {
		reach := &a.LastWorker.Reach
		if reach.Unreachable++; !unreachable[i] {
			reach.Unreachable = 0
		} else if reach.Unreachable >= ReclaimSearches {
			rc.stop(a)
		}
	}
}

// JobsWithCandidates returns the jobs, apart from some, whose idle actors on this node may be in a cycle through
// several nodes.
func (rc *Reclaimer) JobsWithCandidates(except map[*kernel.Job]bool) (jobs []*kernel.Job) {
	handles := rc.handles(func(j *kernel.Job) bool { return len(j.Links) > 0 && !except[j] })
	for j := range rc.jobs.Values() {
		if len(handles[j]) == 0 {
			continue
		}
		values, _ := rc.valuesHeldByPeers(j, candidateHoldsMax) // Beyond the limit, the handles find most cycles.
		if rc.graph(j, append(handles[j], values...)).HasCandidates() {
			jobs = append(jobs, j)
		}
	}
	return jobs
}

// Graph returns what some objects, the actors of a job and the holds of its peers lead to. It fails if the peers have
// too many holds. A value that was missing from the graph would make its refs reachable, and so lift their pins.
func (rc *Reclaimer) Graph(j *kernel.Job, seeds []*ownership.Object) (g *orphan.Graph, ok bool) {
	values, ok := rc.valuesHeldByPeers(j, reclaimHoldsMax)
	if !ok {
		return nil, false
	}
	handles := rc.handles(func(other *kernel.Job) bool { return other == j })[j]
	return rc.graph(j, slices.Concat(handles, seeds, values)), true
}

func (rc *Reclaimer) graph(j *kernel.Job, seeds []*ownership.Object) *orphan.Graph {
	return orphan.NewGraph(rc.Dir, idleView{rc.Shared, rc.actors, j}, seeds, reclaimHoldsMax)
}

// valuesHeldByPeers returns the values that contain refs and that the peers of a job hold. No handle on this node need
// lead to such a value, although it may hold an actor. It fails if the peers have more than holdsMax holds.
func (rc *Reclaimer) valuesHeldByPeers(j *kernel.Job, holdsMax int) (values []*ownership.Object, ok bool) {
	for _, l := range j.Links {
		if l.Session == nil {
			continue
		}
		held := rc.Dir.HeldBy(l.Session.ID)
		if holdsMax -= len(held); holdsMax < 0 {
			return nil, false
		}
		for _, o := range held {
			if v := o.Value(); v != nil && len(v.Refs) > 0 {
				values = append(values, o)
			}
		}
	}
	return values, true
}

// handles returns the handles of the actors that this node owns or runs, for each wanted job.
func (rc *Reclaimer) handles(wanted func(*kernel.Job) bool) map[*kernel.Job][]*ownership.Object {
	byJob := make(map[*kernel.Job][]*ownership.Object)
	for aid, a := range rc.actors.All() {
		if aid == a.ID && wanted(a.Job) && livesHere(a) {
			byJob[a.Job] = append(byJob[a.Job], a.Handle)
		}
	}
	return byJob
}

// ApplyVerdict stops the actors of a job that run on this node, are unreachable according to a verdict, and have not
// changed since. The seeds are those of this node's last summary.
func (rc *Reclaimer) ApplyVerdict(j *kernel.Job, seeds []*ownership.Object, verdict orphan.Verdict) {
	g, ok := rc.Graph(j, seeds)
	if !ok {
		return
	}
	g.Confirm(verdict)
	var unreachable []*kernel.Actor // Stopping an actor invalidates the graph.
	for aid, a := range rc.actors.All() {
		if aid == a.ID && a.OwnWorker() != nil && !g.Reachable(a.Handle) {
			unreachable = append(unreachable, a)
		}
	}
	for _, a := range unreachable {
		rc.stop(a)
	}
}

// stop stops an actor, and tells its driver, because a background thread of the actor may still have had work to do.
func (rc *Reclaimer) stop(a *kernel.Actor) {
	rc.jobs.WarnOnce(a.Job, "an idle actor of "+a.Template.Name+
		" was stopped, because only unreachable actors held its handle.",
		"If it must keep running, keep a handle or give it a name.")
	rc.actors.End(a, a.Identity().OutOfScope(), false)
}

// describeHolds describes an actor and its own worker for the search within this node. A thread of the actor that
// submits or puts counts as work.
func describeHolds(a *kernel.Actor, w *kernel.Worker) ownership.Actor {
	return ownership.Actor{
		Handle: a.Handle, Session: w.Session.ID, Retained: retainedBy(a),
		Needed: a.Name != "" || hasTasks(w) || w.Session.Flow.ReceivedCount != w.Reach.Received,
	}
}

// hasTasks reports whether a worker runs anything, including tasks that the node has given up.
func hasTasks(w *kernel.Worker) bool { return w.Tasks()+len(w.Abandoned) > 0 }

// retainedBy returns the objects that the node holds so that it can restart an actor. The caller may append to them.
func retainedBy(a *kernel.Actor) []*ownership.Object {
	retained := slices.Clip(a.Spec.Refs)
	if saved := a.Checkpoint.Saved; saved != nil {
		retained = append(retained, saved)
	}
	return retained
}
