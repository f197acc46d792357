package errorreason

import (
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/actorfiles"
	"github.com/mobula-dev/mobula/internal/id"
)

// WaitingHint is the advice for an actor that no node has restarted.
const WaitingHint = "it restarts when a node joins that has its interpreter or its Go program, and the logs of the " +
	"nodes say what they lack; after a restore, copy the folder " + actorfiles.Programs +
	" from the directory of an old node, and restart the node"

// WillRestart reports whether a record is that of an actor which waits for a node, and which must not be called dead.
// Either a node has been asked to restart it, or it has a durable state and waits for as long as that takes.
func WillRestart(a *mobulav1.ActorRecord) bool {
	return a.GetWaiting() && (a.GetOfferedTo() != nil || a.GetDurable())
}

// WaitsForNode says why such an actor cannot be reached.
func WaitsForNode(a *mobulav1.ActorRecord) error {
	if a.GetOfferedTo() != nil {
		return fmt.Errorf("it waits for its restart: %s", a.GetCause().GetMessage())
	}
	return fmt.Errorf("it keeps its state, and waits for new code or for a node that can run it: %s",
		a.GetCause().GetMessage())
}

// DeadInLookup returns the error of a lookup that has found a dead actor.
func DeadInLookup(aid id.Actor, a *mobulav1.ActorRecord) *mobulav1.ErrorValue {
	hint := "create the actor again; its name is free"
	if a.GetWaiting() {
		hint = WaitingHint
	}
	return Actor{ID: aid, Class: a.GetClass(), Name: a.GetName()}.Identify(&mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED,
		Message: fmt.Sprintf("the actor %q in namespace %q is dead: %s", a.GetName(), a.GetNamespace(),
			a.GetCause().GetMessage()),
		Hint: hint, Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
	})
}

// UnreachedInLookup returns the error of a lookup that has timed out.
func UnreachedInLookup(q *mobulav1.GetActor, why error) *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE,
		Message: fmt.Sprintf("the actor %q in namespace %q cannot be reached: %v", q.GetName(),
			q.GetNamespace(), why),
		Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
	}
}
