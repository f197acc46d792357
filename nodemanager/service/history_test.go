package service

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/keyspace"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

func TestAFinishedSupervisorLeavesNoHistory(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for namespace, want := range map[string]string{
			keyspace.Supervisors + "a": "0 tasks, 0 actors, 0 workers, 0 jobs; recorded actors: false",
			"of a user":                "2 tasks, 1 actors, 1 workers, 1 jobs; recorded actors: true",
		} {
			w := open(t)
			d := w.driver(func(h *mobulav1.Hello) { h.Namespace = namespace })
			actor := d.submit(d.template(anActor))
			wk := w.worker()
			wk.done(wk.executes(actor), "actor")
			d.result(actor, 0)
			call := d.submit(d.template(aMethod), on(actor))
			wk.done(wk.executes(call), "done")
			d.result(call, 0)
			d.goodbye()
			wait.UntilMet(t, func() string {
				var running int
				var finished, recorded bool
				var got string
				w.control.locked(func() {
					finished = slices.ContainsFunc(w.control.commands, func(c *mobulav1.Command) bool {
						return c.GetFinishJob() != nil
					})
					recorded = slices.ContainsFunc(w.control.commands, func(c *mobulav1.Command) bool {
						return c.GetCreateActor() != nil
					})
				})
				w.locked(func(n *Node) {
					running = n.jobs.count() + len(slices.Collect(n.workers.values()))
					got = fmt.Sprintf("%d tasks, %d actors, %d workers, %d jobs; recorded actors: %t",
						len(n.history.all()), len(n.actors.recentlyDead()),
						len(n.workers.recentExits()), len(slices.Collect(n.activity.records().Jobs())), recorded)
				})
				if !finished || running > 0 || got != want {
					return fmt.Sprintf("the job %q has left %s", namespace, got)
				}
				return ""
			})
		}
	})
}

func TestTheHistoryForgetsTheTasksOfTheOldestJobs(t *testing.T) {
	t.Parallel()
	running, th := &template{job: new(job)}, newTaskHistory(nil, nil)
	th.onJobEnded(new(job)) // It has had no task.
	for i := range historyMax {
		// The ring has wrapped around.
		e := finishedTask{tmpl: running, finished: int64((i + historyMax - 50) % historyMax)}
		if i < historyJobsMax {
			e.tmpl = &template{job: new(job)}
		}
		th.ring = append(th.ring, e)
	}
	th.newest = 49
	for _, e := range th.all()[:historyJobsMax] {
		th.onJobEnded(e.tmpl.job)
	}
	if want := historyMax - (historyJobsMax/10 - 1); len(th.ring) != want || len(th.ended) > historyJobsMax ||
		th.newest != want-1 {
		t.Fatalf("%d tasks and %d jobs are left, and the newest task is number %d", len(th.ring),
			len(th.ended), th.newest)
	}
	for i, e := range th.ring[1:] {
		if e.finished <= th.ring[i].finished {
			t.Fatalf("task %d is out of order, so the ring would overwrite newer tasks first", i+1)
		}
	}
}
