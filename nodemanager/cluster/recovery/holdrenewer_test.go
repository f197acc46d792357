package recovery_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/recovery"
	"github.com/mobula-dev/mobula/nodemanager/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

func TestAThirdNodeFollowsAnObjectToItsNewOwner(t *testing.T) {
	t.Parallel()
	for name, direct := range map[string]bool{
		"the driver has brought the job": true, "the lost node has brought the job": false,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := nodetest.OpenThreeNodes(t)
				if direct {
					c.Start("third")
				}
				parent, e := c.Start("middle")
				short, long := c.Worker("middle").Put(nodetest.Value("short")),
					c.Worker("middle").Put(nodetest.Value(strings.Repeat("x", unrecordedBytes)))
				c.LendToThird(short)
				c.LendToThird(long)
				c.Worker("middle").Send(&mobulav1.Done{
					Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{nodetest.Value("refs", short, long)},
				})
				c.D.Result(parent, 0)

				c.Nodes["middle"].Lose()
				c.Worker("third").ExpectValue(short, "short")
				c.Worker("third").ExpectValue(long, nodetest.ObjectLost)
				c.End()
			})
		})
	}
}

func TestALostObjectIsFoundAgainWhenAPeerNamesIt(t *testing.T) {
	t.Parallel()
	t.Run("as an argument", func(t *testing.T) {
		t.Parallel()
		synctest.Test(t, func(t *testing.T) {
			c := nodetest.OpenThreeNodes(t)
			_, e := c.Start("third", nodetest.Refs(c.LostOnThird()))
			if got := nodetest.Text(e.GetResolved()[0].GetValue()); got != "kept" {
				t.Errorf("the argument is %q", got)
			}
			c.End()
		})
	})
	t.Run("inside an argument", func(t *testing.T) {
		t.Parallel()
		synctest.Test(t, func(t *testing.T) {
			c := nodetest.OpenThreeNodes(t)
			put := c.LostOnThird()
			c.Start("third", nodetest.Inside(put))
			c.Worker("third").ExpectValue(put, "kept")
			c.End()
		})
	})
}

func TestALostObjectGetsTheValueThatARetryPutsAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenThreeNodes(t)
		put := c.LostOnThird()
		c.Worker("third").Send(&mobulav1.Put{ObjectId: put[:], Value: nodetest.Value("put again")})
		c.Worker("third").ExpectValue(put, "put again")
		c.End()
	})
}

func TestANodeDoesNotBorrowAnObjectFromItsOwnBorrower(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenThreeNodes(t)
		c.Start("third")
		relay, e := c.Start("third")
		parent, running := c.Start("middle")
		put := c.Worker("middle").Put(nodetest.Value(strings.Repeat("never read", unrecordedBytes)))
		c.LendToThird(put)
		c.Worker("middle").Done(running, "no refs")
		c.D.Result(parent, 0)
		c.ReturnRef("third", relay, e, put)

		c.Nodes["middle"].Lose()
		c.Worker("third").ExpectValue(put, nodetest.ObjectLost)
		c.Start("third", nodetest.Inside(put))
		c.Worker("third").ExpectValue(put, nodetest.ObjectLost)
		c.D.ExpectValue(put, nodetest.ObjectLost)
		c.End()
	})
}

