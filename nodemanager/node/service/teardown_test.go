package service_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// looked returns how many objects the node has visited that no event named.
func looked(w *nodetest.World) int {
	w.N.Loop.Lock()
	defer w.N.Loop.Unlock()
	return w.N.Dir.Scanned()
}

// gone waits until these are the job's only workers on the node.
func gone(w *nodetest.World, of *nodetest.Peer, but ...*nodetest.Peer) {
	w.T.Helper()
	wait.UntilMet(w.T, func() string {
		w.N.Loop.Lock()
		defer w.N.Loop.Unlock()
		for x := range w.N.Workers.Values() {
			stays := slices.ContainsFunc(but, func(p *nodetest.Peer) bool { return p.Process.Spec.Worker == x.ID })
			if string(x.Job.ID[:]) == string(of.Welcome.GetJobId()) && !stays {
				return "a worker of the job is left"
			}
		}
		return ""
	})
}

// The teardown of a process, a job or a placement group costs the same however many unrelated objects exist.
func TestTeardownCostDoesNotGrowWithUnrelatedObjects(t *testing.T) {
	t.Parallel()
	isolated := nodetest.Options(func(o *mobulav1.Options) { o.Isolation = mobulav1.Isolation_ISOLATION_PROCESS })
	nowhere := nodetest.Options(func(o *mobulav1.Options) { o.Resources = map[string]int64{"nowhere": kernel.Unit} })
	for name, end := range map[string]func(w *nodetest.World){
		"a worker that crashes": func(w *nodetest.World) {
			d := w.Driver()
			c := d.Submit(d.Template(nodetest.AFunction, nodetest.NoRetries))
			wk := w.Worker()
			wk.Executes(c)
			wk.Crash()
			d.Failure(c, mobulav1.ErrorKind_ERROR_KIND_WORKER_CRASHED)
		},
		"a job": func(w *nodetest.World) {
			d := w.Driver()
			f := d.Template(nodetest.AFunction, isolated)
			first, second := d.Submit(f), d.Submit(f)
			w.Worker().Executes(first)
			w.Worker().Executes(second)
			d.Goodbye()
			gone(w, d)
		},
		"a driver with a detached actor": func(w *nodetest.World) {
			d, wk := w.PythonDriver()
			detached := d.Submit(d.Template(nodetest.AnActor, nodetest.DetachedActor))
			wk.Done(wk.Executes(detached), "actor")
			d.Result(detached, 0)
			f := d.Template(nodetest.AFunction, nodetest.InPython)
			runs := d.Submit(f)
			runner := w.PythonWorker()
			runner.Executes(runs)
			d.Submit(f, nodetest.Refs(runs.Object(0)))
			d.Goodbye()
			gone(w, d, wk)
		},
		"a placement group": func(w *nodetest.World) {
			d := w.Driver()
			gid, _ := d.Group(1, nil, 1)
			f := d.Template(nodetest.AFunction, nodetest.InGroup(gid, 0), isolated)
			runs, waits := d.Submit(f), d.Submit(f)
			wk := w.Worker()
			wk.Executes(runs)
			d.Ungroup(gid)
			d.Failure(waits, mobulav1.ErrorKind_ERROR_KIND_PLACEMENT_GROUP_REMOVED)
			wk.Crash()
			d.Failure(runs, mobulav1.ErrorKind_ERROR_KIND_PLACEMENT_GROUP_REMOVED)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := nodetest.Open(t, nodetest.FourCPUs)
				rich := w.Driver()
				for range 100 {
					rich.Put(nodetest.Value("besides"))
				}
				pending := rich.Submit(rich.Template(nodetest.AFunction, nowhere))
				rich.Warning()
				rich.Put(nodetest.Value("what could begin a cycle", pending.Object(0)))
				rich.Silence()
				before := looked(w)
				end(w)
				if n := looked(w) - before; n > 0 {
					t.Errorf("the node looked at %d objects", n)
				}
			})
		})
	}
}

// The control plane would otherwise record that the job has failed together with its node.
func TestAClosingNodeFirstRecordsTheEndOfAJob(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		release := w.Control.Hold()
		w.Driver().Goodbye()
		w.Quiescent()
		closed := make(chan error)
		go func() { closed <- w.N.Close() }()
		select {
		case err := <-closed:
			t.Fatalf("the node has closed without an answer: %v", err)
		case <-time.After(100 * time.Millisecond): // The node waits for up to two seconds.
		}
		release()
		if err := <-closed; err != nil {
			t.Fatal(err)
		}
		succeeded := func(c *mobulav1.Command) bool {
			return c.GetFinishJob().GetStatus() == mobulav1.JobStatus_JOB_STATUS_SUCCEEDED
		}
		if len(w.Control.Sent(succeeded)) != 1 {
			t.Error("the job's end was not recorded")
		}
	})
}
