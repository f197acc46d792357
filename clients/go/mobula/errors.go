package mobula

import (
	"encoding/hex"
	"errors"
	"fmt"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/core"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/session"
)

// ErrorKind says what happened. Programs branch on it.
type ErrorKind uint8

// The kinds of error.
const (
	// Internal is a bug in the runtime itself: please report it.
	Internal ErrorKind = iota
	// TaskFailed: the function returned an error or panicked. errors.Is and errors.As find the function's error.
	TaskFailed
	// WorkerCrashed: the process that ran the task exited before the task finished.
	WorkerCrashed
	// ActorDied: the actor is permanently dead.
	ActorDied
	// ActorUnavailable: the actor is being restarted.
	ActorUnavailable
	// Cancelled: the task or the wait was cancelled. errors.Is finds context.Canceled.
	Cancelled
	// DeadlineExceeded: the caller's deadline passed. errors.Is finds context.DeadlineExceeded.
	DeadlineExceeded
	// Unschedulable: no node can ever meet the demand.
	Unschedulable
	// QueueFull: a limit on queued work was still reached when the caller's context was done.
	QueueFull
	// StoreFull: the object store cannot hold the object.
	StoreFull
	// ObjectLost: the value is gone and cannot be reconstructed.
	ObjectLost
	// NodeLost: the connection to the node was lost.
	NodeLost
	// InvalidArgument: the request is malformed, or asks for something that is refused.
	InvalidArgument
	// NotFound: the named thing does not exist.
	NotFound
	// AlreadyExists: the name is taken.
	AlreadyExists
	// StaleStubs: the program's stubs do not match the functions that are served.
	StaleStubs
	// BadValue: a value cannot be sent, or cannot be read as the wanted type.
	BadValue
	// OutOfDisk: the disk is full.
	OutOfDisk
	// WorkerStart: a worker process could not be started.
	WorkerStart
	// PendingCallsLimit: the actor's pending calls have reached MaxPendingCalls.
	PendingCallsLimit
	// PermissionDenied: the caller is not authorized for this operation.
	PermissionDenied
	// Unavailable: the service cannot answer now; try again.
	Unavailable
	// SessionClosed: the session was closed before the work was done.
	SessionClosed
	// OutOfMemory: the node killed the task's process because memory was short.
	OutOfMemory
	// RuntimeEnvFailed: the runtime environment is invalid or could not be set up.
	RuntimeEnvFailed
	// PlacementGroupRemoved: the placement group of the task or actor was removed.
	PlacementGroupRemoved
	// TimeLimitExceeded: the task ran for longer than its TimeLimit, and its process was killed.
	TimeLimitExceeded
)

