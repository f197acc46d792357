package telemetry

import (
	"context"
	"net/http"
	"strings"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/baggage"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"
)

// StartRequest continues the trace and the baggage in the headers of a request. If t is on, it also starts the
// request's span. route is empty if no route matches. The caller must call EndRequest.
func StartRequest(t *Tracer, r *http.Request, route string) (*http.Request, Active) {
	traceparent, bag := r.Header.Get("Traceparent"), strings.Join(r.Header["Baggage"], ",")
	if traceparent == "" && bag == "" && !t.Enabled() {
		return r, Active{}
	}
	ctx := ExtractBaggage(Extract(r.Context(), traceparent, strings.Join(r.Header["Tracestate"], ",")), bag)
	var span trace.Span
	if t.Enabled() {
		ctx, span = t.tracer.Start(ctx, text(strings.TrimSpace(r.Method+" "+route)),
			trace.WithSpanKind(trace.SpanKindServer),
			trace.WithAttributes(attribute.String("http.request.method", text(r.Method)),
				attribute.String("http.route", text(route))))
	}
	return r.WithContext(ctx), Active{span}
}

// EndRequest ends the span of a request with the status of its response.
func EndRequest(a Active, status int) {
	if a.span == nil {
		return
	}
	a.span.SetAttributes(attribute.Int("http.response.status_code", status))
	if status >= http.StatusInternalServerError {
		a.span.SetStatus(codes.Error, http.StatusText(status))
	}
	a.span.End()
}

// StartWait starts the span of a request that waits for a replica, if the span of ctx is recorded.
func StartWait(ctx context.Context) Active {
	_, span := startChild(ctx, "wait for a replica")
	return span
}

// StartBatch starts the span of a call that serves several callers. It is a child of the span of ctx, and links to the
// spans of the others. The returned context has only the baggage that all callers share.
func StartBatch(ctx context.Context, others []context.Context) (context.Context, Active) {
	shared := baggage.FromContext(ctx)
	var links []trace.Link
	for _, other := range others {
		if link := trace.LinkFromContext(other); link.SpanContext.IsValid() {
			links = append(links, link)
		}
		for _, m := range shared.Members() {
			if baggage.FromContext(other).Member(m.Key()).String() != m.String() {
				shared = shared.DeleteMember(m.Key())
			}
		}
	}
	return startChild(baggage.ContextWithBaggage(ctx, shared), "batch", trace.WithLinks(links...))
}

func startChild(ctx context.Context, name string, options ...trace.SpanStartOption) (context.Context, Active) {
	parent := trace.SpanFromContext(ctx)
	if !parent.IsRecording() {
		return ctx, Active{}
	}
	ctx, span := parent.TracerProvider().Tracer(scope).Start(ctx, name, options...)
	return ctx, Active{span}
}
