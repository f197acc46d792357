package service

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/errorreason"
)

// This file has the hints that depend on the options and the state of a task or an actor. A hint advises an option only
// if that option is not set, and it names every option that would have been needed.

const (
	missingDirectoryHint = "the actor could not restart, and its node does not have the directory "
	// groupRemovedHint names all reasons, because only the group's owner knows which of them applies.
	groupRemovedHint = "a group is removed on request, when its job ends, " +
		"or once it is empty and its creator has stopped; " +
		"a group that must outlive an actor or a task should be created by the driver, or be detached"
)

// withUsedRetries replaces the advice to set max_task_retries in the error of a call that has had retries.
func withUsedRetries(t *task, e *mobulav1.ErrorValue) *mobulav1.ErrorValue {
	before, advised := strings.CutSuffix(e.GetHint(), errorreason.SetCallRetries)
	if !advised || t.MaxRetries() == 0 || e.GetReason() == mobulav1.ErrorReason_ERROR_REASON_ARGUMENT_FAILED {
		return e
	}
	if e = proto.CloneOf(e); t.MaxRetries() > 0 {
		e.Hint = fmt.Sprintf("%sthe call has no retries left, because its max_task_retries is %d",
			before, t.MaxRetries())
	} else { // A stream is not retried once its reader has stopped it.
		e.Hint = strings.TrimSuffix(before, "; ")
	}
	return e
}

// whyNotReconstructed returns the hint for a lost result of a call that is not repeated. The record of another node's
// actor does not know the actor's max_restarts.
func (a *actor) whyNotReconstructed(t *task) string {
	const keepHandle = "keep a handle to the actor for as long as its results are needed"
	lacksRestarts := !a.Remote() && !a.Movable()
	dead := t.tmpl.name + " cannot be called again because its actor is dead; "
	switch {
	case a.stoppedOnRequest():
		return t.tmpl.name + " cannot be called again because its actor was killed or has exited; " +
			"get the results of an actor before it stops"
	case t.MaxRetries() == 0 && lacksRestarts:
		return t.tmpl.name + " runs at most once; set max_task_retries and the actor's max_restarts to repeat the " +
			"call when its result is lost"
	case t.MaxRetries() == 0 && a.Remote():
		return t.tmpl.name + " runs at most once; set max_task_retries to repeat the call when its result is lost, " +
			"which needs an actor with restarts"
	case t.MaxRetries() == 0:
		return t.tmpl.name + " runs at most once; set max_task_retries to repeat the call when its result is lost"
	case a.callable() || a.reconstructible(): // The error says that the call lacks retries or lineage.
		return "call the method again"
	case lacksRestarts && a.name != "" && !a.handle.Live(): // A named actor gets no replacement.
		return dead + "set max_restarts, and " + keepHandle
	case lacksRestarts:
		return dead + "set max_restarts to restart the actor on another node"
	case !a.Remote() && !a.MayRestart():
		return dead + errorreason.RestartsHint(a.tmpl.options.GetMaxRestarts(), true)
	case !a.handle.Live():
		return t.tmpl.name + " cannot be called again because this node has no handle to its actor; " + keepHandle +
			", and leave it a restart"
	default:
		return dead + "create the actor again, and call the method again"
	}
}

// stoppedOnRequest reports whether the actor was killed for good, was stopped by an operator, or has asked to exit.
func (a *actor) stoppedOnRequest() bool {
	reason := a.Death().GetReason()
	return reason == mobulav1.ErrorReason_ERROR_REASON_ACTOR_KILLED ||
		reason == mobulav1.ErrorReason_ERROR_REASON_ACTOR_STOPPED ||
		reason == mobulav1.ErrorReason_ERROR_REASON_ACTOR_EXITED
}

// checkDriverDir notes whether this node has the directory of a job's driver. The caller must not hold the lock,
// because a file system can hang.
func (w *jobWorkers) checkDriverDir() {
	if w.driverDir != "" {
		_, err := os.Stat(w.driverDir)
		w.driverDirMissing.Store(errors.Is(err, os.ErrNotExist))
	}
}

// prepareRestartHint starts checkDriverDir for an actor that is about to restart, because the actor may get a worker
// that runs already.
func prepareRestartHint(el *eventLoop, a *actor) {
	if a.job.workers.driverDir != "" {
		el.goBackground(a.job.workers.checkDriverDir)
	}
}

// withMissingDirectory adds the likely cause to the error of an actor's restart, if the directory of the actor's driver
// is gone.
func withMissingDirectory(t *task, e *mobulav1.ErrorValue) *mobulav1.ErrorValue {
	a, workers := t.actor(), &t.tmpl.job.workers
	if a == nil || t.tmpl.kind != mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR || a.Incarnation() <= 1 ||
		!workers.driverDirMissing.Load() ||
		t.Stopped() != nil || strings.HasPrefix(e.GetHint(), missingDirectoryHint) {
		return e
	}
	e = proto.CloneOf(e)
	// The record of a dead actor has no hint.
	e.Message = "the directory " + workers.driverDir + " is missing: " + e.GetMessage()
	e.Hint = missingDirectoryHint + workers.driverDir +
		", from which the actor was created. If the actor needs files from there, create it again " +
		"from the current release, and keep a release's directory while its actors live"
	return e
}
