package cluster

import "github.com/mobula-dev/mobula/nodemanager/pure/orphan"

// watchOrphans searches whenever a sweep has questions, until the node closes.
func (sr *unreachableSearch) watchOrphans() {
	for {
		select {
		case <-sr.Ctx.Done():
			return
		case <-sr.orphans.Questions():
			sr.searchOrphans()
		}
	}
}

// searchOrphans stops the orphans of this node that no other node can reach (ADR 49).
func (sr *unreachableSearch) searchOrphans() {
	in := sr.newInquiry(nil)
	var previous orphan.Round
	for range searchRoundsMax {
		round, complete := sr.collect(in)
		verdict := orphan.Decide(round, round, in.self) // If this finds nothing, a second round finds nothing either.
		if verdict.FindsAny() {
			verdict = orphan.Decide(previous, round, in.self)
			complete = complete && previous != nil && verdict.FindsAny()
		}
		stopped := false
		sr.Loop.Locked(func() { stopped = sr.Loop.Closing() || sr.orphans.ApplyVerdict(verdict) })
		if stopped || complete {
			return
		}
		previous = round
	}
}
