package checkpoints

import (
	"fmt"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/durability"
)

// clip shortens a worker's error.
func clip(text string) string { return strings.ToValidUTF8(text[:min(len(text), errorBytesMax)], "") }

// notSavedError is the error of a durable call whose state was not committed.
func notSavedError(a *kernel.Actor, why string) *mobulav1.ErrorValue {
	return a.Identity().Identify(&mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_BAD_VALUE, Execution: mobulav1.Execution_EXECUTION_FAILED,
		Message: fmt.Sprintf("the state of actor %s was not saved after the call: %s", a, why),
		Hint:    "the actor restarts with the state from before the call; remove the cause, and call it again",
	})
}

// rollBackCause is why an actor restarts after such a call.
func rollBackCause(a *kernel.Actor, why string) *mobulav1.ErrorValue {
	return a.Identity().Stopped("its state was not saved after a call: " + why)
}

// undoCause is why an actor restarts after a call has failed with an error that is retried.
func undoCause(a *kernel.Actor, method string) *mobulav1.ErrorValue {
	return a.Identity().Stopped("a failed attempt of " + method + " is undone before its retry")
}

// endsProcessError is the error of a durable call that has tried to end its process. why is the worker's text.
func endsProcessError(a *kernel.Actor, why string) *mobulav1.ErrorValue {
	return a.Identity().Identify(&mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_ACTOR_UNAVAILABLE, Execution: mobulav1.Execution_EXECUTION_FAILED,
		Message: fmt.Sprintf("actor %s keeps its state from before the call, and restarts: %s", a, why),
		Hint:    "only exit_actor ends a durable actor from inside, and deletes its state",
	})
}

// forgottenError is the error of a retry whose earlier attempt may have run.
func forgottenError(a *kernel.Actor) *mobulav1.ErrorValue {
	return a.Identity().Identify(&mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_ACTOR_UNAVAILABLE,
		Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
		Message: fmt.Sprintf("actor %s does not run a call again, "+
			"because it does not know whether an earlier attempt has taken effect", a),
		Hint: "read the actor's state to find out",
	})
}

// unkeptError is the error of a retry whose earlier attempt has had results that were not kept.
func unkeptError(a *kernel.Actor) *mobulav1.ErrorValue {
	return a.Identity().Identify(&mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_BAD_VALUE, Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
		Message: fmt.Sprintf("the call has taken effect in actor %s, but its result is lost: "+
			"a result is kept for a retry only if it has no refs and at most %d KiB", a, durability.AnswerBytesMax>>10),
		Hint: "do not repeat the call; read the actor's state, and return less from calls that change it",
	})
}

// exitLostError is the error of a retry whose earlier attempt has changed the state, and has asked for an exit.
func exitLostError(a *kernel.Actor) *mobulav1.ErrorValue {
	return a.Identity().Identify(&mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_ACTOR_UNAVAILABLE,
		Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
		Message: fmt.Sprintf("the call has changed the state of actor %s, "+
			"but the actor was lost before its exit was recorded, and has restarted", a),
		Hint: "read the actor's state, and ask it to exit again",
	})
}

// streamError is the error of a stream on an actor with durable calls.
func streamError(t *kernel.Task) *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT, Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
		Message: t.Template.Name + " is a stream, whose items would leave a durable actor before they are committed",
		Hint:    "return a list instead", Function: t.Template.Name,
	}
}

// noMethodsError is the death of an actor whose worker cannot keep its state.
func noMethodsError(a *kernel.Actor) *mobulav1.ErrorValue {
	e := a.Identity().Stopped("it must keep its state, but has no methods that save and restore a checkpoint")
	e.Hint = "add both methods; if the class has them, build its program with this version of Mobula"
	return e
}

// lostStateError is the death of an actor whose latest checkpoint no node can restore.
func lostStateError(a *kernel.Actor, why error) *mobulav1.ErrorValue {
	e := a.Identity().Stopped("its checkpoint is lost: " + why.Error())
	e.Hint = "create the actor again"
	return e
}

// notRestoredError is the error of a call that has waited too long for the checkpoint of its actor.
func notRestoredError(a *kernel.Actor, why error) *mobulav1.ErrorValue {
	e := a.Identity().Unreachable(fmt.Errorf("its checkpoint cannot be read yet: %w", why))
	e.Hint = "start the nodes that have had the checkpoint again, or restore a backup"
	return e
}
