package forward_test

import (
	"errors"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/cluster/forward"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

func TestAWaiterOnThePeerGetsTheResultOfADeclinedTask(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := nodetest.OpenOverloaded(t, false)
		reader := p.D.Submit(p.D.Template(nodetest.AFunction, nodetest.Options(func(o *mobulav1.Options) {
			affinity := &mobulav1.SchedulingStrategy_NodeAffinity_{
				NodeAffinity: &mobulav1.SchedulingStrategy_NodeAffinity{NodeId: p.There.N.ID[:]},
			}
			o.NumCpus, o.SchedulingStrategy = new(int64), &mobulav1.SchedulingStrategy{Kind: affinity}
		})), nodetest.Inside(p.Queued.Object(0)))
		reading := p.Far.Executes(reader)
		p.Far.Get(p.Queued.Object(0))
		p.Far.Silence()
		p.BecomeIdle()
		p.There.Locked(func(n *nodetest.Node) {
			l := nodetest.OnlyLink(n)
			for offered := range forward.Offered(l) {
				n.Spillback.DeclineQueued(offered.Class)
			}
			if n.History.Find(p.Queued.ID) != nil {
				t.Error("the peer lists the declined task as finished")
			}
		})
		p.Near.Done(p.Near.Executes(p.Queued), "here")
		if got := p.Far.Answer(p.Queued.Object(0)); got != "here" {
			t.Errorf("the reader has %q", got)
		}
		p.D.Result(p.Queued, 0)
		p.Far.Done(p.RunningThere, "long")
		p.D.Result(p.Long, 0)
		p.Finish(reading, reader)
	})
}

func TestARetryLeavesAPeerWhoseResourcesAreTakenAndKeepsItsCount(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, home := range []bool{true, false} {
			retryErrors := nodetest.Options(func(o *mobulav1.Options) {
				o.RetryExceptions, o.MaxRetries, o.RetryDelayNs = true, new(int32(2)), new(int64)
			})
			p := nodetest.OpenOverloaded(t, false, retryErrors)
			p.Far.Failed(p.RunningThere)
			other := p.Far.Executes(p.Queued)
			wait.UntilMet(t, func() (why string) {
				p.There.Locked(func(n *nodetest.Node) {
					if _, forwarded := forwardedTo(n); forwarded.Class.Queued() == 0 {
						why = "the owner has not counted the retry"
					}
				})
				return why
			})
			p.There.Locked(func(n *nodetest.Node) {
				l, forwarded := forwardedTo(n)
				n.Spillback.DeclineQueued(forwarded.Class)
				if home {
					forward.EndOffer(l, forwarded) // The peer reports no more capacity.
				}
			})
			p.Flush(p.There)
			wk, e, c := p.Far, other, p.Queued
			if home {
				wk, e, c = p.Near, p.Running, p.Busy
			}
			wk.Done(e, "")
			p.D.Result(c, 0)
			for attempt := uint32(2); attempt <= 3; attempt++ {
				if e = wk.Executes(p.Long); e.GetAttempt() != attempt {
					t.Fatalf("attempt %d, want %d", e.GetAttempt(), attempt)
				}
				wk.Failed(e)
			}
			p.D.Failure(p.Long, mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED)
		}
	})
}

func TestAWaiterOnANodeThatCannotRunTheTaskGetsItsResult(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenTwo(t, func(here, there *kernel.Config) {
			here.Resources.Custom = map[string]int64{"near": kernel.Unit, "any": kernel.Unit}
			there.Resources.Custom = map[string]int64{"far": kernel.Unit, "any": kernel.Unit}
		})
		d := here.Driver()
		anywhere := d.Template(nodetest.AFunction, nodetest.Only("any"),
			nodetest.Options(func(o *mobulav1.Options) { o.Isolation = mobulav1.Isolation_ISOLATION_PROCESS }))
		first := d.Submit(d.Template(nodetest.AFunction, nodetest.Only("near")))
		host := here.Worker()
		run := host.Executes(first)
		busy := d.Submit(anywhere)
		isolated := here.Worker()
		running := isolated.Executes(busy)
		second := d.Submit(anywhere, nodetest.Refs(first.Object(0)))
		third := d.Submit(d.Template(nodetest.AFunction, nodetest.Only("far")), nodetest.Inside(second.Object(0)))
		w := there.Worker()
		e := w.Executes(third)
		w.Get(second.Object(0))
		w.Silence()
		there.Procs.Mu.Lock()
		there.Procs.Refuse = errors.New("there is no process")
		there.Procs.Mu.Unlock()
		host.Done(run, "first")
		d.Result(first, 0)
		wait.UntilMet(t, func() string {
			here.N.Loop.Lock()
			defer here.N.Loop.Unlock()
			for j := range here.N.Jobs.Values() {
				for _, l := range j.Links {
					for _, p := range forward.Capacities(l) {
						if p.Declined() {
							return ""
						}
					}
				}
			}
			return "the other node does not decline the task"
		})
		isolated.Done(running, "busy")
		d.Result(busy, 0)
		isolated.Done(isolated.Executes(second), "second")
		d.Result(second, 0)
		if got := w.Answer(second.Object(0)); got != "second" {
			t.Errorf("the waiting task has %q", got)
		}
		w.Done(e, "third")
		d.Result(third, 0)
		d.Goodbye()
		here.Quiescent()
		there.Quiescent()
	})
}
