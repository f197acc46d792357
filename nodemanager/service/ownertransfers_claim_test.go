package service

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/peerref"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// returnFromMiddle runs a task on the middle node that returns the ref of its child to the driver. The task may use the
// gate's ref.
func (c *threeNodes) returnFromMiddle(submit func(*peer) call) call {
	parent := c.d.submit(c.d.template(aFunction, only("middle")), inside(c.gate.object(0)))
	w := c.worker("middle")
	e := w.executes(parent)
	child := submit(w)
	w.send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{value("refs", child.object(0))}})
	c.d.result(parent, 0)
	return child
}

// claimOnThird makes the third node win tasks of the middle node. It replays only the tasks whose results it holds.
func (c *threeNodes) claimOnThird(t *testing.T, tasks ...call) {
	t.Helper()
	arrival := c.d.submit(c.d.template(aFunction, only("third")))
	c.worker("third").executes(arrival)
	third, lost := c.nodes["third"], peerref.OfRecord(c.nodes["middle"].n.nodeRef())
	for _, task := range tasks {
		third.locked(func(n *Node) {
			n.lineageRecords.claim(jobOf(n.dir.Lookup(arrival.object(0))), lost, task.object(0))
		})
	}
	if err := third.n.recorder.Flush(context.Background()); err != nil {
		t.Fatal(err)
	}
}

// holdOnThird passes a ref to the worker of the third node, which keeps the ref. It returns that worker.
func (c *threeNodes) holdOnThird(from *peer, oid id.Object) *peer {
	holder := from.submit(from.template(aFunction, only("third")), inside(oid))
	w := c.worker("third")
	e := w.executes(holder)
	w.send(&mobulav1.Hold{ObjectIds: oid[:]})
	w.done(e, "keeps the ref")
	from.result(holder, 0)
	return w
}

// awaitObject waits until a node has an object that passes a test.
func (c *threeNodes) awaitObject(
	t *testing.T, node string, oid id.Object, state string, test func(*ownership.Object) bool,
) {
	t.Helper()
	wait.UntilMet(t, func() (why string) {
		c.nodes[node].locked(func(n *Node) {
			if o := n.dir.Lookup(oid); o == nil || !test(o) {
				why = "the object is not " + state
			}
		})
		return why
	})
}

func isResubmitted(o *ownership.Object) bool { return o.Value() == nil && taskOfObject(o) != nil }

// The winner sends a task that needs a recorded value, such as code, before the other holder learns who has won.
func TestAHolderThatLosesAClaimCanReadTheValuesOfTheTask(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openThreeNodes(t)
		var put id.Object
		child := c.returnFromMiddle(func(w *peer) call {
			put = w.put(value("recorded"))
			return w.submit(w.template(aFunction, noCPU), refs(c.gate.object(0)), inside(put))
		})
		w := c.holdOnThird(c.d, child.object(0))

		third, commands := c.nodes["third"], make(chan struct{})
		commit := sync.OnceFunc(func() { close(commands) })
		defer commit()
		third.control.locked(func() { third.control.commandGate = commands })
		c.nodes["middle"].lose()
		third.locked(func(n *Node) { n.renewer.onDeath() })
		c.awaitObject(t, "third", put, "waiting for an owner", awaitingOwner)
		c.awaitObject(t, "origin", child.object(0), "resubmitted", isResubmitted)

		w.executes(c.d.submit(c.d.template(aFunction, only("third")), inside(put)))
		w.get(put)
		commit()
		if got := w.answer(put); got != "recorded" {
			t.Errorf("the value is %q", got)
		}
	})
}

// Claims go to several shards, so two holders can each win one task of a chain.
func TestAnArgumentIsReplayedIfTheWinnerOfItsClaimDoesNotNeedIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openThreeNodes(t)
		var first call
		second := c.returnFromMiddle(func(w *peer) call {
			function := w.template(aFunction, noCPU)
			first = w.submit(function, refs(c.gate.object(0)))
			return w.submit(function, refs(first.object(0)))
		})
		c.claimOnThird(t, first)
		c.nodes["middle"].lose()
		c.awaitObject(t, "origin", first.object(0), "resubmitted", isResubmitted)
		c.awaitObject(t, "origin", second.object(0), "resubmitted", isResubmitted)
	})
}

func TestASecondClaimDoesNotReplayAnArgumentThatHasANewOwner(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openThreeNodes(t)
		var first, second call
		c.returnFromMiddle(func(w *peer) call {
			function := w.template(aFunction, noCPU)
			first = w.submit(function, refs(c.gate.object(0)))
			second = w.submit(function, refs(first.object(0)))
			c.holdOnThird(w, first.object(0))
			return w.submit(function, refs(second.object(0)))
		})
		c.claimOnThird(t, first, second)
		c.nodes["middle"].lose()
		c.awaitObject(t, "third", first.object(0), "resubmitted", isResubmitted)
		c.awaitObject(t, "origin", second.object(0), "resubmitted", isResubmitted)
		c.awaitObject(t, "origin", first.object(0), "borrowed from its new owner", func(o *ownership.Object) bool {
			return isBorrowed(o) && c.nodes["origin"].n.remote.upstreamOf(o) != nil
		})
	})
}

func TestAGrantedActorRestartsIfAnotherNodeWinsTheTaskThatNeedsIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openThreeNodes(t)
		middle := c.nodes["middle"]
		var actor call
		child := c.returnFromMiddle(func(w *peer) call {
			actor = w.submit(w.template(anActor, noCPU, restarts(1)))
			host := middle.worker()
			host.done(host.executes(actor), "made")
			w.result(actor, 0)
			return w.submit(w.template(aFunction, noCPU), refs(c.gate.object(0)), inside(actor.object(0)))
		})
		c.claimOnThird(t, child)
		loseActor(actor.id, middle)
		middle.lose()
		c.awaitObject(t, "origin", actor.object(0),
			"a local actor that is held for the winner", func(o *ownership.Object) bool {
				sessions, _ := o.Holders()
				return isHandleOfLocal(o) && len(sessions) > 0 && !c.nodes["origin"].n.ownerTransfers.underWay()
			})
	})
}

func TestATaskWaitsForAnArgumentThatAnotherTransferRestores(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openThreeNodes(t)
		var put id.Object
		child := c.returnFromMiddle(func(w *peer) call {
			put = w.put(value("recorded"))
			return w.submit(w.template(aFunction, noCPU), refs(c.gate.object(0), put))
		})
		origin := c.nodes["origin"]
		var other *ownerSearch
		origin.locked(func(n *Node) {
			j := jobOf(n.dir.Lookup(child.object(0)))
			other = &ownerSearch{job: j, transfer: n.ownerTransfers.activate(newLink(relayNodes["middle"], j), nil)}
			n.ownerTransfers.prepareReplay(other.transfer, j)
			n.claimer.provide(other, put)
		})
		defer origin.locked(func(n *Node) { n.ownerTransfers.replay(other.transfer, nil, nil) })
		c.nodes["middle"].lose()
		c.awaitObject(t, "origin", child.object(0), "resubmitted", isResubmitted)
	})
}
