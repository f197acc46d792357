package nodetest

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/reconstruction"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// checkAfterEvents returns a function that checks the invariants of a node at the end of an event. It reports only the
// first event that breaks them. Benchmarks are not checked.
func checkAfterEvents(t testing.TB, n *Node) func(time.Duration) {
	if _, ok := t.(*testing.B); ok {
		return nil
	}
	failed := false // guarded by the node's lock
	return func(time.Duration) {
		if failed || n.Shared == nil || n.Loop.Closing() { // An embedded node starts before n is filled in.
			return
		}
		if err := n.check(); err != nil {
			failed = true
			t.Error(err)
		}
	}
}

// check verifies the invariants of ownership transfer, of locations and of lineage. It needs the node's lock.
func (n *Node) check() error {
	var errs []error
	// A single node borrows nothing, and some of its tests have too many objects to scan after every event.
	if n.Config.Network != nil {
		if err := n.OwnerTransfers.Check(n.Renewer); err != nil {
			errs = append(errs, fmt.Errorf("ownership transfer: %w", err))
		}
	}
	if n.All != nil {
		if err := n.Locations.Check(); err != nil {
			errs = append(errs, fmt.Errorf("locations: %w", err))
		}
	}
	for j := range n.Jobs.Values() {
		if err := errors.Join(remoteobjects.CheckRecords(j), checkLineage(j)); err != nil {
			errs = append(errs, fmt.Errorf("lineage of job %v: %w", j, err))
		}
	}
	return errors.Join(errs...)
}

// checkLineage compares the state machine of a job's lineage with the node's records.
func checkLineage(j *kernel.Job) error {
	return reconstruction.CheckJob(&j.Lineage, func(state *reconstruction.Task) error {
		t, ok := state.Record.(*kernel.Task)
		switch {
		case !ok || t.Recovery() != state:
			return errors.New("it is not the state of its task")
		case state.State() == reconstruction.Due:
			return errors.New("it was not resubmitted")
		case state.State() != reconstruction.Untracked && !t.Done():
			return errors.New("the original task has not finished")
		case t.Latest() != t && t.Latest().Done(), state.AwaitsItems() && t.Latest().Done():
			return errors.New("it waits for a run that has finished")
		case slices.ContainsFunc(state.Lineage().Refs, func(o *ownership.Object) bool { return !o.Live() }):
			return errors.New("an argument in its lineage was freed")
		}
		for _, awaited := range state.AwaitedItems() {
			if x, ok := awaited.Record.(*kernel.Item); !ok || x.Task != t || x.Object.Value() != nil {
				return errors.New("an awaited item is not a pending item of the task")
			}
		}
		return nil
	})
}

// UnfinishedAgrees compares the functions' tasks that jobs list with those that have no outcome.
func (w *World) UnfinishedAgrees() {
	w.T.Helper()
	var missing []*kernel.Task
	w.Locked(func(n *Node) {
		listed := make(map[*kernel.Task]bool)
		for j := range n.Jobs.Values() {
			for _, t := range n.Jobs.Unfinished(j, func(*scheduler.Class) bool { return true }) {
				listed[t] = t.Spec.Kind == lifecycle.Function
			}
		}
		for o := range n.Dir.All() {
			if t, ok := o.Producer.(*kernel.Task); ok && o == &t.First && t.Spec.Kind == lifecycle.Function &&
				!t.Done() && !listed[t] {
				missing = append(missing, t)
			}
		}
	})
	if len(missing) > 0 {
		w.T.Fatalf("%d tasks have not ended and are not listed, task %v for one", len(missing), missing[0].ID())
	}
}
