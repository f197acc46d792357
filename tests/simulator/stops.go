package simulator

import (
	"slices"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/cluster/forward"
	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

// This file checks invariant 14: what a program cancels or kills stops, and nothing else is recorded as killed.

// stoppedWork finds the work that runs although the program has cancelled it, or has killed it for good.
func (w *world) stoppedWork(fail failure) {
	h := w.history
	for _, x := range filter(h.works, func(x *work) bool { return x.stoppedOn != nil && !x.stoppedOn.isDown() }) {
		if in := x.liveIncarnation(); in != nil {
			fail(survivesStop, x, "actor %v was killed at %v, and still runs in %s", x, x.stopped, in.process.name)
		} else if i := slices.IndexFunc(x.runs, (*run).isRunning); i >= 0 && !mayMissCancellation(h, x) {
			fail(survivesStop, x, "%v was cancelled at %v, and still runs", x.runs[i], x.stopped)
		}
	}
}

// mayMissCancellation reports whether a fault may have hit the way of a cancellation, which is not recorded. It travels
// along the holds to the owner, and from there along the way of the task.
func mayMissCancellation(h *history, x *work) bool {
	if x.stoppedOn != x.owner() {
		return !isHealthy(h)
	}
	return slices.ContainsFunc(h.hops(x), func(hop hop) bool { return hop.link.broken || hop.from.isDown() })
}

// recordedKills finds the actors whose records blame a kill that has not happened, or hide one that has. A node kills
// only orphans.
func (w *world) recordedKills(fail failure) {
	view := w.servers.Stale()
	for _, x := range filter(w.history.works, func(x *work) bool { return x.op.Kind == scenario.Actor }) {
		cause := actorRecord(view, x).GetCause()
		invented := x.kills == 0 && cause.GetKind() == mobulav1.CauseKind_CAUSE_KIND_KILLED &&
			(x.abandoned == "" && !w.history.hasLostCreator(x) || cause.GetMessage() == forward.KilledByProgram)
		if invented || hasDiedOfKill(w.history, x) && !strings.Contains(cause.GetMessage(), "killed") {
			fail(wrongCause, x, "%v has got %d kills, and its record has the cause {%v}", x, x.kills, cause)
		}
	}
}

// hasDiedOfKill reports whether nothing but a final kill can have stopped an actor that has run.
func hasDiedOfKill(h *history, x *work) bool {
	if h.firstFault != 0 || x.stoppedOn == nil || x.kills > 1 || len(x.incarnations) == 0 || x.abandoned != "" ||
		x.group != nil {
		return false
	}
	return x.runs[0].finished != 0 && x.runs[0].finished < x.stopped && x.incarnations[0].ended > x.stopped &&
		(x.job.exited == 0 || x.job.exited > x.stopped+commitTime)
}
