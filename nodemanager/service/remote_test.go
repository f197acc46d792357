package service

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/objectstore"
	"github.com/mobula-dev/mobula/nodemanager/stateapi"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// only makes a function require a resource that only one of the nodes has.
func only(resource string) func(*mobulav1.Template) {
	return options(func(o *mobulav1.Options) { o.NumCpus, o.Resources = new(int64), map[string]int64{resource: unit} })
}

// openBoth starts two nodes. One has the resource "near", and the other has the resource "far".
func openBoth(t *testing.T) (here, there *world) {
	t.Helper()
	return openTwo(t, func(here, there *Config) {
		here.Resources.Custom, there.Resources.Custom = map[string]int64{"near": 2 * unit},
			map[string]int64{"far": 2 * unit}
	})
}

func TestAResultIsAwaitedOnTheNodeThatLaterRunsItsTask(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openBoth(t)
		d := here.driver()
		near, far := d.template(aFunction, only("near")), d.template(aFunction, only("far"))
		first := d.submit(near)
		second := d.submit(far, refs(first.object(0)))
		third := d.submit(far, inside(second.object(0)))
		w := there.worker()
		e := w.executes(third)
		w.get(second.object(0))
		w.silence()
		host := here.worker()
		host.done(host.executes(first), "1")
		w.done(w.executes(second), "2")
		if got := w.answer(second.object(0)); got != "2" {
			t.Errorf("the waiting task has %q", got)
		}
		w.done(e, "3")
		d.results(first, second, third)
		d.goodbye()
		here.quiescent()
		there.quiescent()
	})
}

func TestAWaiterOnANodeThatCannotRunTheTaskGetsItsResult(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openTwo(t, func(here, there *Config) {
			here.Resources.Custom = map[string]int64{"near": unit, "any": unit}
			there.Resources.Custom = map[string]int64{"far": unit, "any": unit}
		})
		d := here.driver()
		anywhere := d.template(aFunction, only("any"),
			options(func(o *mobulav1.Options) { o.Isolation = mobulav1.Isolation_ISOLATION_PROCESS }))
		first := d.submit(d.template(aFunction, only("near")))
		host := here.worker()
		run := host.executes(first)
		busy := d.submit(anywhere)
		isolated := here.worker()
		running := isolated.executes(busy)
		second := d.submit(anywhere, refs(first.object(0)))
		third := d.submit(d.template(aFunction, only("far")), inside(second.object(0)))
		w := there.worker()
		e := w.executes(third)
		w.get(second.object(0))
		w.silence()
		there.procs.mu.Lock()
		there.procs.refuse = errors.New("there is no process")
		there.procs.mu.Unlock()
		host.done(run, "first")
		d.result(first, 0)
		wait.UntilMet(t, func() string {
			here.n.loop.mu.Lock()
			defer here.n.loop.mu.Unlock()
			for _, j := range here.n.jobs.byID {
				for _, l := range j.links {
					for _, p := range l.capacity {
						if p.declined {
							return ""
						}
					}
				}
			}
			return "the other node does not decline the task"
		})
		isolated.done(running, "busy")
		d.result(busy, 0)
		isolated.done(isolated.executes(second), "second")
		d.result(second, 0)
		if got := w.answer(second.object(0)); got != "second" {
			t.Errorf("the waiting task has %q", got)
		}
		w.done(e, "third")
		d.result(third, 0)
		d.goodbye()
		here.quiescent()
		there.quiescent()
	})
}

func TestABorrowedArgumentReturnsToItsOwner(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openBoth(t)
		d := here.driver()
		x := d.put(value("x"))
		outer := d.submit(d.template(aFunction, only("far")), refs(x))
		w := there.worker()
		running := w.executes(outer)
		slow := w.submit(w.template(aFunction, only("far")))
		inner := w.submit(w.template(aFunction, only("near")), refs(x, slow.object(0)))
		d.release(x)
		w.done(running, "outer")
		d.result(outer, 0)
		w.done(w.executes(slow), "slow")
		host := here.worker()
		e := host.executes(inner)
		if got := text(e.GetResolved()[0].GetValue()); got != "x" {
			t.Errorf("the argument is %q", got)
		}
		host.done(e, "inner")
		d.goodbye()
		here.quiescent()
		there.quiescent()
	})
}

func TestAnObjectIsBorrowedAgainWhileItIsReleased(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openBoth(t)
		d := here.driver()
		far := d.template(aFunction, only("far"))
		x := d.put(value("x"))
		first, second := d.submit(far, refs(x)), d.submit(far)
		w := there.worker()
		a, b := w.executes(first), w.executes(second)
		d.release(x)
		d.silence()
		w.send( // in one write, which goes on as one
			&mobulav1.Hold{ObjectIds: packed(x)},
			&mobulav1.Done{Handle: a.GetHandle(), RunNs: 1, Results: [][]byte{value("first")}},
			&mobulav1.Done{Handle: b.GetHandle(), RunNs: 1, Results: [][]byte{value("second", x)}},
		)
		d.results(first, second)
		d.get(x)
		if got := d.answer(x); got != "x" {
			t.Errorf("the ref leads to %q", got)
		}
		w.release(x)
		d.goodbye()
		here.quiescent()
		there.quiescent()
	})
}

