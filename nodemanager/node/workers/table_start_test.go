package workers_test

import (
	"os"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/nodemanager/system/workerpool"
)

// looksBeforeWarning is how many looks in a row must find a wait at a limit before the driver is warned.
const looksBeforeWarning = 4

// submitIsolated opens a node with some cores, and submits tasks that each need a process and have no retry. The node
// has a CPU for each.
func submitIsolated(t *testing.T, cores, tasks int) (w *nodetest.World, d *nodetest.Peer, calls []nodetest.Call) {
	t.Helper()
	w = nodetest.Open(t, nodetest.Watchful, func(c *kernel.Config) {
		c.CPUs, c.Resources.CPUs, c.Scheduler.StartBackoffNs = cores, int64(tasks)*kernel.Unit, 1
	})
	d = w.Driver()
	f := d.Template(nodetest.AFunction, nodetest.NoRetries, nodetest.Options(func(o *mobulav1.Options) {
		o.Isolation = mobulav1.Isolation_ISOLATION_PROCESS
	}))
	for range tasks {
		calls = append(calls, d.Submit(f))
	}
	d.Silence()
	return w, d, calls
}

func TestANodeStartsAsManyWorkersAtATimeAsItHasCores(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for cores, want := range map[int]int{1: 4, 12: 12} {
			w, _, _ := submitIsolated(t, cores, 16)
			w.Locked(func(n *nodetest.Node) {
				if got := len(n.Workers.SortedIDs()); got != want {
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
		var starting []*nodetest.Proc
		for range workers {
			starting = append(starting, w.Process())
		}
		for range 2 * workers { // On a slow machine, the limits of one round expire one after another.
			starting[0].Exit(workerpool.ExitReason{
				Kind: workerpool.TakeoverFailed, Err: os.ErrDeadlineExceeded, Code: -1,
			})
			starting = append(starting[1:], w.Process())
		}
		wk := starting[0].Peer(w)
		wk.Send(starting[0].Hello())
		nodetest.Expect[*mobulav1.Welcome](wk)
		for _, c := range calls {
			wk.Done(wk.Executes(c), "late")
			if got := d.Result(c, 0); got != "late" {
				t.Errorf("the result is %q", got)
			}
		}
	})
}

func TestAWaitForTheLimitOnStartsIsReportedIfNoStartFinishes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, d, _ := submitIsolated(t, 1, 16)
		w.Look(looksBeforeWarning - 1)
		w.Worker().Execute()
		w.Look(looksBeforeWarning - 1)
		d.Silence()
		w.Look(1)
		d.WarnedOfLimit("limit of 4 workers that start")
	})
}

func TestSlowStartsWithinTheLimitAreNotReported(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const limit = 4 // on a node with one core
		w, d, _ := submitIsolated(t, 1, limit)
		w.Look(looksBeforeWarning)
		d.Silence()
	})
}
