package telemetry

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/mobula-dev/mobula/internal/id"
)

// textMax is the maximum length in bytes of a text in a span, such as a function's name or an error's message. stackMax
// is the limit for a stack.
const (
	textMax  = 1024    // limits.md: spanMessage
	stackMax = 8 << 10 // limits.md: spanStack
)

// Op is the operation that a span measures. It is the first word of the span's name.
type Op uint8

// The steps of one task, in order. Each retry of a task adds a Queue span and a Run span, with the attempt's number.
const (
	// Submit is the call in the client, until the node has accepted it.
	Submit Op = iota + 1
	// Queue is the wait at a node. It lasts from the arrival of the call until a worker starts the task, or until the
	// task is sent to another node, where it queues again.
	Queue
	// Run is the run of the user's function.
	Run
)

// String returns the word that begins the names of the operation's spans.
func (o Op) String() string {
	switch o {
	case Submit:
		return "submit"
	case Queue:
		return "queue"
	case Run:
		return "run"
	default:
		return "unknown"
	}
}

// kind returns OpenTelemetry's kind of the operation's spans.
func (o Op) kind() trace.SpanKind {
	switch o {
	case Submit:
		return trace.SpanKindClient
	case Run:
		return trace.SpanKindServer
	default:
		return trace.SpanKindInternal
	}
}

// Attributes describe a span. They are plain values that are converted to OpenTelemetry's attributes only if the span
// is recorded, so filling them in costs nothing when tracing is off. Zero fields are left out.
type Attributes struct {
	// Function is "import/path.Name" or "import/path.Type.Method"; the span's name has it without the directories.
	Function string
	// Task is the task.
	Task id.Task
	// Job is the job of the task.
	Job id.Job
	// Actor is the actor that the task creates or calls.
	Actor id.Actor
	// Worker is the process that runs the task.
	Worker id.Worker
	// SentTo is the node to which the task was forwarded. It is set in a Queue span that ended for that reason.
	SentTo id.Node
	// Attempt is the number of the attempt, from 1.
	Attempt uint32
	// Incarnation is the number of the actor's incarnation, from 1.
	Incarnation uint32
	// Name is the name that the caller gave to the task or the actor.
	Name string
	// CallSite is "file:line" of the call.
	CallSite string
	// Queued is how long the task waited for resources, for a worker and for its turn. Queue and Run spans have it.
	Queued time.Duration
	// Link is the traceparent of a related span. For a call of an actor's method, that span is the actor's creation.
	Link string
}

// Active is a span in progress. Its zero value is a span that is not recorded.
type Active struct {
	span trace.Span
}

// Start begins a child of the span in ctx, and returns a context that carries the new span. The caller must end the
// span once, on any goroutine.
func (t *Tracer) Start(ctx context.Context, op Op, a Attributes) (context.Context, Active) {
	if !t.Enabled() {
		return ctx, Active{}
	}
	return t.start(ctx, op, &a)
}

// start is Start when tracing is on.
func (t *Tracer) start(ctx context.Context, op Op, a *Attributes) (context.Context, Active) {
	ctx, span := t.tracer.Start(ctx, a.name(op), trace.WithSpanKind(op.kind()))
	t.describe(span, a)
	return ctx, Active{span}
}

// End ends the span, with an error if err is not nil.
func (a Active) End(err error) {
	if a.span == nil {
		return
	}
	setError(a.span, err)
	a.span.End()
}

// describe adds the attributes to a span that is recorded.
func (t *Tracer) describe(span trace.Span, a *Attributes) {
	if !span.IsRecording() {
		return
	}
	span.SetAttributes(a.keyValues(&t.own)...)
	if link, ok := parse(a.Link); ok {
		span.AddLink(trace.Link{SpanContext: link})
	}
}

// keyValues returns OpenTelemetry's form of the attributes, with those of the process; docs/reference/spans.md lists
// them.
func (a *Attributes) keyValues(own *own) []attribute.KeyValue {
	kvs := make([]attribute.KeyValue, 0, 14)
	str := func(key, value string) {
		if value != "" {
			kvs = append(kvs, attribute.String(key, text(value)))
		}
	}
	num := func(key string, value int64) {
		if value != 0 {
			kvs = append(kvs, attribute.Int64(key, value))
		}
	}
	str("mobula.node.id", own.node)
	str("mobula.function", a.Function)
	if a.Task != (id.Task{}) {
		str("mobula.task.id", a.Task.String())
	}
	if job := cmp.Or(a.Job, own.job); job != (id.Job{}) {
		str("mobula.job.id", job.String())
	}
	if a.Actor != (id.Actor{}) {
		str("mobula.actor.id", a.Actor.String())
	}
	if worker := cmp.Or(a.Worker, own.worker); worker != (id.Worker{}) {
		str("mobula.worker.id", worker.String())
	}
	if a.SentTo != (id.Node{}) {
		str("mobula.sent_to", a.SentTo.String())
	}
	num("mobula.attempt", int64(a.Attempt))
	num("mobula.incarnation", int64(a.Incarnation))
	str("mobula.name", a.Name)
	str("mobula.call_site", a.CallSite)
	num("mobula.queue_ns", int64(a.Queued))
	return kvs
}

// name returns the name of a span: the operation and the function without its directories, such as "run
// linalg.Multiply".
func (a *Attributes) name(op Op) string {
	if a.Function == "" {
		return op.String()
	}
	// The type arguments of a generic function have paths of their own.
	path, _, _ := strings.Cut(a.Function, "[")
	return op.String() + " " + text(a.Function[strings.LastIndexByte(path, '/')+1:])
}

// setError marks a span as failed, and adds an event that describes the error.
func setError(span trace.Span, err error, options ...trace.EventOption) {
	if err != nil && span.IsRecording() {
		span.SetStatus(codes.Error, text(err.Error()))
		span.AddEvent(exceptionEvent, append(options, trace.WithAttributes(exception(err)...))...)
	}
}

// exceptionEvent is OpenTelemetry's name for the event that describes an error.
const exceptionEvent = "exception"

// Exception is an error that can report the original type and the stack of a failure, in place of its own Go type.
type Exception interface {
	error
	// Exception returns the name of the original error's type, and the stack at which it occurred. The stack is empty
	// if it is unknown.
	Exception() (name, stack string)
}

// exception returns the attributes of the event that describes an error.
func exception(err error) []attribute.KeyValue {
	name, stack := fmt.Sprintf("%T", err), ""
	if e, ok := errors.AsType[Exception](err); ok {
		name, stack = e.Exception()
	}
	kvs := []attribute.KeyValue{
		attribute.String("exception.type", text(name)), attribute.String("exception.message", text(err.Error())),
	}
	if stack != "" {
		kvs = append(kvs, attribute.String("exception.stacktrace", cutText(stack, stackMax)))
	}
	return kvs
}

// text truncates a string for a span, and makes it valid UTF-8. Users' texts can have any length, and invalid UTF-8
// would make the collector refuse the whole batch.
func text(s string) string { return cutText(s, textMax) }

func cutText(s string, most int) string {
	if len(s) > most {
		s = s[:most]
	}
	if utf8.ValidString(s) {
		return s
	}
	return strings.ToValidUTF8(s, "\uFFFD")
}
