package scheduler

import (
	"testing"

	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
)

func TestAForgottenClassIsRemovedAfterItsLastTask(t *testing.T) {
	t.Parallel()
	set := resource.NewSet()
	ledger, err := set.NewLedger(resource.Request{CPUs: resource.Unit})
	if err != nil {
		t.Fatal(err)
	}
	shape, err := set.Shape(resource.Request{CPUs: resource.Unit})
	if err != nil {
		t.Fatal(err)
	}
	s, err := New(Config{}, ledger)
	if err != nil {
		t.Fatal(err)
	}
	j := s.NewJob(nil)
	classes := func() int { return len(j.classes) + len(j.ordered) + len(j.groups[0].classes) }
	for i := range uint64(100) {
		c := s.Class(j, Spec{Function: i, Shape: shape, Kind: Shared})
		task := &Task{Class: c}
		s.Submit(task, 0, 1)
		for _, e := range s.Effects() {
			if e.Kind == StartWorker {
				s.WorkerStarted(e.Worker, 1)
			}
		}
		if i%2 == 0 {
			s.Forget(c)
			if classes() == 0 {
				t.Fatal("the class of a task that runs is gone")
			}
		}
		if !s.Done(task, 1, 2) {
			t.Fatal("the task did not run")
		}
		if i%2 == 1 {
			s.Forget(c)
		}
		if n := classes(); n != 0 {
			t.Fatalf("%d entries are left of the class", n)
		}
	}
}
