package workers

import (
	"errors"
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/system/workerpool"
)

// StartExitError says that a process exited before it could be used.
type StartExitError struct{ Reason workerpool.ExitReason }

// Error describes the exit, and adds the last line that the process printed.
func (e *StartExitError) Error() string {
	if last := e.Reason.LastLine(); last != "" && !strings.Contains(e.Reason.String(), last) {
		return e.Reason.String() + ": " + last
	}
	return e.Reason.String()
}

// StartFailed remembers why a worker of a job could not be started.
func (wt *Table) StartFailed(j *kernel.Job, err error) {
	if j.Ended() {
		return // No task needs the reason, and ForgetJob would not delete it any more.
	}
	e := &mobulav1.ErrorValue{Kind: mobulav1.ErrorKind_ERROR_KIND_WORKER_START, Message: err.Error() + otherNodeJS(j)}
	if r, ok := errors.AsType[*kernel.RefusalError](err); ok {
		e = r.Value
	}
	if z, ok := errors.AsType[*workerpool.ZygoteError](err); ok {
		e.Message, e.Stack = z.Error(), stackOf(z.Reason)
	}
	if x, ok := errors.AsType[*StartExitError](err); ok {
		e.Stack = stackOf(x.Reason)
	}
	wt.startErrors[j.ID] = e
}

// StartError returns the error of a task for which no worker could be started.
func (wt *Table) StartError(t *kernel.Task) *mobulav1.ErrorValue {
	e := &mobulav1.ErrorValue{Kind: mobulav1.ErrorKind_ERROR_KIND_WORKER_START, Message: "unknown reason"}
	if why := wt.startErrors[t.Template.Job.ID]; why != nil {
		e = proto.CloneOf(why)
	}
	e.Message = fmt.Sprintf("no worker process could be started for %s: %s", t.Template.Name, e.GetMessage())
	e.Execution = mobulav1.Execution_EXECUTION_NOT_EXECUTED
	return e
}

// CrashError returns the error for the tasks and actors of a worker that has exited.
func (wt *Table) CrashError(w *kernel.Worker, exit workerpool.ExitReason) *mobulav1.ErrorValue {
	if overLimit(w, exit) {
		return limitError(w, exit)
	}
	if e := wt.oomError(w, exit); e != nil {
		return e
	}
	e := &mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_WORKER_CRASHED, Message: exit.String(), Pid: w.PID(),
		Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED, Stack: stackOf(exit),
	}
	if w.Killed != "" {
		e.Message = "the node killed the worker: " + w.Killed
	} else if w.Overflowed {
		e.Message = "the node closed the worker's session because too many frames were waiting for the worker " +
			"to read them"
	}
	return e
}

// oomError returns the error for the work of a process that the node or the operating system killed because memory was
// short. It returns nil for any other exit.
func (wt *Table) oomError(w *kernel.Worker, exit workerpool.ExitReason) *mobulav1.ErrorValue {
	bySystem := exit.Kind == workerpool.OOMSuspected
	if !w.OOMKilled && !bySystem {
		return nil
	}
	e := &mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_OUT_OF_MEMORY, Message: w.Killed, Pid: w.PID(), Stack: stackOf(exit),
		Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
		Hint:      "run fewer tasks at a time by raising their num_cpus or memory, or make each task use less memory",
	}
	if bySystem {
		e.Message = exit.String()
	}
	return e
}

// stackOf returns the last lines that an exited process printed.
func stackOf(r workerpool.ExitReason) string {
	var b strings.Builder
	for _, line := range r.LastLines {
		b.WriteString(line)
		b.WriteByte('\n')
	}
	return b.String()
}