func TestCallsOnAThirdNodeFollowAnActorToItsNewOwner(t *testing.T) {
	t.Parallel()
	for restartsOn, placement := range map[string]func(*mobulav1.Template){
		"origin": nodetest.NoCPU, "third": nodetest.Only("member"),
	} {
		t.Run("it restarts on "+restartsOn, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := nodetest.OpenThreeNodes(t)
				c.Start("third")
				parent, e := c.Start("middle")
				middle, third := c.Worker("middle"), c.Worker("third")
				actor := middle.Submit(middle.Template(nodetest.AnActor, placement, nodetest.Restarts(1)))
				host := c.Nodes["middle"].Worker()
				host.Done(host.Executes(actor), "made")
				middle.Result(actor, 0)
				c.LendToThird(actor.Object(0))
				c.ReturnRef("middle", parent, e, actor.Object(0))

				answer := c.Nodes["origin"].Control.Hold()
				nodetest.LoseActor(actor.ID, c.Nodes["middle"])
				claims := c.Nodes["third"].Control.Hold()
				c.Nodes["middle"].Close()
				c.Partition("third", "middle")
				called := third.Submit(third.Template(nodetest.AMethod), nodetest.On(actor))
				third.Silence()
				answer()
				wait.UntilMet(t, func() string {
					if recovery.IsLost(nodetest.LostActor(actor.ID[:])) {
						return "the driver's node has not claimed the actor"
					}
					return ""
				})
				claims()
				host = c.Nodes[restartsOn].Worker()
				host.Done(host.Executes(actor), "restarted")
				host.Done(host.Executes(called), "called")
				if got := third.Result(called, 0); got != "called" {
					t.Errorf("the call gives %q", got)
				}
				c.End()
			})
		})
	}
}

func awaitKeptLinks(w *nodetest.World, want int) {
	wait.UntilMet(w.T, func() (unmet string) {
		w.Locked(func(n *nodetest.Node) {
			if got := n.Keeper.Leftovers(); got != want {
				unmet = fmt.Sprintf("%d closed links have holds", got)
			}
		})
		return unmet
	})
}

func TestAValueOutlivesTheNodeThatHasPassedItsRefOn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenThreeNodes(t, nodetest.WithLimits(func(l *kernel.Limits) { l.Settle = time.Hour }))
		put, origin := c.PassedOn(), c.Nodes["origin"]
		c.Nodes["middle"].Lose()
		c.Worker("third").ExpectValue(put, "passed on")

		awaitKeptLinks(origin, 1)
		origin.Locked(func(n *nodetest.Node) {
			dead := &mobulav1.NodeRecord{
				Ref: c.Nodes["middle"].N.NodeRef(), Status: mobulav1.NodeStatus_NODE_STATUS_DEAD,
			}
			n.Settler.OnNodeRecords(map[id.Node]*mobulav1.NodeRecord{nodetest.RelayNodes["middle"]: dead}, true)
		})
		wait.UntilMet(t, func() string {
			handled, awaits := origin.N.Membership().Deaths()
			if handled == 0 || !awaits {
				return "the node does not ask whether the death is settled"
			}
			origin.N.Membership().DeathsSettled(handled)
			return ""
		})
		awaitKeptLinks(origin, 0)
		c.End()
	})
}

func TestAClosedLinkBetweenLiveNodesLosesNoHold(t *testing.T) {
	t.Parallel()
	for _, ends := range [][2]string{{"origin", "middle"}, {"middle", "third"}} {
		t.Run(ends[0]+" and "+ends[1], func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := nodetest.OpenThreeNodes(t)
				put := c.PassedOn()
				c.Partition(ends[0], ends[1])
				awaitKeptLinks(c.Nodes[ends[0]], 0)
				c.Worker("third").ExpectValue(put, "passed on")
				c.End()
				c.Nodes["middle"].Quiescent()
			})
		})
	}
}

func TestAResultWithoutRetriesOutlivesAClosedLink(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenValueCluster(t, 2, 64<<20)
		made := c.Produce(nodetest.NoRetries)
		c.Members[0].Cut()
		c.Read(1, made).Started().Finish()
		c.End()
	})
}

func TestOnlyANodeMayAskToBorrowObjects(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := nodetest.Open(t).Driver()
		put := d.Put(nodetest.Value("mine"))
		d.Send(&mobulav1.Query{
			Id: 1, Kind: &mobulav1.Query_RenewHolds{RenewHolds: &mobulav1.RenewHolds{ObjectIds: put[:]}},
		})
		r := nodetest.Expect[*mobulav1.Reply](d)
		if r.GetError().GetKind() != mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT || len(r.GetObjectIds()) > 0 {
			t.Errorf("the reply is %v", r)
		}
	})
}
