package service

import (
	"cmp"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/telemetry"
)

// taskTracer emits the span for the time that a task spends in this node's queue. It does nothing while tracing is off.
type taskTracer struct {
	*shared
	loop *eventLoop

	// scratchSpan is reused, so that a span needs no allocation.
	scratchSpan telemetry.Span
}

// onExecute emits the queue span of a task that goes to a worker, and makes it the parent of the worker's span.
func (tt *taskTracer) onExecute(t *task, e *mobulav1.Execute) {
	if !tt.tracer.Enabled() {
		return
	}
	s := tt.queueSpan(t, e.GetTraceparent(), e.GetTracestate())
	s.Worker, s.Queued = t.worker().id, time.Duration(e.GetQueuedNs())
	e.Traceparent, e.Tracestate = tt.emit(t, s)
}

// emit emits a span of a task. It remembers the span of an actor's creation, to which the spans of the calls are linked.
func (tt *taskTracer) emit(t *task, s *telemetry.Span) (traceparent, tracestate string) {
	traceparent, tracestate = tt.tracer.Emit(s)
	if t.actor() != nil && t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
		t.actor().traceparent = traceparent
	}
	return traceparent, tracestate
}

// onForward emits the queue span of a task that is forwarded to a peer, and makes it the parent of the peer's spans.
func (tt *taskTracer) onForward(l *link, t *task, m *mobulav1.Submit) {
	if !tt.tracer.Enabled() {
		return
	}
	s := tt.queueSpan(t, m.GetTraceparent(), m.GetTracestate())
	s.SentTo = l.node
	m.Traceparent, m.Tracestate = tt.emit(t, s)
}

// queueSpan returns the span of a task that leaves the queue now.
func (tt *taskTracer) queueSpan(t *task, traceparent, tracestate string) *telemetry.Span {
	start := tt.started.UnixNano()
	s := &tt.scratchSpan
	*s = telemetry.Span{
		Op: telemetry.Queue, Traceparent: traceparent, Tracestate: tracestate, Start: start + t.submitted, ArgsReady: start + t.Ready, End: start + tt.loop.now(),
		Attributes: telemetry.Attributes{
			Function: t.tmpl.name, Name: t.displayName(), Task: t.id(), Job: t.tmpl.job.id, Attempt: t.Attempt(),
			CallSite: t.from.callSite(t.first.CallSite),
		},
	}
	if t.Ready == 0 { // The task is forwarded before its arguments are ready.
		s.ArgsReady = 0
	}
	if t.Attempt() > 1 {
		s.Start = start + t.Ready
	}
	if a := t.actor(); a != nil {
		s.Actor, s.Incarnation, s.Link = a.id, a.Incarnation(), a.traceparent
		s.Name = cmp.Or(s.Name, a.name)
	}
	return s
}
