package service

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// fakeNetwork connects the nodes of a test.
type fakeNetwork struct {
	t       testing.TB
	nodes   map[id.Node]*Node
	fetches atomic.Int32      // the number of bulk connections
	hold    chan struct{}     // if not nil, Dial sends here and then waits for an answer
	gates   map[id.Node]*gate // delay the frames that each node reads; nil means no delay
}

// port is one node's access to the fake network.
type port struct {
	*fakeNetwork
	node id.Node
}

// Dial implements Network.
func (p port) Dial(ctx context.Context, node id.Node, _, protocol string) (net.Conn, error) {
	if p.nodes[node] == nil {
		return nil, errors.New("the node is gone")
	}
	if protocol == ProtocolBulk {
		p.fetches.Add(1)
	}
	if protocol == ProtocolState {
		return dialState(ctx, p.nodes[node])
	}
	if p.hold != nil {
		p.hold <- struct{}{}
		<-p.hold
	}
	near, far := socketpair(p.t)
	if protocol == ProtocolSession && p.gates != nil {
		near, far = p.gates[p.node].connect(near), p.gates[node].connect(far)
	}
	// The tests check the effects of a closed connection.
	go func() { _ = p.nodes[node].ServeNode(far, p.node, protocol) }()
	return near, nil
}

// FindRoom implements mobulav1.ControlPlaneServiceClient. Every other node has room for one task, unless the task needs
// the resource "nowhere".
func (c *control) FindRoom(
	_ context.Context, r *mobulav1.FindRoomRequest, _ ...grpc.CallOption,
) (*mobulav1.FindRoomResponse, error) {
	resp := new(mobulav1.FindRoomResponse)
	if slices.ContainsFunc(r.GetDemand(), func(q *mobulav1.Quantity) bool { return q.GetName() == "nowhere" }) {
		return resp, nil
	}
	c.mu.Lock()
	others := c.others
	c.mu.Unlock()
	for _, q := range r.GetDemand() {
		if node, ok := c.alone[q.GetName()]; ok {
			others = []id.Node{node}
		}
	}
	for _, node := range others[:min(len(others), int(r.GetNodes()))] {
		resp.Rooms = append(resp.Rooms, &mobulav1.Room{Ref: &mobulav1.NodeRef{NodeId: node[:], Epoch: 1}, Tasks: 1})
	}
	return resp, nil
}

// openTwo starts two nodes that know each other, with one CPU each.
func openTwo(t *testing.T, more ...func(here, there *Config)) (here, there *world) {
	t.Helper()
	e := &fakeNetwork{t: t, nodes: make(map[id.Node]*Node)}
	a, b := id.Node{1}, id.Node{2}
	var configs [2]Config
	groups := newGroupTable()
	for _, change := range more {
		change(&configs[0], &configs[1])
	}
	opened := func(node id.Node, extra Config) *world {
		return open(t, func(c *Config) {
			c.NodeID, c.Network, c.Address = node, port{e, node}, extra.Address
			c.HeartbeatInterval = extra.HeartbeatInterval
			if extra.adjustLimits != nil {
				c.adjustLimits = extra.adjustLimits
			}
			c.Scheduler.OverdueCheckNs = cmp.Or(extra.Scheduler.OverdueCheckNs, c.Scheduler.OverdueCheckNs)
			c.Scheduler.MaxWorkers, c.Resources.CPUs = extra.Scheduler.MaxWorkers,
				cmp.Or(extra.Resources.CPUs, c.Resources.CPUs)
			maps.Copy(c.Resources.Custom, extra.Resources.Custom)
		}, groups.sharedBy)
	}
	here, there = opened(a, configs[0]), opened(b, configs[1])
	e.nodes[a], e.nodes[b] = here.n, there.n
	here.knows(b)
	there.knows(a)
	return here, there
}

func TestAQueuedTaskSpillsBackToAPeer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openTwo(t)
		d := here.driver()
		f := d.template(aFunction)
		first := d.submit(f)
		near := here.worker()
		running := near.executes(first)
		second := d.submit(f, refs(d.put(value("its argument"))))
		far := there.worker()
		e := far.executes(second)
		if got := text(e.GetResolved()[0].GetValue()); got != "its argument" ||
			string(e.GetArgs()) != string(value("args")) {
			t.Errorf("executed with %v, argument %q", e, got)
		}
		far.done(e, "from the peer")
		if got := d.result(second, 0); got != "from the peer" {
			t.Errorf("result is %q", got)
		}
		near.done(running, "from here")
		if got := d.result(first, 0); got != "from here" {
			t.Errorf("result is %q", got)
		}
		d.goodbye()
		here.quiescent()
		there.quiescent()
	})
}

