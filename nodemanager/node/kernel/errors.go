package kernel

import (
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/pure/errorreason"
)

// RefusalError is an error that is sent to the client whose session is refused.
type RefusalError struct{ Value *mobulav1.ErrorValue }

// Error implements error.
func (r *RefusalError) Error() string { return r.Value.GetMessage() }

// Refuse returns a RefusalError.
func Refuse(kind mobulav1.ErrorKind, hint, format string, args ...any) error {
	return &RefusalError{Value: &mobulav1.ErrorValue{Kind: kind, Message: fmt.Sprintf(format, args...), Hint: hint}}
}

// BadRequest returns the error for a request that is not valid.
func BadRequest(reason string) *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{Kind: mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT, Message: reason}
}

// UnknownObject returns the error for an object that the node does not know.
func UnknownObject(oid id.Object) *mobulav1.ErrorValue {
	e := errorreason.ObjectLost(oid, "is not known to this node: every hold on it was dropped, or its job has ended")
	e.Reason = mobulav1.ErrorReason_ERROR_REASON_OBJECT_FREED
	e.Hint = "keep a ref to the object, or to a value that contains it, for as long as it is needed"
	return e
}

// NoNodeError means that a node is unknown, dead or draining.
type NoNodeError struct {
	Node    id.Node
	Drained bool // the node exists, but takes no more work
}

// Error implements error.
func (e *NoNodeError) Error() string {
	if e.Drained {
		return fmt.Sprintf("node %v is drained", e.Node)
	}
	return fmt.Sprintf("there is no node %v", e.Node)
}

// Refusal returns the error for a task that can run only on that node. It says nothing about later tasks, because a
// node that starts again in its directory keeps its id.
func (e *NoNodeError) Refusal(t *Template) *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE,
		Function:  t.Name,
		Message:   fmt.Sprintf("%s cannot run: %v", t.Name, e),
		Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
	}
}

// Declines reports whether an error means that a peer could not start a task, for a reason that may not apply on other
// nodes.
func Declines(e *mobulav1.ErrorValue) bool {
	if e.GetExecution() != mobulav1.Execution_EXECUTION_NOT_EXECUTED {
		return false
	}
	switch e.GetKind() {
	case mobulav1.ErrorKind_ERROR_KIND_WORKER_START, mobulav1.ErrorKind_ERROR_KIND_RUNTIME_ENV,
		mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE,
		mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE, mobulav1.ErrorKind_ERROR_KIND_SESSION_CLOSED,
		mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT:
		return true
	default:
		return false
	}
}
