package nodetest

import (
	"context"
	"errors"
	"sync"
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/peerref"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// RelayNodes has the ids of the nodes of OpenThreeNodes by their names, and the id of a node that does not run.
var RelayNodes = map[string]id.Node{"origin": {1}, "middle": {2}, "third": {3}, "unreached": {4}}

// ThreeNodes is a driver on the node "origin", and the nodes "middle" and "third". They share the lineage table.
type ThreeNodes struct {
	Nodes   map[string]*World
	workers map[string]*Peer
	D       *Peer
	Gate    Call // a task that runs on the driver's node, and does not finish
}

// OpenThreeNodes starts the three nodes and the driver. The changes apply to each node.
func OpenThreeNodes(t *testing.T, more ...func(*kernel.Config)) *ThreeNodes {
	t.Helper()
	e := &FakeNetwork{T: t, Nodes: make(map[id.Node]*Node)}
	c := &ThreeNodes{Nodes: make(map[string]*World), workers: make(map[string]*Peer)}
	jobs := NewJobRecords()
	for _, name := range []string{"origin", "middle", "third"} {
		w := Open(t, func(c *kernel.Config) {
			c.NodeID, c.Network, c.Resources.Custom[name] = RelayNodes[name], Port{e, RelayNodes[name]}, 4*kernel.Unit
			if name != "origin" {
				c.Resources.Custom["member"] = kernel.Unit
			}
			for _, change := range more {
				change(c)
			}
		})
		c.Nodes[name], e.Nodes[w.N.ID] = w, w.N
		w.Control.Locked(func() {
			w.Control.Alone, w.Control.Lineage, w.Control.Jobs = RelayNodes, c.Nodes["origin"].Control.Lineage, jobs
		})
		w.Knows(id.Node{1}, id.Node{2}, id.Node{3})
	}
	c.D = c.Nodes["origin"].Driver()
	c.Gate = c.D.Submit(c.D.Template(AFunction, Only("origin")))
	c.Worker("origin").Executes(c.Gate)
	return c
}

// Worker returns the first worker of a node, and connects it if necessary.
func (c *ThreeNodes) Worker(node string) *Peer {
	if c.workers[node] == nil {
		c.workers[node] = c.Nodes[node].Worker()
	}
	return c.workers[node]
}

// Start runs a task of the driver on a node. The task does not finish by itself.
func (c *ThreeNodes) Start(node string, change ...func(*mobulav1.Submit)) (Call, *mobulav1.Execute) {
	task := c.D.Submit(c.D.Template(AFunction, Only(node), NoRetries), change...)
	return task, c.Worker(node).Executes(task)
}

// LendToThird lets the worker of the third node borrow an object straight from the middle node.
func (c *ThreeNodes) LendToThird(oid id.Object) {
	middle := c.Worker("middle")
	nested := middle.Submit(middle.Template(AFunction, Only("third")), Inside(oid))
	third := c.Worker("third")
	e := third.Executes(nested)
	third.Hold(oid)
	third.Done(e, "kept the ref")
	middle.Result(nested, 0)
}

// ReturnRef finishes a task of the driver with a ref as its result.
func (c *ThreeNodes) ReturnRef(node string, task Call, e *mobulav1.Execute, oid id.Object) {
	c.Worker(node).Send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{Value("refs", oid)}})
	c.D.Result(task, 0)
}

// Partition closes the links between two nodes, and waits until the first has handled that.
func (c *ThreeNodes) Partition(one, other string) {
	w := c.Nodes[one]
	var newest ownership.Session // The nodes may connect again at once.
	w.Locked(func(n *Node) {
		for number := range n.Loop.AllSessions() {
			newest = max(newest, number)
		}
	})
	wait.UntilMet(w.T, func() (why string) {
		w.Locked(func(n *Node) {
			for _, s := range n.Loop.AllSessions() {
				if s.Link != nil && s.Link.Node == RelayNodes[other] && s.ID <= newest {
					why = "the link is open"
					s.Conn.Fail(errors.New("the nodes are cut off from each other"))
				}
			}
		})
		return why
	})
}

// End finishes the job, and checks that the first and the third node have released everything.
func (c *ThreeNodes) End() {
	c.D.Goodbye()
	c.Nodes["origin"].Quiescent()
	c.Nodes["third"].Quiescent()
}

