package recovery_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/recovery"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

func isResubmitted(o *ownership.Object) bool {
	return o.Value() == nil && kernel.TaskOfObject(o) != nil
}

// The winner sends a task that needs a recorded value, such as code, before the other holder learns who has won.
func TestAHolderThatLosesAClaimCanReadTheValuesOfTheTask(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenThreeNodes(t)
		var put id.Object
		child := c.ReturnFromMiddle(func(w *nodetest.Peer) nodetest.Call {
			put = w.Put(nodetest.Value("recorded"))
			return w.Submit(w.Template(nodetest.AFunction, nodetest.NoCPU), nodetest.Refs(c.Gate.Object(0)),
				nodetest.Inside(put))
		})
		w := c.HoldOnThird(c.D, child.Object(0))

		third, commands := c.Nodes["third"], make(chan struct{})
		commit := sync.OnceFunc(func() { close(commands) })
		defer commit()
		third.Control.Locked(func() { third.Control.CommandGate = commands })
		c.Nodes["middle"].Lose()
		third.Locked(func(n *nodetest.Node) { n.Renewer.OnDeath() })
		c.AwaitObject(t, "third", put, "waiting for an owner", kernel.AwaitingOwner)
		c.AwaitObject(t, "origin", child.Object(0), "resubmitted", isResubmitted)

		w.Executes(c.D.Submit(c.D.Template(nodetest.AFunction, nodetest.Only("third")), nodetest.Inside(put)))
		w.Get(put)
		commit()
		if got := w.Answer(put); got != "recorded" {
			t.Errorf("the value is %q", got)
		}
	})
}

// Claims go to several shards, so two holders can each win one task of a chain.
func TestAnArgumentIsReplayedIfTheWinnerOfItsClaimDoesNotNeedIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenThreeNodes(t)
		var first nodetest.Call
		second := c.ReturnFromMiddle(func(w *nodetest.Peer) nodetest.Call {
			function := w.Template(nodetest.AFunction, nodetest.NoCPU)
			first = w.Submit(function, nodetest.Refs(c.Gate.Object(0)))
			return w.Submit(function, nodetest.Refs(first.Object(0)))
		})
		c.ClaimOnThird(t, first)
		c.Nodes["middle"].Lose()
		c.AwaitObject(t, "origin", first.Object(0), "resubmitted", isResubmitted)
		c.AwaitObject(t, "origin", second.Object(0), "resubmitted", isResubmitted)
	})
}

func TestASecondClaimDoesNotReplayAnArgumentThatHasANewOwner(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenThreeNodes(t)
		var first, second nodetest.Call
		c.ReturnFromMiddle(func(w *nodetest.Peer) nodetest.Call {
			function := w.Template(nodetest.AFunction, nodetest.NoCPU)
			first = w.Submit(function, nodetest.Refs(c.Gate.Object(0)))
			second = w.Submit(function, nodetest.Refs(first.Object(0)))
			c.HoldOnThird(w, first.Object(0))
			return w.Submit(function, nodetest.Refs(second.Object(0)))
		})
		c.ClaimOnThird(t, first, second)
		c.Nodes["middle"].Lose()
		c.AwaitObject(t, "third", first.Object(0), "resubmitted", isResubmitted)
		c.AwaitObject(t, "origin", second.Object(0), "resubmitted", isResubmitted)
		c.AwaitObject(t, "origin", first.Object(0), "borrowed from its new owner", func(o *ownership.Object) bool {
			return kernel.IsBorrowed(o) && c.Nodes["origin"].N.Remote.UpstreamOf(o) != nil
		})
	})
}

