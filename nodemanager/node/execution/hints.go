package execution

import (
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/errorreason"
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
func withUsedRetries(t *kernel.Task, e *mobulav1.ErrorValue) *mobulav1.ErrorValue {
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

// prepareRestartHint starts CheckDriverDir for an actor that is about to restart, because the actor may get a worker
// that runs already.
func prepareRestartHint(loop *kernel.Loop, a *kernel.Actor) {
	if a.Job.Workers.DriverDir != "" {
		loop.GoBackground(a.Job.Workers.CheckDriverDir)
	}
}

// withMissingDirectory adds the likely cause to the error of an actor's restart, if the directory of the actor's driver
// is gone.
func withMissingDirectory(t *kernel.Task, e *mobulav1.ErrorValue) *mobulav1.ErrorValue {
	a, launch := t.Target(), &t.Template.Job.Workers
	if a == nil || t.Template.Kind != mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR || a.Incarnation() <= 1 ||
		!launch.DriverDirMissing.Load() ||
		t.Stopped() != nil || strings.HasPrefix(e.GetHint(), missingDirectoryHint) {
		return e
	}
	e = proto.CloneOf(e)
	// The record of a dead actor has no hint.
	e.Message = "the directory " + launch.DriverDir + " is missing: " + e.GetMessage()
	e.Hint = missingDirectoryHint + launch.DriverDir +
		", from which the actor was created. If the actor needs files from there, create it again " +
		"from the current release, and keep a release's directory while its actors live"
	return e
}
