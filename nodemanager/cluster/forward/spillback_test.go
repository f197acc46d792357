package forward_test

import (
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/forward"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

func TestAQueuedTaskSpillsBackToAPeer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenTwo(t)
		d := here.Driver()
		f := d.Template(nodetest.AFunction)
		first := d.Submit(f)
		near := here.Worker()
		running := near.Executes(first)
		second := d.Submit(f, nodetest.Refs(d.Put(nodetest.Value("its argument"))))
		far := there.Worker()
		e := far.Executes(second)
		if got := nodetest.Text(e.GetResolved()[0].GetValue()); got != "its argument" ||
			string(e.GetArgs()) != string(nodetest.Value("args")) {
			t.Errorf("executed with %v, argument %q", e, got)
		}
		far.Done(e, "from the peer")
		if got := d.Result(second, 0); got != "from the peer" {
			t.Errorf("result is %q", got)
		}
		near.Done(running, "from here")
		if got := d.Result(first, 0); got != "from here" {
			t.Errorf("result is %q", got)
		}
		d.Goodbye()
		here.Quiescent()
		there.Quiescent()
	})
}

func TestCapacityForOneTemplateIsNotUsedForAnother(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenBoth(t)
		network, ok := here.N.Config.Network.(nodetest.Port)
		if !ok {
			t.Fatalf("the network is a %T", here.N.Config.Network)
		}
		network.Hold = make(chan struct{})
		d := here.Driver()
		far := d.Template(nodetest.AFunction, nodetest.Only("far"))
		nowhere := d.Template(nodetest.AFunction, nodetest.Only("nowhere"))
		first := d.Submit(far)
		<-network.Hold // the peer was selected for the task
		d.Cancel(first, false)
		d.Failure(first, mobulav1.ErrorKind_ERROR_KIND_CANCELLED)
		waits := d.Submit(nowhere)
		d.Warning()
		var l *kernel.Link
		here.Locked(func(n *nodetest.Node) {
			for j := range n.Jobs.Values() {
				l = j.Links[0]
			}
		})
		network.Hold <- struct{}{}
		d.Wait(peers.Opened(l), "the other node is not reached")
		here.Locked(func(*nodetest.Node) {
			if forward.ForwardedCount(l) > 0 {
				t.Error("a task waits at a node that cannot run it")
			}
		})
		d.Cancel(waits, false)
		d.Failure(waits, mobulav1.ErrorKind_ERROR_KIND_CANCELLED)
		d.Goodbye()
		here.Quiescent()
		there.Quiescent()
	})
}

func TestATaskOnALostNodeIsRetried(t *testing.T) {
	t.Parallel()
	here, there := nodetest.OpenTwo(t)
	d := here.Driver()
	f := d.Template(nodetest.AFunction)
	first := d.Submit(f)
	near := here.Worker()
	running := near.Executes(first)
	second := d.Submit(f)
	there.Worker().Executes(second)
	here.Knows()
	there.Knows()
	there.LoseJobs()
	near.Done(running, "first")
	if got := d.Result(first, 0); got != "first" {
		t.Errorf("result is %q", got)
	}
	e := near.Executes(second)
	if e.GetAttempt() != 2 {
		t.Errorf("attempt %d", e.GetAttempt())
	}
	near.Done(e, "second")
	if got := d.Result(second, 0); got != "second" {
		t.Errorf("result is %q", got)
	}
	d.Goodbye()
	here.Quiescent()
	there.Quiescent()
}

func TestRefsTravelBetweenNodesInsideValues(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := nodetest.OpenPair(t)
		x := p.D.Put(nodetest.Value("of the driver"))
		c := p.D.Submit(p.Function, nodetest.Inside(x))
		far := p.There.Worker()
		e := far.Executes(c)
		far.Get(x)
		if got := far.Answer(x); got != "of the driver" {
			t.Errorf("the other node has %q", got)
		}
		y := far.Put(nodetest.Value("of the task"))
		far.Send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{nodetest.Value("both", x, y)}})
		if got := p.D.Result(c, 0); got != "both" {
			t.Errorf("result is %q", got)
		}
		far.Release(y)
		far.Silence()
		p.D.Get(y)
		if got := p.D.Answer(y); got != "of the task" {
			t.Errorf("the driver has %q", got)
		}
		p.D.Release(x, c.Object(0))
		p.D.Silence()
		wait.UntilMet(t, func() string {
			if p.There.Objects() > 0 {
				return "the other node keeps what nobody holds"
			}
			return ""
		})
		p.End()
	})
}

