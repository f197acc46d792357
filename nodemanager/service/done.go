package service

import (
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// onDone takes the outcome of a task from a worker.
func (n *Node) onDone(s *session, payload []byte) error {
	if s.worker == nil {
		return &wire.ProtocolError{Reason: "frame that only a worker sends"}
	}
	m := &n.scratchDone
	results := m.Results[:0]
	*m = mobulav1.Done{Results: results}
	if err := m.UnmarshalVT(payload); err != nil {
		return err
	}
	t := n.handles.get(m.GetHandle())
	if t == nil { // abandoned: its outcome is known already
		n.returnedLate(s.worker, m.GetHandle(), m.GetRunNs())
		for _, encoded := range m.Results {
			n.giveBack(s, encoded)
		}
		return nil
	}
	if t.worker() != s.worker {
		return &wire.ProtocolError{Reason: "outcome of a task that another worker has"}
	}
	w := t.worker()
	w.process.Served()
	n.takeBack(t)
	if m.GetExitWorker() {
		n.leave(w)
	}
	n.life.Returned(&t.Task, m.GetRunNs(), n.now)
	err := n.outcome(t, w, m)
	if err != nil {
		n.malformed(t, err)
	}
	n.life.Settled(&w.Executor)
	n.carry()
	return err
}

// malformed fails a task whose worker violated the protocol with its outcome: nobody else knows of the task any more.
func (n *Node) malformed(t *task, err error) {
	if !t.Done() {
		n.fail(t, &mobulav1.ErrorValue{
			Kind: mobulav1.ErrorKind_ERROR_KIND_INTERNAL, Message: fmt.Sprintf("the outcome of %s cannot be read: %v", t.tmpl.name, err),
			Execution: mobulav1.Execution_EXECUTION_FAILED,
		})
	}
}

// outcome resolves a task's results, or hears whether it runs again.
func (n *Node) outcome(t *task, w *worker, m *mobulav1.Done) error {
	if m.GetFailed() {
		var e *mobulav1.ErrorValue
		if len(m.Results) == 1 {
			e = errorvalue.Decode(m.Results[0])
		}
		if !n.life.Failed(&t.Task, e, t.tmpl.retriable(m.GetErrorNames()), n.now) {
			return &wire.ProtocolError{Reason: fmt.Sprintf("failure with %d values", len(m.Results))}
		}
	} else if err := n.succeeded(t, w, m); err != nil {
		return err
	}
	if m.GetExitActor() && t.Actor() != nil {
		a := t.actor()
		if a.tmpl.language == mobulav1.Language_LANGUAGE_PYTHON && a.tmpl.capacity() > 1 { // it has waited for those that ran, and begins no other
			for _, call := range a.Flying() {
				call.Lost()
			}
		}
		n.endActor(a, &mobulav1.ErrorValue{Message: fmt.Sprintf("actor %s ended itself", a)}, false)
	}
	return nil
}

// succeeded resolves the results of a task.
func (n *Node) succeeded(t *task, w *worker, m *mobulav1.Done) error {
	if len(m.Results) != int(t.tmpl.returns) {
		return &wire.ProtocolError{Reason: fmt.Sprintf("%s has %d results, got %d", t.tmpl.name, t.tmpl.returns, len(m.Results))}
	}
	if t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR && hasRefs(m.Results[0]) { // it is the handle, and could hold an alias that holds it
		return &wire.ProtocolError{Reason: "the result of a constructor has refs"}
	}
	n.preload(w.job)
	i := 0
	for o := range t.results {
		if err := n.resolveEncoded(w.session, o, m.Results[i]); err != nil {
			return err
		}
		i++
	}
	if t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
		if first := t.actor().creation.object(); first.Value() == nil { // the first constructor had died
			if err := n.resolveEncoded(w.session, first, m.Results[0]); err != nil {
				return err
			}
		}
	}
	n.life.Finished(&t.Task, &w.Executor, n.now)
	n.finish(t, &w.Executor, max(1, m.GetRunNs()))
	n.carry()
	return nil
}

func hasRefs(encoded []byte) bool {
	var v mobulav1.Value
	return v.UnmarshalVT(encoded) == nil && len(v.GetRefs()) > 0
}

// resolveEncoded resolves an object to a value that a worker has sent.
func (n *Node) resolveEncoded(s *session, o *ownership.Object, encoded []byte) error {
	v, err := n.value(s, o.ID, encoded)
	if err == nil {
		n.resolve(o, v)
	}
	return err
}
