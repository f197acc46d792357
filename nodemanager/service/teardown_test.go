package service

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// looked returns how many objects the node has visited that no event named.
func (w *world) looked() int {
	w.n.loop.mu.Lock()
	defer w.n.loop.mu.Unlock()
	return w.n.dir.Scanned()
}

// gone waits until these are the job's only workers on the node.
func (w *world) gone(of *peer, but ...*peer) {
	w.t.Helper()
	wait.UntilMet(w.t, func() string {
		w.n.loop.mu.Lock()
		defer w.n.loop.mu.Unlock()
		for _, x := range w.n.workers.byID {
			stays := slices.ContainsFunc(but, func(p *peer) bool { return p.process.spec.Worker == x.id })
			if string(x.job.id[:]) == string(of.welcome.GetJobId()) && !stays {
				return "a worker of the job is left"
			}
		}
		return ""
	})
}

// The teardown of a process, a job or a placement group costs the same however many unrelated objects exist.
func TestTeardownCostDoesNotGrowWithUnrelatedObjects(t *testing.T) {
	t.Parallel()
	isolated := options(func(o *mobulav1.Options) { o.Isolation = mobulav1.Isolation_ISOLATION_PROCESS })
	for name, end := range map[string]func(w *world){
		"a worker that crashes": func(w *world) {
			d := w.driver()
			c := d.submit(d.template(aFunction, options(func(o *mobulav1.Options) { o.MaxRetries = new(int32) })))
			wk := w.worker()
			wk.executes(c)
			wk.crash()
			d.failure(c, mobulav1.ErrorKind_ERROR_KIND_WORKER_CRASHED)
		},
		"a job": func(w *world) {
			d := w.driver()
			f := d.template(aFunction, isolated)
			first, second := d.submit(f), d.submit(f)
			w.worker().executes(first)
			w.worker().executes(second)
			d.goodbye()
			w.gone(d)
		},
		"a driver with a detached actor": func(w *world) {
			d, wk := w.pythonDriver()
			detached := d.submit(d.template(anActor, detachedActor))
			wk.done(wk.executes(detached), "actor")
			d.result(detached, 0)
			f := d.template(aFunction, inPython)
			runs := d.submit(f)
			runner := w.pythonWorker()
			runner.executes(runs)
			d.submit(f, refs(runs.object(0)))
			d.goodbye()
			w.gone(d, wk)
		},
		"a placement group": func(w *world) {
			d := w.driver()
			gid, _ := d.group(1, nil, 1)
			f := d.template(aFunction, inGroup(gid, 0), isolated)
			runs, waits := d.submit(f), d.submit(f)
			wk := w.worker()
			wk.executes(runs)
			d.ungroup(gid)
			d.failure(waits, mobulav1.ErrorKind_ERROR_KIND_PLACEMENT_GROUP_REMOVED)
			wk.crash()
			d.failure(runs, mobulav1.ErrorKind_ERROR_KIND_PLACEMENT_GROUP_REMOVED)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := open(t, fourCPUs)
				rich := w.driver()
				for range 100 {
					rich.put(value("besides"))
				}
				pending := rich.submit(rich.template(aFunction,
					options(func(o *mobulav1.Options) { o.Resources = map[string]int64{"nowhere": unit} })))
				rich.warning()
				rich.put(value("what could begin a cycle", pending.object(0)))
				rich.silence()
				before := w.looked()
				end(w)
				if n := w.looked() - before; n > 0 {
					t.Errorf("the node looked at %d objects", n)
				}
			})
		})
	}
}

// unfinishedAgrees compares the functions' tasks that jobs list with those that have no outcome.
func (w *world) unfinishedAgrees() {
	w.t.Helper()
	var missing []*task
	w.locked(func(n *Node) {
		listed := make(map[*task]bool)
		for _, j := range n.jobs.byID {
			for _, t := range j.unfinished(func(*scheduler.Class) bool { return true }) {
				listed[t] = t.Spec.Kind == lifecycle.Function
			}
		}
		for o := range n.dir.All() {
			if t, ok := o.Producer.(*task); ok && o == &t.first && t.Spec.Kind == lifecycle.Function &&
				!t.Done() && !listed[t] {
				missing = append(missing, t)
			}
		}
	})
	if len(missing) > 0 {
		w.t.Fatalf("%d tasks have not ended and are not listed, task %v for one", len(missing), missing[0].id())
	}
}

// The control plane would otherwise record that the job has failed together with its node.
func TestAClosingNodeFirstRecordsTheEndOfAJob(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		release := w.control.hold()
		w.driver().goodbye()
		w.quiescent()
		closed := make(chan error)
		go func() { closed <- w.n.Close() }()
		select {
		case err := <-closed:
			t.Fatalf("the node has closed without an answer: %v", err)
		case <-time.After(endFlushTimeout / 20):
		}
		release()
		if err := <-closed; err != nil {
			t.Fatal(err)
		}
		succeeded := func(c *mobulav1.Command) bool {
			return c.GetFinishJob().GetStatus() == mobulav1.JobStatus_JOB_STATUS_SUCCEEDED
		}
		if len(w.control.sent(succeeded)) != 1 {
			t.Error("the job's end was not recorded")
		}
	})
}