func TestAGrantedActorRestartsIfAnotherNodeWinsTheTaskThatNeedsIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenThreeNodes(t)
		middle := c.Nodes["middle"]
		var actor nodetest.Call
		child := c.ReturnFromMiddle(func(w *nodetest.Peer) nodetest.Call {
			actor = w.Submit(w.Template(nodetest.AnActor, nodetest.NoCPU, nodetest.Restarts(1)))
			host := middle.Worker()
			host.Done(host.Executes(actor), "made")
			w.Result(actor, 0)
			return w.Submit(w.Template(nodetest.AFunction, nodetest.NoCPU), nodetest.Refs(c.Gate.Object(0)),
				nodetest.Inside(actor.Object(0)))
		})
		c.ClaimOnThird(t, child)
		nodetest.LoseActor(actor.ID, middle)
		middle.Lose()
		c.AwaitObject(t, "origin", actor.Object(0),
			"a local actor that is held for the winner", func(o *ownership.Object) bool {
				sessions, _ := o.Holders()
				return remoteobjects.IsHandleOfLocal(o) && len(sessions) > 0 &&
					!c.Nodes["origin"].N.OwnerTransfers.UnderWay()
			})
	})
}

func TestATaskWaitsForAnArgumentThatAnotherTransferRestores(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenThreeNodes(t)
		var put id.Object
		child := c.ReturnFromMiddle(func(w *nodetest.Peer) nodetest.Call {
			put = w.Put(nodetest.Value("recorded"))
			return w.Submit(w.Template(nodetest.AFunction, nodetest.NoCPU), nodetest.Refs(c.Gate.Object(0), put))
		})
		origin := c.Nodes["origin"]
		var end func()
		origin.Locked(func(n *nodetest.Node) {
			j := kernel.JobOf(n.Dir.Lookup(child.Object(0)))
			end = n.Renewer.BeginTransferOf(put, j, nodetest.RelayNodes["middle"])
		})
		defer origin.Locked(func(*nodetest.Node) { end() })
		c.Nodes["middle"].Lose()
		c.AwaitObject(t, "origin", child.Object(0), "resubmitted", isResubmitted)
	})
}

func TestOnlyAnActorThatHasDiedWithItsNodeIsTakenOver(t *testing.T) {
	t.Parallel()
	for number, name := range mobulav1.CauseKind_name {
		kind := mobulav1.CauseKind(number)
		r := &mobulav1.ActorRecord{
			Status: mobulav1.ActorStatus_ACTOR_STATUS_DEAD, MaxRestarts: 1, Cause: &mobulav1.Cause{Kind: kind},
		}
		if got := recovery.IsLost(r); got != (kind == mobulav1.CauseKind_CAUSE_KIND_NODE_LOST) {
			t.Errorf("IsLost is %v for a death with the cause %s", got, name)
		}
	}
}

func TestATaskGetsItsRecordWhenAnArgumentWithoutARecordIsResolved(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenThreeNodes(t)
		var argument nodetest.Call
		var running *mobulav1.Execute
		child := c.ReturnFromMiddle(func(w *nodetest.Peer) nodetest.Call {
			argument = w.Submit(w.Template(nodetest.AFunction, nodetest.Only("middle"), nodetest.NoRetries))
			running = w.Executes(argument)
			return w.Submit(w.Template(nodetest.AFunction, nodetest.NoCPU),
				nodetest.Refs(c.Gate.Object(0), argument.Object(0)))
		})
		c.Worker("middle").Done(running, "small")
		c.Worker("middle").Result(argument, 0)
		time.Sleep(time.Second)
		c.Lose(t, []string{"middle"}, child.Object(0))
	})
}

// Its creator is lost, so nothing else would stop the actor if it kept its own handle.
func TestAnActorThatANewOwnerRestartsIsAnOrphan(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenThreeNodes(t)
		middle, origin := c.Nodes["middle"], c.Nodes["origin"]
		actor := c.ReturnFromMiddle(func(w *nodetest.Peer) nodetest.Call {
			actor := w.Submit(w.Template(nodetest.AnActor, nodetest.NoCPU, nodetest.Restarts(1)))
			w.ExpectCallRuns(actor, middle.Worker())
			return actor
		})
		nodetest.LoseActor(actor.ID, middle)
		middle.Lose()
		origin.Worker().Executes(actor)
		origin.Locked(func(n *nodetest.Node) {
			if n.Actors.Get(actor.ID).Creation.Mark() == nil {
				t.Error("the actor is not marked as an orphan")
			}
		})
	})
}
