package forward_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/forward"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

func TestAStreamThatWaitedAtTheOwnerGivesItsItemsBeforeItsEnd(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenLentHandle(t)
		third := c.Worker("third")
		stream := third.Submit(
			third.Template(nodetest.AMethod, nodetest.Options(func(o *mobulav1.Options) { o.Streaming = true })),
			nodetest.On(c.Actor),
		)
		c.Nodes["middle"].AwaitCalls(c.Actor, 1)
		host, e := c.Construct()
		host.Done(e, "made")
		e = host.Executes(stream)
		host.Send(&mobulav1.Yield{Handle: e.GetHandle(), Index: 1, Value: nodetest.Value("item")},
			&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{nodetest.Value("1")}})
		if item, end := third.Result(stream, 1), third.Result(stream, 0); item != "item" || end != "1" {
			t.Errorf("the stream gives %q and then %q", item, end)
		}
		c.End()
	})
}

func TestCallsThatWaitedAtTheOwnerKeepTheirOrderIfAPeerAwaitsOneResult(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenPassedHandle(t)
		parent, running := c.Start("third")
		third := c.Worker("third")
		method := third.Template(nodetest.AMethod)
		var calls []nodetest.Call
		for range 5 {
			calls = append(calls, third.Submit(method, nodetest.On(c.Actor)))
		}
		c.Nodes["middle"].AwaitCalls(c.Actor, len(calls))
		awaited := calls[3].Object(0)
		c.ReturnRef("third", parent, running, awaited)
		c.D.Get(awaited)
		c.D.Silence()
		host, e := c.Construct()
		host.Done(e, "made")
		for _, called := range append(calls, third.Submit(method, nodetest.On(c.Actor))) {
			third.ExpectCallRuns(called, host)
		}
		if got := c.D.Answer(awaited); got != "called" {
			t.Errorf("the driver gets %q", got)
		}
		c.DropHandle()
	})
}

func TestCallsOfADetachedActorOutliveThePeerThatHasThem(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenLentHandle(t,
			nodetest.Options(func(o *mobulav1.Options) { o.Lifetime = mobulav1.Lifetime_LIFETIME_DETACHED }))
		third, actor := c.Worker("third"), c.Actor
		fails := third.Submit(third.Template(nodetest.AMethod), nodetest.On(actor))
		repeats := third.Submit(third.Template(nodetest.AMethod,
			nodetest.Options(func(o *mobulav1.Options) { o.MaxTaskRetries = new(int32(1)) })), nodetest.On(actor))
		c.Nodes["middle"].AwaitCalls(actor, 2)
		host, e := c.Construct()
		c.Nodes["middle"].Cut()
		third.Failure(fails, mobulav1.ErrorKind_ERROR_KIND_ACTOR_UNAVAILABLE)
		host.Done(e, "made")
		third.ExpectCallRuns(repeats, host)
	})
}

// refuseOnly makes a node handle, as one event, some items and then the refusal of the only call that it has sent to an
// actor. prepare is called first.
func refuseOnly(w *nodetest.World, actor nodetest.Call, prepare func(*nodetest.Node, *kernel.Task), items ...string) {
	w.Locked(func(n *nodetest.Node) {
		t := kernel.TaskBehind(n.Router.RecordsOf(n.Actors.Get(actor.ID).Handle)[0].InFlight()[0])
		s := t.ForwardedTo().Session
		// The peer still has the call, and its own answer must not close the link.
		forward.ExpectAnotherResult(s.Link, t)
		prepare(n, t)
		var results []*mobulav1.Result
		refusal := &mobulav1.ErrorValue{
			Kind: mobulav1.ErrorKind_ERROR_KIND_ACTOR_UNAVAILABLE, Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
		}
		for i, item := range items {
			results = append(results,
				&mobulav1.Result{Sequence: t.Run, Index: uint32(i + 1), Value: nodetest.Value(item)})
		}
		for _, m := range append(results, &mobulav1.Result{
			Sequence: t.Run, Value: errorvalue.Encode(refusal), Returned: mobulav1.CallReturn_CALL_RETURN_REFUSED,
		}) {
			if err := n.Spillback.OnResult(s, m); err != nil {
				w.T.Error(err)
			}
		}
	})
}

func TestACancelledCallDoesNotFailWithItsRefusal(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenPassedHandle(t)
		third := c.Worker("third")
		called := third.Submit(third.Template(nodetest.AMethod), nodetest.On(c.Actor))
		c.Nodes["middle"].AwaitCalls(c.Actor, 1)
		refuseOnly(c.Nodes["third"], c.Actor, func(n *nodetest.Node, t *kernel.Task) {
			t.Spec.CooperativeCancel = true // as for a Python method
			n.Tasks.Cancel(t, false, false, "was cancelled")
		})
		if e := third.Failure(called,
			mobulav1.ErrorKind_ERROR_KIND_CANCELLED); e.GetExecution() != mobulav1.Execution_EXECUTION_NOT_EXECUTED {
			t.Errorf("the error says %v", e.GetExecution())
		}
	})
}

