package remoteobjects_test

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/system/stateapi"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

func TestAResultIsAwaitedOnTheNodeThatLaterRunsItsTask(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenBoth(t)
		d := here.Driver()
		near := d.Template(nodetest.AFunction, nodetest.Only("near"))
		far := d.Template(nodetest.AFunction, nodetest.Only("far"))
		first := d.Submit(near)
		second := d.Submit(far, nodetest.Refs(first.Object(0)))
		third := d.Submit(far, nodetest.Inside(second.Object(0)))
		w := there.Worker()
		e := w.Executes(third)
		w.Get(second.Object(0))
		w.Silence()
		host := here.Worker()
		host.Done(host.Executes(first), "1")
		w.Done(w.Executes(second), "2")
		if got := w.Answer(second.Object(0)); got != "2" {
			t.Errorf("the waiting task has %q", got)
		}
		w.Done(e, "3")
		d.Results(first, second, third)
		d.Goodbye()
		here.Quiescent()
		there.Quiescent()
	})
}

func TestABorrowedArgumentReturnsToItsOwner(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenBoth(t)
		d := here.Driver()
		x := d.Put(nodetest.Value("x"))
		outer := d.Submit(d.Template(nodetest.AFunction, nodetest.Only("far")), nodetest.Refs(x))
		w := there.Worker()
		running := w.Executes(outer)
		slow := w.Submit(w.Template(nodetest.AFunction, nodetest.Only("far")))
		inner := w.Submit(w.Template(nodetest.AFunction, nodetest.Only("near")), nodetest.Refs(x, slow.Object(0)))
		d.Release(x)
		w.Done(running, "outer")
		d.Result(outer, 0)
		w.Done(w.Executes(slow), "slow")
		host := here.Worker()
		e := host.Executes(inner)
		if got := nodetest.Text(e.GetResolved()[0].GetValue()); got != "x" {
			t.Errorf("the argument is %q", got)
		}
		host.Done(e, "inner")
		d.Goodbye()
		here.Quiescent()
		there.Quiescent()
	})
}

func TestAnObjectIsBorrowedAgainWhileItIsReleased(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenBoth(t)
		d := here.Driver()
		far := d.Template(nodetest.AFunction, nodetest.Only("far"))
		x := d.Put(nodetest.Value("x"))
		first, second := d.Submit(far, nodetest.Refs(x)), d.Submit(far)
		w := there.Worker()
		a, b := w.Executes(first), w.Executes(second)
		d.Release(x)
		d.Silence()
		w.Send( // in one write, which goes on as one
			&mobulav1.Hold{ObjectIds: nodetest.Packed(x)},
			&mobulav1.Done{Handle: a.GetHandle(), RunNs: 1, Results: [][]byte{nodetest.Value("first")}},
			&mobulav1.Done{Handle: b.GetHandle(), RunNs: 1, Results: [][]byte{nodetest.Value("second", x)}},
		)
		d.Results(first, second)
		d.Get(x)
		if got := d.Answer(x); got != "x" {
			t.Errorf("the ref leads to %q", got)
		}
		w.Release(x)
		d.Goodbye()
		here.Quiescent()
		there.Quiescent()
	})
}

func TestAnActorLivesWhileAnyNodeNeedsIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenBoth(t)
		d := here.Driver()
		free := nodetest.Options(func(o *mobulav1.Options) {
			o.NumCpus, o.Resources = new(int64), map[string]int64{"far": kernel.Unit}
		})
		actor := d.Submit(d.Template(nodetest.AnActor, free))
		host := there.Worker()
		host.Done(host.Executes(actor), "made")
		d.Result(actor, 0)
		caller := d.Submit(d.Template(nodetest.AFunction, nodetest.Only("far")), nodetest.Inside(actor.Object(0)))
		w := there.Worker()
		e := w.Executes(caller)
		w.Hold(actor.Object(0))
		w.Done(e, "caller")
		d.Result(caller, 0)
		d.Release(actor.Object(0))
		d.Silence()
		called := w.Submit(w.Template(nodetest.AMethod), nodetest.On(actor))
		host.Done(host.Executes(called), "called")
		if got := w.Result(called, 0); got != "called" {
			t.Errorf("result is %q", got)
		}
		w.Release(called.Object(0), actor.Object(0))
		if got := nodetest.Expect[*mobulav1.ActorGone](host); string(got.GetActorId()) != string(actor.TaskId) {
			t.Errorf("%v", got)
		}
		d.Goodbye()
		here.Quiescent()
		there.Quiescent()
	})
}

