package execution_test

import (
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

func TestADetachedActorOutlivesItsDriver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, func(c *kernel.Config) { c.Resources.CPUs = 4 * kernel.Unit })
		d, wk := w.PythonDriver()
		code := d.Put(nodetest.Value("code"))
		withCode := func(m *mobulav1.Template) { m.Definition = code[:] }
		detached := d.Submit(d.Template(nodetest.AnActor, nodetest.DetachedActor, withCode))
		wk.Done(wk.Executes(detached), "actor")
		d.Result(detached, 0)

		plain := d.Submit(d.Template(nodetest.AnActor, nodetest.InPython))
		plainWorker := w.PythonWorker()
		plainWorker.Done(plainWorker.Executes(plain), "actor")
		d.Result(plain, 0)
		running := d.Submit(d.Template(nodetest.AFunction, nodetest.InPython))
		runner := w.PythonWorker()
		runner.Executes(running)

		d.Goodbye()
		plainWorker.Order() // The worker is stopped, because its actor has no handle left.
		if why := runner.Order(); why != "its work was cancelled" {
			t.Error(why)
		}

		other := w.Driver(nodetest.InPythonHello)
		w.Process()
		found := other.LookUp("detached").GetActor()
		if found == nil {
			t.Fatal("the actor is not found")
		}
		m := other.Template(nodetest.AMethod, nodetest.InPython)
		call := other.Submit(m, nodetest.On(detached))
		e := wk.Executes(call)
		wk.Get(code) // The objects of the actor's job still exist.
		if got := wk.Answer(code); got != "code" {
			t.Error(got)
		}
		child := wk.Submit(wk.Template(nodetest.AFunction, nodetest.InPython),
			func(s *mobulav1.Submit) { s.Parent = e.GetHandle() })
		wk.Send(&mobulav1.Blocked{Handle: e.GetHandle()})
		helper := w.PythonWorker()
		if helper.Process.Spec.Job != wk.Process.Spec.Job {
			t.Error("a task that a detached actor submits belongs to another job")
		}
		helper.Done(helper.Executes(child), "child")
		wk.Result(child, 0)
		wk.Done(e, "alive")
		if got := other.Result(call, 0); got != "alive" {
			t.Error(got)
		}

		handle := detached.Object(0)
		other.Send(&mobulav1.KillActor{ActorId: detached.TaskId, NoRestart: true})
		late := other.Submit(m, nodetest.On(detached))
		other.Failure(late, mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED)
		other.Release(handle)
		other.Goodbye()
		w.Quiescent()
	})
}

func TestADetachedActorNeedsNoHandle(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d, wk := w.PythonDriver()
		detached := d.Submit(d.Template(nodetest.AnActor, nodetest.DetachedActor))
		wk.Done(wk.Executes(detached), "actor")
		d.Result(detached, 0)
		d.Release(detached.Object(0))
		d.Silence()
		if found := d.LookUp("detached"); found.GetActor() == nil {
			t.Errorf("the actor stopped when its last handle was released: %v", found)
		}
		d.Send(&mobulav1.KillActor{ActorId: detached.TaskId, NoRestart: true})
		d.Goodbye()
		w.Quiescent()
	})
}

func TestAJobEndsWithItsLastDetachedActor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d, wk := w.PythonDriver()
		detached := d.Submit(d.Template(nodetest.AnActor, nodetest.DetachedActor))
		wk.Done(wk.Executes(detached), "actor")
		d.Result(detached, 0)
		d.Goodbye()
		w.Locked(func(n *nodetest.Node) {
			if jobs, actors := n.Jobs.Count(), len(n.Actors.SortedIDs()); jobs != 1 || actors != 1 {
				t.Errorf("%d jobs, %d actors", jobs, actors)
			}
		})
		wk.Crash()
		w.Quiescent()
	})
}

