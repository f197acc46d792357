package service

import (
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// overloaded is a pair whose second node expects short tasks. It has accepted two: one runs, and the other is queued.
type overloaded struct {
	*pair
	far          *peer
	long, queued call
	runningThere *mobulav1.Execute
}

// openOverloaded leaves the first node busy. change applies to the function of the two tasks. With timer, the second
// node reports overdue tasks by itself.
func openOverloaded(t *testing.T, timer bool, change ...func(*mobulav1.Template)) *overloaded {
	t.Helper()
	p := &overloaded{pair: new(pair)}
	p.here, p.there = openTwo(t, func(_, there *Config) {
		if timer {
			there.Scheduler.OverdueCheckNs = 1_000_000
		}
	})
	p.d = p.here.driver()
	p.busy = p.d.submit(p.d.template(aFunction, options(func(o *mobulav1.Options) { o.MaxRetries = new(int32(7)) })))
	p.near = p.here.worker()
	p.running = p.near.executes(p.busy)
	p.function = p.d.template(aFunction, change...)
	short := p.d.submit(p.function)
	p.far = p.there.worker()
	p.far.done(p.far.executes(short), "short")
	p.d.result(short, 0)
	p.flush(p.there)
	p.long, p.queued = p.d.submission(p.function), p.d.submission(p.function)
	p.d.send(p.long.Submit, p.queued.Submit)
	p.runningThere = p.far.executes(p.long)
	wait.UntilMet(t, func() string {
		if !p.isThere(p.queued) {
			return "the second task is not forwarded"
		}
		return ""
	})
	return p
}

// onlyLink returns the link of a node that has one job with one peer, and the template of the tasks that the peer has
// forwarded. The caller holds the node's lock.
func onlyLink(n *Node) (l *link, forwarded *template) {
	for _, j := range n.jobs.byID {
		l = j.links[0]
	}
	for t := range l.offered {
		forwarded = t
	}
	return l, forwarded
}

// flush returns when the other node has handled all frames that a node has sent, and that node has handled the answers.
func (p *overloaded) flush(from *world) {
	var l *link
	from.locked(func(n *Node) { l, _ = onlyLink(n) })
	if _, err := from.n.peers.ask(from.t.Context(), l,
		&mobulav1.Query{Kind: &mobulav1.Query_Resources{Resources: new(mobulav1.ResourcesQuery)}}); err != nil {
		from.t.Fatal(err)
	}
}

// isThere reports whether the second node has a task.
func (p *overloaded) isThere(c call) (found bool) {
	p.there.locked(func(n *Node) { found = n.dir.Lookup(c.object(0)) != nil })
	return found
}

// reportOverdue makes the second node report its queue, and waits for what follows.
func (p *overloaded) reportOverdue() {
	p.here.locked(func(n *Node) {
		l, _ := onlyLink(n)
		for t := range l.capacity {
			t.routing.nextIdleSearch = 0
		}
	})
	p.there.locked(func(n *Node) {
		_, t := onlyLink(n)
		n.spillback.reportOverdue(t.class)
	})
	p.flush(p.there)
	p.flush(p.here)
}

// becomeIdle finishes the task on the first node.
func (p *overloaded) becomeIdle() {
	p.near.done(p.running, "busy")
	p.d.result(p.busy, 0)
}

// finish finishes the task that runs on the second node, and checks that nothing else runs or is left.
func (p *overloaded) finish(running *mobulav1.Execute, c call) {
	p.far.done(running, "there")
	if got := p.d.result(c, 0); got != "there" {
		p.d.t.Errorf("the result is %q", got)
	}
	p.far.silence()
	p.near.silence()
	p.d.goodbye()
	p.here.quiescent()
	p.there.quiescent()
}

var atMostOnce = options(func(o *mobulav1.Options) { o.MaxRetries = new(int32) })

func TestAnIdleNodeRecallsATaskThatWaitsOnAPeer(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*mobulav1.Template){
		"without retries": atMostOnce,
		"a stream":        options(func(o *mobulav1.Options) { o.Streaming = true }),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				p := openOverloaded(t, true, change)
				p.becomeIdle()
				e := p.near.executes(p.queued)
				if e.GetAttempt() != 1 {
					t.Errorf("the recalled task runs as attempt %d", e.GetAttempt())
				}
				p.near.done(e, "here")
				if got := p.d.result(p.queued, 0); got != "here" {
					t.Errorf("the result is %q", got)
				}
				p.there.locked(func(n *Node) {
					if n.history.find(p.queued.id) != nil {
						t.Error("the peer lists the recalled task as finished")
					}
				})
				p.finish(p.runningThere, p.long)
			})
		})
	}
}

func TestATaskIsNotRecalledWhileNoNodeIsIdle(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := openOverloaded(t, false)
		if p.reportOverdue(); !p.isThere(p.queued) {
			t.Fatal("the task was recalled")
		}
		p.becomeIdle()
		p.reportOverdue()
		p.near.done(p.near.executes(p.queued), "here")
		p.d.result(p.queued, 0)
		p.finish(p.runningThere, p.long)
	})
}