func TestAnActorIsCreatedOnANodeThatKnowsItsHandle(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenBoth(t)
		d := here.Driver()
		far := d.Template(nodetest.AFunction, nodetest.Only("far"))
		busy := d.Submit(far)
		w := there.Worker()
		running := w.Executes(busy)
		actor := d.Submit(d.Template(nodetest.AnActor, nodetest.Options(func(o *mobulav1.Options) {
			o.NumCpus, o.Resources = new(int64), map[string]int64{"far": 2 * kernel.Unit}
		})))
		caller := d.Submit(far, nodetest.Inside(actor.Object(0)))
		e := w.Executes(caller)
		called := w.Submit(w.Template(nodetest.AMethod), nodetest.On(actor))
		w.Silence()
		w.Done(running, "busy")
		d.Result(busy, 0)
		w.Done(e, "caller")
		d.Result(caller, 0)
		host := there.Worker()
		host.Done(host.Executes(actor), "made")
		host.Done(host.Executes(called), "called")
		if got := w.Result(called, 0); got != "called" {
			t.Errorf("result is %q", got)
		}
		w.Release(called.Object(0))
		d.Result(actor, 0)
		d.Goodbye()
		here.Quiescent()
		there.Quiescent()
	})
}

func TestThePutsOfALostNodesTasksAreLost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenBoth(t)
		d := here.Driver()
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.Only("far")))
		w := there.Worker()
		e := w.Executes(c)
		x := w.Put(nodetest.Value("x"))
		w.Send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{nodetest.Value("a ref", x)}})
		d.Result(c, 0)
		there.Lose()
		here.Alone()
		d.Get(x)
		r := nodetest.Expect[*mobulav1.Result](d)
		lost := errorvalue.Decode(r.GetValue())
		if lost.GetKind() != mobulav1.ErrorKind_ERROR_KIND_OBJECT_LOST || lost.GetNode() != there.N.ID.String() ||
			!strings.Contains(lost.GetHint(), "run f again") {
			t.Errorf("%v", lost)
		}
		d.Goodbye()
		here.Quiescent()
		there.Quiescent()
	})
}

// slow lets a test decide when bulk connections open. The test is told of each one and must answer.
type slow struct {
	nodetest.Port
	opens chan struct{}
}

// Dial implements kernel.Network.
func (s slow) Dial(ctx context.Context, node id.Node, address, protocol string) (net.Conn, error) {
	if protocol == kernel.ProtocolBulk {
		s.opens <- struct{}{}
		<-s.opens
	}
	return s.Port.Dial(ctx, node, address, protocol)
}