func TestCapacityForOneTemplateIsNotUsedForAnother(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openBoth(t)
		network, ok := here.n.cfg.Network.(port)
		if !ok {
			t.Fatalf("the network is a %T", here.n.cfg.Network)
		}
		network.hold = make(chan struct{})
		d := here.driver()
		far, nowhere := d.template(aFunction, only("far")), d.template(aFunction, only("nowhere"))
		first := d.submit(far)
		<-network.hold // the peer was selected for the task
		d.cancel(first, false)
		d.failure(first, mobulav1.ErrorKind_ERROR_KIND_CANCELLED)
		waits := d.submit(nowhere)
		d.warning()
		var l *link
		here.locked(func(n *Node) {
			for _, j := range n.jobs.byID {
				l = j.links[0]
			}
		})
		network.hold <- struct{}{}
		d.wait(l.opened, "the other node is not reached")
		here.locked(func(*Node) {
			if len(l.forwarded) > 0 {
				t.Error("a task waits at a node that cannot run it")
			}
		})
		d.cancel(waits, false)
		d.failure(waits, mobulav1.ErrorKind_ERROR_KIND_CANCELLED)
		d.goodbye()
		here.quiescent()
		there.quiescent()
	})
}

func TestATaskOnALostNodeIsRetried(t *testing.T) {
	t.Parallel()
	here, there := openTwo(t)
	d := here.driver()
	f := d.template(aFunction)
	first := d.submit(f)
	near := here.worker()
	running := near.executes(first)
	second := d.submit(f)
	there.worker().executes(second)
	here.knows()
	there.knows()
	there.loseJobs()
	near.done(running, "first")
	if got := d.result(first, 0); got != "first" {
		t.Errorf("result is %q", got)
	}
	e := near.executes(second)
	if e.GetAttempt() != 2 {
		t.Errorf("attempt %d", e.GetAttempt())
	}
	near.done(e, "second")
	if got := d.result(second, 0); got != "second" {
		t.Errorf("result is %q", got)
	}
	d.goodbye()
	here.quiescent()
	there.quiescent()
}

// pair is two nodes. The first has a driver, and its only CPU is busy.
type pair struct {
	here, there *world
	d           *peer
	near        *peer
	function    uint32
	busy        call
	running     *mobulav1.Execute
}

func openPair(t *testing.T) *pair {
	t.Helper()
	p := new(pair)
	p.here, p.there = openTwo(t)
	p.d = p.here.driver()
	p.function = p.d.template(aFunction)
	p.busy = p.d.submit(p.function)
	p.near = p.here.worker()
	p.running = p.near.executes(p.busy)
	return p
}

// end finishes the job, and checks that both nodes have released everything.
func (p *pair) end() {
	p.d.t.Helper()
	p.near.done(p.running, "busy")
	p.d.silenceOrResult()
	p.d.goodbye()
	for _, w := range []*world{p.here, p.there} {
		if _, err := w.n.locations.puller.writer.Trim(0); err != nil { // the puller keeps empty segments for a while
			w.t.Error(err)
		}
		w.quiescent()
	}
	for _, w := range []*world{p.here, p.there} {
		w.locked(func(n *Node) {
			if len(n.remote.byID) > 0 {
				w.t.Errorf("%d remote objects are left", len(n.remote.byID))
			}
		})
	}
}

func TestRefsTravelBetweenNodesInsideValues(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := openPair(t)
		x := p.d.put(value("of the driver"))
		c := p.d.submit(p.function, inside(x))
		far := p.there.worker()
		e := far.executes(c)
		far.get(x)
		if got := far.answer(x); got != "of the driver" {
			t.Errorf("the other node has %q", got)
		}
		y := far.put(value("of the task"))
		far.send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{value("both", x, y)}})
		if got := p.d.result(c, 0); got != "both" {
			t.Errorf("result is %q", got)
		}
		far.release(y)
		far.silence()
		p.d.get(y)
		if got := p.d.answer(y); got != "of the task" {
			t.Errorf("the driver has %q", got)
		}
		p.d.release(x, c.object(0))
		p.d.silence()
		wait.UntilMet(t, func() string {
			if p.there.objects() > 0 {
				return "the other node keeps what nobody holds"
			}
			return ""
		})
		p.end()
	})
}