func TestATaskIsNotRecalledWhileItsResultIsAwaitedOnThePeer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := openOverloaded(t, false)
		reader := p.d.submit(p.d.template(aFunction, options(func(o *mobulav1.Options) {
			affinity := &mobulav1.SchedulingStrategy_NodeAffinity_{
				NodeAffinity: &mobulav1.SchedulingStrategy_NodeAffinity{NodeId: p.there.n.id[:]},
			}
			o.NumCpus, o.SchedulingStrategy = new(int64), &mobulav1.SchedulingStrategy{Kind: affinity}
		})), inside(p.queued.object(0)))
		reading := p.far.executes(reader)
		p.far.get(p.queued.object(0))
		p.far.silence()
		p.becomeIdle()
		p.there.locked(func(n *Node) {
			l, _ := onlyLink(n)
			for offered := range l.offered {
				n.spillback.onRecall(l.session, offered)
			}
		})
		p.far.done(p.runningThere, "long")
		p.d.result(p.long, 0)
		p.far.done(p.far.executes(p.queued), "awaited")
		if got := p.far.answer(p.queued.object(0)); got != "awaited" {
			t.Errorf("the reader has %q", got)
		}
		p.d.result(p.queued, 0)
		p.finish(reading, reader)
	})
}

func TestATaskThatHasRunIsNotRecalled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := openOverloaded(t, false, options(func(o *mobulav1.Options) {
			o.RetryExceptions, o.RetryDelayNs = true, new(int64)
		}))
		p.far.failed(p.runningThere) // Its retry is queued behind the other task.
		running := p.far.executes(p.queued)
		p.becomeIdle()
		p.reportOverdue()
		p.far.done(running, "queued")
		p.d.result(p.queued, 0)
		p.finish(p.far.executes(p.long), p.long)
	})
}

func TestATaskIsNotRecalledFromTheNodeThatStoresItsArguments(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := openOverloaded(t, false)
		g := p.far.room(4 << 20)
		large := must(&mobulav1.Value{
			Format: mobulav1.ValueFormat_VALUE_FORMAT_MSGPACK,
			Block:  &mobulav1.Block{Segment: g.GetSegment(), Size: 2 * localityMinBytes},
		})
		p.far.send(&mobulav1.Done{Handle: p.runningThere.GetHandle(), RunNs: 1000, Results: [][]byte{large}})
		running := p.far.executes(p.queued)
		p.d.result(p.long, 0)
		p.flush(p.here)
		p.flush(p.there)
		p.here.locked(func(n *Node) { // The last report depends on how long the test has taken so far.
			l, _ := onlyLink(n)
			for _, capacity := range l.capacity {
				capacity.total = 2
			}
		})
		reader := p.d.submit(p.function, refs(p.long.object(0)))
		p.d.silence()
		p.flush(p.here)
		p.becomeIdle()
		if p.reportOverdue(); !p.isThere(reader) {
			t.Fatal("the task was recalled")
		}
		p.far.done(running, "queued")
		p.d.result(p.queued, 0)
		p.far.shown(g)
		p.far.done(p.far.executes(reader), "read")
		p.d.result(reader, 0)
		p.d.goodbye()
		p.here.quiescent()
		p.there.quiescent()
	})
}

func TestATaskThatIsCancelledDuringItsRecallDoesNotRun(t *testing.T) {
	t.Parallel()
	p := openOverloaded(t, false)
	p.becomeIdle()
	p.there.locked(func(n *Node) { // The node reads the cancellation only after it has returned the task.
		p.d.cancel(p.queued, false)
		p.d.silence()
		l, forwarded := onlyLink(n)
		n.spillback.onRecall(l.session, forwarded)
	})
	p.d.failure(p.queued, mobulav1.ErrorKind_ERROR_KIND_CANCELLED)
	p.finish(p.runningThere, p.long)
}

func TestATaskWithoutRetriesFailsIfItsPeerIsLostDuringItsRecall(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := openOverloaded(t, false, atMostOnce)
		p.becomeIdle()
		p.there.locked(func(n *Node) {
			l, forwarded := onlyLink(n)
			l.session.conn.Fail(wire.ErrClosed)
			n.spillback.onRecall(l.session, forwarded)
		})
		for sequence, got := range p.d.results(p.long, p.queued) {
			if got != mobulav1.ErrorKind_ERROR_KIND_NODE_LOST.String() {
				t.Errorf("submission %d has the result %q", sequence, got)
			}
		}
		p.near.silence()
		p.d.goodbye()
		p.here.quiescent()
		p.there.quiescent()
	})
}

func TestAWaiterOnThePeerGetsTheResultOfADeclinedTask(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := openOverloaded(t, false)
		reader := p.d.submit(p.d.template(aFunction, options(func(o *mobulav1.Options) {
			affinity := &mobulav1.SchedulingStrategy_NodeAffinity_{
				NodeAffinity: &mobulav1.SchedulingStrategy_NodeAffinity{NodeId: p.there.n.id[:]},
			}
			o.NumCpus, o.SchedulingStrategy = new(int64), &mobulav1.SchedulingStrategy{Kind: affinity}
		})), inside(p.queued.object(0)))
		reading := p.far.executes(reader)
		p.far.get(p.queued.object(0))
		p.far.silence()
		p.becomeIdle()
		p.there.locked(func(n *Node) {
			l, _ := onlyLink(n)
			for offered := range l.offered {
				n.spillback.declineQueued(offered.class)
			}
			if n.history.find(p.queued.id) != nil {
				t.Error("the peer lists the declined task as finished")
			}
		})
		p.near.done(p.near.executes(p.queued), "here")
		if got := p.far.answer(p.queued.object(0)); got != "here" {
			t.Errorf("the reader has %q", got)
		}
		p.d.result(p.queued, 0)
		p.far.done(p.runningThere, "long")
		p.d.result(p.long, 0)
		p.finish(reading, reader)
	})
}
