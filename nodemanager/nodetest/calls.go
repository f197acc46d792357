package nodetest

import (
	"bytes"
	"strings"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
)

// These are the kinds of errors that tests often expect.
const (
	Died        = mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED
	Unavailable = mobulav1.ErrorKind_ERROR_KIND_ACTOR_UNAVAILABLE
	Cancelled   = mobulav1.ErrorKind_ERROR_KIND_CANCELLED
	Expired     = mobulav1.ErrorKind_ERROR_KIND_DEADLINE_EXCEEDED
	Crashed     = mobulav1.ErrorKind_ERROR_KIND_WORKER_CRASHED
	Overran     = mobulav1.ErrorKind_ERROR_KIND_TIME_LIMIT_EXCEEDED
)

// These say whether the work of an error has run.
const (
	NotExecuted = mobulav1.Execution_EXECUTION_NOT_EXECUTED
	MayHave     = mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED
)

// ObjectLost is the Text of the error of a lost object.
const ObjectLost = "ERROR_KIND_OBJECT_LOST"

// Call is a submission.
type Call struct {
	*mobulav1.Submit
	ID id.Task
}

// Object is a result of the call.
func (c Call) Object(i uint32) id.Object { return c.ID.Object(i) }

// Submission makes a submission without sending it.
func (p *Peer) Submission(template uint32, change ...func(*mobulav1.Submit)) Call {
	t := p.Task()
	p.Last.sequence++
	m := &mobulav1.Submit{Sequence: p.Last.sequence, TaskId: t[:], Template: template, Args: Value("args")}
	for _, c := range change {
		c(m)
	}
	return Call{m, id.Task(m.GetTaskId())}
}

// Submit sends a submission.
func (p *Peer) Submit(template uint32, change ...func(*mobulav1.Submit)) Call {
	p.T.Helper()
	c := p.Submission(template, change...)
	p.Send(c.Submit)
	return c
}

// On makes a submission a call of an actor.
func On(actor Call) func(*mobulav1.Submit) {
	return func(m *mobulav1.Submit) { m.ActorId = actor.TaskId }
}

// Refs makes the objects arguments.
func Refs(objects ...id.Object) func(*mobulav1.Submit) {
	return func(m *mobulav1.Submit) {
		for i, o := range objects {
			m.RefArgs = append(m.RefArgs, &mobulav1.RefArg{Position: uint32(i), ObjectId: bytes.Clone(o[:])})
		}
	}
}

// Inside puts refs to the objects into the arguments.
func Inside(objects ...id.Object) func(*mobulav1.Submit) {
	return func(m *mobulav1.Submit) { m.Args = Value("args", objects...) }
}

// As gives a submission the id of another task.
func As(t id.Task) func(*mobulav1.Submit) {
	return func(m *mobulav1.Submit) { m.TaskId = bytes.Clone(t[:]) }
}

// Within sets a call's deadline.
func Within(d time.Duration) func(*mobulav1.Submit) {
	return func(m *mobulav1.Submit) { m.TimeoutNs = int64(d) }
}

// Cancel cancels the task that makes the call's results.
func (p *Peer) Cancel(c Call, force bool) {
	o := c.Object(0)
	p.Send(&mobulav1.Cancel{ObjectId: o[:], Force: force, Recursive: true})
}

// Result reads the outcome of the call's result i, which must come next, and returns its text.
func (p *Peer) Result(c Call, i uint32) string {
	p.T.Helper()
	r := Expect[*mobulav1.Result](p)
	if r.GetSequence() != c.GetSequence() || r.GetIndex() != i {
		p.T.Fatalf("result %d of submission %d (%s), want %d of %d", r.GetIndex(), r.GetSequence(),
			Text(r.GetValue()), i, c.GetSequence())
	}
	if r.GetValue() == nil {
		return "ready"
	}
	return Text(r.GetValue())
}

// Results reads the outcomes of the calls' first results, which may come in any order.
func (p *Peer) Results(calls ...Call) map[uint64]string {
	p.T.Helper()
	got := make(map[uint64]string)
	for range calls {
		r := Expect[*mobulav1.Result](p)
		got[r.GetSequence()] = Text(r.GetValue())
	}
	return got
}

