package nodetest

import (
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// PassedHandle is an actor that the middle node owns, and that will run on the third node. Only the worker of the third
// node holds the handle, which it has borrowed through the driver's node. The constructor waits for its argument.
type PassedHandle struct {
	*ThreeNodes
	Actor    Call
	argument *mobulav1.Execute
}

// OpenPassedHandle starts three nodes, and passes the handle of an actor from the second through the first to the
// third.
func OpenPassedHandle(t *testing.T) *PassedHandle {
	t.Helper()
	c := &PassedHandle{ThreeNodes: OpenThreeNodes(t)}
	parent, e := c.Start("middle")
	middle := c.Worker("middle")
	argument := middle.Submit(middle.Template(AFunction, Only("middle")))
	c.argument = middle.Executes(argument)
	c.Actor = middle.Submit(middle.Template(AnActor, Only("third")), Refs(argument.Object(0)))
	handle := c.Actor.Object(0)
	c.ReturnRef("middle", parent, e, handle)
	middle.Release(handle)
	borrower, e := c.Start("third", Inside(handle))
	c.Worker("third").Hold(handle)
	c.Worker("third").Done(e, "kept the handle")
	c.D.Result(borrower, 0)
	c.D.Release(parent.Object(0))
	c.D.Silence()
	return c
}

// OpenLentHandle is like OpenPassedHandle, but the third node has the handle straight from its owner.
func OpenLentHandle(t *testing.T, change ...func(*mobulav1.Template)) *PassedHandle {
	t.Helper()
	c := &PassedHandle{ThreeNodes: OpenThreeNodes(t)}
	c.Start("third")
	c.Start("middle")
	middle := c.Worker("middle")
	argument := middle.Submit(middle.Template(AFunction, Only("middle")))
	c.argument = middle.Executes(argument)
	c.Actor = middle.Submit(middle.Template(AnActor, append(change, Only("third"))...), Refs(argument.Object(0)))
	c.LendToThird(c.Actor.Object(0))
	return c
}

// Construct starts the constructor, and returns the worker that runs it.
func (c *PassedHandle) Construct() (*Peer, *mobulav1.Execute) {
	c.Worker("middle").Done(c.argument, "argument")
	host := c.Nodes["third"].Worker()
	execute := host.Executes(c.Actor)
	return host, execute
}

// DropHandle releases the last handle, and checks that all nodes free it while the job still runs.
func (c *PassedHandle) DropHandle() {
	c.Worker("third").Release(c.Actor.Object(0))
	for _, w := range c.Nodes {
		w.AwaitHandleFreed(c.Actor.Object(0))
	}
	c.End()
}
