package execution_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

// forgets says that the client will not name a template again.
func forgets(p *nodetest.Peer, number uint32) { p.Send(&mobulav1.Template{Id: number}) }

// templates returns how many templates the jobs of the node have.
func templates(w *nodetest.World) (n int) {
	w.Locked(func(node *nodetest.Node) {
		for j := range node.Jobs.Values() {
			n += len(j.Templates.ByKey)
		}
	})
	return n
}

// The node keeps no templates of a program that creates a new function for each call.
func TestATemplateGoesWithItsLastUse(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, func(c *kernel.Config) { c.Resources.CPUs = 2 * kernel.Unit })
		d := w.Driver()
		code := d.Put(nodetest.Value("code"))
		f := d.Template(nodetest.AFunction, func(m *mobulav1.Template) { m.Definition = code[:] })
		d.Release(code)
		running, waiting := d.Submit(f), d.Submit(f, nodetest.Refs())
		forgets(d, f) // what was submitted runs all the same
		wk := w.Worker()
		first, second := wk.Executes(running), wk.Executes(waiting)
		d.Has(3)
		wk.Done(first, "done")
		d.Result(running, 0)
		wk.Get(code)
		if got := wk.Answer(code); got != "code" {
			t.Errorf("the code is %q while a task may load it", got)
		}
		wk.Done(second, "done")
		wk.Silence()
		if m := wk.Known[second.GetTemplate()]; m.GetName() != "" {
			t.Error("the worker is not told to forget it")
		}
		d.Result(waiting, 0)
		d.Release(running.Object(0), waiting.Object(0))
		d.Has(0)
		if n := templates(w); n != 0 {
			t.Errorf("%d templates are left", n)
		}
	})
}

func TestNumbersOfTemplatesAreUsedAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		w.N.Limits.Templates = 3
		d := w.Driver()
		name := func(i int) func(*mobulav1.Template) {
			return nodetest.Options(func(o *mobulav1.Options) { o.Labels = map[string]string{"turn": fmt.Sprint(i)} })
		}
		keep := d.Template(nodetest.AFunction, name(-1))
		for i := range 100 {
			forgets(d, d.Template(nodetest.AFunction, name(i)))
			d.Last.Sites-- // the next has the same number
		}
		d.Silence()
		if n := templates(w); n != 1 {
			t.Errorf("%d templates are left, want that which is in use", n)
		}
		c := d.Submit(keep)
		wk := w.Worker()
		wk.Done(wk.Executes(c), "works")
		d.Result(c, 0)
	})
}

func TestAnActorKeepsItsTemplate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		code := d.Put(nodetest.Value("code"))
		a := d.Template(nodetest.AnActor, func(m *mobulav1.Template) { m.Definition = code[:] },
			nodetest.Options(func(o *mobulav1.Options) { o.MaxRestarts = new(int32(1)) }))
		d.Release(code)
		c := d.Submit(a)
		forgets(d, a)
		wk := w.Worker()
		wk.Done(wk.Executes(c), "made")
		d.Result(c, 0)
		d.Has(2)
		wk.Crash()
		again := w.Worker()
		again.Done(again.Execute(), "second run") // its class is still there
		d.Release(c.Object(0))
		nodetest.Expect[*mobulav1.ActorGone](again)
		d.Has(0)
		if n := templates(w); n != 0 {
			t.Errorf("%d templates are left", n)
		}
	})
}

func TestGivingBackATemplateTwiceIsAViolation(t *testing.T) {
	t.Parallel()
	for name, lie := range map[string]func(d *nodetest.Peer){
		"never registered": func(d *nodetest.Peer) { forgets(d, 7) },
		"number 0":         func(d *nodetest.Peer) { forgets(d, 0) },
		"twice":            func(d *nodetest.Peer) { f := d.Template(nodetest.AFunction); forgets(d, f); forgets(d, f) },
		"and called":       func(d *nodetest.Peer) { f := d.Template(nodetest.AFunction); forgets(d, f); d.Submit(f) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				d := nodetest.Open(t).Driver()
				lie(d)
				d.CutOff()
			})
		})
	}
}