func TestARefusalDoesNotOvertakeTheItemsOfItsStream(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenPassedHandle(t)
		third := c.Worker("third")
		stream := third.Submit(
			third.Template(nodetest.AMethod, nodetest.Options(func(o *mobulav1.Options) { o.Streaming = true })),
			nodetest.On(c.Actor),
		)
		c.Nodes["middle"].AwaitCalls(c.Actor, 1)
		refuseOnly(c.Nodes["third"], c.Actor, func(*nodetest.Node, *kernel.Task) {}, "item")
		if got := third.Result(stream, 1); got != "item" {
			t.Errorf("the stream gives %q", got)
		}
	})
}

func TestTheOwnerOfAnActorGetsALaterResultOfACallThatItHasRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenPassedHandle(t)
		middle, third := c.Worker("middle"), c.Worker("third")
		called := third.Submit(third.Template(nodetest.AMethod, nodetest.Returns(2)), nodetest.On(c.Actor))
		c.Nodes["middle"].AwaitCalls(c.Actor, 1)
		middle.Hold(called.Object(1))
		host, e := c.Construct()
		host.Done(e, "made")
		host.Done(host.Executes(called), "first", "second")
		middle.SilenceOrResult()
		middle.ExpectValue(called.Object(1), "second")
	})
}

func TestAnExceptionOnAnotherNodeIsRetriedByTheCallersNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenTwo(t, nodetest.OnlyThere)
		d := here.Driver()
		actor := d.Submit(d.Template(nodetest.AnActor, nodetest.Options(nodetest.FarActor)))
		host := there.Worker()
		host.Done(host.Executes(actor), "made")
		d.Result(actor, 0)
		method := d.Template(nodetest.AMethod, nodetest.Options(func(o *mobulav1.Options) {
			o.MaxTaskRetries, o.RetryExceptions, o.RetryExceptionNames, o.RetryDelayNs = new(int32(1)), true,
				[]string{"ValueError"}, new(int64(0))
		}))
		for name, attempts := range map[string]uint32{"ValueError": 2, "KeyError": 1} {
			called := d.Submit(method, nodetest.On(actor))
			for attempt := range attempts {
				host.Failed(executesAttempt(host, called, attempt+1), name)
			}
			if e := d.Failure(called, mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED); e.GetAttempt() != attempts {
				t.Errorf("%s is the error of attempt %d", name, e.GetAttempt())
			}
		}
	})
}

func TestTheDriverIsWarnedIfALinkClosesUnderAKillThatAllowsARestart(t *testing.T) {
	t.Parallel()
	c := nodetest.OpenLentHandle(t, nodetest.Restarts(1))
	host, e := c.Construct()
	host.Done(e, "made")
	owner, sender := c.Nodes["middle"], c.Nodes["third"]
	owner.Locked(func(*nodetest.Node) { // The peer cannot answer before the link has closed.
		sender.Locked(func(n *nodetest.Node) {
			for j := range n.Jobs.Values() {
				l := j.LinkTo(owner.N.ID)
				n.Router.ConfirmKill(j, l, c.Actor.ID, new(mobulav1.KillActor))
				l.Session.Conn.Fail(errors.New("the connection breaks"))
			}
		})
	})
	if got := c.D.Warning(); !strings.Contains(got, "may not have been killed") {
		t.Errorf("the warning is %q", got)
	}
}