// LostOnThird returns an object that the third node has lost, and that the driver's node has taken over afterwards.
func (c *ThreeNodes) LostOnThird() id.Object {
	c.Start("third")
	parent, e := c.Start("middle")
	put := c.Worker("middle").Put(Value("kept"))
	c.LendToThird(put)
	// It reads before the record is committed.
	c.Nodes["third"].Control.Locked(func() { c.Nodes["third"].Control.Lineage = new(sync.Map) })
	learnOfDeath(c.Nodes["third"].N, c.Nodes["middle"].N)
	c.Worker("third").ExpectValue(put, ObjectLost)
	c.ReturnRef("middle", parent, e, put)
	c.Nodes["middle"].Lose()
	c.D.ExpectValue(put, "kept")
	return put
}

// PassedOn returns a put of the driver that the third node holds through the middle node. The driver no longer holds
// it.
func (c *ThreeNodes) PassedOn() id.Object {
	c.Start("third")
	put := c.D.Put(Value("passed on"))
	parent, e := c.Start("middle", Inside(put))
	c.LendToThird(put)
	c.Worker("middle").Done(e, "")
	c.D.Result(parent, 0)
	c.D.Release(put)
	c.D.Silence()
	return put
}

// ReturnChild runs a task on a node. The task submits a child that waits for a pending argument, and returns the
// child's ref to the driver.
func (c *ThreeNodes) ReturnChild(node string, argument id.Object) id.Object {
	parent := c.D.Submit(c.D.Template(AFunction, Only(node)), Inside(argument))
	w := c.Worker(node)
	e := w.Executes(parent)
	child := w.Submit(w.Template(AFunction, NoCPU), Refs(argument))
	w.Send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{Value("refs", child.Object(0))}})
	c.D.Result(parent, 0)
	return child.Object(0)
}

// Lose loses nodes at the same time, and checks that the driver's node has then resubmitted the tasks of the objects.
func (c *ThreeNodes) Lose(t *testing.T, nodes []string, objects ...id.Object) {
	t.Helper()
	origin := c.Nodes["origin"]
	answer := origin.Control.Hold()
	for _, node := range nodes {
		c.Nodes[node].Lose()
	}
	origin.Alone()
	answer()
	wait.UntilMet(t, func() (why string) {
		origin.Locked(func(n *Node) {
			if n.OwnerTransfers.UnderWay() || n.Renewer.Leftovers() > 0 {
				why = "a transfer has not ended"
			}
		})
		return why
	})
	origin.Locked(func(n *Node) {
		for i, oid := range objects {
			if o := n.Dir.Lookup(oid); o.Value() != nil || kernel.TaskOfObject(o) == nil {
				t.Errorf("the task of object %d was not resubmitted", i)
			}
		}
	})
}

// ReturnFromMiddle runs a task on the middle node that returns the ref of its child to the driver. The task may use the
// gate's ref.
func (c *ThreeNodes) ReturnFromMiddle(submit func(*Peer) Call) Call {
	parent := c.D.Submit(c.D.Template(AFunction, Only("middle")), Inside(c.Gate.Object(0)))
	w := c.Worker("middle")
	e := w.Executes(parent)
	child := submit(w)
	w.Send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{Value("refs", child.Object(0))}})
	c.D.Result(parent, 0)
	return child
}

// ClaimOnThird makes the third node win tasks of the middle node. It replays only the tasks whose results it holds.
func (c *ThreeNodes) ClaimOnThird(t *testing.T, tasks ...Call) {
	t.Helper()
	arrival := c.D.Submit(c.D.Template(AFunction, Only("third")))
	c.Worker("third").Executes(arrival)
	third, lost := c.Nodes["third"], peerref.OfRecord(c.Nodes["middle"].N.NodeRef())
	for _, task := range tasks {
		third.Locked(func(n *Node) {
			n.LineageRecords.Claim(kernel.JobOf(n.Dir.Lookup(arrival.Object(0))), lost, task.Object(0))
		})
	}
	if err := third.N.Recorder.Flush(context.Background()); err != nil {
		t.Fatal(err)
	}
}

// HoldOnThird passes a ref to the worker of the third node, which keeps the ref. It returns that worker.
func (c *ThreeNodes) HoldOnThird(from *Peer, oid id.Object) *Peer {
	holder := from.Submit(from.Template(AFunction, Only("third")), Inside(oid))
	w := c.Worker("third")
	e := w.Executes(holder)
	w.Send(&mobulav1.Hold{ObjectIds: oid[:]})
	w.Done(e, "keeps the ref")
	from.Result(holder, 0)
	return w
}

// AwaitObject waits until a node has an object that passes a test.
func (c *ThreeNodes) AwaitObject(
	t *testing.T, node string, oid id.Object, state string, test func(*ownership.Object) bool,
) {
	t.Helper()
	wait.UntilMet(t, func() (why string) {
		c.Nodes[node].Locked(func(n *Node) {
			if o := n.Dir.Lookup(oid); o == nil || !test(o) {
				why = "the object is not " + state
			}
		})
		return why
	})
}
