package service

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

const objectLost = "ERROR_KIND_OBJECT_LOST"

// start runs a task of the driver on a node. The task does not finish by itself.
func (c *threeNodes) start(node string, change ...func(*mobulav1.Submit)) (call, *mobulav1.Execute) {
	task := c.d.submit(c.d.template(aFunction, only(node), noRetries), change...)
	return task, c.worker(node).executes(task)
}

// lendToThird lets the worker of the third node borrow an object straight from the middle node.
func (c *threeNodes) lendToThird(oid id.Object) {
	middle := c.worker("middle")
	nested := middle.submit(middle.template(aFunction, only("third")), inside(oid))
	third := c.worker("third")
	e := third.executes(nested)
	third.hold(oid)
	third.done(e, "kept the ref")
	middle.result(nested, 0)
}

// returnRef finishes a task of the driver with a ref as its result.
func (c *threeNodes) returnRef(node string, task call, e *mobulav1.Execute, oid id.Object) {
	c.worker(node).send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{value("refs", oid)}})
	c.d.result(task, 0)
}

// partition closes the links between two nodes, and waits until the first has handled that.
func (c *threeNodes) partition(one, other string) {
	w := c.nodes[one]
	var newest ownership.Session // The nodes may connect again at once.
	w.locked(func(n *Node) { newest = n.loop.nextSession })
	wait.UntilMet(w.t, func() (why string) {
		w.locked(func(n *Node) {
			for _, s := range n.loop.sessions {
				if s.link != nil && s.link.node == relayNodes[other] && s.id <= newest {
					why = "the link is open"
					s.conn.Fail(errors.New("the nodes are cut off from each other"))
				}
			}
		})
		return why
	})
}

// expectValue gets an object in a worker.
func (p *peer) expectValue(oid id.Object, want string) {
	p.t.Helper()
	p.get(oid)
	if got := p.answer(oid); got != want {
		p.t.Fatalf("the object is %.40q, want %q", got, want)
	}
}

func (c *threeNodes) end() {
	c.d.goodbye()
	c.nodes["origin"].quiescent()
	c.nodes["third"].quiescent()
}

func TestAThirdNodeFollowsAnObjectToItsNewOwner(t *testing.T) {
	t.Parallel()
	for name, direct := range map[string]bool{
		"the driver has brought the job": true, "the lost node has brought the job": false,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := openThreeNodes(t)
				if direct {
					c.start("third")
				}
				parent, e := c.start("middle")
				short, long := c.worker("middle").put(value("short")),
					c.worker("middle").put(value(strings.Repeat("x", lineageValueMax)))
				c.lendToThird(short)
				c.lendToThird(long)
				c.worker("middle").send(&mobulav1.Done{
					Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{value("refs", short, long)},
				})
				c.d.result(parent, 0)

				c.nodes["middle"].lose()
				c.worker("third").expectValue(short, "short")
				c.worker("third").expectValue(long, objectLost)
				c.end()
			})
		})
	}
}

// lostOnThird returns an object that the third node has lost, and that the driver's node has taken over afterwards.
func (c *threeNodes) lostOnThird() id.Object {
	c.start("third")
	parent, e := c.start("middle")
	put := c.worker("middle").put(value("kept"))
	c.lendToThird(put)
	// It reads before the record is committed.
	c.nodes["third"].control.locked(func() { c.nodes["third"].control.lineage = new(sync.Map) })
	learnOfDeath(c.nodes["third"].n, c.nodes["middle"].n)
	c.worker("third").expectValue(put, objectLost)
	c.returnRef("middle", parent, e, put)
	c.nodes["middle"].lose()
	c.d.expectValue(put, "kept")
	return put
}

func TestALostObjectIsFoundAgainWhenAPeerNamesIt(t *testing.T) {
	t.Parallel()
	t.Run("as an argument", func(t *testing.T) {
		t.Parallel()
		synctest.Test(t, func(t *testing.T) {
			c := openThreeNodes(t)
			if _, e := c.start("third", refs(c.lostOnThird())); text(e.GetResolved()[0].GetValue()) != "kept" {
				t.Errorf("the argument is %q", text(e.GetResolved()[0].GetValue()))
			}
			c.end()
		})
	})
	t.Run("inside an argument", func(t *testing.T) {
		t.Parallel()
		synctest.Test(t, func(t *testing.T) {
			c := openThreeNodes(t)
			put := c.lostOnThird()
			c.start("third", inside(put))
			c.worker("third").expectValue(put, "kept")
			c.end()
		})
	})
}

func TestALostObjectGetsTheValueThatARetryPutsAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openThreeNodes(t)
		put := c.lostOnThird()
		c.worker("third").send(&mobulav1.Put{ObjectId: put[:], Value: value("put again")})
		c.worker("third").expectValue(put, "put again")
		c.end()
	})
}

