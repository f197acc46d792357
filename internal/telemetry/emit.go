package telemetry

import (
	"context"
	"encoding/binary"
	"math/rand/v2"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/sdk/instrumentation"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"
)

// Span describes a finished span for Emit.
type Span struct {
	Attributes
	// Op is the operation that the span measures.
	Op Op
	// Traceparent and Tracestate are the W3C form of the parent. If there is no valid parent, the span starts a new
	// trace, subject to the sampler.
	Traceparent, Tracestate string
	// Start and End are in nanoseconds of Unix time; an End before Start counts as Start.
	Start, End int64
	// ArgsReady is when all of the task's arguments were available, in nanoseconds of Unix time; 0 means unknown.
	ArgsReady int64
	// Err is the error of the operation, or nil if it succeeded.
	Err error
}

// Emit records a finished span and returns its W3C form, which is the parent for the next hop. If the span is not
// recorded, because tracing is off or the parent is not sampled, Emit returns the parent's W3C form instead, so that
// the trace has no gap. The caller may reuse s at once.
func (t *Tracer) Emit(s *Span) (traceparent, tracestate string) {
	if !t.Enabled() {
		return s.Traceparent, s.Tracestate
	}
	p, traceparent, tracestate := t.Begin(s)
	p.End(0)
	return traceparent, tracestate
}

// Pending is a span that has its id, and whose end time may still change. The zero value is a span that is not
// recorded.
type Pending struct {
	tracer  *Tracer
	emitted *emitted
	sdk     trace.Span // nil unless a sampler had to decide
}

// Begin is like Emit, but the span is recorded only when End is called on the result. Tracing must be on.
//
// If the sampling decision is known in advance, as it is in the node's hot loop, Begin creates no SDK span. It only
// generates an id, and leaves the rest to the queue's goroutine.
func (t *Tracer) Begin(s *Span) (p Pending, traceparent, tracestate string) {
	parent, ok := parse(s.Traceparent)
	switch {
	case !ok:
		return t.beginSDK(context.Background(), s)
	case !t.parentBased:
		return t.beginSDK(trace.ContextWithRemoteSpanContext(context.Background(), withState(parent, s.Tracestate)), s)
	case !parent.IsSampled():
		// Keep only the first 55 bytes. Anything after them was added by a later version of the format.
		return Pending{}, s.Traceparent[:traceparentSize], cut(s.Tracestate)
	}
	parent = withState(parent, s.Tracestate)
	span := parent.WithSpanID(newSpanID()).WithRemote(false)
	e := &emitted{Span: *s, parent: parent, span: span, own: t.own, resource: t.resource}
	if s.Err != nil {
		e.exception = exception(s.Err)
		e.Err, e.status = nil, sdktrace.Status{Code: codes.Error, Description: text(s.Err.Error())}
	}
	return Pending{tracer: t, emitted: e}, format(span), stateOf(span)
}

// beginSDK starts the span through the tracer provider, which is Mobula's or the program's own. The provider's sampler
// decides whether the span is recorded.
func (t *Tracer) beginSDK(ctx context.Context, s *Span) (p Pending, traceparent, tracestate string) {
	_, span := t.tracer.Start(ctx, s.name(s.Op), trace.WithSpanKind(s.Op.kind()),
		trace.WithTimestamp(time.Unix(0, s.Start)))
	if span.IsRecording() {
		p = Pending{tracer: t, emitted: &emitted{Span: *s}, sdk: span}
	}
	sc := span.SpanContext()
	if !sc.IsValid() {
		// The program's own provider makes no spans.
		return p, s.Traceparent, cut(s.Tracestate)
	}
	return p, format(sc), stateOf(sc)
}

// End records the span, after adding waited to the span's End and Queued. It must be called at most once.
func (p Pending) End(waited time.Duration) {
	e := p.emitted
	if e == nil {
		return
	}
	e.End, e.Queued = e.End+int64(waited), e.Queued+waited
	if p.sdk == nil {
		p.tracer.queue.put(entry{emitted: e})
		return
	}
	p.tracer.describe(p.sdk, &e.Attributes)
	if e.ArgsReady != 0 {
		p.sdk.AddEvent(argsReady, trace.WithTimestamp(time.Unix(0, e.ArgsReady)))
	}
	setError(p.sdk, e.Err, trace.WithTimestamp(e.end()))
	p.sdk.End(trace.WithTimestamp(e.end()))
}

// argsReady is the name of the event that marks when all of a task's arguments were available.
const argsReady = "args_ready"

// end returns when the span ended.
func (s *Span) end() time.Time { return time.Unix(0, max(s.Start, s.End)) }

// newSpanID returns a random span id, which is never zero.
func newSpanID() (sid trace.SpanID) {
	for !sid.IsValid() {
		binary.NativeEndian.PutUint64(sid[:], rand.Uint64()) //nolint:gosec // an id has to be unlike others, not secret
	}
	return sid
}

// emitted is a span from Emit that is queued for another goroutine. Its Err has been converted to status and exception,
// because the caller may still change the error.
type emitted struct {
	Span
	status       sdktrace.Status
	exception    []attribute.KeyValue // the attributes of the exception event; nil without an error
	parent, span trace.SpanContext
	own          own
	resource     *resource.Resource
}

// snapshot returns the SDK's form of the span. A tracetest.SpanStub is the only public way to build that form from its
// parts.
func (e *emitted) snapshot() sdktrace.ReadOnlySpan {
	stub := tracetest.SpanStub{
		Name:                 e.name(e.Op),
		SpanContext:          e.span,
		Parent:               e.parent,
		SpanKind:             e.Op.kind(),
		StartTime:            time.Unix(0, e.Start),
		EndTime:              e.end(),
		Attributes:           e.keyValues(&e.own),
		Status:               e.status,
		Resource:             e.resource,
		InstrumentationScope: instrumentation.Scope{Name: scope},
	}
	if e.ArgsReady != 0 {
		stub.Events = []sdktrace.Event{{Name: argsReady, Time: time.Unix(0, e.ArgsReady)}}
	}
	if e.exception != nil {
		stub.Events = append(stub.Events, sdktrace.Event{Name: exceptionEvent, Time: e.end(), Attributes: e.exception})
	}
	if link, ok := parse(e.Link); ok {
		stub.Links = []sdktrace.Link{{SpanContext: link}}
	}
	return stub.Snapshot()
}

// cut leaves out a tracestate that is too long to pass on.
func cut(tracestate string) string {
	if len(tracestate) > tracestateMax {
		return ""
	}
	return tracestate
}