func TestAForwardedTaskIsCancelled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := nodetest.OpenPair(t)
		c := p.D.Submit(p.Function)
		far := p.There.Worker()
		e := far.Executes(c)
		p.Here.UnfinishedAgrees()
		p.D.Cancel(c, false)
		if got := nodetest.Expect[*mobulav1.CancelTask](far); got.GetHandle() != e.GetHandle() {
			t.Errorf("%v", got)
		}
		far.Failed(e)
		p.D.Failure(c, mobulav1.ErrorKind_ERROR_KIND_CANCELLED)
		p.End()
	})
}

func TestTheErrorOfAForwardedTaskNamesItsNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := nodetest.OpenPair(t)
		c := p.D.Submit(p.Function)
		far := p.There.Worker()
		far.Failed(far.Executes(c))
		if e := p.D.Failure(c, mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED); e.GetNode() != (id.Node{2}).String() ||
			e.GetFunction() == "" {
			t.Errorf("%v", e)
		}
		p.End()
	})
}

func TestAForwardedTaskThatFailsIsListedOnTheNodeThatHasRunIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := nodetest.OpenPair(t)
		c := p.D.Submit(p.Function)
		far := p.There.Worker()
		far.Failed(far.Executes(c))
		p.D.Failure(c, mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED)
		p.There.Locked(func(n *nodetest.Node) {
			if n.History.Find(c.ID) == nil {
				t.Error("the peer does not list the task")
			}
		})
		p.End()
	})
}

func TestARemoteResultIsPulledOnlyWhenItIsNeeded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := nodetest.OpenPair(t)
		c := p.D.Submit(p.Function)
		far := p.There.Worker()
		e := far.Executes(c)
		g := far.Room(1 << 20)
		far.Send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{nodetest.Stored(g, 64)}})
		if got := p.D.Result(c, 0); got != "ready" {
			t.Errorf("the driver is told %q", got)
		}
		next := p.D.Submit(p.Function, nodetest.Refs(c.Object(0))) // is forwarded to the node that stores its argument
		far.Shown(g)
		e = far.Executes(next)
		far.Done(e, "read there")
		if got := p.D.Result(next, 0); got != "read there" {
			t.Errorf("result is %q", got)
		}
		p.D.Get(c.Object(0))
		nodetest.Expect[*mobulav1.Segment](p.D)
		if b := p.D.Place(0); b.GetSize() != 4096 {
			t.Errorf("%v", b)
		}
		nodetest.Expect[*mobulav1.Freed](far) // the value was pulled
		p.D.Release(c.Object(0))
		p.End()
	})
}

func TestATaskIsForwardedToTheNodeThatStoresItsArguments(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := nodetest.OpenPair(t)
		c := p.D.Submit(p.Function)
		next := p.D.Submit(p.Function, nodetest.Refs(c.Object(0)))
		far := p.There.Worker()
		e := far.Executes(c)
		p.Near.Done(p.Running, "there is room here now")
		p.D.Result(p.Busy, 0)
		g := far.Room(4 << 20)
		large := nodetest.Encode(&mobulav1.Value{
			Format: mobulav1.ValueFormat_VALUE_FORMAT_MSGPACK,
			Block:  &mobulav1.Block{Segment: g.GetSegment(), Size: 2 * forward.LocalityMinBytes},
		})
		far.Send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{large}})
		if got := p.D.Result(c, 0); got != "ready" {
			t.Errorf("the driver is told %q", got)
		}
		far.Shown(g)
		far.Done(far.Executes(next), "its argument came while it waited")
		p.D.Result(next, 0)
		last := p.D.Submit(p.Function, nodetest.Refs(c.Object(0)))
		far.Done(far.Executes(last), "its argument was there")
		p.D.Result(last, 0)
		p.D.Release(c.Object(0))
		nodetest.Expect[*mobulav1.Freed](far)
		p.Busy = p.D.Submit(p.Function)
		p.Running = p.Near.Executes(p.Busy)
		p.End()
	})
}

func TestActorsAreCalledFromOtherNodes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := nodetest.OpenPair(t)
		free := nodetest.Options(func(o *mobulav1.Options) { o.NumCpus = new(int64) })
		actor := p.D.Submit(p.D.Template(nodetest.AnActor, free))
		host := p.Here.Worker()
		host.Done(host.Executes(actor), "made")
		p.D.Result(actor, 0)
		c := p.D.Submit(p.Function, nodetest.Inside(actor.Object(0)))
		far := p.There.Worker()
		e := far.Executes(c)
		m := far.Template(nodetest.AMethod)
		first, second := far.Submit(m, nodetest.On(actor)), far.Submit(m, nodetest.On(actor))
		called := host.Executes(first)
		host.Done(called, "1")
		host.Done(host.Executes(second), "2")
		if a, b := far.Result(first, 0), far.Result(second, 0); a != "1" || b != "2" {
			t.Errorf("results are %q and %q", a, b)
		}
		far.Release(first.Object(0), second.Object(0))
		far.Done(e, "called")
		p.D.Result(c, 0)
		p.End()
	})
}

