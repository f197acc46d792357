package view_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/view"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// awaitDeadlocks makes the nodes check their long waits until the cluster has that many deadlocks, and returns them.
func awaitDeadlocks(count int, nodes ...*nodetest.World) (found []*mobulav1.Deadlock) {
	t := nodes[0].T
	t.Helper()
	wait.UntilMet(t, func() string {
		for _, w := range nodes {
			w.Locked(func(n *nodetest.Node) {
				for _, t := range n.Reporter.BlockedTasks() {
					t.Extend().WaitTicks = view.LongWaitTicks
				}
				n.Explainer.SearchCluster(n.Reporter.BlockedTasks())
			})
		}
		r, err := nodes[0].State().Activity().GetWaiting(t.Context(),
			&mobulav1.GetWaitingRequest{Scope: nodetest.WholeCluster})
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
		here, there := nodetest.OpenBoth(t)
		here.State()
		there.State()
		d := here.Driver()
		first := d.Submit(d.Template(nodetest.AFunction, nodetest.Only("near")))
		near := here.Worker()
		nearRun := near.Executes(first)
		second := d.Submit(d.Template(nodetest.AFunction, nodetest.Only("far")), nodetest.Inside(first.Object(0)))
		far := there.Worker()
		farRun := far.Executes(second)
		near.Hold(second.Object(0))
		near.Send(nodetest.Awaiting(nearRun, 0, second.Object(0)))
		far.Send(nodetest.Awaiting(farRun, 0, first.Object(0)))

		cycle := awaitDeadlocks(1, here, there)[0].GetCycle()
		if len(cycle) != 2 || string(cycle[0].GetTaskId()) != string(first.TaskId) ||
			string(cycle[1].GetNodeId()) != string(there.N.ID[:]) {
			t.Errorf("the cycle is %v", cycle)
		}
		if text := d.Warning(); !strings.Contains(text, "deadlock: 2 calls wait for each other") {
			t.Errorf("the warning is %q", text)
		}
		for _, w := range []*nodetest.World{here, there} {
			wait.UntilMet(t, func() string {
				awaitDeadlocks(1, here, there) // This makes the waits long on both nodes.
				r, err := w.State().Explain(t.Context(),
					&mobulav1.ExplainRequest{Id: second.TaskId, Scope: nodetest.WholeCluster})
				if text := r.GetText(); !strings.HasPrefix(text, fmt.Sprintf("task %x: ", second.TaskId)) ||
					strings.Count(text, "deadlock: 2 calls wait for each other") != 1 {
					return fmt.Sprintf("the explanation is %q, %v", text, err)
				}
				return ""
			})
		}
		// The first task, whose node reports the deadlock, still waits.
		far.Send(&mobulav1.Unblocked{Handle: farRun.GetHandle()})
		awaitDeadlocks(0, here, there)
	})
}

func TestATaskIsInfeasibleInEveryViewOnlyIfNoNodeCanRunIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenBoth(t)
		here.State()
		there.State()
		d := here.Driver()
		task := d.Submit(d.Template(nodetest.AFunction, nodetest.Only("nowhere")))
		if text := d.Warning(); !strings.Contains(text, "infeasible") {
			t.Errorf("the warning is %q", text)
		}
		explained, err := here.State().Explain(t.Context(),
			&mobulav1.ExplainRequest{Id: task.TaskId, Scope: nodetest.WholeCluster})
		if err != nil || !strings.Contains(explained.GetText(), "infeasible") ||
			explained.GetSteps()[0].GetReason() != mobulav1.WaitReason_WAIT_REASON_INFEASIBLE {
			t.Errorf("the explanation is %v, %v", explained, err)
		}
		d.Submit(d.Template(nodetest.AFunction, nodetest.Only("far")))
		wait.UntilMet(t, func() string {
			r, err := here.State().ListTasks(t.Context(), &mobulav1.ListTasksRequest{Scope: nodetest.WholeCluster})
			if tasks := r.GetTasks(); len(tasks) != 2 || !tasks[0].GetInfeasible() || tasks[1].GetInfeasible() {
				return fmt.Sprintf("the tasks are %v, %v", tasks, err)
			}
			return ""
		})
	})
}