// The actors and tasks that a detached actor has created survive the driver, and the actor can still create named
// actors.
func TestTheDescendantsOfADetachedActorOutliveItsDriver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, func(c *kernel.Config) { c.Resources.CPUs = 4 * kernel.Unit })
		d, wk := w.PythonDriver()
		detached := d.Submit(d.Template(nodetest.AnActor, nodetest.DetachedActor, nodetest.Restarts(1)))
		wk.Done(wk.Executes(detached), "actor")
		d.Result(detached, 0)
		call := d.Submit(d.Template(nodetest.AMethod, nodetest.InPython), nodetest.On(detached))
		e := wk.Executes(call)
		inside := func(s *mobulav1.Submit) { s.Parent = e.GetHandle() }
		child := wk.Submit(wk.Template(nodetest.AnActor, nodetest.InPython, nodetest.Named("child", false)), inside)
		childWorker := w.PythonWorker()
		childWorker.Done(childWorker.Executes(child), "child")
		wk.Result(child, 0)
		// A background thread of the actor submits it.
		grandchild := childWorker.Submit(childWorker.Template(nodetest.AFunction, nodetest.InPython))
		runner := w.PythonWorker()
		running := runner.Executes(grandchild)
		d.Goodbye()

		runner.Done(running, "done")
		if got := childWorker.Result(grandchild, 0); got != "done" {
			t.Errorf("the task of the actor's child returned %q", got)
		}
		second := wk.Submit(wk.Template(nodetest.AnActor, nodetest.InPython, nodetest.Named("second", false)), inside)
		runner.Done(runner.Executes(second), "second")
		if got := wk.Result(second, 0); got != "second" {
			t.Errorf("the constructor of a named actor returned %q", got)
		}
		other := w.Driver(nodetest.InPythonHello)
		w.Process()
		for _, name := range []string{"child", "second"} {
			if other.LookUp(name).GetActor() == nil {
				t.Errorf("the actor %q is not found", name)
			}
		}
		wk.Crash() // The actor restarts without a driver.
		wk = w.PythonWorker()
		wk.Done(wk.Executes(detached), "actor")
		third := wk.Submit(wk.Template(nodetest.AnActor, nodetest.InPython, nodetest.Named("third", false)))
		runner = w.PythonWorker()
		runner.Done(runner.Executes(third), "third")
		if got := wk.Result(third, 0); got != "third" {
			t.Errorf("the constructor of an actor that the second incarnation created returned %q", got)
		}
		wk.Crash()
		for _, name := range []string{"detached", "child", "second", "third"} {
			if found := other.LookUp(name); found.GetActor() != nil {
				t.Errorf("the actor %q outlives its job", name)
			}
		}
		other.Goodbye()
		w.Quiescent()
	})
}

func TestAJobEndsWhileOneOfItsActorsWaitsForTheResourcesOfAnother(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, func(c *kernel.Config) { c.Resources.CPUs = kernel.Unit })
		d, wk := w.PythonDriver()
		holding := d.Template(nodetest.AnActor, nodetest.InPython,
			func(m *mobulav1.Template) { m.Options.NumCpus = new(int64(kernel.Unit)) })
		first := d.Submit(holding)
		wk.Done(wk.Executes(first), "actor")
		d.Result(first, 0)
		// The call keeps the actor alive after its handle is gone.
		wk.Executes(d.Submit(d.Template(nodetest.AMethod, nodetest.InPython), nodetest.On(first)))
		free := d.Submit(d.Template(nodetest.AFunction, nodetest.InPython, func(m *mobulav1.Template) {
			m.Options.NumCpus = new(int64(0))
		}))
		idle := w.PythonWorker()
		idle.Done(idle.Executes(free), "done")
		d.Result(free, 0)
		// When the first actor stops, the second gets the idle worker, in the same event that stops the second.
		second := d.Submit(holding)
		d.Submit(d.Template(nodetest.AMethod, nodetest.InPython), nodetest.On(second))
		d.Goodbye()
		idle.Order()
	})
}
