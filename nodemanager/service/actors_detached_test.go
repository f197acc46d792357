package service

import (
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// These tests cover detached actors, which outlive their driver together with everything that they need.

func detachedActor(m *mobulav1.Template) {
	inPython(m)
	m.Options.Name, m.Options.Lifetime = "detached", mobulav1.Lifetime_LIFETIME_DETACHED
}

// lookUp finds an actor by its name.
func (p *peer) lookUp(name string) *mobulav1.Reply {
	p.t.Helper()
	p.last.query++
	p.send(&mobulav1.Query{Id: p.last.query, Kind: &mobulav1.Query_GetActor{GetActor: &mobulav1.GetActor{Name: name}}})
	return expect[*mobulav1.Reply](p)
}

func TestADetachedActorOutlivesItsDriver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t, func(c *Config) { c.Resources.CPUs = 4 * unit })
		d, wk := w.pythonDriver()
		code := d.put(value("code"))
		withCode := func(m *mobulav1.Template) { m.Definition = code[:] }
		detached := d.submit(d.template(anActor, detachedActor, withCode))
		wk.done(wk.executes(detached), "actor")
		d.result(detached, 0)

		plain := d.submit(d.template(anActor, inPython))
		plainWorker := w.pythonWorker()
		plainWorker.done(plainWorker.executes(plain), "actor")
		d.result(plain, 0)
		running := d.submit(d.template(aFunction, inPython))
		runner := w.pythonWorker()
		runner.executes(running)

		d.goodbye()
		plainWorker.order() // The worker is stopped, because its actor has no handle left.
		if why := runner.order(); why != "its work was cancelled" {
			t.Error(why)
		}

		other := w.driver(inPythonHello)
		w.process()
		found := other.lookUp("detached").GetActor()
		if found == nil {
			t.Fatal("the actor is not found")
		}
		m := other.template(aMethod, inPython)
		call := other.submit(m, on(detached))
		e := wk.executes(call)
		wk.get(code) // The objects of the actor's job still exist.
		if got := wk.answer(code); got != "code" {
			t.Error(got)
		}
		child := wk.submit(wk.template(aFunction, inPython), func(s *mobulav1.Submit) { s.Parent = e.GetHandle() })
		wk.send(&mobulav1.Blocked{Handle: e.GetHandle()})
		helper := w.pythonWorker()
		if helper.process.spec.Job != wk.process.spec.Job {
			t.Error("a task that a detached actor submits belongs to another job")
		}
		helper.done(helper.executes(child), "child")
		wk.result(child, 0)
		wk.done(e, "alive")
		if got := other.result(call, 0); got != "alive" {
			t.Error(got)
		}

		handle := detached.object(0)
		other.send(&mobulav1.KillActor{ActorId: detached.TaskId, NoRestart: true})
		late := other.submit(m, on(detached))
		other.failure(late, mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED)
		other.release(handle)
		other.goodbye()
		w.quiescent()
	})
}

func TestADetachedActorNeedsNoHandle(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		d, wk := w.pythonDriver()
		detached := d.submit(d.template(anActor, detachedActor))
		wk.done(wk.executes(detached), "actor")
		d.result(detached, 0)
		d.release(detached.object(0))
		d.silence()
		if found := d.lookUp("detached"); found.GetActor() == nil {
			t.Errorf("the actor stopped when its last handle was released: %v", found)
		}
		d.send(&mobulav1.KillActor{ActorId: detached.TaskId, NoRestart: true})
		d.goodbye()
		w.quiescent()
	})
}

func TestAJobEndsWithItsLastDetachedActor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		d, wk := w.pythonDriver()
		detached := d.submit(d.template(anActor, detachedActor))
		wk.done(wk.executes(detached), "actor")
		d.result(detached, 0)
		d.goodbye()
		w.locked(func(n *Node) {
			if len(n.jobs.byID) != 1 || len(n.actors.byID) != 1 {
				t.Errorf("%d jobs, %d actors", len(n.jobs.byID), len(n.actors.byID))
			}
		})
		wk.crash()
		w.quiescent()
	})
}

// The actors and tasks that a detached actor has created survive the driver, and the actor can still create named
// actors.
func TestTheDescendantsOfADetachedActorOutliveItsDriver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t, func(c *Config) { c.Resources.CPUs = 4 * unit })
		d, wk := w.pythonDriver()
		detached := d.submit(d.template(anActor, detachedActor, restarts(1)))
		wk.done(wk.executes(detached), "actor")
		d.result(detached, 0)
		call := d.submit(d.template(aMethod, inPython), on(detached))
		e := wk.executes(call)
		inside := func(s *mobulav1.Submit) { s.Parent = e.GetHandle() }
		child := wk.submit(wk.template(anActor, inPython, named("child", false)), inside)
		childWorker := w.pythonWorker()
		childWorker.done(childWorker.executes(child), "child")
		wk.result(child, 0)
		// A background thread of the actor submits it.
		grandchild := childWorker.submit(childWorker.template(aFunction, inPython))
		runner := w.pythonWorker()
		running := runner.executes(grandchild)
		d.goodbye()

		runner.done(running, "done")
		if got := childWorker.result(grandchild, 0); got != "done" {
			t.Errorf("the task of the actor's child returned %q", got)
		}
		second := wk.submit(wk.template(anActor, inPython, named("second", false)), inside)
		runner.done(runner.executes(second), "second")
		if got := wk.result(second, 0); got != "second" {
			t.Errorf("the constructor of a named actor returned %q", got)
		}
		other := w.driver(inPythonHello)
		w.process()
		for _, name := range []string{"child", "second"} {
			if other.lookUp(name).GetActor() == nil {
				t.Errorf("the actor %q is not found", name)
			}
		}
		wk.crash() // The actor restarts without a driver.
		wk = w.pythonWorker()
		wk.done(wk.executes(detached), "actor")
		third := wk.submit(wk.template(anActor, inPython, named("third", false)))
		runner = w.pythonWorker()
		runner.done(runner.executes(third), "third")
		if got := wk.result(third, 0); got != "third" {
			t.Errorf("the constructor of an actor that the second incarnation created returned %q", got)
		}
		wk.crash()
		for _, name := range []string{"detached", "child", "second", "third"} {
			if found := other.lookUp(name); found.GetActor() != nil {
				t.Errorf("the actor %q outlives its job", name)
			}
		}
		other.goodbye()
		w.quiescent()
	})
}

func TestAJobEndsWhileOneOfItsActorsWaitsForTheResourcesOfAnother(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t, func(c *Config) { c.Resources.CPUs = unit })
		d, wk := w.pythonDriver()
		holding := d.template(anActor, inPython, func(m *mobulav1.Template) { m.Options.NumCpus = new(int64(unit)) })
		first := d.submit(holding)
		wk.done(wk.executes(first), "actor")
		d.result(first, 0)
		// The call keeps the actor alive after its handle is gone.
		wk.executes(d.submit(d.template(aMethod, inPython), on(first)))
		free := d.submit(d.template(aFunction, inPython, func(m *mobulav1.Template) {
			m.Options.NumCpus = new(int64(0))
		}))
		idle := w.pythonWorker()
		idle.done(idle.executes(free), "done")
		d.result(free, 0)
		// When the first actor stops, the second gets the idle worker, in the same event that stops the second.
		second := d.submit(holding)
		d.submit(d.template(aMethod, inPython), on(second))
		d.goodbye()
		idle.order()
	})
}
