package service

import (
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// The simulator has the cases with several nodes. It does not derive the ids of child tasks, so the retries that join
// them are tested here.

var (
	withoutCPU  = options(func(o *mobulav1.Options) { o.NumCpus = new(int64) })
	ownsProcess = options(func(o *mobulav1.Options) { o.Isolation = mobulav1.Isolation_ISOLATION_PROCESS })
)

func below(e *mobulav1.Execute) func(*mobulav1.Submit) {
	return func(m *mobulav1.Submit) { m.Parent = e.GetHandle() }
}

// crashedParent is a task whose worker has crashed while its child was running in another worker.
type crashedParent struct {
	w             *world
	d, runner     *peer
	parent, child call
	running       *mobulav1.Execute
}

func crashParent(t *testing.T, retries int32) crashedParent {
	t.Helper()
	c := crashedParent{w: open(t)}
	c.d = c.w.driver()
	c.parent = c.d.submit(c.d.template(aFunction, ownsProcess,
		options(func(o *mobulav1.Options) { o.MaxRetries = &retries })))
	first := c.w.worker()
	c.child = first.submit(first.template(aFunction, withoutCPU), below(first.executes(c.parent)))
	c.runner = c.w.worker()
	c.running = c.runner.executes(c.child)
	first.crash()
	return c
}

// sweep looks for unreachable orphans at once.
func (w *world) sweep() { w.locked(func(n *Node) { n.orphans.sweep() }) }

func TestARetryAdoptsTheChildThatItJoins(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := crashParent(t, 1)
		c.w.sweep()
		second := c.w.worker()
		e := second.executes(c.parent)
		c.w.sweep()
		joined := second.submit(second.template(aFunction, withoutCPU), below(e), as(c.child.id))
		second.release(joined.object(0))
		second.done(e, "parent")
		c.d.result(c.parent, 0)
		c.w.sweep()
		c.runner.silence()
	})
}

func TestAJoinedChildIsOrphanedAgainByTheNextCrash(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := crashParent(t, 1)
		second := c.w.worker()
		second.submit(second.template(aFunction, withoutCPU), below(second.executes(c.parent)), as(c.child.id))
		second.silence()
		second.crash()
		expect[*mobulav1.CancelTask](c.runner)
	})
}

func TestAChildStopsWhenTheRetryEndsWithoutJoiningIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := crashParent(t, 1)
		second := c.w.worker()
		second.done(second.executes(c.parent), "parent")
		expect[*mobulav1.CancelTask](c.runner) // The process is shared, so it is not killed.
		c.runner.failed(c.running)
		c.d.result(c.parent, 0)
		c.d.goodbye()
		c.w.quiescent()
	})
}

func TestATaskThatIsBeingStoppedIsNotJoined(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := crashParent(t, 0)
		c.d.failure(c.parent, mobulav1.ErrorKind_ERROR_KIND_WORKER_CRASHED)
		expect[*mobulav1.CancelTask](c.runner)
		again := c.d.submit(c.d.template(aFunction, ownsProcess), as(c.child.id))
		second := c.w.worker()
		e := second.executes(again)
		c.runner.failed(c.running)
		c.runner.silence()
		second.done(e, "its own outcome")
		if got := c.d.result(again, 0); got != "its own outcome" {
			t.Error(got)
		}
	})
}

func TestWorkWithoutAParentIsOrphanedOnlyIfAnActorHasTheProcessToItself(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for isolation, want := range map[mobulav1.Isolation]int{
			mobulav1.Isolation_ISOLATION_PROCESS: 0, mobulav1.Isolation_ISOLATION_UNSPECIFIED: 1,
		} {
			w := open(t)
			d := w.driver()
			a := d.submit(d.template(anActor, options(func(o *mobulav1.Options) { o.Isolation = isolation })))
			wk := w.worker()
			wk.done(wk.executes(a), "actor")
			d.result(a, 0)
			wk.submit(wk.template(aFunction, options(func(o *mobulav1.Options) {
				o.Resources = map[string]int64{"missing": unit}
			})))
			wait.UntilMet(t, func() string { return w.expectUnfinished(1) })
			wk.crash()
			w.sweep()
			if problem := w.expectUnfinished(want); problem != "" {
				t.Errorf("%v: %s", isolation, problem)
			}
		}
	})
}

func (w *world) expectUnfinished(want int) (problem string) {
	w.locked(func(n *Node) {
		for j := range n.jobs.values() {
			if j.budget.tasks != want {
				problem = "the job has another number of unfinished tasks"
			}
		}
	})
	return problem
}
