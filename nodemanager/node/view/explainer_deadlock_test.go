package view_test

import (
	"strings"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

func TestADeadlockIsReportedToTheDriverOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		f := d.Template(nodetest.AFunction)
		parent := d.Submit(f)
		wk := w.Worker()
		p := wk.Executes(parent)
		wk.Hold(parent.Object(0))
		child := wk.Submit(wk.Template(nodetest.AFunction), nodetest.Refs(parent.Object(0)))
		wk.Send(nodetest.Awaiting(p, 0, child.Object(0)))
		text := d.Warning()
		if !strings.Contains(text, "deadlock: 2 calls wait for each other") ||
			!strings.Contains(text, "for the first") {
			t.Errorf("the warning is %q", text)
		}
		wk.Send(nodetest.Awaiting(p, 0, child.Object(0)))
		d.Silence()
		w.Locked(func(n *nodetest.Node) {
			if text := n.Explainer.ExplainInFull(n.Dir.Lookup(child.Object(0))); !strings.Contains(text, "deadlock") {
				t.Errorf("explained as %q", text)
			}
		})
		wk.Send(&mobulav1.Unblocked{Handle: p.GetHandle()})
		wk.Silence()
		w.Locked(func(n *nodetest.Node) {
			if cycle := n.Explainer.FindDeadlock(kernel.TaskOf(&n.Running.Get(p.GetHandle()).Sched),
				false); cycle != nil {
				t.Errorf("an unblocked call is in a deadlock: %v", cycle)
			}
		})
	})
}

func TestAWaitThatCanEndIsNoDeadlock(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, func(c *kernel.Config) { c.CPUs, c.Resources.CPUs = 3, 3*kernel.Unit })
		d := w.Driver()
		f := d.Template(nodetest.AFunction)
		parent, other := d.Submit(f), d.Submit(f)
		wk := w.Worker()
		p, o := wk.Executes(parent), wk.Executes(other)
		wk.Hold(parent.Object(0), other.Object(0))
		child := wk.Submit(wk.Template(nodetest.AFunction), nodetest.Refs(parent.Object(0)))
		wk.Send(nodetest.Awaiting(p, 1, child.Object(0), other.Object(0))) // either will do
		d.Silence()
		wk.Send(nodetest.Awaiting(p, 2, child.Object(0), other.Object(0)))
		d.Warning()
		wk.Done(o, "other")
		if got := d.Result(other, 0); got != "other" {
			t.Error(got)
		}
	})
}