func TestAForwardedTaskIsCancelled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := openPair(t)
		c := p.d.submit(p.function)
		far := p.there.worker()
		e := far.executes(c)
		p.here.unfinishedAgrees()
		p.d.cancel(c, false)
		if got := expect[*mobulav1.CancelTask](far); got.GetHandle() != e.GetHandle() {
			t.Errorf("%v", got)
		}
		far.failed(e)
		p.d.failure(c, mobulav1.ErrorKind_ERROR_KIND_CANCELLED)
		p.end()
	})
}

func TestTheErrorOfAForwardedTaskNamesItsNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := openPair(t)
		c := p.d.submit(p.function)
		far := p.there.worker()
		far.failed(far.executes(c))
		if e := p.d.failure(c, mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED); e.GetNode() != (id.Node{2}).String() ||
			e.GetFunction() == "" {
			t.Errorf("%v", e)
		}
		p.end()
	})
}

func TestARemoteResultIsPulledOnlyWhenItIsNeeded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := openPair(t)
		c := p.d.submit(p.function)
		far := p.there.worker()
		e := far.executes(c)
		g := far.room(1 << 20)
		far.send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{stored(g, 64)}})
		if got := p.d.result(c, 0); got != "ready" {
			t.Errorf("the driver is told %q", got)
		}
		next := p.d.submit(p.function, refs(c.object(0))) // is forwarded to the node that stores its argument
		far.shown(g)
		e = far.executes(next)
		far.done(e, "read there")
		if got := p.d.result(next, 0); got != "read there" {
			t.Errorf("result is %q", got)
		}
		p.d.get(c.object(0))
		expect[*mobulav1.Segment](p.d)
		if b := p.d.place(0); b.GetSize() != 4096 {
			t.Errorf("%v", b)
		}
		expect[*mobulav1.Freed](far) // the value was pulled
		p.d.release(c.object(0))
		p.end()
	})
}

func TestATaskIsForwardedToTheNodeThatStoresItsArguments(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := openPair(t)
		c := p.d.submit(p.function)
		next := p.d.submit(p.function, refs(c.object(0)))
		far := p.there.worker()
		e := far.executes(c)
		p.near.done(p.running, "there is room here now")
		p.d.result(p.busy, 0)
		g := far.room(4 << 20)
		large := must(&mobulav1.Value{
			Format: mobulav1.ValueFormat_VALUE_FORMAT_MSGPACK,
			Block:  &mobulav1.Block{Segment: g.GetSegment(), Size: 2 * localityMinBytes},
		})
		far.send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{large}})
		if got := p.d.result(c, 0); got != "ready" {
			t.Errorf("the driver is told %q", got)
		}
		far.shown(g)
		far.done(far.executes(next), "its argument came while it waited")
		p.d.result(next, 0)
		last := p.d.submit(p.function, refs(c.object(0)))
		far.done(far.executes(last), "its argument was there")
		p.d.result(last, 0)
		p.d.release(c.object(0))
		expect[*mobulav1.Freed](far)
		p.busy = p.d.submit(p.function)
		p.running = p.near.executes(p.busy)
		p.end()
	})
}

func TestActorsAreCalledFromOtherNodes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := openPair(t)
		free := options(func(o *mobulav1.Options) { o.NumCpus = new(int64) })
		actor := p.d.submit(p.d.template(anActor, free))
		host := p.here.worker()
		host.done(host.executes(actor), "made")
		p.d.result(actor, 0)
		c := p.d.submit(p.function, inside(actor.object(0)))
		far := p.there.worker()
		e := far.executes(c)
		m := far.template(aMethod)
		first, second := far.submit(m, on(actor)), far.submit(m, on(actor))
		called := host.executes(first)
		host.done(called, "1")
		host.done(host.executes(second), "2")
		if a, b := far.result(first, 0), far.result(second, 0); a != "1" || b != "2" {
			t.Errorf("results are %q and %q", a, b)
		}
		far.release(first.object(0), second.object(0))
		far.done(e, "called")
		p.d.result(c, 0)
		p.end()
	})
}

