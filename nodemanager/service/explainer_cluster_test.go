package service

import (
	"fmt"
	"strings"
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// awaitDeadlocks makes the nodes check their long waits until the cluster has that many deadlocks, and returns them.
func awaitDeadlocks(count int, nodes ...*world) (found []*mobulav1.Deadlock) {
	t := nodes[0].t
	t.Helper()
	await(t, func() string {
		for _, w := range nodes {
			w.locked(func(n *Node) {
				for _, t := range n.reporter.blockedTasks() {
					t.extend().waitTicks = longWaitTicks
				}
				n.explainer.searchCluster(n.reporter.blockedTasks())
			})
		}
		r, err := nodes[0].state().Activity().GetWaiting(t.Context(), &mobulav1.GetWaitingRequest{Scope: wholeCluster})
		if found = r.GetDeadlocks(); err != nil || len(found) != count {
			return fmt.Sprintf("the deadlocks are %v, %v; want %d", found, err, count)
		}
		return ""
	})
	return found
}

func TestADeadlockThroughTwoNodesIsReportedWhileItLasts(t *testing.T) {
	t.Parallel()
	here, there := openBoth(t)
	here.state()
	there.state()
	d := here.driver()
	first := d.submit(d.template(aFunction, only("near")))
	near := here.worker()
	nearRun := near.executes(first)
	second := d.submit(d.template(aFunction, only("far")), inside(first.object(0)))
	far := there.worker()
	farRun := far.executes(second)
	near.hold(second.object(0))
	near.send(awaiting(nearRun, 0, second.object(0)))
	far.send(awaiting(farRun, 0, first.object(0)))

	cycle := awaitDeadlocks(1, here, there)[0].GetCycle()
	if len(cycle) != 2 || string(cycle[0].GetTaskId()) != string(first.TaskId) || string(cycle[1].GetNodeId()) != string(there.n.id[:]) {
		t.Errorf("the cycle is %v", cycle)
	}
	if text := d.warning(); !strings.Contains(text, "deadlock: 2 calls wait for each other") {
		t.Errorf("the warning is %q", text)
	}
	far.send(&mobulav1.Unblocked{Handle: farRun.GetHandle()}) // The first task, whose node reports the deadlock, still waits.
	awaitDeadlocks(0, here, there)
}