func TestAnActorLivesWhileAnyNodeNeedsIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openBoth(t)
		d := here.driver()
		free := options(func(o *mobulav1.Options) {
			o.NumCpus, o.Resources = new(int64), map[string]int64{"far": unit}
		})
		actor := d.submit(d.template(anActor, free))
		host := there.worker()
		host.done(host.executes(actor), "made")
		d.result(actor, 0)
		caller := d.submit(d.template(aFunction, only("far")), inside(actor.object(0)))
		w := there.worker()
		e := w.executes(caller)
		w.hold(actor.object(0))
		w.done(e, "caller")
		d.result(caller, 0)
		d.release(actor.object(0))
		d.silence()
		called := w.submit(w.template(aMethod), on(actor))
		host.done(host.executes(called), "called")
		if got := w.result(called, 0); got != "called" {
			t.Errorf("result is %q", got)
		}
		w.release(called.object(0), actor.object(0))
		if got := expect[*mobulav1.ActorGone](host); string(got.GetActorId()) != string(actor.TaskId) {
			t.Errorf("%v", got)
		}
		d.goodbye()
		here.quiescent()
		there.quiescent()
	})
}

func TestAnActorIsCreatedOnANodeThatKnowsItsHandle(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openBoth(t)
		d := here.driver()
		far := d.template(aFunction, only("far"))
		busy := d.submit(far)
		w := there.worker()
		running := w.executes(busy)
		actor := d.submit(d.template(anActor, options(func(o *mobulav1.Options) {
			o.NumCpus, o.Resources = new(int64), map[string]int64{"far": 2 * unit}
		})))
		caller := d.submit(far, inside(actor.object(0)))
		e := w.executes(caller)
		called := w.submit(w.template(aMethod), on(actor))
		w.silence()
		w.done(running, "busy")
		d.result(busy, 0)
		w.done(e, "caller")
		d.result(caller, 0)
		host := there.worker()
		host.done(host.executes(actor), "made")
		host.done(host.executes(called), "called")
		if got := w.result(called, 0); got != "called" {
			t.Errorf("result is %q", got)
		}
		w.release(called.object(0))
		d.result(actor, 0)
		d.goodbye()
		here.quiescent()
		there.quiescent()
	})
}

func TestThePutsOfALostNodesTasksAreLost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openBoth(t)
		d := here.driver()
		c := d.submit(d.template(aFunction, only("far")))
		w := there.worker()
		e := w.executes(c)
		x := w.put(value("x"))
		w.send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{value("a ref", x)}})
		d.result(c, 0)
		there.lose()
		here.alone()
		d.get(x)
		r := expect[*mobulav1.Result](d)
		lost := errorvalue.Decode(r.GetValue())
		if lost.GetKind() != mobulav1.ErrorKind_ERROR_KIND_OBJECT_LOST || lost.GetNode() != there.n.id.String() ||
			!strings.Contains(lost.GetHint(), "run f again") {
			t.Errorf("%v", lost)
		}
		d.goodbye()
		here.quiescent()
		there.quiescent()
	})
}

// slow lets a test decide when bulk connections open. The test is told of each one and must answer.
type slow struct {
	port
	opens chan struct{}
}

// Dial implements Network.
func (s slow) Dial(ctx context.Context, node id.Node, address, protocol string) (net.Conn, error) {
	if protocol == ProtocolBulk {
		s.opens <- struct{}{}
		<-s.opens
	}
	return s.port.Dial(ctx, node, address, protocol)
}

func TestAReconstructedValueReachesTheNodeThatPullsIt(t *testing.T) {
	t.Parallel()
	here, there := openBoth(t)
	e, ok := here.n.cfg.Network.(port)
	if !ok {
		t.Fatalf("the network is a %T", here.n.cfg.Network)
	}
	node := id.Node{3}
	reader := open(t, func(c *Config) {
		c.NodeID, c.Network, c.Resources.Custom = node, port{e.fakeNetwork, node}, map[string]int64{"reader": unit}
	})
	e.nodes[node] = reader.n
	here.control.alone = map[string]id.Node{"far": there.n.id, "reader": node}
	network := slow{port{e.fakeNetwork, node}, make(chan struct{})}
	reader.locked(func(n *Node) { n.cfg.Network = network })
	d := here.driver()
	made := d.submit(d.template(aFunction, only("far")))
	w := there.worker()
	run := w.executes(made)
	g := w.room(1 << 20)
	w.send(&mobulav1.Done{Handle: run.GetHandle(), RunNs: 1, Results: [][]byte{stored(g, 0)}})
	d.result(made, 0)
	read := d.submit(d.template(aFunction, only("reader")), inside(made.object(0)))
	r := reader.worker()
	run = r.executes(read)
	r.get(made.object(0))
	<-network.opens // The reader's node is about to pull the value.
	there.loseJobs()
	w = there.worker()
	again := w.executes(made) // The first value is freed by now.
	network.opens <- struct{}{}
	w.done(again, "second run")
	if got := r.answer(made.object(0)); got != "second run" {
		t.Errorf("the reader has %q", got)
	}
	r.done(run, "read")
	d.result(read, 0)
	d.goodbye()
}

