package kernel_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

// needsCPUs asks for a number of CPUs.
func needsCPUs(count int64) func(*mobulav1.Template) {
	return nodetest.Options(func(o *mobulav1.Options) {
		units := count * kernel.Unit
		o.NumCpus = &units
	})
}

// explain returns why the node says that a call has not finished.
func explain(w *nodetest.World, c nodetest.Call) (text string, reason mobulav1.WaitReason) {
	w.T.Helper()
	o := c.Object(0)
	e := w.N.Explainer.Explain(o[:], false)
	if len(e.Lines) == 0 {
		w.T.Fatalf("the node does not know object %v", o)
	}
	return e.Lines[0], e.Subjects[0].GetReason()
}

func TestInfeasibleWorkWaitsIsReportedOnceAndDelaysNobody(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		big, actor := d.Template(nodetest.AFunction, needsCPUs(100)), d.Template(nodetest.AnActor, needsCPUs(100))
		first := d.Submit(big)
		if text := d.Warning(); !strings.Contains(text, "CPU 100") || !strings.Contains(text, "this node has CPU 1") {
			t.Errorf("the warning does not say what is needed and what there is: %s", text)
		}
		d.Submit(big)
		d.Submit(actor)
		c := d.Submit(d.Template(nodetest.AFunction)) // what comes next is its result: no second warning
		wk := w.Worker()
		wk.Done(wk.Executes(c), "runs")
		if got := d.Result(c, 0); got != "runs" {
			t.Error(got)
		}
		if text, _ := explain(w, first); !strings.Contains(text, "no node can run it") {
			t.Errorf("explained as %s", text)
		}
		d.Cancel(first, false)
		d.Failure(first, nodetest.Cancelled)
		d.Goodbye()
		w.Quiescent()
	})
}

func TestTheDriverIsToldWhoHoldsTheResourcesThatItNeeds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		made := d.Submit(d.Template(nodetest.AnActor, needsCPUs(1)))
		wk := w.Worker()
		wk.Done(wk.Executes(made), "made")
		d.Result(made, 0)
		c := d.Submit(d.Template(nodetest.AFunction))
		d.Silence()
		w.Locked(func(n *nodetest.Node) {
			n.Sched.Tick(n.Loop.Now() + int64(time.Minute))
		})
		if text := d.Warning(); !strings.Contains(text, "it needs CPU 1") ||
			!strings.Contains(text, "1 of CPU by "+nodetest.Functions[nodetest.AnActor-1].GetName()) {
			t.Error(text)
		}
		d.Send(&mobulav1.KillActor{ActorId: made.TaskId, NoRestart: true})
		tasks := w.Worker()
		tasks.Done(tasks.Executes(c), "runs")
		if got := d.Result(c, 0); got != "runs" {
			t.Error(got)
		}
	})
}
