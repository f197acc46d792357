package checkpoints

import (
	"cmp"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/durability"
)

// CallGate stands between the actors with the option durable and their workers. It keeps a retried call from running
// twice, and takes the outcome of each call to the Committer. It also stops such an actor, or the new code of an actor
// with a checkpoint, if that has no checkpoint methods.
//
// Invariant: no outcome of such an actor's call reaches the dispatcher except through the Committer, unless the call's
// incarnation has ended.
type CallGate struct {
	*kernel.Shared
	actors    *execution.ActorTable
	committer *Committer
	outcomes  *outcomeKeeper

	running map[uint64]*runningCall // by handle
}

// runningCall is a call or a constructor that a worker has. It outlasts a call that is abandoned, whose effect is in
// the state too.
type runningCall struct {
	incarnation *incarnation
	worker      *kernel.Session
	call        *kernel.Task
	task        id.Task
	template    *kernel.Template
	origin      *mobulav1.CallOrigin // nil if it is never retried
}

func (cg *CallGate) count() int { return len(cg.running) }

// intercepts answers a task that must not run, and otherwise notes it.
func (cg *CallGate) intercepts(t *kernel.Task, m *mobulav1.Submit) bool {
	a := t.Target()
	c := &runningCall{
		incarnation: cg.committer.of(a), worker: t.Worker().Session, call: t, task: t.ID(), template: t.Template,
	}
	if c.incarnation == nil {
		return false // The new code of an actor without a checkpoint needs no checkpoint methods.
	}
	if t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD {
		if t.CountedByPeer() {
			c.origin = proto.CloneOf(m.GetOrigin())
		} else {
			c.origin = kernel.OriginOf(cg.Shared, t)
		}
		if o := cg.answerWithoutRun(t, c); o != nil {
			o.worker, o.done.Handle, o.done.RunNs = c.worker, t.Run, 1
			cg.committer.repeated(c.incarnation, o)
			return true
		}
	}
	cg.running[t.Run] = c
	return false
}

// answerWithoutRun returns the outcome of a call that must not run, or nil.
func (cg *CallGate) answerWithoutRun(t *kernel.Task, c *runningCall) *outcome {
	fail := func(e *mobulav1.ErrorValue) *outcome { return &outcome{done: new(mobulav1.Done), err: e} }
	if t.Stream() != nil {
		return fail(streamError(t))
	}
	switch verdict, answer := cg.committer.recognize(c.incarnation, t, c.origin); {
	case verdict == durability.Forgotten, verdict == durability.Run && t.Attempt() > 1 && cg.isRunning(c):
		return fail(forgottenError(t.Target()))
	case verdict == durability.Run:
		return nil
	case len(answer.GetResults()) == 0:
		return fail(unkeptError(t.Target()))
	case answer.GetFailed():
		// The error was final when it was kept. Another retry would only get it again.
		return fail(cmp.Or(errorvalue.Decode(answer.GetResults()[0]), unkeptError(t.Target())))
	default:
		return &outcome{done: &mobulav1.Done{Results: answer.GetResults()}}
	}
}

// isRunning reports whether the worker still has an earlier attempt of a call. A retry normally waits for that attempt,
// but not if it was abandoned.
func (cg *CallGate) isRunning(c *runningCall) bool {
	for _, other := range cg.running {
		if other.task == c.task && other.incarnation == c.incarnation {
			return true
		}
	}
	return slices.ContainsFunc(c.incarnation.reports, func(r report) bool {
		return r.call != nil && r.call.task == c.task
	})
}

// Holds reports whether a frame is the outcome of a durable call. The Committer then passes it to the dispatcher later.
func (cg *CallGate) Holds(s *kernel.Session, m *mobulav1.Done, results []kernel.ParsedValue) bool {
	return len(cg.running) > 0 && cg.holds(s, m, results)
}

func (cg *CallGate) holds(s *kernel.Session, m *mobulav1.Done, results []kernel.ParsedValue) bool {
	c := cg.running[m.GetHandle()]
	if c == nil || c.worker != s {
		return false
	}
	delete(cg.running, m.GetHandle())
	if c.template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD {
		cg.committer.receive(c.incarnation,
			report{call: c, outcome: cg.outcomes.keep(s, m, results), answer: c.answer(m, results)})
		return true
	}
	if a := c.incarnation.actor; !m.GetFailed() && !c.incarnation.ready {
		cg.actors.End(a, noMethodsError(a), false)
	}
	return false
}

// isRetried reports whether the call's node answers an outcome with another attempt.
func (c *runningCall) isRetried(m *mobulav1.Done, now int64) bool {
	return m.GetFailed() && !m.GetExitActor() && c.template.Retriable(m.GetErrorNames()) &&
		c.call.Run == m.GetHandle() && c.call.WouldRetry(now)
}

// answer returns what a retry of the call gets, or nil if a retry must run. The answer lacks results that cannot be
// kept.
func (c *runningCall) answer(m *mobulav1.Done, results []kernel.ParsedValue) *mobulav1.AnsweredCall {
	if c.origin == nil {
		return nil
	}
	answer := &mobulav1.AnsweredCall{TaskId: c.task[:], SubmittedUnixNs: c.origin.GetSubmittedUnixNs()}
	if m.GetExitActor() { // A retry comes only if this node is lost before the exit is recorded.
		answer.Results, answer.Failed = [][]byte{errorvalue.Encode(exitLostError(c.incarnation.actor))}, true
		return answer
	}
	size := 0
	for i := range results {
		v := &results[i].Message
		if size += len(m.GetResults()[i]); size > durability.AnswerBytesMax || v.GetBlock() != nil ||
			len(v.GetRefs()) > 0 {
			return answer
		}
	}
	answer.Results, answer.Failed = append([][]byte(nil), m.GetResults()...), m.GetFailed()
	return answer
}

// forget forgets the calls of an incarnation that has ended.
func (cg *CallGate) forget(a *kernel.Actor) {
	if a.HasDurableCalls() || a.OnTrial() {
		maps.DeleteFunc(cg.running, func(_ uint64, c *runningCall) bool { return c.incarnation.actor == a })
	}
}
