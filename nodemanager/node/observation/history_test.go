package observation

import (
	"testing"

	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

func TestTheHistoryForgetsTheTasksOfTheOldestJobs(t *testing.T) {
	t.Parallel()
	running, th := &kernel.Template{Job: new(kernel.Job)}, newTaskHistory(nil, nil)
	th.OnJobEnded(new(kernel.Job)) // It has had no task.
	for i := range historyMax {
		// The ring has wrapped around.
		e := FinishedTask{
			Template: running,
			Finished: int64((i + historyMax - 50) % historyMax),
		}
		if i < historyJobsMax {
			e.Template = &kernel.Template{Job: new(kernel.Job)}
		}
		th.ring = append(th.ring, e)
	}
	th.newest = 49
	for _, e := range th.All()[:historyJobsMax] {
		th.OnJobEnded(e.Template.Job)
	}
	if want := historyMax - (historyJobsMax/10 - 1); len(th.ring) != want ||
		len(th.ended) > historyJobsMax ||
		th.newest != want-1 {
		t.Fatalf("%d tasks and %d jobs are left, and the newest task is number %d", len(th.ring),
			len(th.ended), th.newest)
	}
	for i, e := range th.ring[1:] {
		if e.Finished <= th.ring[i].Finished {
			t.Fatalf("task %d is out of order, so the ring would overwrite newer tasks first", i+1)
		}
	}
}