// Failure reads the outcome of the call, which must be an error of that kind.
func (p *Peer) Failure(c Call, kind mobulav1.ErrorKind) *mobulav1.ErrorValue {
	p.T.Helper()
	r := Expect[*mobulav1.Result](p)
	if r.GetSequence() != c.GetSequence() {
		p.T.Fatalf("result of submission %d (%s), want %d", r.GetSequence(), Text(r.GetValue()), c.GetSequence())
	}
	e := errorvalue.Decode(r.GetValue())
	if e.GetKind() != kind {
		p.T.Fatalf("submission %d ended with %s %q, want %v", c.GetSequence(), Text(r.GetValue()), e.GetMessage(), kind)
	}
	return e
}

// Execute reads the next call that the worker gets.
func (p *Peer) Execute() *mobulav1.Execute {
	p.T.Helper()
	e := Expect[*mobulav1.Execute](p)
	if p.Known[e.GetTemplate()] == nil {
		p.T.Fatalf("template %d was not announced", e.GetTemplate())
	}
	return e
}

// Executes reads the next call that the worker gets, which must be c.
func (p *Peer) Executes(c Call) *mobulav1.Execute {
	p.T.Helper()
	e := p.Execute()
	if !bytes.Equal(e.GetTaskId(), c.TaskId) {
		p.T.Fatalf("task %x is executed, want %x", e.GetTaskId(), c.TaskId)
	}
	return e
}

// Done ends a call with values.
func (p *Peer) Done(e *mobulav1.Execute, values ...string) {
	p.T.Helper()
	m := &mobulav1.Done{Handle: e.GetHandle(), RunNs: 1000}
	for _, v := range values {
		m.Results = append(m.Results, Value(v))
	}
	p.Send(m)
}

// Failed ends a call with the user's own error.
func (p *Peer) Failed(e *mobulav1.Execute, names ...string) {
	p.T.Helper()
	v := errorvalue.Encode(&mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED,
		Message:   "the user's error",
		Execution: mobulav1.Execution_EXECUTION_FAILED,
	})
	p.Send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1000, Failed: true, ErrorNames: names, Results: [][]byte{v}})
}

// Outcome returns the error of a call, of whatever kind it is.
func (p *Peer) Outcome(c Call) *mobulav1.ErrorValue {
	p.T.Helper()
	for {
		if r := Expect[*mobulav1.Result](p); r.GetSequence() == c.GetSequence() {
			return errorvalue.Decode(r.GetValue())
		}
	}
}

// ExpectCallRuns checks that a call of p reaches the actor's worker, and that its result comes back.
func (p *Peer) ExpectCallRuns(called Call, host *Peer) {
	p.T.Helper()
	host.Done(host.Executes(called), "called")
	if got := p.Result(called, 0); got != "called" {
		p.T.Errorf("the call gives %q", got)
	}
}

// Blocked returns the frame that reports that a call waits, and that its worker gives other calls back.
func Blocked(e *mobulav1.Execute, returned ...*mobulav1.Execute) *mobulav1.Blocked {
	m := &mobulav1.Blocked{Handle: e.GetHandle()}
	for _, r := range returned {
		m.Returned = append(m.Returned, r.GetHandle())
	}
	return m
}

// Awaiting returns the frame that reports that a call waits for need of the objects; 0 means all.
func Awaiting(e *mobulav1.Execute, need uint32, objects ...id.Object) *mobulav1.Blocked {
	return &mobulav1.Blocked{
		Handle: e.GetHandle(), Awaited: []*mobulav1.Awaited{{ObjectIds: Packed(objects...), Need: need}},
	}
}

// Yield sends an item of a stream.
func (p *Peer) Yield(e *mobulav1.Execute, index uint32, text string) {
	p.T.Helper()
	p.Send(&mobulav1.Yield{Handle: e.GetHandle(), Index: index, Value: Value(text)})
}

// Flood yields items of 32 KiB, starting at index, until the worker's credit is spent. The job's items must then be
// over their budget. It returns the next index.
func (p *Peer) Flood(d *Peer, c Call, e *mobulav1.Execute, index uint32) uint32 {
	p.T.Helper()
	item := strings.Repeat("x", 32<<10)
	spent, granted := uint64(0), p.Welcome.GetItemCreditBytes()
	for spent < granted {
		p.Yield(e, index, item)
		d.Result(c, index)
		index++
		spent += uint64(len(Value(item))) + lifecycle.ItemOverhead
	}
	p.Silence()
	if p.Credit.GetItemBytes() != 0 {
		p.T.Fatalf("credit for items: %v", p.Credit)
	}
	return index
}
