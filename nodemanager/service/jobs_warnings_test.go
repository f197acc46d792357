package service

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// warning reads a warning for the person at the driver, which must come next.
func (p *peer) warning() string {
	p.t.Helper()
	n := expect[*mobulav1.Notice](p)
	if n.GetKind() != mobulav1.Notice_KIND_WARNING {
		p.t.Fatalf("a notice that is no warning: %v", n)
	}
	return strings.Join(n.GetLines(), " ")
}

// needsCPUs asks for a number of CPUs.
func needsCPUs(count int64) func(*mobulav1.Template) {
	return options(func(o *mobulav1.Options) {
		units := count * unit
		o.NumCpus = &units
	})
}

func TestInfeasibleWorkWaitsIsReportedOnceAndDelaysNobody(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		d := w.driver()
		big, actor := d.template(aFunction, needsCPUs(100)), d.template(anActor, needsCPUs(100))
		first := d.submit(big)
		if text := d.warning(); !strings.Contains(text, "CPU 100") || !strings.Contains(text, "this node has CPU 1") {
			t.Errorf("the warning does not say what is needed and what there is: %s", text)
		}
		d.submit(big)
		d.submit(actor)
		c := d.submit(d.template(aFunction)) // what comes next is its result: no second warning
		wk := w.worker()
		wk.done(wk.executes(c), "runs")
		if got := d.result(c, 0); got != "runs" {
			t.Error(got)
		}
		w.locked(func(n *Node) {
			if text := n.explainer.explainObject(n.dir.Lookup(first.object(0))); !strings.Contains(text,
				"no node can run it") {
				t.Errorf("explained as %s", text)
			}
		})
		d.cancel(first, false)
		d.failure(first, cancelled)
		d.goodbye()
		w.quiescent()
	})
}

func TestTheDriverIsToldWhoHoldsTheResourcesThatItNeeds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		d := w.driver()
		made := d.submit(d.template(anActor, needsCPUs(1)))
		wk := w.worker()
		wk.done(wk.executes(made), "made")
		d.result(made, 0)
		c := d.submit(d.template(aFunction))
		d.silence()
		w.locked(func(n *Node) {
			n.sched.Tick(n.loop.eventTime + int64(time.Minute))
		})
		if text := d.warning(); !strings.Contains(text, "it needs CPU 1") ||
			!strings.Contains(text, "1 of CPU by "+functions[anActor-1].GetName()) {
			t.Error(text)
		}
		d.send(&mobulav1.KillActor{ActorId: made.TaskId, NoRestart: true})
		tasks := w.worker()
		tasks.done(tasks.executes(c), "runs")
		if got := d.result(c, 0); got != "runs" {
			t.Error(got)
		}
	})
}

// unreachable is a network in which nobody answers.
type unreachable struct{}

// Dial implements Network.
func (unreachable) Dial(context.Context, id.Node, string, string) (net.Conn, error) {
	return nil, errors.New("nobody answers")
}

func TestTheDriverIsToldWhenTheLastNodeIsGoneThatCouldRunItsWork(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t, func(c *Config) { c.Network = unreachable{} })
		w.knows(id.Node{2}) // which has just been lost, but the cluster does not know
		d := w.driver()
		c := d.submit(d.template(aFunction, only("far")))
		var tmpl *template
		wait.UntilMet(t, func() string {
			w.n.loop.mu.Lock()
			defer w.n.loop.mu.Unlock()
			//nolint:errcheck,forcetypeassert // it is a test
			if o := w.n.dir.Lookup(c.object(0)); o != nil && o.Producer.(*task).tmpl.routing.selection.misses > 0 {
				tmpl = o.Producer.(*task).tmpl //nolint:errcheck,forcetypeassert // it is a test
				return ""
			}
			return "no other node is looked for"
		})
		w.locked(func(n *Node) { n.spillback.onNodesSelected(tmpl, 1, nil, true) }) // now it does
		if text := d.warning(); !strings.Contains(text, "far") {
			t.Errorf("the driver is told %q", text)
		}
		d.cancel(c, false)
		d.failure(c, cancelled)
		d.goodbye()
		w.quiescent()
	})
}