func TestAReconstructedValueReachesTheNodeThatPullsIt(t *testing.T) {
	t.Parallel()
	here, there := nodetest.OpenBoth(t)
	e, ok := here.N.Config.Network.(nodetest.Port)
	if !ok {
		t.Fatalf("the network is a %T", here.N.Config.Network)
	}
	node := id.Node{3}
	reader := nodetest.Open(t, func(c *kernel.Config) {
		c.NodeID, c.Network = node, nodetest.Port{FakeNetwork: e.FakeNetwork, Node: node}
		c.Resources.Custom = map[string]int64{"reader": kernel.Unit}
	})
	e.Nodes[node] = reader.N
	here.Control.Alone = map[string]id.Node{"far": there.N.ID, "reader": node}
	network := slow{nodetest.Port{FakeNetwork: e.FakeNetwork, Node: node}, make(chan struct{})}
	reader.Locked(func(n *nodetest.Node) { n.Config.Network = network })
	d := here.Driver()
	made := d.Submit(d.Template(nodetest.AFunction, nodetest.Only("far")))
	w := there.Worker()
	run := w.Executes(made)
	g := w.Room(1 << 20)
	w.Send(&mobulav1.Done{Handle: run.GetHandle(), RunNs: 1, Results: [][]byte{nodetest.Stored(g, 0)}})
	d.Result(made, 0)
	read := d.Submit(d.Template(nodetest.AFunction, nodetest.Only("reader")), nodetest.Inside(made.Object(0)))
	r := reader.Worker()
	run = r.Executes(read)
	r.Get(made.Object(0))
	<-network.opens // The reader's node is about to pull the value.
	there.LoseJobs()
	w = there.Worker()
	again := w.Executes(made) // The first value is freed by now.
	network.opens <- struct{}{}
	w.Done(again, "second run")
	if got := r.Answer(made.Object(0)); got != "second run" {
		t.Errorf("the reader has %q", got)
	}
	r.Done(run, "read")
	d.Result(read, 0)
	d.Goodbye()
}

func TestADetachedActorThatIsKilledAtAnotherNodeEndsItsJob(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenBoth(t)
		d, _ := here.PythonDriver()
		actor := d.Submit(
			d.Template(nodetest.AnActor, nodetest.DetachedActor, nodetest.Options(func(o *mobulav1.Options) {
				o.NumCpus, o.Resources = new(int64), map[string]int64{"far": kernel.Unit}
			})),
		)
		host := there.PythonWorker()
		host.Done(host.Executes(actor), "made")
		d.Result(actor, 0)
		d.Goodbye()
		there.Locked(func(n *nodetest.Node) {
			n.Actors.End(n.Actors.Get(id.Actor(actor.TaskId)), &mobulav1.ErrorValue{Message: "killed"}, false)
		})
		here.Quiescent()
		there.Quiescent()
	})
}

func TestAnActorThatIsDeadAtAnotherNodeIsDeadForItsOwner(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenBoth(t)
		d := here.Driver()
		// The owner would restart the actor if it took the actor's node for lost.
		actor := d.Submit(d.Template(nodetest.AnActor, nodetest.Options(func(o *mobulav1.Options) {
			o.NumCpus, o.Resources, o.MaxRestarts = new(int64), map[string]int64{"far": kernel.Unit}, new(int32(1))
		})))
		host := there.Worker()
		host.Done(host.Executes(actor), "made")
		d.Result(actor, 0)
		there.Locked(func(n *nodetest.Node) {
			n.Actors.End(n.Actors.Get(id.Actor(actor.TaskId)), &mobulav1.ErrorValue{Message: "killed"}, false)
		})
		wait.UntilMet(t, func() (unmet string) {
			here.Locked(func(n *nodetest.Node) {
				if a := n.Actors.Get(id.Actor(actor.TaskId)); a.State() != lifecycle.Dead ||
					a.Death().GetMessage() != "killed" {
					unmet = fmt.Sprintf("the actor is %v there, because of %v", a.State(), a.Death())
				}
			})
			return unmet
		})
		// The node that ran the actor reports more details.
		for w, want := range map[*nodetest.World]int{here: 0, there: 1} {
			state := stateapi.New(stateapi.Config{})
			w.N.AttachState(state)
			resp, err := state.ListActors(t.Context(), &mobulav1.ListActorsRequest{Scope: mobulav1.Scope_SCOPE_SHARE})
			if err != nil || len(resp.GetActors()) != want {
				t.Errorf("%v, error %v; want %d", resp, err, want)
			}
		}
		d.Goodbye()
		here.Quiescent()
		there.Quiescent()
	})
}