func TestTheDriverCallsAnActorThatAPeerOwns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := openPair(t)
		c := p.d.submit(p.function)
		far := p.there.worker()
		e := far.executes(c)
		actor := far.submit(far.template(anActor, options(func(o *mobulav1.Options) { o.NumCpus = new(int64) })))
		host := p.there.worker()
		host.done(host.executes(actor), "made")
		far.result(actor, 0)
		far.send(&mobulav1.Done{
			Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{value("its handle", actor.object(0))},
		})
		p.d.result(c, 0)
		far.release(actor.object(0))
		called := p.d.submit(p.d.template(aMethod), on(actor))
		host.done(host.executes(called), "called")
		if got := p.d.result(called, 0); got != "called" {
			t.Errorf("result is %q", got)
		}
		p.d.release(c.object(0), called.object(0))
		if got := expect[*mobulav1.ActorGone](host); string(got.GetActorId()) != string(actor.TaskId) {
			t.Errorf("%v", got)
		}
		p.end()
	})
}

// farActor requests a resource that only the second node has.
func farActor(o *mobulav1.Options) {
	o.NumCpus, o.Resources = new(int64), map[string]int64{"far": unit}
}

func onlyThere(_, there *Config) { there.Resources.Custom = map[string]int64{"far": unit} }

func TestAnActorIsCreatedOnTheNodeThatHasItsResources(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openTwo(t, onlyThere)
		d := here.driver()
		actor := d.submit(d.template(anActor, options(farActor),
			options(func(o *mobulav1.Options) { o.Name = "name" })))
		m := d.template(aMethod)
		first := d.submit(m, on(actor))
		far := there.worker()
		far.done(far.executes(actor), "made")
		far.done(far.executes(first), "called")
		if a, b := d.result(actor, 0), d.result(first, 0); a != "made" || b != "called" {
			t.Errorf("results are %q and %q", a, b)
		}
		d.release(actor.object(0), first.object(0))
		if got := expect[*mobulav1.ActorGone](far); string(got.GetActorId()) != string(actor.TaskId) {
			t.Errorf("%v", got)
		}
		d.goodbye()
		here.quiescent()
		there.quiescent()
	})
}

func TestAnActorOnALostNodeIsRestarted(t *testing.T) {
	t.Parallel()
	here, there := openTwo(t, onlyThere)
	d := here.driver()
	actor := d.submit(d.template(anActor, options(farActor), restarts(2)))
	far := there.worker()
	far.done(far.executes(actor), "made")
	d.result(actor, 0)
	far.crash()
	far = there.worker()
	far.done(far.executes(actor), "restarted")
	wait.UntilMet(t, func() string {
		here.n.loop.mu.Lock()
		defer here.n.loop.mu.Unlock()
		if here.n.actors.byID[actor.id].Incarnation() != 2 {
			return "the restart is not noticed here"
		}
		return ""
	})
	there.loseJobs()
	here.alone() // otherwise the call, which has no retries, may be sent to the lost node
	called := d.submit(d.template(aMethod), on(actor))
	far = there.worker()
	e := far.executes(actor)
	if e.GetIncarnation() != 3 {
		t.Errorf("it is incarnation %d that follows the loss", e.GetIncarnation())
	}
	far.done(e, "restarted again")
	far.done(far.executes(called), "called")
	if got := d.result(called, 0); got != "called" {
		t.Errorf("result is %q", got)
	}
	d.goodbye()
	here.quiescent()
	there.quiescent()
}

// cut closes the links of a node, as if its peers were lost.
func (w *world) cut() { w.locked(cutLinks) }

func cutLinks(n *Node) {
	for _, s := range n.loop.sessions {
		if s.link != nil {
			s.conn.Fail(wire.ErrClosed)
		}
	}
}

// loseJobs closes the links of a node, and stops the other nodes until this node has ended its jobs. It ends them
// because its fake control plane has no record of them. Otherwise a new link could bring work that would end with the
// job.
func (w *world) loseJobs() {
	w.t.Helper()
	for _, other := range w.otherNodes() {
		other.loop.mu.Lock()
		defer other.loop.mu.Unlock() //nolint:gocritic // All stay locked until the function returns.
	}
	w.cut()
	wait.UntilMet(w.t, func() (why string) {
		w.locked(func(n *Node) {
			for _, j := range n.jobs.all() {
				if !j.Ended() {
					why = "a job has not ended"
				}
			}
		})
		return why
	})
}

// alone waits until a node has handled the loss of its peer and has no remote objects.
func (w *world) alone() {
	w.t.Helper()
	wait.UntilMet(w.t, func() string {
		w.n.loop.mu.Lock()
		defer w.n.loop.mu.Unlock()
		if len(w.n.remote.byID) > 0 {
			return "the loss of the other node is not noticed"
		}
		return ""
	})
}

