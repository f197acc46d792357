package service

import (
	"fmt"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// forgets says that the client will not name a template again.
func (p *peer) forgets(number uint32) { p.send(&mobulav1.Template{Id: number}) }

// templates returns how many templates the jobs of the node have.
func (w *world) templates() (n int) {
	w.locked(func(node *Node) {
		for _, j := range node.jobs.byID {
			n += len(j.templates.byKey)
		}
	})
	return n
}

// The node keeps no templates of a program that creates a new function for each call.
func TestATemplateGoesWithItsLastUse(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t, func(c *Config) { c.Resources.CPUs = 2 * unit })
		d := w.driver()
		code := d.put(value("code"))
		f := d.template(aFunction, func(m *mobulav1.Template) { m.Definition = code[:] })
		d.release(code)
		running, waiting := d.submit(f), d.submit(f, refs())
		d.forgets(f) // what was submitted runs all the same
		wk := w.worker()
		first, second := wk.executes(running), wk.executes(waiting)
		d.has(3)
		wk.done(first, "done")
		d.result(running, 0)
		wk.get(code)
		if got := wk.answer(code); got != "code" {
			t.Errorf("the code is %q while a task may load it", got)
		}
		wk.done(second, "done")
		wk.silence()
		if m := wk.known[second.GetTemplate()]; m.GetName() != "" {
			t.Error("the worker is not told to forget it")
		}
		d.result(waiting, 0)
		d.release(running.object(0), waiting.object(0))
		d.has(0)
		if n := w.templates(); n != 0 {
			t.Errorf("%d templates are left", n)
		}
	})
}

func TestNumbersOfTemplatesAreUsedAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		w.n.limits.templates = 3
		d := w.driver()
		name := func(i int) func(*mobulav1.Template) {
			return options(func(o *mobulav1.Options) { o.Labels = map[string]string{"turn": fmt.Sprint(i)} })
		}
		keep := d.template(aFunction, name(-1))
		for i := range 100 {
			d.forgets(d.template(aFunction, name(i)))
			d.last.sites-- // the next has the same number
		}
		d.silence()
		if n := w.templates(); n != 1 {
			t.Errorf("%d templates are left, want that which is in use", n)
		}
		c := d.submit(keep)
		wk := w.worker()
		wk.done(wk.executes(c), "works")
		d.result(c, 0)
	})
}

func TestAnActorKeepsItsTemplate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		d := w.driver()
		code := d.put(value("code"))
		a := d.template(anActor, func(m *mobulav1.Template) { m.Definition = code[:] },
			options(func(o *mobulav1.Options) { o.MaxRestarts = new(int32(1)) }))
		d.release(code)
		c := d.submit(a)
		d.forgets(a)
		wk := w.worker()
		wk.done(wk.executes(c), "made")
		d.result(c, 0)
		d.has(2)
		wk.crash()
		again := w.worker()
		again.done(again.execute(), "second run") // its class is still there
		d.release(c.object(0))
		expect[*mobulav1.ActorGone](again)
		d.has(0)
		if n := w.templates(); n != 0 {
			t.Errorf("%d templates are left", n)
		}
	})
}

func TestGivingBackATemplateTwiceIsAViolation(t *testing.T) {
	t.Parallel()
	for name, lie := range map[string]func(d *peer){
		"never registered": func(d *peer) { d.forgets(7) },
		"number 0":         func(d *peer) { d.forgets(0) },
		"twice":            func(d *peer) { f := d.template(aFunction); d.forgets(f); d.forgets(f) },
		"and called":       func(d *peer) { f := d.template(aFunction); d.forgets(f); d.submit(f) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				d := open(t).driver()
				lie(d)
				d.cutOff()
			})
		})
	}
}