// kinds maps the wire's kinds to this package's.
var kinds = map[mobulav1.ErrorKind]ErrorKind{
	mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED:         TaskFailed,
	mobulav1.ErrorKind_ERROR_KIND_WORKER_CRASHED:      WorkerCrashed,
	mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED:          ActorDied,
	mobulav1.ErrorKind_ERROR_KIND_ACTOR_UNAVAILABLE:   ActorUnavailable,
	mobulav1.ErrorKind_ERROR_KIND_CANCELLED:           Cancelled,
	mobulav1.ErrorKind_ERROR_KIND_DEADLINE_EXCEEDED:   DeadlineExceeded,
	mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE:       Unschedulable,
	mobulav1.ErrorKind_ERROR_KIND_QUEUE_FULL:          QueueFull,
	mobulav1.ErrorKind_ERROR_KIND_STORE_FULL:          StoreFull,
	mobulav1.ErrorKind_ERROR_KIND_OBJECT_LOST:         ObjectLost,
	mobulav1.ErrorKind_ERROR_KIND_NODE_LOST:           NodeLost,
	mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT:    InvalidArgument,
	mobulav1.ErrorKind_ERROR_KIND_NOT_FOUND:           NotFound,
	mobulav1.ErrorKind_ERROR_KIND_ALREADY_EXISTS:      AlreadyExists,
	mobulav1.ErrorKind_ERROR_KIND_STALE_STUBS:         StaleStubs,
	mobulav1.ErrorKind_ERROR_KIND_BAD_VALUE:           BadValue,
	mobulav1.ErrorKind_ERROR_KIND_OUT_OF_DISK:         OutOfDisk,
	mobulav1.ErrorKind_ERROR_KIND_INTERNAL:            Internal,
	mobulav1.ErrorKind_ERROR_KIND_WORKER_START:        WorkerStart,
	mobulav1.ErrorKind_ERROR_KIND_PENDING_CALLS_LIMIT: PendingCallsLimit,
	mobulav1.ErrorKind_ERROR_KIND_PERMISSION_DENIED:   PermissionDenied,
	mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE:         Unavailable,
	mobulav1.ErrorKind_ERROR_KIND_SESSION_CLOSED:      SessionClosed,

	mobulav1.ErrorKind_ERROR_KIND_OUT_OF_MEMORY:           OutOfMemory,
	mobulav1.ErrorKind_ERROR_KIND_RUNTIME_ENV:             RuntimeEnvFailed,
	mobulav1.ErrorKind_ERROR_KIND_PLACEMENT_GROUP_REMOVED: PlacementGroupRemoved,
	mobulav1.ErrorKind_ERROR_KIND_TIME_LIMIT_EXCEEDED:     TimeLimitExceeded,
}

// kindNames are the kinds' names, for String.
var kindNames = [...]string{
	"Internal", "TaskFailed", "WorkerCrashed", "ActorDied", "ActorUnavailable", "Cancelled",
	"DeadlineExceeded", "Unschedulable",
	"QueueFull", "StoreFull", "ObjectLost", "NodeLost", "InvalidArgument", "NotFound", "AlreadyExists",
	"StaleStubs", "BadValue",
	"OutOfDisk", "WorkerStart", "PendingCallsLimit", "PermissionDenied", "Unavailable", "SessionClosed",
	"OutOfMemory", "RuntimeEnvFailed", "PlacementGroupRemoved", "TimeLimitExceeded",
}

// String returns the kind's name.
func (k ErrorKind) String() string {
	if int(k) < len(kindNames) {
		return kindNames[k]
	}
	return fmt.Sprintf("ErrorKind(%d)", uint8(k))
}

// Execution says whether the work may have happened.
type Execution uint8

// The values of Execution.
const (
	// NotApplicable: the error is not about a piece of work.
	NotApplicable Execution = iota
	// NotExecuted: the work did not start.
	NotExecuted
	// MayHaveExecuted: the work may have started, and may have had effects.
	MayHaveExecuted
	// Failed: the work ran and failed.
	Failed
)

// String returns a readable phrase, such as "not executed".
func (e Execution) String() string {
	switch e {
	case NotExecuted:
		return "not executed"
	case MayHaveExecuted:
		return "may have executed"
	case Failed:
		return "executed and failed"
	default:
		return "not applicable"
	}
}

