package service

import (
	"fmt"
	"maps"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// awaitStates waits until the plain list, the lists by state and the summary all say that these tasks run and those are
// queued.
func (w *world) awaitStates(running, queued []call) {
	w.t.Helper()
	for state, calls := range map[mobulav1.TaskState][]call{
		mobulav1.TaskState_TASK_STATE_RUNNING: running, mobulav1.TaskState_TASK_STATE_QUEUED: queued,
	} {
		want := make(map[id.Task]bool) // whether the task has a start time
		for _, c := range calls {
			want[c.id] = state == mobulav1.TaskState_TASK_STATE_RUNNING
		}
		for _, filter := range []mobulav1.TaskState{mobulav1.TaskState_TASK_STATE_UNSPECIFIED, state} {
			wait.UntilMet(w.t, func() string {
				listed, err := w.state().ListTasks(w.t.Context(),
					&mobulav1.ListTasksRequest{Scope: wholeCluster, State: filter})
				got := make(map[id.Task]bool)
				for _, row := range listed.GetTasks() {
					if row.GetState() == state {
						got[id.Task(row.GetTaskId())] = row.GetBegunUnixNs() > 0
					}
				}
				if count := w.summarized(state); !maps.Equal(got, want) || count != len(want) {
					return fmt.Sprintf("%v with the filter %v: got %v, %v and a count of %d, want %v", state, filter,
						got, err, count, want)
				}
				return ""
			})
		}
	}
}

func (w *world) summarized(state mobulav1.TaskState) (count int) {
	summary, err := w.state().SummarizeTasks(w.t.Context(), &mobulav1.SummarizeTasksRequest{Scope: wholeCluster})
	if err != nil {
		w.t.Fatal(err)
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
		here, there := openBoth(t)
		d := here.driver()
		actor := d.submit(d.template(anActor, only("far")))
		k := there.worker()
		k.done(k.executes(actor), "made")
		method := d.template(aMethod)
		calls := []call{d.submit(method, on(actor)), d.submit(method, on(actor)), d.submit(method, on(actor))}
		for i, c := range calls {
			e := k.executes(c)
			here.awaitStates(calls[i:i+1], calls[i+1:])
			there.awaitStates(calls[i:i+1], calls[i+1:])
			k.done(e, "done")
		}
	})
}

func TestOnlyTheCallsBeyondTheConcurrencyAreQueued(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		d := w.driver()
		actor := d.submit(d.template(anActor, options(func(o *mobulav1.Options) { o.MaxConcurrency = 3 })))
		k := w.worker()
		k.done(k.executes(actor), "made")
		method := d.template(aMethod)
		var calls []call
		for range 7 {
			c := d.submit(method, on(actor))
			k.executes(c)
			calls = append(calls, c)
			running := min(3, len(calls))
			w.awaitStates(calls[:running], calls[running:])
		}
	})
}

func TestACallWaitsOnlyForItsOwnConcurrencyGroup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		d := w.driver()
		actor := d.submit(d.template(anActor, options(func(o *mobulav1.Options) {
			o.ConcurrencyGroups = map[string]int32{"io": 1}
		})))
		k := w.worker()
		k.done(k.executes(actor), "made")
		plain, io := d.template(aMethod),
			d.template(aMethod, options(func(o *mobulav1.Options) { o.ConcurrencyGroup = "io" }))
		first, second, third := d.submit(plain, on(actor)), d.submit(plain, on(actor)), d.submit(io, on(actor))
		w.awaitStates([]call{first, third}, []call{second})
		wait.UntilMet(t, func() string {
			status, err := w.state().GetStatus(t.Context(), new(mobulav1.GetStatusRequest))
			if counts := status.GetTasks(); counts.GetRunning() != 2 || counts.GetQueued() != 1 {
				return fmt.Sprintf("the status has %v, %v", counts, err)
			}
			return ""
		})
		listed, err := w.state().ListActors(t.Context(), new(mobulav1.ListActorsRequest))
		if rows := listed.GetActors(); len(rows) != 1 || rows[0].GetRunningCalls() != 2 ||
			rows[0].GetWaitingCalls() != 1 {
			t.Errorf("the actors are %v, %v", rows, err)
		}
	})
}
