package observation

import (
	"cmp"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/telemetry"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// TaskTracer emits the span for the time that a task waits on this node, in its queue or in a worker. It does nothing
// while tracing is off.
//
// A worker says only in its Done when it began a task, so the span stays open while the task has its handle. If the
// worker does not say it, the node estimates that time from the order of the worker's tasks.
type TaskTracer struct {
	*kernel.Shared
	running *kernel.RunningTasks

	waiting int // the number of open spans whose tasks have not begun
	// scratchSpan is reused, so that a span needs no allocation.
	scratchSpan telemetry.Span
}

// OnExecute opens the queue span of a task that goes to a worker, and makes it the parent of the worker's span.
func (tt *TaskTracer) OnExecute(t *kernel.Task, e *mobulav1.Execute) {
	if tt.Tracer.Enabled() {
		s := tt.queueSpan(t, e.GetTraceparent(), e.GetTracestate())
		s.Worker, s.Queued = t.Worker().ID, time.Duration(e.GetQueuedNs())
		var span telemetry.Pending
		span, e.Traceparent, e.Tracestate = tt.Tracer.Begin(s)
		RememberCreation(t, e.Traceparent)
		if span != (telemetry.Pending{}) {
			tt.running.Slot(t.Run).Span = &kernel.OpenSpan{Span: span}
			tt.waiting++
			if HasTurn(t) {
				tt.noteBegun(t)
			}
		}
	}
	if e.Traceparent != "" {
		e.SentUnixNs = time.Now().UnixNano()
	}
}

// noteBegun records that a task has begun by now.
func (tt *TaskTracer) noteBegun(t *kernel.Task) {
	if s := tt.running.Slot(t.Run).Span; s != nil && s.Begun == 0 {
		s.Begun = max(1, tt.Loop.Now())
		tt.waiting--
	}
}

// OnTurn records which tasks a worker has begun, after it has finished one.
func (tt *TaskTracer) OnTurn(w *kernel.Worker) {
	if tt.waiting == 0 {
		return
	}
	for t := range w.BegunTasks {
		tt.noteBegun(t)
	}
}

// OnDone corrects the start of a task by its worker's report. The task must still have its handle.
func (tt *TaskTracer) OnDone(t *kernel.Task, m *mobulav1.Done) {
	slot := tt.running.Slot(t.Run)
	if slot.Span == nil {
		return
	}
	tt.noteBegun(t)
	if waited := m.GetWaitedNs(); waited > 0 {
		slot.Span.Begun = slot.Sent + min(waited, tt.Loop.Now()-slot.Sent)
	} else {
		slot.Span.Begun = max(1, slot.Sent, min(slot.Span.Begun, tt.Loop.Now()-m.GetRunNs()))
	}
}

// OnReleased ends the span of a handle that is about to become invalid.
func (tt *TaskTracer) OnReleased(handle uint64) {
	slot := tt.running.Slot(handle)
	if slot.Span == nil {
		return
	}
	if slot.Span.Begun == 0 {
		tt.waiting--
	}
	slot.Span.Span.End(time.Duration(cmp.Or(slot.Span.Begun, tt.Loop.Now()) - slot.Sent))
	slot.Span = nil
}

// RememberCreation remembers the span of an actor's creation, to which the spans of the calls are linked.
func RememberCreation(t *kernel.Task, traceparent string) {
	if t.Target() != nil && t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
		t.Target().Traceparent = traceparent
	}
}

// OnForward emits the queue span of a task that is forwarded to a peer, and makes it the parent of the peer's spans.
func (tt *TaskTracer) OnForward(l *kernel.Link, t *kernel.Task, m *mobulav1.Submit) {
	if !tt.Tracer.Enabled() {
		return
	}
	s := tt.queueSpan(t, m.GetTraceparent(), m.GetTracestate())
	s.SentTo = l.Node
	m.Traceparent, m.Tracestate = tt.Tracer.Emit(s)
	RememberCreation(t, m.Traceparent)
}

// queueSpan returns the span of a task that leaves the queue now.
func (tt *TaskTracer) queueSpan(t *kernel.Task, traceparent, tracestate string) *telemetry.Span {
	start := tt.Started.UnixNano()
	s := &tt.scratchSpan
	*s = telemetry.Span{
		Op:          telemetry.Queue,
		Traceparent: traceparent,
		Tracestate:  tracestate,
		Start:       start + t.Submitted,
		ArgsReady:   start + t.Ready,
		End:         start + tt.Loop.Now(),
		Function:    t.Template.Name,
		Name:        t.DisplayName(),
		Task:        t.ID(),
		Job:         t.Template.Job.ID,
		Attempt:     t.Attempt(),
		CallSite:    t.From.CallSite(t.First.CallSite),
	}
	if t.Ready == 0 { // The task is forwarded before its arguments are ready.
		s.ArgsReady = 0
	}
	if t.Attempt() > 1 {
		s.Start = start + t.Ready
	}
	if a := t.Target(); a != nil {
		s.Actor, s.Incarnation, s.Link = a.ID, a.Incarnation(), a.Traceparent
		s.Name = cmp.Or(s.Name, a.Name)
	}
	return s
}