func TestCallsThatWaitForARouteAreListedAndExplained(t *testing.T) {
	t.Parallel()
	const beingLookedFor = "is on another node that is being looked for"
	c := nodetest.OpenLentHandle(t)
	caller, third := c.Nodes["third"], c.Worker("third")
	method := third.Template(nodetest.AMethod, nodetest.CallRetries(1))
	explain := func(subject []byte) string {
		return strings.Join(caller.N.Explainer.Explain(subject, false).Lines, "\n")
	}
	interrupted := third.Submit(method, nodetest.On(c.Actor))
	c.Nodes["middle"].AwaitCalls(c.Actor, 1)
	if text := explain(c.Actor.ID[:]); !strings.Contains(text, "is on another node, with 0 calls waiting") {
		t.Errorf("the actor that has a route is explained as %q", text)
	}
	c.Nodes["middle"].Locked(func(*nodetest.Node) { // The actor's owner does not answer meanwhile.
		caller.Locked(func(n *nodetest.Node) {
			r := n.Router.RecordsOf(n.Actors.Get(c.Actor.ID).Handle)[0]
			n.Locator.Forget(r.ID)
			cause := &mobulav1.ErrorValue{
				Kind:      mobulav1.ErrorKind_ERROR_KIND_NODE_LOST,
				Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
			}
			n.Lifecycle.Routing().Suspend(&r.Actor, cause, n.Loop.Now())
		})
		queued := third.Submit(method, nodetest.On(c.Actor))
		wait.UntilMet(t, func() string {
			waiting, _, err := caller.N.Reporter.Waiting(t.Context(), nil)
			for _, x := range waiting {
				if x.Group.GetCount() == 2 && x.Group.GetReason() == mobulav1.WaitReason_WAIT_REASON_ACTOR_STARTING &&
					strings.HasSuffix(x.Group.GetDetail(), beingLookedFor) {
					return ""
				}
			}
			return fmt.Sprintf("the waiting work is %v, %v", waiting, err)
		})
		for _, subject := range []nodetest.Call{interrupted, queued, c.Actor} {
			if text := explain(subject.ID[:]); !strings.Contains(text, beingLookedFor) {
				t.Errorf("the explanation is %q", text)
			}
		}
		if text := explain(c.Actor.ID[:]); !strings.Contains(text, "with 2 calls waiting") {
			t.Errorf("the actor is explained as %q", text)
		}
	})
}

func TestEveryRouteIsListed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenLentHandle(t)
		middle, third := c.Worker("middle"), c.Worker("third")
		second := middle.Submit(middle.Template(nodetest.AnActor, nodetest.Only("third")),
			nodetest.Refs(c.Actor.Object(0)))
		c.LendToThird(second.Object(0))
		actors := []nodetest.Call{c.Actor, second}
		for _, actor := range actors {
			third.Submit(third.Template(nodetest.AMethod), nodetest.On(actor))
			c.Nodes["middle"].AwaitCalls(actor, 1)
		}
		c.Nodes["third"].Locked(func(n *nodetest.Node) {
			if got := len(slices.Collect(n.Router.Records)); got != len(actors) {
				t.Errorf("%d of %d routes are listed", got, len(actors))
			}
		})
	})
}

func TestACallFollowsAnAliasThatItsNodeDoesNotKnowYet(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenThreeNodes(t)
		c.Start("third")
		c.Start("middle")
		middle, third := c.Worker("middle"), c.Worker("third")
		class := middle.Template(nodetest.AnActor, nodetest.Only("origin"), nodetest.Named("shared", true))
		actor := middle.Submit(class)
		host := c.Nodes["origin"].Worker()
		host.Done(host.Executes(actor), "made")
		middle.Result(actor, 0)
		answer := c.Nodes["middle"].Control.HoldCommands()
		alias := middle.Submit(class)
		c.LendToThird(alias.Object(0))
		called := third.Submit(third.Template(nodetest.AMethod), nodetest.On(alias))
		third.Silence()
		control, node := c.Nodes["third"].Control, c.Nodes["origin"].N.NodeRef()
		control.Locked(func() { // The fake control planes do not share their records of actors.
			control.Actors[string(actor.ID[:])] = &mobulav1.ActorRecord{ActorId: actor.ID[:], Node: node}
		})
		answer()
		third.ExpectCallRuns(called, host)
	})
}

func TestACallOfAnotherJobsActorDoesNotBringItsJobToTheActorsNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenTwo(t)
		creator := there.Driver(nodetest.InShop)
		actor := creator.Submit(creator.Template(nodetest.AnActor, nodetest.Named("shared", false)))
		host := there.Worker()
		creator.ExpectCallRuns(actor, host)
		there.Control.Locked(func() {
			here.Control.Locked(func() {
				for name, r := range there.Control.Names {
					r = proto.CloneOf(r)
					r.Home, r.Node = there.N.NodeRef(), there.N.NodeRef()
					here.Control.Names[name], here.Control.Actors[string(r.GetActorId())] = r, r
				}
			})
		})
		d := here.Driver(nodetest.InShop)
		if r := d.LookUp("shared"); r.GetActor() == nil {
			t.Fatalf("the lookup gives %v", r)
		}
		d.ExpectCallRuns(d.Submit(d.Template(nodetest.AMethod), nodetest.On(actor)), host)
		there.Locked(func(n *nodetest.Node) {
			if j := n.Jobs.Get(id.Job(d.Welcome.GetJobId())); !j.OnlyCalls {
				t.Error("the actor's node expects tasks of the caller's job")
			}
		})
	})
}
