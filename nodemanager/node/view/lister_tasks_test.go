package view_test

import (
	"fmt"
	"maps"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// awaitStates waits until the plain list, the lists by state and the summary all say that these tasks run and those are
// queued.
func awaitStates(w *nodetest.World, running, queued []nodetest.Call) {
	w.T.Helper()
	for state, calls := range map[mobulav1.TaskState][]nodetest.Call{
		mobulav1.TaskState_TASK_STATE_RUNNING: running, mobulav1.TaskState_TASK_STATE_QUEUED: queued,
	} {
		want := make(map[id.Task]bool) // whether the task has a start time
		for _, c := range calls {
			want[c.ID] = state == mobulav1.TaskState_TASK_STATE_RUNNING
		}
		for _, filter := range []mobulav1.TaskState{mobulav1.TaskState_TASK_STATE_UNSPECIFIED, state} {
			wait.UntilMet(w.T, func() string {
				listed, err := w.State().ListTasks(w.T.Context(),
					&mobulav1.ListTasksRequest{Scope: nodetest.WholeCluster, State: filter})
				got := make(map[id.Task]bool)
				for _, row := range listed.GetTasks() {
					if row.GetState() == state {
						got[id.Task(row.GetTaskId())] = row.GetBegunUnixNs() > 0
					}
				}
				if count := summarized(w, state); !maps.Equal(got, want) || count != len(want) {
					return fmt.Sprintf("%v with the filter %v: got %v, %v and a count of %d, want %v", state, filter,
						got, err, count, want)
				}
				return ""
			})
		}
	}
}

func summarized(w *nodetest.World, state mobulav1.TaskState) (count int) {
	summary, err := w.State().SummarizeTasks(w.T.Context(),
		&mobulav1.SummarizeTasksRequest{Scope: nodetest.WholeCluster})
	if err != nil {
		w.T.Fatal(err)
	}
	for _, row := range summary.GetRows() {
		if row.GetState() == state {
			count += int(row.GetCount())
		}
	}
	return count
}

func TestACallThatWaitsForItsTurnIsQueuedOnEveryNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenBoth(t)
		d := here.Driver()
		actor := d.Submit(d.Template(nodetest.AnActor, nodetest.Only("far")))
		k := there.Worker()
		k.Done(k.Executes(actor), "made")
		method := d.Template(nodetest.AMethod)
		calls := []nodetest.Call{
			d.Submit(method, nodetest.On(actor)),
			d.Submit(method, nodetest.On(actor)),
			d.Submit(method, nodetest.On(actor)),
		}
		for i, c := range calls {
			e := k.Executes(c)
			awaitStates(here, calls[i:i+1], calls[i+1:])
			awaitStates(there, calls[i:i+1], calls[i+1:])
			k.Done(e, "done")
		}
	})
}

func TestOnlyTheCallsBeyondTheConcurrencyAreQueued(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		actor := d.Submit(d.Template(nodetest.AnActor,
			nodetest.Options(func(o *mobulav1.Options) { o.MaxConcurrency = 3 })))
		k := w.Worker()
		k.Done(k.Executes(actor), "made")
		method := d.Template(nodetest.AMethod)
		var calls []nodetest.Call
		for range 7 {
			c := d.Submit(method, nodetest.On(actor))
			k.Executes(c)
			calls = append(calls, c)
			running := min(3, len(calls))
			awaitStates(w, calls[:running], calls[running:])
		}
	})
}

func TestACallWaitsOnlyForItsOwnConcurrencyGroup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		actor := d.Submit(d.Template(nodetest.AnActor, nodetest.Options(func(o *mobulav1.Options) {
			o.ConcurrencyGroups = map[string]int32{"io": 1}
		})))
		k := w.Worker()
		k.Done(k.Executes(actor), "made")
		plain, io := d.Template(nodetest.AMethod),
			d.Template(nodetest.AMethod, nodetest.Options(func(o *mobulav1.Options) { o.ConcurrencyGroup = "io" }))
		first, second, third := d.Submit(plain, nodetest.On(actor)), d.Submit(plain, nodetest.On(actor)),
			d.Submit(io, nodetest.On(actor))
		awaitStates(w, []nodetest.Call{first, third}, []nodetest.Call{second})
		wait.UntilMet(t, func() string {
			status, err := w.State().GetStatus(t.Context(), new(mobulav1.GetStatusRequest))
			if counts := status.GetTasks(); counts.GetRunning() != 2 || counts.GetQueued() != 1 {
				return fmt.Sprintf("the status has %v, %v", counts, err)
			}
			return ""
		})
		listed, err := w.State().ListActors(t.Context(), new(mobulav1.ListActorsRequest))
		if rows := listed.GetActors(); len(rows) != 1 || rows[0].GetRunningCalls() != 2 ||
			rows[0].GetWaitingCalls() != 1 {
			t.Errorf("the actors are %v, %v", rows, err)
		}
	})
}
