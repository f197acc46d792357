package execution_test

import (
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// The simulator has the cases with several nodes. It does not derive the ids of child tasks, so the retries that join
// them are tested here.

var (
	withoutCPU  = nodetest.Options(func(o *mobulav1.Options) { o.NumCpus = new(int64) })
	ownsProcess = nodetest.Options(func(o *mobulav1.Options) { o.Isolation = mobulav1.Isolation_ISOLATION_PROCESS })
)

func below(e *mobulav1.Execute) func(*mobulav1.Submit) {
	return func(m *mobulav1.Submit) { m.Parent = e.GetHandle() }
}

// crashedParent is a task whose worker has crashed while its child was running in another worker.
type crashedParent struct {
	w             *nodetest.World
	d, runner     *nodetest.Peer
	parent, child nodetest.Call
	running       *mobulav1.Execute
}

func crashParent(t *testing.T, retries int32) crashedParent {
	t.Helper()
	c := crashedParent{w: nodetest.Open(t)}
	c.d = c.w.Driver()
	c.parent = c.d.Submit(c.d.Template(nodetest.AFunction, ownsProcess,
		nodetest.Options(func(o *mobulav1.Options) { o.MaxRetries = &retries })))
	first := c.w.Worker()
	c.child = first.Submit(first.Template(nodetest.AFunction, withoutCPU), below(first.Executes(c.parent)))
	c.runner = c.w.Worker()
	c.running = c.runner.Executes(c.child)
	first.Crash()
	return c
}

// sweep looks for unreachable orphans at once.
func sweep(w *nodetest.World) { w.Locked(func(n *nodetest.Node) { n.Orphans.Sweep() }) }

func TestARetryAdoptsTheChildThatItJoins(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := crashParent(t, 1)
		sweep(c.w)
		second := c.w.Worker()
		e := second.Executes(c.parent)
		sweep(c.w)
		joined := second.Submit(second.Template(nodetest.AFunction, withoutCPU), below(e), nodetest.As(c.child.ID))
		second.Release(joined.Object(0))
		second.Done(e, "parent")
		c.d.Result(c.parent, 0)
		sweep(c.w)
		c.runner.Silence()
	})
}

func TestAJoinedChildIsOrphanedAgainByTheNextCrash(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := crashParent(t, 1)
		second := c.w.Worker()
		second.Submit(second.Template(nodetest.AFunction, withoutCPU), below(second.Executes(c.parent)),
			nodetest.As(c.child.ID))
		second.Silence()
		second.Crash()
		nodetest.Expect[*mobulav1.CancelTask](c.runner)
	})
}

func TestAChildStopsWhenTheRetryEndsWithoutJoiningIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := crashParent(t, 1)
		second := c.w.Worker()
		second.Done(second.Executes(c.parent), "parent")
		nodetest.Expect[*mobulav1.CancelTask](c.runner) // The process is shared, so it is not killed.
		c.runner.Failed(c.running)
		c.d.Result(c.parent, 0)
		c.d.Goodbye()
		c.w.Quiescent()
	})
}

func TestATaskThatIsBeingStoppedIsNotJoined(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := crashParent(t, 0)
		c.d.Failure(c.parent, mobulav1.ErrorKind_ERROR_KIND_WORKER_CRASHED)
		nodetest.Expect[*mobulav1.CancelTask](c.runner)
		again := c.d.Submit(c.d.Template(nodetest.AFunction, ownsProcess), nodetest.As(c.child.ID))
		second := c.w.Worker()
		e := second.Executes(again)
		c.runner.Failed(c.running)
		c.runner.Silence()
		second.Done(e, "its own outcome")
		if got := c.d.Result(again, 0); got != "its own outcome" {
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
			w := nodetest.Open(t)
			d := w.Driver()
			a := d.Submit(d.Template(nodetest.AnActor,
				nodetest.Options(func(o *mobulav1.Options) { o.Isolation = isolation })))
			wk := w.Worker()
			wk.Done(wk.Executes(a), "actor")
			d.Result(a, 0)
			wk.Submit(wk.Template(nodetest.AFunction, nodetest.Options(func(o *mobulav1.Options) {
				o.Resources = map[string]int64{"missing": kernel.Unit}
			})))
			wait.UntilMet(t, func() string { return expectUnfinished(w, 1) })
			wk.Crash()
			sweep(w)
			if problem := expectUnfinished(w, want); problem != "" {
				t.Errorf("%v: %s", isolation, problem)
			}
		}
	})
}

func expectUnfinished(w *nodetest.World, want int) (problem string) {
	w.Locked(func(n *nodetest.Node) {
		for j := range n.Jobs.Values() {
			if j.Budget.Tasks != want {
				problem = "the job has another number of unfinished tasks"
			}
		}
	})
	return problem
}
