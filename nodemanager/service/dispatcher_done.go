package service

import (
	"fmt"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/wire"
)

// onDone handles the outcome of a task that a worker reports.
func (dp *dispatcher) onDone(s *session, m *mobulav1.Done, results []parsedValue) error {
	if s.worker == nil {
		return &wire.ProtocolError{Reason: "frame that only a worker sends"}
	}
	if m.GetHandle() == 0 && m.GetExitActor() { // The actor exits outside of a call.
		if actors := s.worker.Actors(); len(actors) == 1 {
			dp.actorExited(actorOf(actors[0]))
			dp.loop.applyLifecycleEffects()
		}
		return nil
	}
	t := dp.running.get(m.GetHandle())
	if t == nil { // The task was abandoned, and its results are resolved already.
		dp.onAbandonedDone(s.worker, m.GetHandle(), m.GetRunNs())
		for _, encoded := range m.Results {
			dp.storage.discardValue(s, encoded)
		}
		return nil
	}
	if t.worker() != s.worker {
		return &wire.ProtocolError{Reason: "outcome of a task that another worker has"}
	}
	w := t.worker()
	w.process.Served()
	dp.activity.onReturned(t, w, m.GetRunNs(),
		m.GetFailed() || len(m.Results) > 1 && slices.ContainsFunc(m.Results, isError))
	dp.tracing.onDone(t, m)
	dp.takeBack(t)
	if m.GetExitWorker() {
		dp.workers.onLeaving(w)
	}
	dp.lifecycle.Returned(&t.Task, m.GetRunNs(), dp.loop.now())
	err := dp.outcome(t, w, m, results)
	if err != nil {
		dp.malformed(t, err)
	}
	dp.lifecycle.KillIfRetired(&w.Executor)
	dp.loop.applyLifecycleEffects()
	dp.tracing.onTurn(w)
	return err
}

// malformed fails a task whose outcome violates the protocol. The task has no handle any more, so nothing else would
// fail it.
func (dp *dispatcher) malformed(t *task, err error) {
	if !t.Done() {
		dp.tasks.fail(t, &mobulav1.ErrorValue{
			Kind:      mobulav1.ErrorKind_ERROR_KIND_INTERNAL,
			Message:   fmt.Sprintf("the outcome of %s cannot be read: %v", t.tmpl.name, err),
			Execution: mobulav1.Execution_EXECUTION_FAILED,
		})
	}
}

// outcome resolves the results of a task that succeeded. For a task that failed, the lifecycle machine decides on a
// retry.
func (dp *dispatcher) outcome(t *task, w *worker, m *mobulav1.Done, results []parsedValue) error {
	if m.GetFailed() {
		var e *mobulav1.ErrorValue
		if len(m.Results) == 1 {
			e = errorvalue.Decode(m.Results[0])
		}
		if !dp.lifecycle.Failed(&t.Task, e, t.tmpl.retriable(m.GetErrorNames()), dp.loop.now()) {
			return &wire.ProtocolError{Reason: fmt.Sprintf("failure with %d values", len(m.Results))}
		}
	} else if err := dp.succeeded(t, w, m, results); err != nil {
		return err
	}
	if m.GetExitActor() && t.Actor() != nil {
		dp.actorExited(t.actor())
	}
	return nil
}

// actorExited stops an actor that has asked to exit.
func (dp *dispatcher) actorExited(a *actor) {
	// The actor has waited for its running calls, and starts no others.
	if a.tmpl.language != mobulav1.Language_LANGUAGE_GO && a.tmpl.capacity() > 1 {
		for _, call := range a.InFlight() {
			call.MarkUnsent()
		}
	}
	dp.actors.end(a, a.Identity().Exited(), false)
}

// succeeded resolves the results of a task and finishes the task.
func (dp *dispatcher) succeeded(t *task, w *worker, m *mobulav1.Done, results []parsedValue) error {
	if len(m.Results) != int(t.tmpl.returns) {
		return &wire.ProtocolError{
			Reason: fmt.Sprintf("%s has %d results, got %d", t.tmpl.name, t.tmpl.returns, len(m.Results)),
		}
	}
	// The result is the actor's handle. A ref in it could form a cycle through an alias.
	if t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR && hasRefs(m.Results[0]) {
		return &wire.ProtocolError{Reason: "the result of a constructor has refs"}
	}
	dp.workers.preload(w.job)
	i := 0
	for o := range t.results {
		if err := dp.objects.resolveParsed(w.session, o, &results[i]); err != nil {
			return err
		}
		i++
	}
	if t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
		if first := t.actor().creation.object(); first.Value() == nil { // The first run of the constructor crashed.
			results[0].parse(m.Results[0])
			if err := dp.objects.resolveParsed(w.session, first, &results[0]); err != nil {
				return err
			}
		}
	}
	dp.lifecycle.Finished(&t.Task, &w.Executor, dp.loop.now())
	dp.tasks.finish(t, &w.Executor, max(1, m.GetRunNs()))
	dp.loop.applyLifecycleEffects()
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