func TestTheDriverCallsAnActorThatAPeerOwns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := nodetest.OpenPair(t)
		c := p.D.Submit(p.Function)
		far := p.There.Worker()
		e := far.Executes(c)
		actor := far.Submit(
			far.Template(nodetest.AnActor, nodetest.Options(func(o *mobulav1.Options) { o.NumCpus = new(int64) })),
		)
		host := p.There.Worker()
		host.Done(host.Executes(actor), "made")
		far.Result(actor, 0)
		far.Send(&mobulav1.Done{
			Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{nodetest.Value("its handle", actor.Object(0))},
		})
		p.D.Result(c, 0)
		far.Release(actor.Object(0))
		called := p.D.Submit(p.D.Template(nodetest.AMethod), nodetest.On(actor))
		host.Done(host.Executes(called), "called")
		if got := p.D.Result(called, 0); got != "called" {
			t.Errorf("result is %q", got)
		}
		p.D.Release(c.Object(0), called.Object(0))
		if got := nodetest.Expect[*mobulav1.ActorGone](host); string(got.GetActorId()) != string(actor.TaskId) {
			t.Errorf("%v", got)
		}
		p.End()
	})
}

func TestAnActorIsCreatedOnTheNodeThatHasItsResources(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenTwo(t, nodetest.OnlyThere)
		d := here.Driver()
		actor := d.Submit(d.Template(nodetest.AnActor, nodetest.Options(nodetest.FarActor),
			nodetest.Options(func(o *mobulav1.Options) { o.Name = "name" })))
		m := d.Template(nodetest.AMethod)
		first := d.Submit(m, nodetest.On(actor))
		far := there.Worker()
		far.Done(far.Executes(actor), "made")
		far.Done(far.Executes(first), "called")
		if a, b := d.Result(actor, 0), d.Result(first, 0); a != "made" || b != "called" {
			t.Errorf("results are %q and %q", a, b)
		}
		d.Release(actor.Object(0), first.Object(0))
		if got := nodetest.Expect[*mobulav1.ActorGone](far); string(got.GetActorId()) != string(actor.TaskId) {
			t.Errorf("%v", got)
		}
		d.Goodbye()
		here.Quiescent()
		there.Quiescent()
	})
}

func TestAnActorOnALostNodeIsRestarted(t *testing.T) {
	t.Parallel()
	here, there := nodetest.OpenTwo(t, nodetest.OnlyThere)
	d := here.Driver()
	actor := d.Submit(d.Template(nodetest.AnActor, nodetest.Options(nodetest.FarActor), nodetest.Restarts(2)))
	far := there.Worker()
	far.Done(far.Executes(actor), "made")
	d.Result(actor, 0)
	far.Crash()
	far = there.Worker()
	far.Done(far.Executes(actor), "restarted")
	wait.UntilMet(t, func() string {
		here.N.Loop.Lock()
		defer here.N.Loop.Unlock()
		if here.N.Actors.Get(actor.ID).Incarnation() != 2 {
			return "the restart is not noticed here"
		}
		return ""
	})
	there.LoseJobs()
	here.Alone() // otherwise the call, which has no retries, may be sent to the lost node
	called := d.Submit(d.Template(nodetest.AMethod), nodetest.On(actor))
	far = there.Worker()
	e := far.Executes(actor)
	if e.GetIncarnation() != 3 {
		t.Errorf("it is incarnation %d that follows the loss", e.GetIncarnation())
	}
	far.Done(e, "restarted again")
	far.Done(far.Executes(called), "called")
	if got := d.Result(called, 0); got != "called" {
		t.Errorf("result is %q", got)
	}
	d.Goodbye()
	here.Quiescent()
	there.Quiescent()
}

