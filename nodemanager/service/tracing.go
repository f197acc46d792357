package service

import (
	"cmp"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/telemetry"
)

// taskTracer emits the span for the time that a task waits on this node, in its queue or in a worker. It does nothing
// while tracing is off.
//
// A worker says only in its Done when it began a task, so the span stays open while the task has its handle. If the
// worker does not say it, the node estimates that time from the order of the worker's tasks.
type taskTracer struct {
	*shared
	loop    *eventLoop
	running *runningTasks

	waiting int // the number of open spans whose tasks have not begun
	// scratchSpan is reused, so that a span needs no allocation.
	scratchSpan telemetry.Span
}

// openSpan is the queue span of a task that a worker has.
type openSpan struct {
	span  telemetry.Pending
	begun int64 // on the node's clock; 0 while the task waits for its turn
}

// onExecute opens the queue span of a task that goes to a worker, and makes it the parent of the worker's span.
func (tt *taskTracer) onExecute(t *task, e *mobulav1.Execute) {
	if tt.tracer.Enabled() {
		s := tt.queueSpan(t, e.GetTraceparent(), e.GetTracestate())
		s.Worker, s.Queued = t.worker().id, time.Duration(e.GetQueuedNs())
		var span telemetry.Pending
		span, e.Traceparent, e.Tracestate = tt.tracer.Begin(s)
		rememberCreation(t, e.Traceparent)
		if span != (telemetry.Pending{}) {
			tt.running.slot(t.Run).span = &openSpan{span: span}
			tt.waiting++
			if hasTurn(t) {
				tt.noteBegun(t)
			}
		}
	}
	if e.Traceparent != "" {
		e.SentUnixNs = time.Now().UnixNano()
	}
}

// noteBegun records that a task has begun by now.
func (tt *taskTracer) noteBegun(t *task) {
	if s := tt.running.slot(t.Run).span; s != nil && s.begun == 0 {
		s.begun = max(1, tt.loop.now())
		tt.waiting--
	}
}

// onTurn records which tasks a worker has begun, after it has finished one.
func (tt *taskTracer) onTurn(w *worker) {
	if tt.waiting == 0 {
		return
	}
	for t := range w.begunTasks {
		tt.noteBegun(t)
	}
}

// onDone corrects the start of a task by its worker's report. The task must still have its handle.
func (tt *taskTracer) onDone(t *task, m *mobulav1.Done) {
	slot := tt.running.slot(t.Run)
	if slot.span == nil {
		return
	}
	tt.noteBegun(t)
	if waited := m.GetWaitedNs(); waited > 0 {
		slot.span.begun = slot.sent + min(waited, tt.loop.now()-slot.sent)
	} else {
		slot.span.begun = max(1, slot.sent, min(slot.span.begun, tt.loop.now()-m.GetRunNs()))
	}
}

// onReleased ends the span of a handle that is about to become invalid.
func (tt *taskTracer) onReleased(handle uint64) {
	slot := tt.running.slot(handle)
	if slot.span == nil {
		return
	}
	if slot.span.begun == 0 {
		tt.waiting--
	}
	slot.span.span.End(time.Duration(cmp.Or(slot.span.begun, tt.loop.now()) - slot.sent))
	slot.span = nil
}

// rememberCreation remembers the span of an actor's creation, to which the spans of the calls are linked.
func rememberCreation(t *task, traceparent string) {
	if t.actor() != nil && t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
		t.actor().traceparent = traceparent
	}
}

// onForward emits the queue span of a task that is forwarded to a peer, and makes it the parent of the peer's spans.
func (tt *taskTracer) onForward(l *link, t *task, m *mobulav1.Submit) {
	if !tt.tracer.Enabled() {
		return
	}
	s := tt.queueSpan(t, m.GetTraceparent(), m.GetTracestate())
	s.SentTo = l.node
	m.Traceparent, m.Tracestate = tt.tracer.Emit(s)
	rememberCreation(t, m.Traceparent)
}

// queueSpan returns the span of a task that leaves the queue now.
func (tt *taskTracer) queueSpan(t *task, traceparent, tracestate string) *telemetry.Span {
	start := tt.started.UnixNano()
	s := &tt.scratchSpan
	*s = telemetry.Span{
		Op:          telemetry.Queue,
		Traceparent: traceparent,
		Tracestate:  tracestate,
		Start:       start + t.submitted,
		ArgsReady:   start + t.Ready,
		End:         start + tt.loop.now(),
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
