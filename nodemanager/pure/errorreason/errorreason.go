// Package errorreason builds the node's errors that carry a reason code, an actor's id or an object's id.
//
// Parts of these messages are frozen. Older Python clients do not read the reason code. They choose the exception
// class, and find the ids, by matching the message. If a frozen part changes, those clients raise the wrong class
// without any warning. The frozen parts are all in this file, each is marked "Frozen", and the tests apply the older
// client's patterns to them. All other words may change.
package errorreason

import (
	"fmt"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

// ArgumentFailed returns the error of a task that did not run because one of its arguments failed with cause.
func ArgumentFailed(function string, cause *mobulav1.ErrorValue) *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{
		Kind:   cause.GetKind(),
		Reason: mobulav1.ErrorReason_ERROR_REASON_ARGUMENT_FAILED,
		// Frozen: everything before the colon.
		Message:   function + " did not run because its argument failed: " + cause.GetMessage(),
		Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
		Cause:     cause,
		Hint:      cause.GetHint(),
	}
}

// ObjectLost returns the error of an object whose value is gone. The formatted text follows the words "object ID" in
// the message.
func ObjectLost(oid id.Object, format string, args ...any) *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{
		Kind:     mobulav1.ErrorKind_ERROR_KIND_OBJECT_LOST,
		ObjectId: oid[:],
		// Frozen: the lost object's id is the first object id in the message.
		Message: "object " + oid.String() + " " + fmt.Sprintf(format, args...),
	}
}

// MarkRetriesExhausted adds to the error of a lost object that its task has no retries left to reconstruct it. Nothing
// may be appended afterwards.
func MarkRetriesExhausted(e *mobulav1.ErrorValue) {
	e.Reason = mobulav1.ErrorReason_ERROR_REASON_RETRIES_EXHAUSTED
	e.Message += "; its task has no retries left" // Frozen.
}

// MarkLineageEvicted adds to the error of a lost object that its lineage was not kept. Nothing may be appended
// afterwards.
func MarkLineageEvicted(e *mobulav1.ErrorValue) {
	e.Reason = mobulav1.ErrorReason_ERROR_REASON_LINEAGE_EVICTED
	e.Message += "; its job had no room for its lineage" // Frozen.
	e.Hint = "submit the task again; to keep more lineage, release refs earlier or raise the node's --job-bytes"
}

// MarkCreationFailed turns the error of an actor's creation task into the cause of the actor's death. If the task
// failed because the actor itself had died, the error keeps its reason.
func MarkCreationFailed(e *mobulav1.ErrorValue) {
	if e.GetKind() != mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED ||
		e.GetReason() == mobulav1.ErrorReason_ERROR_REASON_ARGUMENT_FAILED {
		e.Reason = mobulav1.ErrorReason_ERROR_REASON_ACTOR_CREATION_FAILED
	}
}

// Actor identifies an actor in an error. The errors that say why an actor died have no kind: a call to the dead actor
// adds it.
type Actor struct {
	ID id.Actor
	// Class is the full name of the actor's class.
	Class string
	// Name is empty unless the actor is a named actor.
	Name string
}

// String returns the actor as messages name it. Frozen: both formats.
func (a Actor) String() string {
	if a.Name != "" {
		return fmt.Sprintf("%s %q (%s)", a.Class, a.Name, a.ID)
	}
	return fmt.Sprintf("%s (%s)", a.Class, a.ID)
}

// Identify sets the actor's id, class and name in e, and returns e.
func (a Actor) Identify(e *mobulav1.ErrorValue) *mobulav1.ErrorValue {
	// Clients in other languages cannot decode a string field that is not UTF-8.
	e.ActorId, e.ActorClass, e.ActorName = a.ID[:], strings.ToValidUTF8(a.Class, "\uFFFD"),
		strings.ToValidUTF8(a.Name, "\uFFFD")
	return e
}

// errorOf returns an error about the actor. Older clients print the predicate after the word "it".
func (a Actor) errorOf(reason mobulav1.ErrorReason, predicate, detail string) *mobulav1.ErrorValue {
	// Frozen: the message starts with "actor " and the actor.
	return a.Identify(&mobulav1.ErrorValue{
		Reason: reason, Message: "actor " + a.String() + " " + predicate + detail, Detail: detail,
	})
}

// Killed returns the cause of death of an actor that a program killed.
func (a Actor) Killed() *mobulav1.ErrorValue {
	return a.errorOf(mobulav1.ErrorReason_ERROR_REASON_ACTOR_KILLED, "was killed", "") // Frozen.
}

