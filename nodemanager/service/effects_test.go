package service

import (
	"testing"
	"testing/synctest"
)

// A node that has lost its lease is closed in a process that goes on, and its queued tasks keep asking for ticks.
func TestAClosedNodeSetsNoTimer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		if err := w.n.Close(); err != nil {
			t.Fatal(err)
		}
		w.locked(func(n *Node) {
			if n.wakeAt(n.loop.now() + 1<<40); n.wake.Stop() {
				t.Error("the scheduler's timer runs")
			}
		})
	})
}
