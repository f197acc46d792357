package checkpoints

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// outcome is the Done of a durable call, which the dispatcher has not seen yet. Until then the call counts as running,
// so a restart interrupts it like any other.
type outcome struct {
	worker   *kernel.Session
	done     *mobulav1.Done
	refs     []*ownership.Object  // those in the results; retained, because the worker releases them after its Done
	err      *mobulav1.ErrorValue // if it is set, the call fails with it
	method   string               // the call's name, if its attempt may be undone
	released bool
}

// outcomeKeeper keeps outcomes, and passes them to the dispatcher later. It has no state.
type outcomeKeeper struct {
	*kernel.Shared
	objects    *objects.Table
	dispatcher *execution.Dispatcher
}

// keep copies a frame, whose message the session reuses.
func (ok *outcomeKeeper) keep(s *kernel.Session, m *mobulav1.Done, results []kernel.ParsedValue) *outcome {
	o := &outcome{worker: s, done: &mobulav1.Done{
		Handle: m.GetHandle(), Results: append([][]byte(nil), m.GetResults()...), Failed: m.GetFailed(),
		RunNs: m.GetRunNs(), ExitActor: m.GetExitActor(), ErrorNames: m.GetErrorNames(), ExitWorker: m.GetExitWorker(),
		WaitedNs: m.GetWaitedNs(),
	}}
	for i := range results {
		o.refs = append(o.refs, ok.objects.RefsIn(s, &results[i])...)
	}
	for _, inside := range o.refs {
		ok.Dir.Retain(inside)
	}
	return o
}

// reject fails the call of an outcome.
func (ok *outcomeKeeper) reject(o *outcome, e *mobulav1.ErrorValue) {
	o.err = e
	ok.release(o)
}

// release gives an outcome to the dispatcher. If its worker has disconnected, the worker's exit interrupts the call.
// A second release does nothing.
func (ok *outcomeKeeper) release(o *outcome) {
	if o.released {
		return
	}
	o.released = true
	if s := o.worker; ok.Loop.Session(s.ID) == s {
		if o.err != nil {
			ok.dispatcher.Reject(o.done.GetHandle(), o.err)
		}
		results := make([]kernel.ParsedValue, len(o.done.GetResults()))
		for i, encoded := range o.done.GetResults() {
			results[i].Parse(encoded)
		}
		if err := ok.dispatcher.OnDone(s, o.done, results); err != nil {
			s.Conn.Fail(err)
		}
	}
	for _, inside := range o.refs {
		ok.Dir.Drop(inside)
	}
}