func TestANodeDoesNotBorrowAnObjectFromItsOwnBorrower(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openThreeNodes(t)
		c.start("third")
		relay, e := c.start("third")
		parent, running := c.start("middle")
		put := c.worker("middle").put(value(strings.Repeat("never read", lineageValueMax)))
		c.lendToThird(put)
		c.worker("middle").done(running, "no refs")
		c.d.result(parent, 0)
		c.returnRef("third", relay, e, put)

		c.nodes["middle"].lose()
		c.worker("third").expectValue(put, objectLost)
		c.start("third", inside(put))
		c.worker("third").expectValue(put, objectLost)
		c.d.expectValue(put, objectLost)
		c.end()
	})
}

func TestCallsOnAThirdNodeFollowAnActorToItsNewOwner(t *testing.T) {
	t.Parallel()
	for restartsOn, placement := range map[string]func(*mobulav1.Template){"origin": noCPU, "third": only("member")} {
		t.Run("it restarts on "+restartsOn, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := openThreeNodes(t)
				c.start("third")
				parent, e := c.start("middle")
				middle, third := c.worker("middle"), c.worker("third")
				actor := middle.submit(middle.template(anActor, placement, restarts(1)))
				host := c.nodes["middle"].worker()
				host.done(host.executes(actor), "made")
				middle.result(actor, 0)
				c.lendToThird(actor.object(0))
				c.returnRef("middle", parent, e, actor.object(0))

				answer := c.nodes["origin"].control.hold()
				loseActor(actor.id, c.nodes["middle"])
				claims := c.nodes["third"].control.hold()
				c.nodes["middle"].close()
				c.partition("third", "middle")
				called := third.submit(third.template(aMethod), on(actor))
				third.silence()
				answer()
				wait.UntilMet(t, func() string {
					if isLost(lostActor(actor.id[:])) {
						return "the driver's node has not claimed the actor"
					}
					return ""
				})
				claims()
				host = c.nodes[restartsOn].worker()
				host.done(host.executes(actor), "restarted")
				host.done(host.executes(called), "called")
				if got := third.result(called, 0); got != "called" {
					t.Errorf("the call gives %q", got)
				}
				c.end()
			})
		})
	}
}

// passedOn returns a put of the driver that the third node holds through the middle node. The driver no longer holds
// it.
func (c *threeNodes) passedOn() id.Object {
	c.start("third")
	put := c.d.put(value("passed on"))
	parent, e := c.start("middle", inside(put))
	c.lendToThird(put)
	c.worker("middle").done(e, "")
	c.d.result(parent, 0)
	c.d.release(put)
	c.d.silence()
	return put
}

func (w *world) awaitKeptLinks(want int) {
	wait.UntilMet(w.t, func() (unmet string) {
		w.locked(func(n *Node) {
			if got := n.keeper.leftovers(); got != want {
				unmet = fmt.Sprintf("%d closed links have holds", got)
			}
		})
		return unmet
	})
}

func TestAValueOutlivesTheNodeThatHasPassedItsRefOn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openThreeNodes(t, withLimits(func(l *limits) { l.settle = time.Hour }))
		put, origin := c.passedOn(), c.nodes["origin"]
		c.nodes["middle"].lose()
		c.worker("third").expectValue(put, "passed on")

		origin.awaitKeptLinks(1)
		origin.locked(func(n *Node) {
			dead := &mobulav1.NodeRecord{
				Ref: c.nodes["middle"].n.nodeRef(), Status: mobulav1.NodeStatus_NODE_STATUS_DEAD,
			}
			n.settler.onNodeRecords(map[id.Node]*mobulav1.NodeRecord{relayNodes["middle"]: dead}, true)
		})
		wait.UntilMet(t, func() string {
			handled, awaits := origin.n.Membership().Deaths()
			if handled == 0 || !awaits {
				return "the node does not ask whether the death is settled"
			}
			origin.n.Membership().DeathsSettled(handled)
			return ""
		})
		origin.awaitKeptLinks(0)
		c.end()
	})
}

func TestAClosedLinkBetweenLiveNodesLosesNoHold(t *testing.T) {
	t.Parallel()
	for _, ends := range [][2]string{{"origin", "middle"}, {"middle", "third"}} {
		t.Run(ends[0]+" and "+ends[1], func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := openThreeNodes(t)
				put := c.passedOn()
				c.partition(ends[0], ends[1])
				c.nodes[ends[0]].awaitKeptLinks(0)
				c.worker("third").expectValue(put, "passed on")
				c.end()
				c.nodes["middle"].quiescent()
			})
		})
	}
}

func TestAResultWithoutRetriesOutlivesAClosedLink(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openValueCluster(t, 2, 64<<20)
		made := c.produce(noRetries)
		c.members[0].cut()
		c.read(1, made).started().finish()
		c.end()
	})
}

func TestOnlyANodeMayAskToBorrowObjects(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := open(t).driver()
		put := d.put(value("mine"))
		d.send(&mobulav1.Query{
			Id: 1, Kind: &mobulav1.Query_RenewHolds{RenewHolds: &mobulav1.RenewHolds{ObjectIds: put[:]}},
		})
		if r := expect[*mobulav1.Reply](d); r.GetError().GetKind() != mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT ||
			len(r.GetObjectIds()) > 0 {
			t.Errorf("the reply is %v", r)
		}
	})
}
