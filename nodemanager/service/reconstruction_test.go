package service

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/reconstruction"
)

func TestALostResultOverTheLineageBudgetFailsAsEvicted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openTwo(t, onlyThere)
		d := here.driver()
		here.locked(func(n *Node) {
			for _, j := range n.jobs.byID {
				j.lineage.records.Add(id.Object{}, &mobulav1.Will{Value: make([]byte, 1000<<10)}, nil,
					func(int) bool { return true })
				j.lineage.ChargeRecord(j.lineage.records.Bytes())
				j.MaxBytes = 4 * uint64(j.lineage.Bytes()) // The record fills the lineage budget.
			}
		})
		c := d.submit(d.template(aFunction, options(farActor)))
		far := there.worker()
		e := far.executes(c)
		far.send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{stored(far.room(1<<20), 0)}})
		d.result(c, 0)
		there.lose()
		here.alone()
		d.get(c.object(0))
		lost, oid := errorvalue.Decode(expect[*mobulav1.Result](d).GetValue()), c.object(0)
		if lost.GetReason() != mobulav1.ErrorReason_ERROR_REASON_LINEAGE_EVICTED ||
			!bytes.Equal(lost.GetObjectId(), oid[:]) {
			t.Errorf("%v", lost)
		}
	})
}

func TestTheExplanationOfALostResultFollowsItsReconstruction(t *testing.T) {
	t.Parallel()
	here, there := openTwo(t, onlyThere)
	d := here.driver()
	c := d.submit(d.template(aFunction, options(farActor)))
	far := there.worker()
	far.send(&mobulav1.Done{
		Handle: far.executes(c).GetHandle(), RunNs: 1, Results: [][]byte{stored(far.room(1<<20), 0)},
	})
	d.result(c, 0)
	there.loseJobs()
	there.worker().executes(c)
	here.locked(func(n *Node) {
		o := n.dir.Lookup(c.object(0))
		if got := n.explainer.explainObject(o); !strings.Contains(got, "attempt 2 is at node") ||
			n.explainer.producingPeer(o) == nil {
			t.Errorf("the explanation is %q", got)
		}
	})
}

func TestLostItemsWaitForTheNextRunOfTheirStream(t *testing.T) {
	t.Parallel()
	here, there := openTwo(t, onlyThere)
	d := here.driver()
	c := d.submit(d.template(aFunction, options(farActor), func(m *mobulav1.Template) { m.Options.Streaming = true }))
	far := there.worker()
	e := far.executes(c)
	g := far.room(1 << 20)
	far.send(&mobulav1.Yield{Handle: e.GetHandle(), Index: 1, Value: stored(g, 0)})
	far.send(&mobulav1.Yield{Handle: e.GetHandle(), Index: 2, Value: stored(g, 4096)})
	d.result(c, 1)
	d.result(c, 2)
	there.loseJobs()
	far = there.worker()
	e = far.executes(c)
	d.get(c.object(1))
	far.yield(e, 1, "again")
	if got := d.answer(c.object(1)); got != "again" {
		t.Errorf("the item that has come again is %q", got)
	}
	far.done(e, "1")
	d.result(c, 0)
	d.get(c.object(2))
	if got := d.answer(c.object(2)); got != "ERROR_KIND_OBJECT_LOST" {
		t.Errorf("the item that has not is %q", got)
	}
	d.goodbye()
	here.quiescent()
	there.quiescent()
}

// checkAfterEvents makes a node check the invariants of lineage reconstruction and of ownership transfer at the end of
// every event. It must be called before the node starts its goroutines. Benchmarks are not checked.
func checkAfterEvents(t testing.TB, n *Node) {
	if _, ok := t.(*testing.B); ok {
		return
	}
	failed := false // guarded by the node's lock
	checked := func() {
		n.applyEffects()
		if failed || n.loop.closing() {
			return
		}
		if err := checkTransfers(n); err != nil {
			failed = true
			t.Errorf("ownership transfer: %v", err)
		}
		if err := checkLocations(n); err != nil {
			failed = true
			t.Errorf("locations: %v", err)
		}
		for _, j := range n.jobs.byID {
			if err := checkLineage(j); err != nil {
				failed = true
				t.Errorf("lineage of job %v: %v", j, err)
			}
		}
	}
	n.loop.applyEffects, n.sessions.applyEffects = checked, checked
}

// checkLineage verifies a job's lineage budget, and compares the state machine with the node's records.
func checkLineage(j *job) error {
	if charged, kept := j.lineage.RecordBytes(), j.lineage.records.Bytes(); charged != kept {
		return fmt.Errorf("%d bytes are charged for lineage records, but %d are kept", charged, kept)
	}
	return reconstruction.CheckJob(&j.lineage.Job, func(state *reconstruction.Task) error {
		t, ok := state.Record.(*task)
		switch {
		case !ok || t.recovery() != state:
			return errors.New("it is not the state of its task")
		case state.State() == reconstruction.Due:
			return errors.New("it was not resubmitted")
		case state.State() != reconstruction.Untracked && !t.Done():
			return errors.New("the original task has not finished")
		case t.latest() != t && t.latest().Done(), state.AwaitsItems() && t.latest().Done():
			return errors.New("it waits for a run that has finished")
		case slices.ContainsFunc(state.Lineage().Refs, func(o *ownership.Object) bool { return !o.Live() }):
			return errors.New("an argument in its lineage was freed")
		}
		for _, awaited := range state.AwaitedItems() {
			if x, ok := awaited.Record.(*item); !ok || x.task != t || x.object.Value() != nil {
				return errors.New("an awaited item is not a pending item of the task")
			}
		}
		return nil
	})
}
