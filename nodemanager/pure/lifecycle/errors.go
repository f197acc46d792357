package lifecycle

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/pure/errorreason"
)

// stoppedError returns a copy of e as the outcome of a stopped task. A task that no executor has received is marked as
// not executed.
func (t *Task) stoppedError(e *mobulav1.ErrorValue) *mobulav1.ErrorValue {
	d := proto.CloneOf(e)
	d.Execution = mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED
	if t.executor == nil || t.phase == unsent {
		d.Execution = mobulav1.Execution_EXECUTION_NOT_EXECUTED
	}
	return d
}

// withExecutionOf returns e, the outcome of a stopped task. It is marked as not executed if the error that the executor
// reported says so, because the executor knows whether it started the task.
func withExecutionOf(e, reported *mobulav1.ErrorValue) *mobulav1.ErrorValue {
	if reported.GetExecution() != mobulav1.Execution_EXECUTION_NOT_EXECUTED {
		return e
	}
	d := proto.CloneOf(e)
	d.Execution = mobulav1.Execution_EXECUTION_NOT_EXECUTED
	return d
}

// deadlineError returns the outcome of a task whose deadline has passed.
func (t *Task) deadlineError() *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_DEADLINE_EXCEEDED,
		Message:   t.Spec.Name + " did not finish within its caller's deadline",
		Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
		Hint:      "give the call a context with a later deadline",
	}
}

// crashError returns the outcome of a task whose executor died and that may not be retried.
func (t *Task) crashError(cause *mobulav1.ErrorValue, alone bool) *mobulav1.ErrorValue {
	e := proto.CloneOf(cause)
	oom := e.GetKind() == mobulav1.ErrorKind_ERROR_KIND_OUT_OF_MEMORY
	switch {
	case oom:
		// The cause is long, so it comes last.
		e.Message = fmt.Sprintf("%s did not finish: %s", t.Spec.Name, cause.GetMessage())
	case alone:
		e.Message = fmt.Sprintf("%s, while it ran %s", cause.GetMessage(), t.Spec.Name)
	default:
		e.Message = fmt.Sprintf("%s, while it ran %s together with other tasks, any of which may be the cause",
			cause.GetMessage(), t.Spec.Name)
	}
	switch {
	case e.GetMemoryLimitBytes() > 0: // No option makes it run again.
	case t.Spec.Retries == 0:
		e.Hint = "it runs at most once because its max_retries is 0"
	case oom:
		times := int32(1)
		if t.Extra != nil {
			times += t.Extra.oomKills
		}
		e.Hint = fmt.Sprintf("it was killed for lack of memory %d times; %s", times, cause.GetHint())
	case e.GetKind() == mobulav1.ErrorKind_ERROR_KIND_NODE_LOST:
		e.Hint = fmt.Sprintf("it was tried %d times, and has no retries left", t.attempt)
	default:
		e.Hint = fmt.Sprintf("it was tried %d times, and retries ran in their own process", t.attempt)
	}
	e.Hint = errorreason.Hint(cause, e.GetHint())
	return e
}

// DeathError returns the outcome of a call to a dead actor.
func (a *Actor) DeathError(execution mobulav1.Execution) *mobulav1.ErrorValue {
	d := proto.CloneOf(a.death)
	if d.Kind != mobulav1.ErrorKind_ERROR_KIND_UNSPECIFIED &&
		d.Kind != mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED && d.Cause == nil {
		d.Cause = a.death // keeps the original error kind
	}
	d.Kind, d.Execution = mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED, execution
	if len(d.ActorId) == 0 {
		a.Record.Identity().Identify(d)
	}
	return d
}

// diedOf returns the reason for the death of an actor whose process died.
func (a *Actor) diedOf(cause *mobulav1.ErrorValue) *mobulav1.ErrorValue {
	e := a.Record.Identity().ProcessDied(cause)
	e.Hint = errorreason.Hint(cause, errorreason.RestartsHint(a.class.Restarts, a.restarts == 0))
	return e
}

// pendingLimitError returns the outcome of a call to an actor that has reached its limit of pending calls.
func (a *Actor) pendingLimitError() *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_PENDING_CALLS_LIMIT,
		Message: fmt.Sprintf("actor %s has %d calls pending, which is its max_pending_calls", a.Record,
			a.class.PendingMax),
		Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
		Hint:      "wait for some of the pending calls before making more",
	}
}