// Error is the type of every error from this package and from a Ref.
//
// errors.Is and errors.As work as they do within one process. They examine the error that the function returned, and
// the error of the task, argument or actor that caused it. They find package-level errors such as io.EOF, and errors of
// any type whose fields can be sent, also through an interface that they implement. For errors that cross to other
// programs, use RegisterError and RegisterSentinel.
type Error struct {
	// Kind is what happened.
	Kind ErrorKind
	// Reason distinguishes the causes of a kind that has several.
	Reason ErrorReason
	// Message is a readable description. Its wording may change, so do not parse it.
	Message string
	// Execution says whether the work may have happened.
	Execution Execution
	// Function is the function or method concerned, "import/path.Name"; empty when there is none.
	Function string
	// TaskID is the task in hexadecimal; empty when there is none.
	TaskID string
	// ActorID is the dead or unavailable actor in hexadecimal; empty for other errors.
	ActorID string
	// ObjectID is the lost object in hexadecimal; empty for other errors.
	ObjectID string
	// Attempt is the attempt that failed, from 1; 0 when it does not apply.
	Attempt int
	// PID is the process that failed; 0 when it does not apply.
	PID int
	// CallSite is the source location at which the task was submitted, "file:line"; empty when unknown.
	CallSite string
	// Stack is the remote stack of a panic; empty for returned errors.
	Stack string
	// Hint says what to do; empty when there is nothing to add.
	Hint string
	// MemoryLimit is the option MemoryLimit that the task or the actor has exceeded, and PeakMemory is the most memory
	// that it was seen to have. Both are in bytes, and 0 for other errors.
	MemoryLimit, PeakMemory int64

	cause error
	value *mobulav1.ErrorValue // as received; nil for an error of this process
}

// Error returns the message, with the function, whether the work may have happened, and the hint.
func (e *Error) Error() string {
	var b strings.Builder
	if e.Function != "" && !strings.Contains(e.Message, e.Function) {
		b.WriteString(e.Function)
		b.WriteString(": ")
	}
	b.WriteString(e.Message)
	var ending string
	if e.Execution != NotApplicable {
		ending = fmt.Sprintf(" (%s)", e.Execution)
	}
	if e.Hint != "" {
		ending += "; " + e.Hint
	}
	// A task that returns the error of another task has that error's ending in its message.
	if !strings.HasSuffix(e.Message, ending) {
		b.WriteString(ending)
	}
	return b.String()
}

// Format prints the error; %+v adds where it was submitted, where it failed and the remote stack.
func (e *Error) Format(s fmt.State, verb rune) {
	_, _ = fmt.Fprint(s, e.Error()) // fmt.State does not fail
	if verb != 'v' || !s.Flag('+') {
		return
	}
	if e.CallSite != "" {
		_, _ = fmt.Fprintf(s, "\n  submitted at %s", e.CallSite)
	}
	if e.PID != 0 {
		_, _ = fmt.Fprintf(s, "\n  failed in process %d, attempt %d", e.PID, e.Attempt)
	}
	if e.Stack != "" {
		_, _ = fmt.Fprintf(s, "\n  remote stack:\n%s", e.Stack)
	}
	if cause, ok := errors.AsType[*Error](e.cause); ok {
		_, _ = fmt.Fprintf(s, "\ncaused by: %+v", cause)
	}
}

// Unwrap returns the user's error or the error that caused this one.
func (e *Error) Unwrap() error { return e.cause }

// public converts an error of the internal packages to an *Error.
func public(err error) error {
	if err == nil {
		return nil
	}
	if _, done := err.(*Error); done { //nolint:errorlint // a received error may wrap another *Error
		return err
	}
	if remote, ok := errors.AsType[*core.Error](err); ok {
		e := fromValue(remote)
		if err != error(remote) { //nolint:errorlint // whether it is wrapped
			e.Message = err.Error()
		}
		return e
	}
	if _, done := errors.AsType[*Error](err); done {
		return err
	}
	e := &Error{Kind: InvalidArgument, Message: err.Error(), Execution: NotExecuted, cause: err}
	var lost *session.LostError
	var refused *session.RefusedError
	switch {
	case errors.As(err, &lost):
		e = fromValue(core.FromValue(lost.Value))
		e.Execution = NotExecuted
	case errors.As(err, &refused):
		e = fromValue(core.FromValue(refused.Value))
	case errors.Is(err, session.ErrQueueFull):
		e.Kind, e.Hint = QueueFull, "get or release results before you submit more work, or give the call more time"
	default:
		e.Kind = localKind(err)
	}
	return e
}