// ProcessDied returns the cause of death of an actor that lost its process or its node and is not restarted.
func (a Actor) ProcessDied(cause *mobulav1.ErrorValue) *mobulav1.ErrorValue {
	e := a.errorOf(mobulav1.ErrorReason_ERROR_REASON_ACTOR_PROCESS_DIED, "died: ", cause.GetMessage()) // Frozen.
	e.Cause, e.Pid = cause, cause.GetPid()
	e.MemoryLimitBytes, e.PeakMemoryBytes = cause.GetMemoryLimitBytes(), cause.GetPeakMemoryBytes()
	return e
}

// OutOfScope returns the cause of death of an actor whose last handle was released.
func (a Actor) OutOfScope() *mobulav1.ErrorValue {
	return a.errorOf(mobulav1.ErrorReason_ERROR_REASON_ACTOR_OUT_OF_SCOPE, "ended because no handle of it was left", "")
}

// Exited returns the cause of death of an actor that asked to exit.
func (a Actor) Exited() *mobulav1.ErrorValue {
	return a.errorOf(mobulav1.ErrorReason_ERROR_REASON_ACTOR_EXITED, "ended itself", "")
}

// Stopped returns the cause of death of an actor that the cluster stopped, for example at an operator's request.
func (a Actor) Stopped(why string) *mobulav1.ErrorValue {
	return a.errorOf(mobulav1.ErrorReason_ERROR_REASON_ACTOR_STOPPED, "was ended: ", why)
}

// OwnerDied returns the cause of death of an actor that was stopped because its owner node was declared dead.
func (a Actor) OwnerDied() *mobulav1.ErrorValue {
	e := a.errorOf(mobulav1.ErrorReason_ERROR_REASON_ACTOR_OWNER_DIED,
		"was stopped because its owner node was declared dead", "")
	e.Execution = mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED
	return e
}

// Restarting returns the error of a call that the actor had received when it died of cause, and that may not run again
// after the restart.
func (a Actor) Restarting(cause *mobulav1.ErrorValue) *mobulav1.ErrorValue {
	e := a.errorOf(mobulav1.ErrorReason_ERROR_REASON_ACTOR_PROCESS_DIED,
		"died while the call was with it and is being restarted: ", cause.GetMessage())
	if cause.GetReason() == mobulav1.ErrorReason_ERROR_REASON_ACTOR_KILLED {
		e.Reason = cause.GetReason()
	}
	e.Kind, e.Execution, e.Cause = mobulav1.ErrorKind_ERROR_KIND_ACTOR_UNAVAILABLE,
		mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED, cause
	e.Hint = Hint(cause, SetCallRetries)
	e.MemoryLimitBytes, e.PeakMemoryBytes = cause.GetMemoryLimitBytes(), cause.GetPeakMemoryBytes()
	return e
}

// Disconnected is the error of a call without retries that was in flight when the connection to a live actor closed.
func (a Actor) Disconnected(cause *mobulav1.ErrorValue) *mobulav1.ErrorValue {
	return a.Identify(&mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_ACTOR_UNAVAILABLE,
		Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
		Cause:     cause,
		Message: "actor " + a.String() + " is alive, but the connection closed while the call was with it: " +
			cause.GetMessage(),
		Hint: Hint(cause, SetCallRetries),
	})
}

// Unreachable is the error of a call that has waited too long for a connection to an actor that may be alive.
func (a Actor) Unreachable(why error) *mobulav1.ErrorValue {
	return a.Identify(&mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_ACTOR_UNAVAILABLE, Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
		Message: "actor " + a.String() + " cannot be reached: " + why.Error(),
		Hint:    "check the network between the caller's node and the actor's node, and call the actor again",
	})
}

// KeepsState is the error of a call or a lookup that has waited too long for an actor with a durable state.
func (a Actor) KeepsState(why error) *mobulav1.ErrorValue {
	e := a.Unreachable(why)
	e.Hint = "the actor keeps its state and tries again; remove the cause, or create it with the option replace"
	return e
}

// Recorded is the death that the control plane has recorded for the actor.
func (a Actor) Recorded(record *mobulav1.ActorRecord) *mobulav1.ErrorValue {
	if record.GetCause().GetKind() == mobulav1.CauseKind_CAUSE_KIND_KILLED {
		return a.Killed()
	}
	message := record.GetCause().GetMessage()
	if record.GetCause().GetKind() != mobulav1.CauseKind_CAUSE_KIND_NODE_LOST {
		return a.errorOf(mobulav1.ErrorReason_ERROR_REASON_UNSPECIFIED, "is dead: ", message)
	}
	e := a.ProcessDied(&mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_NODE_LOST,
		Message:   message,
		Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
	})
	e.Hint = RestartsHint(record.GetMaxRestarts(),
		record.GetMaxRestarts() > 0 && record.GetRestarts()-record.GetSpared() >= uint32(record.GetMaxRestarts()))
	return e
}
