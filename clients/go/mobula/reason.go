package mobula

import (
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// ErrorReason distinguishes the causes of an ErrorKind that has several. Branch on the reason, never on the message:
//
//	if e, ok := errors.AsType[*mobula.Error](err); ok && e.Reason == mobula.ReasonActorKilled { ... }
type ErrorReason uint8

// The reasons of errors. They have the numbers of ErrorReason in proto/mobula/v1/value.proto.
const (
	// NoReason means that the kind needs no further detail, or that the node is too old to send reasons.
	NoReason ErrorReason = iota
	// ReasonArgumentFailed means that the task did not run because an argument failed. The error has the kind of the
	// argument's error, and wraps it.
	ReasonArgumentFailed
	// ReasonRetriesExhausted means that a lost object is not reconstructed because its task has no retries left.
	ReasonRetriesExhausted
	// ReasonLineageEvicted means that a lost object is not reconstructed because its job had no room to keep the
	// lineage.
	ReasonLineageEvicted
	// ReasonActorCreationFailed means that the actor's constructor or one of its arguments failed, or that the actor
	// could not be scheduled or started.
	ReasonActorCreationFailed
	// ReasonActorProcessDied means that the actor's process or node died.
	ReasonActorProcessDied
	// ReasonActorKilled means that a program killed the actor.
	ReasonActorKilled
	// ReasonActorExited means that the actor asked to exit.
	ReasonActorExited
	// ReasonActorOutOfScope means that the last handle of the actor was released.
	ReasonActorOutOfScope
	// ReasonActorStopped means that the cluster stopped the actor, for example at an operator's request.
	ReasonActorStopped
	// ReasonActorOwnerDied means that the actor was stopped because its owner node was declared dead.
	ReasonActorOwnerDied
	// ReasonObjectNotReconstructed means that the object was lost with its node and cannot be reconstructed, and that
	// no more specific reason applies.
	ReasonObjectNotReconstructed
	// ReasonObjectOwnerDied means that the object was lost with its owner node.
	ReasonObjectOwnerDied
	// ReasonObjectUnreachable means that the object could not be fetched from a node that may be alive.
	ReasonObjectUnreachable
	// ReasonObjectFreed means that the node does not know the object, because its last ref was released or its job has
	// ended.
	ReasonObjectFreed
)

var reasonNames = [...]string{
	"NoReason", "ArgumentFailed", "RetriesExhausted", "LineageEvicted", "ActorCreationFailed", "ActorProcessDied",
	"ActorKilled", "ActorExited",
	"ActorOutOfScope", "ActorStopped", "ActorOwnerDied", "ObjectNotReconstructed", "ObjectOwnerDied",
	"ObjectUnreachable", "ObjectFreed",
}

// String returns the reason's name.
func (r ErrorReason) String() string {
	if int(r) < len(reasonNames) {
		return reasonNames[r]
	}
	return fmt.Sprintf("ErrorReason(%d)", uint8(r))
}

// reasonOf converts a reason from the wire. A reason that only newer nodes know becomes NoReason.
func reasonOf(wire mobulav1.ErrorReason) ErrorReason {
	if wire < 0 || int(wire) >= len(reasonNames) {
		return NoReason
	}
	return ErrorReason(wire)
}
