package errorvalue

import mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"

// Origin returns the error that an error passes on from a failed argument, or else the error itself.
func Origin(e *mobulav1.ErrorValue) *mobulav1.ErrorValue {
	for e.GetReason() == mobulav1.ErrorReason_ERROR_REASON_ARGUMENT_FAILED && e.GetCause() != nil {
		e = e.GetCause()
	}
	return e
}

// IsUnexpected reports whether an error is worth a warning if nobody reads it. It is not if a program has asked for it,
// for example with a cancellation or a kill. The Python and TypeScript clients repeat this rule.
func IsUnexpected(e *mobulav1.ErrorValue) bool {
	switch e.GetKind() {
	case mobulav1.ErrorKind_ERROR_KIND_CANCELLED, mobulav1.ErrorKind_ERROR_KIND_DEADLINE_EXCEEDED,
		mobulav1.ErrorKind_ERROR_KIND_SESSION_CLOSED, mobulav1.ErrorKind_ERROR_KIND_PLACEMENT_GROUP_REMOVED,
		mobulav1.ErrorKind_ERROR_KIND_ALREADY_EXISTS:
		return false
	case mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED, mobulav1.ErrorKind_ERROR_KIND_ACTOR_UNAVAILABLE:
		if e.GetReason() == mobulav1.ErrorReason_ERROR_REASON_ACTOR_CREATION_FAILED {
			return e.GetCause() == nil || IsUnexpected(Origin(e.GetCause()))
		}
		return e.GetReason() == mobulav1.ErrorReason_ERROR_REASON_ACTOR_PROCESS_DIED
	default:
		return true
	}
}
