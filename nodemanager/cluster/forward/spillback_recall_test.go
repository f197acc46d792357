package forward_test

import (
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/cluster/forward"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

// forwardedTo returns the only link of a node, and the template of the tasks that its peer has forwarded.
func forwardedTo(n *nodetest.Node) (l *kernel.Link, forwarded *kernel.Template) {
	l = nodetest.OnlyLink(n)
	for t := range forward.Offered(l) {
		forwarded = t
	}
	return l, forwarded
}

// reportOverdue makes the second node report its queue, and waits for what follows.
func reportOverdue(p *nodetest.Overloaded) {
	p.Here.Locked(func(n *nodetest.Node) {
		for t := range forward.Capacities(nodetest.OnlyLink(n)) {
			forward.AllowIdleSearch(t)
		}
	})
	p.There.Locked(func(n *nodetest.Node) {
		_, forwarded := forwardedTo(n)
		n.Spillback.ReportOverdue(forwarded.Class)
	})
	p.Flush(p.There)
	p.Flush(p.Here)
}

func TestAnIdleNodeRecallsATaskThatWaitsOnAPeer(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*mobulav1.Template){
		"a task":   nodetest.Retries(1),
		"a stream": nodetest.Options(func(o *mobulav1.Options) { o.Streaming = true }),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				p := nodetest.OpenOverloaded(t, true, change)
				p.BecomeIdle()
				e := p.Near.Executes(p.Queued)
				if e.GetAttempt() != 1 {
					t.Errorf("the recalled task runs as attempt %d", e.GetAttempt())
				}
				p.Near.Done(e, "here")
				if got := p.D.Result(p.Queued, 0); got != "here" {
					t.Errorf("the result is %q", got)
				}
				p.There.Locked(func(n *nodetest.Node) {
					if n.History.Find(p.Queued.ID) != nil {
						t.Error("the peer lists the recalled task as finished")
					}
				})
				p.Finish(p.RunningThere, p.Long)
			})
		})
	}
}

func TestATaskIsNotRecalledWhileNoNodeIsIdle(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := nodetest.OpenOverloaded(t, false)
		if reportOverdue(p); !p.IsThere(p.Queued) {
			t.Fatal("the task was recalled")
		}
		p.BecomeIdle()
		reportOverdue(p)
		p.Near.Done(p.Near.Executes(p.Queued), "here")
		p.D.Result(p.Queued, 0)
		p.Finish(p.RunningThere, p.Long)
	})
}

func TestATaskIsNotRecalledWhileItsResultIsAwaitedOnThePeer(t *testing.T) {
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
				n.Spillback.OnRecall(l.Session, offered)
			}
		})
		p.Far.Done(p.RunningThere, "long")
		p.D.Result(p.Long, 0)
		p.Far.Done(p.Far.Executes(p.Queued), "awaited")
		if got := p.Far.Answer(p.Queued.Object(0)); got != "awaited" {
			t.Errorf("the reader has %q", got)
		}
		p.D.Result(p.Queued, 0)
		p.Finish(reading, reader)
	})
}

func TestATaskThatHasRunIsNotRecalled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := nodetest.OpenOverloaded(t, false, nodetest.Options(func(o *mobulav1.Options) {
			o.RetryExceptions, o.RetryDelayNs = true, new(int64)
		}))
		p.Far.Failed(p.RunningThere) // Its retry is queued behind the other task.
		running := p.Far.Executes(p.Queued)
		p.BecomeIdle()
		reportOverdue(p)
		p.Far.Done(running, "queued")
		p.D.Result(p.Queued, 0)
		p.Finish(p.Far.Executes(p.Long), p.Long)
	})
}

func TestATaskIsNotRecalledFromTheNodeThatStoresItsArguments(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := nodetest.OpenOverloaded(t, false)
		g := p.Far.Room(4 << 20)
		large := nodetest.Encode(&mobulav1.Value{
			Format: mobulav1.ValueFormat_VALUE_FORMAT_MSGPACK,
			Block:  &mobulav1.Block{Segment: g.GetSegment(), Size: 2 * forward.LocalityMinBytes},
		})
		p.Far.Send(&mobulav1.Done{Handle: p.RunningThere.GetHandle(), RunNs: 1000, Results: [][]byte{large}})
		running := p.Far.Executes(p.Queued)
		p.D.Result(p.Long, 0)
		p.Flush(p.Here)
		p.Flush(p.There)
		p.Here.Locked(func(n *nodetest.Node) { // The last report depends on how long the test has taken so far.
			l := nodetest.OnlyLink(n)
			for _, capacity := range forward.Capacities(l) {
				capacity.SetTotal(2)
			}
		})
		reader := p.D.Submit(p.Function, nodetest.Refs(p.Long.Object(0)))
		p.D.Silence()
		p.Flush(p.Here)
		p.BecomeIdle()
		if reportOverdue(p); !p.IsThere(reader) {
			t.Fatal("the task was recalled")
		}
		p.Far.Done(running, "queued")
		p.D.Result(p.Queued, 0)
		p.Far.Shown(g)
		p.Far.Done(p.Far.Executes(reader), "read")
		p.D.Result(reader, 0)
		p.D.Goodbye()
		p.Here.Quiescent()
		p.There.Quiescent()
	})
}

func TestATaskThatIsCancelledDuringItsRecallDoesNotRun(t *testing.T) {
	t.Parallel()
	p := nodetest.OpenOverloaded(t, false)
	p.BecomeIdle()
	p.There.Locked(func(n *nodetest.Node) { // The node reads the cancellation only after it has returned the task.
		p.D.Cancel(p.Queued, false)
		p.D.Silence()
		l, forwarded := forwardedTo(n)
		n.Spillback.OnRecall(l.Session, forwarded)
	})
	p.D.Failure(p.Queued, mobulav1.ErrorKind_ERROR_KIND_CANCELLED)
	p.Finish(p.RunningThere, p.Long)
}

func TestATaskIsRetriedIfItsPeerIsLostDuringItsRecall(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := nodetest.OpenOverloaded(t, false, nodetest.Retries(1))
		p.BecomeIdle()
		p.There.Locked(func(n *nodetest.Node) {
			l, forwarded := forwardedTo(n)
			l.Session.Conn.Fail(wire.ErrClosed)
			n.Spillback.OnRecall(l.Session, forwarded)
		})
		p.There.Lose()
		for range 2 {
			p.Near.Done(p.Near.Execute(), "here")
		}
		for sequence, got := range p.D.Results(p.Long, p.Queued) {
			if got != "here" {
				t.Errorf("submission %d has the result %q", sequence, got)
			}
		}
		p.Near.Silence()
		p.D.Goodbye()
		p.Here.Quiescent()
	})
}
