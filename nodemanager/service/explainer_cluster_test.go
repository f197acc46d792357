package service

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// awaitDeadlocks makes the nodes check their long waits until the cluster has that many deadlocks, and returns them.
func awaitDeadlocks(count int, nodes ...*world) (found []*mobulav1.Deadlock) {
	t := nodes[0].t
	t.Helper()
	wait.UntilMet(t, func() string {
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
	synctest.Test(t, func(t *testing.T) {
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
		if len(cycle) != 2 || string(cycle[0].GetTaskId()) != string(first.TaskId) ||
			string(cycle[1].GetNodeId()) != string(there.n.id[:]) {
			t.Errorf("the cycle is %v", cycle)
		}
		if text := d.warning(); !strings.Contains(text, "deadlock: 2 calls wait for each other") {
			t.Errorf("the warning is %q", text)
		}
		for _, w := range []*world{here, there} {
			wait.UntilMet(t, func() string {
				awaitDeadlocks(1, here, there) // This makes the waits long on both nodes.
				r, err := w.state().Explain(t.Context(),
					&mobulav1.ExplainRequest{Id: second.TaskId, Scope: wholeCluster})
				if text := r.GetText(); !strings.HasPrefix(text, fmt.Sprintf("task %x: ", second.TaskId)) ||
					strings.Count(text, "deadlock: 2 calls wait for each other") != 1 {
					return fmt.Sprintf("the explanation is %q, %v", text, err)
				}
				return ""
			})
		}
		// The first task, whose node reports the deadlock, still waits.
		far.send(&mobulav1.Unblocked{Handle: farRun.GetHandle()})
		awaitDeadlocks(0, here, there)
	})
}

func TestATaskIsInfeasibleInEveryViewOnlyIfNoNodeCanRunIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openBoth(t)
		here.state()
		there.state()
		d := here.driver()
		task := d.submit(d.template(aFunction, only("nowhere")))
		if text := d.warning(); !strings.Contains(text, "infeasible") {
			t.Errorf("the warning is %q", text)
		}
		explained, err := here.state().Explain(t.Context(),
			&mobulav1.ExplainRequest{Id: task.TaskId, Scope: wholeCluster})
		if err != nil || !strings.Contains(explained.GetText(), "infeasible") ||
			explained.GetSteps()[0].GetReason() != mobulav1.WaitReason_WAIT_REASON_INFEASIBLE {
			t.Errorf("the explanation is %v, %v", explained, err)
		}
		d.submit(d.template(aFunction, only("far")))
		wait.UntilMet(t, func() string {
			r, err := here.state().ListTasks(t.Context(), &mobulav1.ListTasksRequest{Scope: wholeCluster})
			if tasks := r.GetTasks(); len(tasks) != 2 || !tasks[0].GetInfeasible() || tasks[1].GetInfeasible() {
				return fmt.Sprintf("the tasks are %v, %v", tasks, err)
			}
			return ""
		})
	})
}
