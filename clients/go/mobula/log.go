package mobula

import (
	"context"
	"log/slog"
	"slices"

	"go.opentelemetry.io/otel/trace"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/core"
)

// LogHandler returns a handler that adds the task and the trace to each record, and passes it to next. In a task, it
// adds task_id, function and attempt, and in an actor also actor_id. In a trace, it adds trace_id and span_id. These
// attributes are outside of any group.
//
// Only records with a context get them, so log with functions such as slog.InfoContext. Workers do not run main, so
// install the handler in a function with the directive //mobula:setup.
func LogHandler(next slog.Handler) slog.Handler { return &logHandler{next: next} }

// logHandler keeps the calls from the first WithGroup on, because it must repeat them after it has added its own
// attributes.
type logHandler struct {
	next    slog.Handler
	grouped []func(slog.Handler) slog.Handler
}

// Enabled implements slog.Handler.
func (h *logHandler) Enabled(ctx context.Context, level slog.Level) bool {
	return h.next.Enabled(ctx, level)
}

// Handle implements slog.Handler.
func (h *logHandler) Handle(ctx context.Context, r slog.Record) error {
	next, attrs := h.next, logAttrs(ctx)
	if len(attrs) > 0 {
		next = next.WithAttrs(attrs)
	}
	for _, apply := range h.grouped {
		next = apply(next)
	}
	return next.Handle(ctx, r)
}

// WithAttrs implements slog.Handler.
func (h *logHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	if len(h.grouped) == 0 {
		return &logHandler{next: h.next.WithAttrs(attrs)}
	}
	return h.with(func(next slog.Handler) slog.Handler { return next.WithAttrs(slices.Clone(attrs)) })
}

// WithGroup implements slog.Handler.
func (h *logHandler) WithGroup(name string) slog.Handler {
	return h.with(func(next slog.Handler) slog.Handler { return next.WithGroup(name) })
}

func (h *logHandler) with(apply func(slog.Handler) slog.Handler) slog.Handler {
	return &logHandler{next: h.next, grouped: append(slices.Clip(h.grouped), apply)}
}

// logAttrs describes the task and the span of a context.
func logAttrs(ctx context.Context) (attrs []slog.Attr) {
	if _, t := core.From(ctx); t != nil {
		attrs = append(attrs, slog.String("task_id", t.ID.String()), slog.String("function", t.Func.Name),
			slog.Int("attempt", int(t.Attempt)))
		if !t.Actor.IsZero() {
			attrs = append(attrs, slog.String("actor_id", t.Actor.String()))
		}
	}
	if span := trace.SpanContextFromContext(ctx); span.IsValid() {
		attrs = append(attrs, slog.String("trace_id", span.TraceID().String()),
			slog.String("span_id", span.SpanID().String()))
	}
	return attrs
}
