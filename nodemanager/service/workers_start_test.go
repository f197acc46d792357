package service

import (
	"os"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/workerpool"
)

// submitIsolated opens a node with some cores, and submits tasks that each need a process and have no retry. The node
// has a CPU for each.
func submitIsolated(t *testing.T, cores, tasks int) (w *world, d *peer, calls []call) {
	t.Helper()
	w = open(t, func(c *Config) { c.CPUs, c.Resources.CPUs, c.Scheduler.StartBackoffNs = cores, int64(tasks)*unit, 1 })
	d = w.driver()
	f := d.template(aFunction, atMostOnce, options(func(o *mobulav1.Options) {
		o.Isolation = mobulav1.Isolation_ISOLATION_PROCESS
	}))
	for range tasks {
		calls = append(calls, d.submit(f))
	}
	d.silence()
	return w, d, calls
}

func TestANodeStartsAsManyWorkersAtATimeAsItHasCores(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for cores, want := range map[int]int{1: 4, 12: 12} {
			w, _, _ := submitIsolated(t, cores, 16)
			w.locked(func(n *Node) {
				if got := len(n.workers.byID); got != want {
					t.Errorf("%d workers start on %d cores, want %d", got, cores, want)
				}
			})
		}
	})
}

func TestTasksOutlastTwoRoundsOfWorkersThatMissTheirStartLimit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const workers = 4
		w, d, calls := submitIsolated(t, workers, workers)
		var starting []*proc
		for range workers {
			starting = append(starting, w.process())
		}
		for range 2 * workers { // On a slow machine, the limits of one round expire one after another.
			starting[0].exit(workerpool.ExitReason{
				Kind: workerpool.TakeoverFailed, Err: os.ErrDeadlineExceeded, Code: -1,
			})
			starting = append(starting[1:], w.process())
		}
		wk := starting[0].peer(w)
		wk.send(starting[0].hello())
		expect[*mobulav1.Welcome](wk)
		for _, c := range calls {
			wk.done(wk.executes(c), "late")
			if got := d.result(c, 0); got != "late" {
				t.Errorf("the result is %q", got)
			}
		}
	})
}

func TestAWaitForTheLimitOnStartsIsReportedIfNoStartFinishes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, d, _ := submitIsolated(t, 1, 16)
		w.look(waitChecks - 1)
		w.worker().execute()
		w.look(waitChecks - 1)
		d.silence()
		w.look(1)
		d.warnedOfLimit("limit of 4 workers that start")
	})
}

func TestSlowStartsWithinTheLimitAreNotReported(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, d, _ := submitIsolated(t, 1, startingMin)
		w.look(waitChecks)
		d.silence()
	})
}