func TestLostResultsAreReconstructed(t *testing.T) {
	t.Parallel()
	p := openPair(t)
	argument := p.d.put(value("x"))
	first := p.d.submit(p.function, refs(argument))
	far := p.there.worker()
	e := far.executes(first)
	g := far.room(1 << 20)
	far.send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{stored(g, 0)}})
	p.d.result(first, 0)
	second := p.d.submit(p.function, refs(first.object(0)))
	far.shown(g)
	e = far.executes(second)
	far.send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{stored(g, 4096)}})
	p.d.result(second, 0)
	p.d.release(argument, first.object(0)) // the lineage of the second task still holds them
	p.here.knows()
	p.there.loseJobs()
	p.here.alone() // otherwise the second task may start before the first result is known to be lost
	p.d.get(second.object(0))
	p.near.done(p.running, "busy")
	p.d.result(p.busy, 0)
	again := p.near.executes(first)
	if got := text(again.GetResolved()[0].GetValue()); got != "x" {
		t.Errorf("its argument is %q", got)
	}
	p.near.done(again, "first")
	again = p.near.executes(second)
	if got := text(again.GetResolved()[0].GetValue()); got != "first" {
		t.Errorf("its argument is %q", got)
	}
	p.near.done(again, "second")
	if got := p.d.answer(second.object(0)); got != "second" {
		t.Errorf("the driver has %q", got)
	}
	p.d.release(p.busy.object(0), second.object(0))
	if got := p.here.objects(); got != 0 {
		p.d.silence()
		wait.UntilMet(t, func() string {
			if n := p.here.objects(); n != 0 {
				return "objects are left"
			}
			return ""
		})
	}
	p.d.goodbye()
	p.here.quiescent()
	p.there.quiescent()
}

func TestANodeClosesWhileItsLinksAreBusy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := openPair(t)
		c := p.d.submit(p.function)
		far := p.there.worker()
		e := far.executes(c)
		g := far.room(1 << 20)
		far.send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{stored(g, 0)}})
		p.d.result(c, 0)
		p.d.get(c.object(0))
		p.d.submit(p.function)
	})
}

func TestAPeerWithoutCapacityIsNotAskedAgainAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openTwo(t)
		d := here.driver()
		f := d.template(aFunction)
		calls := []call{d.submit(f), d.submit(f), d.submit(f)}
		near, far := here.worker(), there.worker()
		running, forwarded := near.executes(calls[0]), far.executes(calls[1])
		here.locked(func(n *Node) {
			for _, j := range n.jobs.byID {
				for tmpl, p := range j.links[0].capacity {
					p.asked = true
					if err := n.spillback.onCapacityReport(j.links[0].session,
						&mobulav1.Vacancy{Template: j.links[0].numbers[tmpl], Tasks: p.taken}); err != nil {
						t.Error(err)
					}
					if p.asked {
						t.Error("it is asked again")
					}
				}
			}
		})
		near.done(running, "1")
		if got := d.result(calls[0], 0); got != "1" {
			t.Errorf("result is %q", got)
		}
		near.done(near.executes(calls[2]), "3")
		if got := d.result(calls[2], 0); got != "3" {
			t.Errorf("result is %q", got)
		}
		far.done(forwarded, "2")
		if got := d.result(calls[1], 0); got != "2" {
			t.Errorf("result is %q", got)
		}
		d.goodbye()
		here.quiescent()
		there.quiescent()
	})
}

func TestConsecutiveTasksShareACachedCopy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := openPair(t)
		g := p.d.room(1 << 20)
		o := p.d.put(stored(g, 64))
		var far *peer
		for range 3 {
			c := p.d.submit(p.function, refs(o))
			if far == nil {
				far = p.there.worker()
				expect[*mobulav1.Segment](far)
			}
			far.done(far.executes(c), "read")
			p.d.result(c, 0)
		}
		p.there.n.loop.mu.Lock()
		defer p.there.n.loop.mu.Unlock()
		if st := p.there.n.store.Stats(); st.Sealed != 1 || st.Objects != 0 {
			t.Errorf("the value came %d times, and %d objects are left", st.Sealed, st.Objects)
		}
		if !p.there.n.remote.evictCache() || p.there.n.remote.evictCache() {
			t.Error("the cached copy is not evicted when memory is short")
		}
	})
}