func TestLostResultsAreReconstructed(t *testing.T) {
	t.Parallel()
	p := nodetest.OpenPair(t)
	argument := p.D.Put(nodetest.Value("x"))
	first := p.D.Submit(p.Function, nodetest.Refs(argument))
	far := p.There.Worker()
	e := far.Executes(first)
	g := far.Room(1 << 20)
	far.Send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{nodetest.Stored(g, 0)}})
	p.D.Result(first, 0)
	second := p.D.Submit(p.Function, nodetest.Refs(first.Object(0)))
	far.Shown(g)
	e = far.Executes(second)
	far.Send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{nodetest.Stored(g, 4096)}})
	p.D.Result(second, 0)
	p.D.Release(argument, first.Object(0)) // the lineage of the second task still holds them
	p.Here.Knows()
	p.There.LoseJobs()
	p.Here.Alone() // otherwise the second task may start before the first result is known to be lost
	p.D.Get(second.Object(0))
	p.Near.Done(p.Running, "busy")
	p.D.Result(p.Busy, 0)
	again := p.Near.Executes(first)
	if got := nodetest.Text(again.GetResolved()[0].GetValue()); got != "x" {
		t.Errorf("its argument is %q", got)
	}
	p.Near.Done(again, "first")
	again = p.Near.Executes(second)
	if got := nodetest.Text(again.GetResolved()[0].GetValue()); got != "first" {
		t.Errorf("its argument is %q", got)
	}
	p.Near.Done(again, "second")
	if got := p.D.Answer(second.Object(0)); got != "second" {
		t.Errorf("the driver has %q", got)
	}
	p.D.Release(p.Busy.Object(0), second.Object(0))
	if got := p.Here.Objects(); got != 0 {
		p.D.Silence()
		wait.UntilMet(t, func() string {
			if n := p.Here.Objects(); n != 0 {
				return "objects are left"
			}
			return ""
		})
	}
	p.D.Goodbye()
	p.Here.Quiescent()
	p.There.Quiescent()
}

func TestANodeClosesWhileItsLinksAreBusy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := nodetest.OpenPair(t)
		c := p.D.Submit(p.Function)
		far := p.There.Worker()
		e := far.Executes(c)
		g := far.Room(1 << 20)
		far.Send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{nodetest.Stored(g, 0)}})
		p.D.Result(c, 0)
		p.D.Get(c.Object(0))
		p.D.Submit(p.Function)
	})
}

func TestAPeerWithoutCapacityIsNotAskedAgainAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenTwo(t)
		d := here.Driver()
		f := d.Template(nodetest.AFunction)
		calls := []nodetest.Call{d.Submit(f), d.Submit(f), d.Submit(f)}
		near, far := here.Worker(), there.Worker()
		running, forwarded := near.Executes(calls[0]), far.Executes(calls[1])
		here.Locked(func(n *nodetest.Node) {
			for j := range n.Jobs.Values() {
				l := j.Links[0]
				for tmpl, p := range forward.Capacities(l) {
					p.AwaitReport()
					full := &mobulav1.Vacancy{Template: forward.NumberAt(l, tmpl), Tasks: p.Taken()}
					if err := n.Spillback.OnCapacityReport(l.Session, full); err != nil {
						t.Error(err)
					}
					if p.Asked() {
						t.Error("it is asked again")
					}
				}
			}
		})
		near.Done(running, "1")
		if got := d.Result(calls[0], 0); got != "1" {
			t.Errorf("result is %q", got)
		}
		near.Done(near.Executes(calls[2]), "3")
		if got := d.Result(calls[2], 0); got != "3" {
			t.Errorf("result is %q", got)
		}
		far.Done(forwarded, "2")
		if got := d.Result(calls[1], 0); got != "2" {
			t.Errorf("result is %q", got)
		}
		d.Goodbye()
		here.Quiescent()
		there.Quiescent()
	})
}

func TestConsecutiveTasksShareACachedCopy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := nodetest.OpenPair(t)
		g := p.D.Room(1 << 20)
		o := p.D.Put(nodetest.Stored(g, 64))
		var far *nodetest.Peer
		for range 3 {
			c := p.D.Submit(p.Function, nodetest.Refs(o))
			if far == nil {
				far = p.There.Worker()
				nodetest.Expect[*mobulav1.Segment](far)
			}
			far.Done(far.Executes(c), "read")
			p.D.Result(c, 0)
		}
		p.There.N.Loop.Lock()
		defer p.There.N.Loop.Unlock()
		if st := p.There.N.Store.Stats(); st.Sealed != 1 || st.Objects != 0 {
			t.Errorf("the value came %d times, and %d objects are left", st.Sealed, st.Objects)
		}
		if !p.There.N.Remote.EvictCache() || p.There.N.Remote.EvictCache() {
			t.Error("the cached copy is not evicted when memory is short")
		}
	})
}
