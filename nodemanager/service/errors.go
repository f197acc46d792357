package service

import (
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/errorreason"
)

// invalid returns the error of a task whose spec cannot be run.
func (t *task) invalid(reason string) *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT,
		Message:   reason,
		Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
	}
}

// unknownArg returns the error of a task with an argument that the node does not know.
func (t *task) unknownArg(oid id.Object) *mobulav1.ErrorValue {
	e := unknownObject(oid)
	e.Message = fmt.Sprintf("%s was given a ref that cannot be resolved: %s", t.tmpl.name, e.GetMessage())
	e.Execution = mobulav1.Execution_EXECUTION_NOT_EXECUTED
	return e
}

// argFailedError returns the error of a task whose argument has failed. The argument's error is its cause.
func (t *task) argFailedError() *mobulav1.ErrorValue {
	o := t.failedArg()
	if o == nil { // The argument was lost, and a peer has named it again since.
		return errorreason.ArgumentFailed(t.tmpl.name, &mobulav1.ErrorValue{
			Kind:      mobulav1.ErrorKind_ERROR_KIND_OBJECT_LOST,
			Message:   "the object was lost with a node",
			Hint:      "submit the task again",
			Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
		})
	}
	cause := errorvalue.Decode(o.Value().Encoded)
	if m, ok := o.Producer.(*task); ok && m.ArgFailed {
		cause = cause.GetCause() // In a chain of tasks, each one reports the first failure and not the whole chain.
	}
	return errorreason.ArgumentFailed(t.tmpl.name, cause)
}

// fitsNoBundle returns the error of a task that needs more than any bundle of its placement group has.
func (t *template) fitsNoBundle(shortage string) *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE,
		Message:   fmt.Sprintf("%s can never run in its placement group: %s", t.name, shortage),
		Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
		Hint:      "ask for less, or create the placement group with a larger bundle",
	}
}
