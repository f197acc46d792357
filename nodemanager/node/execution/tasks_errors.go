package execution

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/pure/errorreason"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// encodeError adds what the node knows about a task to an error, and encodes the error. The error that it is given says
// only whether the last attempt ran. If an earlier attempt ran, the encoded error says that the task may have executed.
func (ts *TaskTable) encodeError(t *kernel.Task, e *mobulav1.ErrorValue) []byte {
	d := proto.CloneOf(e)
	if x := d.GetExecution(); x == mobulav1.Execution_EXECUTION_UNSPECIFIED ||
		x == mobulav1.Execution_EXECUTION_NOT_EXECUTED {
		d.Execution = mobulav1.Execution_EXECUTION_NOT_EXECUTED
		if t.HasRunHere() && !isForwardedCreation(t) && !t.Extras().Returned && !isPeerCall(t) ||
			t.Speculation().Started > 0 { // The other attempt may have run.
			d.Execution = mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED
		}
	}
	d.Function, d.TaskId = t.Template.Name, t.IDBytes()
	if d.GetNode() == "" { // Otherwise the error came from that node.
		d.Node = ts.ID.String()
	}
	if d.Attempt == 0 && d.GetExecution() != mobulav1.Execution_EXECUTION_NOT_EXECUTED {
		d.Attempt = t.Attempt()
	}
	if d.GetCallSite() == "" {
		d.CallSite = t.From.CallSite(t.First.CallSite)
	}
	if d.SizeVT() > errorMax { // Drop the fields that explain least.
		d.Chain, d.Cause, d.Stack = nil, nil, ""
	}
	return errorvalue.Encode(d)
}

// errorMax is the largest size of an encoded error. The error must fit into a frame together with the frame's other
// fields.
const errorMax = 512 << 10

// isForwardedCreation reports whether a task is the constructor that an actor's owner has sent to this node. Its errors
// say only whether it ran here, even if it starts a later incarnation, because the owner must be able to tell that this
// node has declined it.
func isForwardedCreation(t *kernel.Task) bool {
	return t.ForwardedHere() && t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR &&
		(t.Target() == nil || t.Target().Creation == t)
}

// isPeerCall reports whether a task is a call from another node. Its errors say only whether this attempt ran, because
// the caller's node knows the earlier attempts.
func isPeerCall(t *kernel.Task) bool {
	return t.ForwardedHere() && t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD
}

// failedValueWithParts is objects.FailedValue for a task's error e, whose exceptions may be too large for a frame. The
// worker has then put them as objects, and the value holds those objects like any other refs. An object that is gone is
// left out, because the error also has a shortened copy.
func failedValueWithParts(
	dir *ownership.Directory, t *kernel.Task, e *mobulav1.ErrorValue, encoded []byte,
) *ownership.Value {
	for len(e.GetChain()) == 0 && e.GetCause() != nil { // An argument or a constructor has raised the exception.
		e = e.GetCause()
	}
	var parts []*ownership.Object
	var refs []byte
	for _, link := range e.GetChain() {
		if ref := link.GetPayload().GetRefs(); len(ref) == id.ObjectSize {
			if o := dir.Lookup(id.Object(ref)); o != nil && mayHoldPart(t, o) {
				parts, refs = append(parts, o), append(refs, ref...)
			}
		}
	}
	if len(parts) > 0 {
		encoded = errorvalue.WithRefs(encoded, refs)
	}
	v := objects.FailedValue(encoded)
	v.Refs = parts
	return v
}

// mayHoldPart reports whether an object is visible to the job that has submitted a task, or to the job of the task's
// actor.
func mayHoldPart(t *kernel.Task, o *ownership.Object) bool {
	j := kernel.JobOf(o)
	return o.SharedAcrossJobs || j == t.Template.Job ||
		t.Target() != nil && t.Target().Template != nil && j == t.Target().Template.Job
}

// invalidSpec returns the error of a task whose spec cannot be run.
func invalidSpec(reason string) *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT,
		Message:   reason,
		Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
	}
}

// unknownArgument returns the error of a task with an argument that the node does not know.
func unknownArgument(t *kernel.Task, oid id.Object) *mobulav1.ErrorValue {
	e := kernel.UnknownObject(oid)
	e.Message = fmt.Sprintf("%s was given a ref that cannot be resolved: %s", t.Template.Name, e.GetMessage())
	e.Execution = mobulav1.Execution_EXECUTION_NOT_EXECUTED
	return e
}

// argFailedError returns the error of a task whose argument has failed. The argument's error is its cause.
func argFailedError(t *kernel.Task) *mobulav1.ErrorValue {
	o := t.FailedArg()
	if o == nil { // The argument was lost, and a peer has named it again since.
		return errorreason.ArgumentFailed(t.Template.Name, &mobulav1.ErrorValue{
			Kind:      mobulav1.ErrorKind_ERROR_KIND_OBJECT_LOST,
			Message:   "the object was lost with a node",
			Hint:      "submit the task again",
			Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
		})
	}
	cause := errorvalue.Decode(o.Value().Encoded)
	if m, ok := o.Producer.(*kernel.Task); ok && m.ArgFailed {
		cause = cause.GetCause() // In a chain of tasks, each one reports the first failure and not the whole chain.
	}
	return errorreason.ArgumentFailed(t.Template.Name, cause)
}
