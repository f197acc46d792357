package service_test

import (
	"testing"
	"testing/synctest"

	"github.com/mobula-dev/mobula/nodemanager/node/service"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

// A node that has lost its lease is closed in a process that goes on, and its queued tasks keep asking for ticks.
func TestAClosedNodeSetsNoTimer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		if err := w.N.Close(); err != nil {
			t.Fatal(err)
		}
		w.Locked(func(n *nodetest.Node) {
			if service.WakeAt(n.Node, n.Loop.Now()+1<<40); service.StopWake(n.Node) {
				t.Error("the scheduler's timer runs")
			}
		})
	})
}