// fromValue converts an error value to an *Error.
func fromValue(r *core.Error) *Error {
	v := r.Value
	e := &Error{
		Kind:      kinds[v.GetKind()],
		Message:   v.GetMessage(),
		Function:  v.GetFunction(),
		Attempt:   int(v.GetAttempt()),
		PID:       int(v.GetPid()),
		CallSite:  v.GetCallSite(),
		Stack:     v.GetStack(),
		Hint:      v.GetHint(),
		Execution: Execution(v.GetExecution()),
		value:     v,
		Reason:    reasonOf(v.GetReason()),
		TaskID:    hex.EncodeToString(v.GetTaskId()),
		ActorID:   hex.EncodeToString(v.GetActorId()),
		ObjectID:  hex.EncodeToString(v.GetObjectId()),
	}
	e.MemoryLimit, e.PeakMemory = int64(v.GetMemoryLimitBytes()), int64(v.GetPeakMemoryBytes())
	e.cause = publicCause(r)
	return e
}

// publicCause converts the cause of an error, so that errors.Is also finds context.Canceled and
// context.DeadlineExceeded.
func publicCause(r *core.Error) error {
	cause := r.Cause
	if inner := r.Value.GetCause(); inner != nil {
		cause = fromValue(core.FromValue(inner))
		if chain := core.Chain(r.Value); len(chain) > 0 {
			cause = errors.Join(append([]error{cause}, chain...)...)
		}
	}
	if sentinel := r.Sentinel(); sentinel != nil && !errors.Is(cause, sentinel) {
		if cause == nil {
			return sentinel
		}
		return errors.Join(sentinel, cause)
	}
	return cause
}

// MobulaErrorValue returns the error in its wire form. If a task returns another task's error, that form preserves its
// kind, call site and stack.
//
// Deprecated: Only the runtime calls this method.
func (e *Error) MobulaErrorValue() *mobulav1.ErrorValue {
	if e.value != nil {
		return e.value
	}
	v := &mobulav1.ErrorValue{
		Message:   core.Clip(e.Message),
		Execution: mobulav1.Execution(e.Execution),
		Function:  e.Function,
		Attempt:   uint32(max(0, e.Attempt)),
		Pid:       int32(e.PID),
		CallSite:  e.CallSite,
		Stack:     core.Clip(e.Stack),
		Hint:      core.Clip(e.Hint),
		Reason:    mobulav1.ErrorReason(e.Reason),
	}
	for wire, kind := range kinds {
		if kind == e.Kind {
			v.Kind = wire
		}
	}
	core.AddCauses(v, e.cause)
	return v
}

// localKind is the kind of an error that originated in this process.
func localKind(err error) ErrorKind {
	switch {
	case core.IsDeadline(err):
		return DeadlineExceeded
	case core.IsCancelled(err):
		return Cancelled
	case core.IsBadValue(err):
		return BadValue
	default:
		return InvalidArgument
	}
}

// RegisterError registers a name for errors of type T. RetryErrors uses the name, and so do other programs, such as an
// actor that an older build of this program created. Within one program, errors.As works without registration. Register
// the type in a package variable:
//
//	var _ = mobula.RegisterError[*NotEnough]("bank.NotEnough")
//
// It panics if the name is already registered.
func RegisterError[T error](name string) struct{} {
	if err := core.RegisterErrorType[T](name); err != nil {
		panic("mobula: " + err.Error())
	}
	return struct{}{}
}

// RegisterSentinel registers a name for an error value. RetryErrors and other programs use the name. Within one
// program, errors.Is finds package-level errors without registration.
//
//	var ErrEmpty = errors.New("empty")
//	var _ = mobula.RegisterSentinel("bank.ErrEmpty", ErrEmpty)
//
// It panics if the name is already registered.
func RegisterSentinel(name string, err error) struct{} {
	if err := core.RegisterSentinel(name, err); err != nil {
		panic("mobula: " + err.Error())
	}
	return struct{}{}
}
