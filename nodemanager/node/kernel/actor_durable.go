package kernel

import (
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
)

// The end of an actor deletes its state. So a detached actor with the option durable ends only on request, and anything
// else ends only its incarnation (ADR 67).

// EndsOnlyOnRequest reports whether the actors of a template are detached, and have the option durable.
func (t *Template) EndsOnlyOnRequest() bool {
	return t.Options.GetDurable() && t.Options.GetLifetime() == mobulav1.Lifetime_LIFETIME_DETACHED
}

// EndIsRequested reports whether a program has killed the actor without a restart, or the actor has asked to exit.
func (a *Actor) EndIsRequested() bool { return a.Killed || a.endRequested }

// NoteEndRequested notes that the actor has asked to exit, or that its host has ended it on request.
func (a *Actor) NoteEndRequested() { a.endRequested = true }

// mayHaveState is false if the actor is not running, and is known to have no committed state.
func (a *Actor) mayHaveState() bool {
	return a.State() == lifecycle.Alive || a.AwaitsHost() || a.Checkpoint.Saved != nil || a.Checkpoint.wasPending ||
		!a.Checkpoint.IsCurrentFor(a.Incarnation())
}

// MustNotEnd reports whether the end of this record would delete a durable state without a request. A record may end if
// another node has the actor or decides about it, and new code that does not start gives way to the earlier code.
func (a *Actor) MustNotEnd(sh *Shared) bool { return a.mayHaveState() && a.protectsState(sh) }

// LeavesEndToHost reports whether only the node that has the actor's constructor knows if there is a durable state.
// That node may have answered calls, although its answer to the constructor has not arrived here.
func (a *Actor) LeavesEndToHost(sh *Shared) bool {
	return a.protectsState(sh) && a.IsAway() && a.CreationTask().Executor() != nil
}

// protectsState is MustNotEnd for an actor that has a state.
func (a *Actor) protectsState(sh *Shared) bool {
	return !a.Remote() && a.Template.EndsOnlyOnRequest() && !a.EndIsRequested() &&
		!a.DeathRecordedByPeer && !a.WasReplaced() && !a.OnTrial() && !a.Job.Ended() && !sh.Loop.Closing()
}

// repeatsRestart reports whether the actor's constructor runs again after it has failed with e. e is nil if an argument
// has failed.
func (a *Actor) repeatsRestart(sh *Shared, e *mobulav1.ErrorValue) bool {
	switch {
	case !a.HasDurableCalls():
		return false
	case a.Creation.ForwardedHere() && a.CreationTask() == &a.Creation.Task && Declines(e):
		return false // The owner tries another node.
	case a.IsAway() && e.GetKind() == mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED &&
		e.GetReason() != mobulav1.ErrorReason_ERROR_REASON_ARGUMENT_FAILED:
		return false // The host has met a request to end the actor, or a record that it must follow.
	case a.Detached():
		return a.MustNotEnd(sh)
	default: // The actor ends with its job anyway, so it waits only for a cause that can pass.
		return a.mayHaveState() && a.CreationTask().Stopped() == nil && (!a.IsAway() || Declines(e)) && canPass(e)
	}
}

// canPass reports whether a constructor that has failed with e may succeed later.
func canPass(e *mobulav1.ErrorValue) bool {
	return slices.Contains([]mobulav1.ErrorKind{
		mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED, mobulav1.ErrorKind_ERROR_KIND_BAD_VALUE,
		mobulav1.ErrorKind_ERROR_KIND_RUNTIME_ENV, mobulav1.ErrorKind_ERROR_KIND_WORKER_START,
		mobulav1.ErrorKind_ERROR_KIND_NOT_FOUND, mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT,
		mobulav1.ErrorKind_ERROR_KIND_STALE_STUBS, mobulav1.ErrorKind_ERROR_KIND_INTERNAL,
		mobulav1.ErrorKind_ERROR_KIND_STORE_FULL, mobulav1.ErrorKind_ERROR_KIND_OUT_OF_DISK,
	}, e.GetKind())
}
