package cluster

import (
	"time"

	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/orphan"
)

const (
	// candidatesInterval is the time between two looks for candidates.
	candidatesInterval = 5 * time.Second
	// idlePause is the time between two rounds. As within a node, it lets a background thread show that it works.
	idlePause = (execution.ReclaimSearches - 1) * execution.ReclaimInterval
	// restPerNode is how long a search that has found nothing delays the next one, for each node that it has asked.
	// Each node of a job may ask all others, so the requests would otherwise grow with the square of their number.
	restPerNode = time.Second
)

// watchIdleActors starts a search for each job that has candidates, until the node closes.
func (sr *unreachableSearch) watchIdleActors() {
	searching := make(map[*kernel.Job]bool) // guarded by the node's lock
	for sr.pause(candidatesInterval) {
		sr.Loop.Locked(func() {
			for _, j := range sr.reclaimer.JobsWithCandidates(searching) {
				searching[j] = true
				sr.Loop.GoBackground(func() {
					sr.searchIdleActors(j)
					sr.Loop.Locked(func() { delete(searching, j) })
				})
			}
		})
	}
}

// searchIdleActors stops the idle actors of a job on this node that only unreachable actors hold (ADR 39). Other nodes
// stop their own actors, unless reference counts do so first.
func (sr *unreachableSearch) searchIdleActors(j *kernel.Job) {
	in := sr.newInquiry(j)
	first, complete := sr.collect(in)
	for i := 1; i < searchRoundsMax && !complete; i++ {
		first, complete = sr.collect(in)
	}
	if !orphan.DecideIdle(first, first, in.self).FindsAny() { // Then a second round would find nothing either.
		sr.pause(max(idlePause, time.Duration(len(in.paths))*restPerNode))
		return
	}
	if !sr.pause(idlePause) {
		return
	}
	second, _ := sr.collect(in)
	verdict := orphan.DecideIdle(first, second, in.self)
	sr.Loop.Locked(func() {
		if verdict.FindsAny() && !sr.Loop.Closing() && sr.knowsHolds(j) {
			sr.reclaimer.ApplyVerdict(j, sr.lookUp(second[in.self].Seeds), verdict)
		}
	})
}

// knowsHolds reports whether this node can describe the idle actors of a job. It cannot while some objects await an
// owner, because it has no holds on them at any peer.
func (sr *unreachableSearch) knowsHolds(j *kernel.Job) bool {
	return !j.Ended() && !sr.ownerTransfers.UnderWay()
}

// pause waits, and reports whether the node is still open.
func (sr *unreachableSearch) pause(d time.Duration) bool {
	select {
	case <-sr.Ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
