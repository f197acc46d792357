package execution

import (
	"fmt"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// OnDone handles the outcome of a task that a worker reports.
func (dp *Dispatcher) OnDone(s *kernel.Session, m *mobulav1.Done, results []kernel.ParsedValue) error {
	if s.Worker == nil {
		return &wire.ProtocolError{Reason: "frame that only a worker sends"}
	}
	if m.GetHandle() == 0 && m.GetExitActor() { // The actor exits outside of a call.
		if actors := s.Worker.Actors(); len(actors) == 1 {
			dp.actorExited(kernel.ActorOf(actors[0]))
			dp.Loop.ApplyLifecycleEffects()
		}
		return nil
	}
	t := dp.running.Get(m.GetHandle())
	if t == nil { // The task was abandoned, and its results are resolved already.
		dp.onAbandonedDone(s.Worker, m.GetHandle(), m.GetRunNs())
		for _, encoded := range m.Results {
			dp.storage.DiscardValue(s, encoded)
		}
		return nil
	}
	if t.Worker() != s.Worker {
		return &wire.ProtocolError{Reason: "outcome of a task that another worker has"}
	}
	w := t.Worker()
	w.Process.Served()
	dp.activity.OnReturned(t, w, m.GetRunNs(),
		m.GetFailed() || len(m.Results) > 1 && slices.ContainsFunc(m.Results, isError))
	dp.use.OnReturned(t, w, m.GetRunNs())
	dp.tracing.OnDone(t, m)
	dp.takeBack(t)
	if m.GetExitWorker() {
		dp.workers.OnLeaving(w)
	}
	dp.Lifecycle.Returned(&t.Task, m.GetRunNs(), dp.Loop.Now())
	err := dp.outcome(t, w, m, results)
	if err != nil {
		dp.malformed(t, err)
	}
	dp.Lifecycle.KillIfRetired(&w.Executor)
	dp.Loop.ApplyLifecycleEffects()
	dp.tracing.OnTurn(w)
	return err
}

// Reject fails the call with a handle, whatever its worker has returned, and does not retry it. It does nothing if the
// call was abandoned. The caller then passes the call's Done to OnDone, which discards it.
func (dp *Dispatcher) Reject(handle uint64, e *mobulav1.ErrorValue) {
	if t := dp.running.Get(handle); t != nil {
		dp.takeBack(t)
		dp.Lifecycle.Returned(&t.Task, 0, dp.Loop.Now())
		dp.Lifecycle.Failed(&t.Task, e, false, dp.Loop.Now())
		dp.Loop.ApplyLifecycleEffects()
	}
}

// malformed fails a task whose outcome violates the protocol. The task has no handle any more, so nothing else would
// fail it.
func (dp *Dispatcher) malformed(t *kernel.Task, err error) {
	if !t.Done() {
		dp.tasks.Fail(t, &mobulav1.ErrorValue{
			Kind:      mobulav1.ErrorKind_ERROR_KIND_INTERNAL,
			Message:   fmt.Sprintf("the outcome of %s cannot be read: %v", t.Template.Name, err),
			Execution: mobulav1.Execution_EXECUTION_FAILED,
		})
	}
}

// outcome resolves the results of a task that succeeded. For a task that failed, the lifecycle machine decides on a
// retry.
func (dp *Dispatcher) outcome(t *kernel.Task, w *kernel.Worker, m *mobulav1.Done, results []kernel.ParsedValue) error {
	if m.GetFailed() {
		var e *mobulav1.ErrorValue
		if len(m.Results) == 1 {
			e = errorvalue.Decode(m.Results[0])
		}
		if !dp.Lifecycle.Failed(&t.Task, e, t.Template.Retriable(m.GetErrorNames()), dp.Loop.Now()) {
			return &wire.ProtocolError{Reason: fmt.Sprintf("failure with %d values", len(m.Results))}
		}
	} else if err := dp.succeeded(t, w, m, results); err != nil {
		return err
	}
	if m.GetExitActor() && t.Actor() != nil {
		dp.actorExited(t.Target())
	}
	return nil
}

// actorExited stops an actor that has asked to exit.
func (dp *Dispatcher) actorExited(a *kernel.Actor) {
	// The actor has waited for its running calls, and starts no others.
	if a.Template.Language != mobulav1.Language_LANGUAGE_GO && a.Template.Capacity() > 1 {
		for _, call := range a.InFlight() {
			call.MarkUnsent()
		}
	}
	a.NoteEndRequested()
	dp.actors.End(a, a.Identity().Exited(), false)
}

// succeeded resolves the results of a task and finishes the task.
func (dp *Dispatcher) succeeded(
	t *kernel.Task, w *kernel.Worker, m *mobulav1.Done, results []kernel.ParsedValue,
) error {
	if len(m.Results) != int(t.Template.Returns) {
		return &wire.ProtocolError{
			Reason: fmt.Sprintf("%s has %d results, got %d", t.Template.Name, t.Template.Returns, len(m.Results)),
		}
	}
	// The result is the actor's handle. A ref in it could form a cycle through an alias.
	if t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR && hasRefs(m.Results[0]) {
		return &wire.ProtocolError{Reason: "the result of a constructor has refs"}
	}
	dp.workers.Preload(w.Job)
	if t.Extra != nil {
		if resolve, err := dp.settleAttempt(t, w, m.GetRunNs(), results[:len(m.Results)]); !resolve {
			return err
		}
	}
	i := 0
	for o := range t.Results {
		if err := dp.objects.ResolveParsed(w.Session, o, &results[i]); err != nil {
			return err
		}
		i++
	}
	if t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
		if first := t.Target().Creation.Object(); first.Value() == nil { // The first run of the constructor crashed.
			results[0].Parse(m.Results[0])
			if err := dp.objects.ResolveParsed(w.Session, first, &results[0]); err != nil {
				return err
			}
		}
	}
	dp.Lifecycle.Finished(&t.Task, &w.Executor, dp.Loop.Now())
	dp.tasks.Finish(t, &w.Executor, max(1, m.GetRunNs()))
	dp.Loop.ApplyLifecycleEffects()
	return nil
}

func isError(encoded []byte) bool {
	var v mobulav1.Value
	return v.UnmarshalVTUnsafe(encoded) == nil && v.GetFormat() == mobulav1.ValueFormat_VALUE_FORMAT_ERROR
}

func hasRefs(encoded []byte) bool {
	var v mobulav1.Value
	return v.UnmarshalVT(encoded) == nil && len(v.GetRefs()) > 0
}
