package recovery_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/recovery"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/peerref"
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

// lentObject is a node with an object that a played peer has passed to a task as an argument. The object's owner is
// alive, but the node cannot connect to it.
type lentObject struct {
	*nodetest.World
	peer   *nodetest.Peer
	owner  id.Node
	object *ownership.Object
}

// playedPeer is the node of nodetest.World.DialedBy, and distantOwner is a third node.
var playedPeer, distantOwner = id.Node{9}, id.Node{7}

// openLentObject starts the node. If kept is set, the object's ref is also inside the task's arguments. The node holds
// the object until the test ends, as a process would.
func openLentObject(t *testing.T, owner id.Node, kept bool) *lentObject {
	t.Helper()
	x, oid := &lentObject{owner: owner}, id.Task{7}.Object(0)
	x.World = nodetest.Open(t, func(c *kernel.Config) { c.Network = nodetest.Unreachable{} })
	x.peer = x.DialedBy()
	nodetest.Expect[*mobulav1.Welcome](x.peer)
	task := x.peer.Submission(x.peer.Template(nodetest.AFunction), nodetest.Refs(oid))
	if kept {
		nodetest.Inside(oid)(task.Submit)
	}
	address := peerref.Ref{Node: owner, Epoch: 1}.Encode()
	x.peer.Send(&mobulav1.Notice{Owner: &mobulav1.ObjectsAt{Node: address, ObjectIds: oid[:]}}, task.Submit)
	synctest.Wait()
	x.Locked(func(n *nodetest.Node) {
		x.object = n.Dir.Lookup(oid)
		n.Dir.Retain(x.object)
	})
	return x
}

// resolve makes the peer send the object's outcome.
func (x *lentObject) resolve(value []byte) {
	x.peer.Send(&mobulav1.Result{ObjectId: x.object.ID[:], Value: value})
	synctest.Wait()
}

// reportLoss makes the peer report that it has lost the object.
func (x *lentObject) reportLoss() {
	x.resolve(errorvalue.Encode(&mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_OBJECT_LOST, Message: "the peer is cut off from the owner",
	}))
}

// expectRenewal checks that the node asks the owner for a hold, and still names that owner to other nodes.
func (x *lentObject) expectRenewal() {
	x.T.Helper()
	var renewing bool
	var owner peerref.Ref
	synctest.Wait()
	x.Locked(func(n *nodetest.Node) {
		renewing, owner = n.Renewer.IsRenewing(x.object), n.Remote.OwnerElsewhere(x.object)
	})
	if !renewing {
		x.T.Error("the node has given up an object whose owner is alive")
	} else if owner.Node != x.owner {
		x.T.Errorf("during the renewal, the node would name %v as the owner", owner.Node)
	}
}

func TestTheOwnerIsAskedForAKeptArgumentThatItsSenderHasLost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		x := openLentObject(t, distantOwner, true)
		x.reportLoss()
		x.expectRenewal()
	})
}

func TestANodeKeepsAskingAnUnreachableOwnerForItsHold(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		x := openLentObject(t, playedPeer, true)
		x.Cut()
		time.Sleep(5 * x.N.Limits.Answer)
		x.expectRenewal()
	})
}

func TestTheOwnerIsAskedForALargeArgumentIfItsLinkClosesBeforeThePull(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		x := openLentObject(t, distantOwner, false)
		x.resolve(nodetest.Encode(&mobulav1.Value{
			Format: mobulav1.ValueFormat_VALUE_FORMAT_MSGPACK, AwayBytes: 1 << 20, AwayStamp: 1,
		}))
		x.Cut()
		x.expectRenewal()
	})
}

func TestAHandleThatAnotherJobHasGotOutlastsTheJobThatHasBroughtIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		x := openLentObject(t, distantOwner, true)
		x.Locked(func(n *nodetest.Node) {
			n.Actors.AddRemote(x.object.ID.Task(), x.object, "A")
			x.object.SharedAcrossJobs = true
			n.Jobs.Leave(kernel.JobOf(x.object))
		})
		x.peer.HangUp()
		x.expectRenewal()
	})
}
