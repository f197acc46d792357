package simulator

import (
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// This file has the durable calls that change their actor's state and then raise an error. An attempt that is retried
// must be undone, and the last attempt must stay in the state.

// These counts show how such calls have ended.
const (
	answerAfterError = "durable answer after a retried error"
	finalError       = "durable error without a retry left"
)

// raises reports whether a run ends with an error of the program.
func (r *run) raises() bool {
	return r.code.op.Raises || slices.Contains(r.work.runs[:min(len(r.work.runs), r.work.op.Failures)], r)
}

// hasRaised reports whether a run of a durable call has returned such an error.
func (r *run) hasRaised() bool { return r.finished != 0 && r.work.op.Failures > 0 && r.raises() }

// undoesAttempt reports whether the retry of an error explains the end of an incarnation.
func undoesAttempt(in *incarnation) bool {
	return slices.ContainsFunc(in.process.runs, func(r *run) bool {
		earlier := r.work.runs[:max(0, slices.Index(r.work.runs, r))]
		return r.incarnation == in && r.hasRaised() && len(earlier)-count(earlier, (*run).isSpared) < r.work.op.Retries
	})
}

// isFinalError reports whether an error is that of the last run of a durable call, whose retries may be used up.
func isFinalError(h *history, x *work, kind mobulav1.ErrorKind) bool {
	if kind != mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED || len(x.runs) == 0 || !x.runs[len(x.runs)-1].hasRaised() {
		return false
	}
	return len(x.runs) > x.op.Retries || h.firstFault != 0 || x.actor.kills > 0 || hindrance(h, x.actor, x.at) != ""
}

// checkFinalError is called when a script has got an error. The last attempt of a call counts as answered.
func checkFinalError(h *history, x *work, kind mobulav1.ErrorKind) {
	if isFinalError(h, x, kind) {
		h.counts[finalError]++
		checkAnswer(h, x, uint32(slices.Index(x.runs[len(x.runs)-1].incarnation.applied, x)))
	}
}
