package service

import (
	"strings"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

// awaiting returns the frame that reports that a call waits for need of the objects; 0 means all.
func awaiting(e *mobulav1.Execute, need uint32, objects ...id.Object) *mobulav1.Blocked {
	return &mobulav1.Blocked{
		Handle: e.GetHandle(), Awaited: []*mobulav1.Awaited{{ObjectIds: packed(objects...), Need: need}},
	}
}

func TestADeadlockIsReportedToTheDriverOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		d := w.driver()
		f := d.template(aFunction)
		parent := d.submit(f)
		wk := w.worker()
		p := wk.executes(parent)
		wk.hold(parent.object(0))
		child := wk.submit(wk.template(aFunction), refs(parent.object(0)))
		wk.send(awaiting(p, 0, child.object(0)))
		text := d.warning()
		if !strings.Contains(text, "deadlock: 2 calls wait for each other") ||
			!strings.Contains(text, "for the first") {
			t.Errorf("the warning is %q", text)
		}
		wk.send(awaiting(p, 0, child.object(0)))
		d.silence()
		w.locked(func(n *Node) {
			if text := n.explainer.explainInFull(n.dir.Lookup(child.object(0))); !strings.Contains(text, "deadlock") {
				t.Errorf("explained as %q", text)
			}
		})
		wk.send(&mobulav1.Unblocked{Handle: p.GetHandle()})
		wk.silence()
		w.locked(func(n *Node) {
			if cycle := n.explainer.findDeadlock(taskOf(&n.running.get(p.GetHandle()).Sched), false); cycle != nil {
				t.Errorf("an unblocked call is in a deadlock: %v", cycle)
			}
		})
	})
}

func TestAWaitThatCanEndIsNoDeadlock(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t, func(c *Config) { c.CPUs, c.Resources.CPUs = 3, 3*unit })
		d := w.driver()
		f := d.template(aFunction)
		parent, other := d.submit(f), d.submit(f)
		wk := w.worker()
		p, o := wk.executes(parent), wk.executes(other)
		wk.hold(parent.object(0), other.object(0))
		child := wk.submit(wk.template(aFunction), refs(parent.object(0)))
		wk.send(awaiting(p, 1, child.object(0), other.object(0))) // either will do
		d.silence()
		wk.send(awaiting(p, 2, child.object(0), other.object(0)))
		d.warning()
		wk.done(o, "other")
		if got := d.result(other, 0); got != "other" {
			t.Error(got)
		}
	})
}