func TestANodeThatIsShortOfMemoryAsksBorrowersToRelease(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := openPair(t)
		c := p.d.submit(p.function)
		far := p.there.worker()
		e := far.executes(c)
		p.here.locked(func(n *Node) {
			l := n.jobs.byID[id.Job(p.d.welcome.GetJobId())].links[0]
			n.storage.applyEffect(objectstore.Effect{
				Kind: objectstore.Collect, Session: objectstore.Session(l.session.id), Length: 7,
			})
		})
		if m := expect[*mobulav1.Collect](far); m.GetHeldBytes() != 7 {
			t.Errorf("%v", m)
		}
		far.done(e, "done")
		if got := p.d.result(c, 0); got != "done" {
			t.Errorf("result is %q", got)
		}
		p.end()
	})
}

func TestADetachedActorThatIsKilledAtAnotherNodeEndsItsJob(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openBoth(t)
		d, _ := here.pythonDriver()
		actor := d.submit(d.template(anActor, detachedActor, options(func(o *mobulav1.Options) {
			o.NumCpus, o.Resources = new(int64), map[string]int64{"far": unit}
		})))
		host := there.pythonWorker()
		host.done(host.executes(actor), "made")
		d.result(actor, 0)
		d.goodbye()
		there.locked(func(n *Node) {
			n.actors.end(n.actors.byID[id.Actor(actor.TaskId)], &mobulav1.ErrorValue{Message: "killed"}, false)
		})
		here.quiescent()
		there.quiescent()
	})
}

func TestAnActorThatIsDeadAtAnotherNodeIsDeadForItsOwner(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openBoth(t)
		d := here.driver()
		// The owner would restart the actor if it took the actor's node for lost.
		actor := d.submit(d.template(anActor, options(func(o *mobulav1.Options) {
			o.NumCpus, o.Resources, o.MaxRestarts = new(int64), map[string]int64{"far": unit}, new(int32(1))
		})))
		host := there.worker()
		host.done(host.executes(actor), "made")
		d.result(actor, 0)
		there.locked(func(n *Node) {
			n.actors.end(n.actors.byID[id.Actor(actor.TaskId)], &mobulav1.ErrorValue{Message: "killed"}, false)
		})
		wait.UntilMet(t, func() (unmet string) {
			here.locked(func(n *Node) {
				if a := n.actors.byID[id.Actor(actor.TaskId)]; a.State() != lifecycle.Dead ||
					a.Death().GetMessage() != "killed" {
					unmet = fmt.Sprintf("the actor is %v there, because of %v", a.State(), a.Death())
				}
			})
			return unmet
		})
		for w, want := range map[*world]int{here: 0, there: 1} { // The node that ran the actor reports more details.
			state := stateapi.New(stateapi.Config{})
			w.n.AttachState(state)
			resp, err := state.ListActors(t.Context(), &mobulav1.ListActorsRequest{Scope: mobulav1.Scope_SCOPE_SHARE})
			if err != nil || len(resp.GetActors()) != want {
				t.Errorf("%v, error %v; want %d", resp, err, want)
			}
		}
		d.goodbye()
		here.quiescent()
		there.quiescent()
	})
}

func TestTheOwnerListsADeadActorOnTheNodeThatHasRunIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openBoth(t)
		d := here.driver()
		actor := d.submit(d.template(anActor, options(func(o *mobulav1.Options) {
			o.NumCpus, o.Resources = new(int64), map[string]int64{"far": unit}
		})))
		host := there.worker()
		host.done(host.executes(actor), "made")
		d.result(actor, 0)
		here.locked(func(n *Node) {
			a := n.actors.byID[id.Actor(actor.TaskId)]
			n.actors.kill(a, &mobulav1.KillActor{NoRestart: true})
			if r := n.lister.actorRow(a).GetRecord(); r.GetStatus() != mobulav1.ActorStatus_ACTOR_STATUS_DEAD ||
				id.Node(r.GetNode().GetNodeId()) != there.n.id {
				t.Errorf("the row has the record %v", r)
			}
		})
	})
}
