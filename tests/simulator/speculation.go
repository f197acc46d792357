package simulator

import (
	"slices"
	"time"

	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

// This file checks invariant 18: the attempts of a task give one result, and a silent node does not delay that task.

// speculationTime is how long a task on a silent node may wait for its extra attempt. The node counts as silent after
// two seconds, and the other tasks of the round may need the CPUs for a little longer.
const speculationTime = 3500 * time.Millisecond

// The seeds of speculative execution must reach these events.
const (
	extraAttempt     = "extra attempt"
	extraAttemptRead = "result of an extra attempt"
	loserFinished    = "result that was discarded in favour of another attempt"
	silenceBridged   = "extra attempt before the lease of a silent node"
)

// attemptNumber returns the number of a run among those of its task, from 1. The value of a task with the option has
// that number in the place of an item's index.
func attemptNumber(r *run) uint32 { return uint32(slices.Index(r.work.runs, r) + 1) }

// hasRival reports whether a task with the option has been given to several nodes, so that an attempt may have lost.
func (h *history) hasRival(x *work) bool { return x.op.Speculative > 0 && len(h.hosts(x)) > 1 }

// stopsWithLoser reports whether a run was cancelled, and so were all its ancestors up to an attempt with a rival.
func stopsWithLoser(h *history, r *run) bool {
	for ; r.cancelled; r = r.work.parent {
		if h.hasRival(r.work) {
			return true
		}
	}
	return false
}

// checkExtraStart is called before a run is added to its work.
func checkExtraStart(h *history, r *run) {
	x := r.work
	beside := count(x.runs, (*run).isRunning)
	if x.op.Speculative == 0 || beside == 0 {
		return
	}
	h.counts[extraAttempt]++
	r.isExtra = true
	if h.firstFault == 0 && beside > 1 {
		h.report(tooManyAttempts, x, "%v starts beside %d other attempts", r, beside)
	}
}

// checkOneResult checks that a reader has got the value of the same attempt as all earlier readers.
func checkOneResult(h *history, x *work, reader *run, attempt uint32) {
	if x.op.Speculative == 0 {
		return
	}
	r := x.runs[attempt-1]
	switch {
	case x.read == nil && r.isExtra:
		h.counts[extraAttemptRead]++
	case x.read != nil && x.read != r && !mayReplace(h, r, x.read) && !mayReplace(h, x.read, r):
		h.report(twoResults, x, "%v gets the result of %v, although that of %v has been read", reader, r, x.read)
	}
	if x.read == nil &&
		slices.ContainsFunc(x.runs, func(other *run) bool { return other != r && other.finished != 0 }) {
		h.counts[loserFinished]++
	}
	x.read = r
}

// mayReplace reports whether a run may have computed a result again, because the accepted result of an earlier run was
// lost with its owner, or with the link to its node.
func mayReplace(h *history, later, earlier *run) bool {
	x := later.work
	return x.owner().isDown() || slices.ContainsFunc(h.hops(x), func(hop hop) bool {
		before := func(at time.Duration) bool { return at != 0 && at <= later.began }
		return hop.to == earlier.process.node && (before(hop.link.closed) || before(hop.to.declaredDead))
	})
}

// silentAttempts finds the tasks that have waited for a machine without power, if that was the only fault.
func (w *world) silentAttempts(fail failure) {
	h := w.history
	if len(w.scenario.Faults) != 1 || w.scenario.Faults[0].Kind != scenario.PowerOff {
		return
	}
	for _, x := range h.works {
		// A first attempt on a slow node may have used an extra attempt, and the other tasks may keep that node busy.
		if x.op.Speculative == 0 || x.owner().isDown() || x.stopped != 0 || x.job.hasEnded() || len(x.runs) == 0 ||
			w.scenario.SlowNode != 0 && x.op.Speculative == 1 || stopsWithLoser(h, x.parent) {
			continue
		}
		first := x.runs[0]
		if n := first.process.node; n.lostPower && first.finished == 0 && !first.cancelled {
			if len(x.runs) == 1 || x.runs[1].began > n.lost+speculationTime {
				fail(waitsForSilentNode, x, "%v lost power at %v, and %v had no other attempt %v later", n, n.lost, x,
					speculationTime)
			}
			h.counts[silenceBridged]++
		}
	}
}
