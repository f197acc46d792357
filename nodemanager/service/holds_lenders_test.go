package service

import (
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// passedHandle is an actor that the middle node owns, and that will run on the third node. Only the worker of the third
// node holds the handle, which it has borrowed through the driver's node. The constructor waits for its argument.
type passedHandle struct {
	*threeNodes
	actor    call
	argument *mobulav1.Execute
}

func openPassedHandle(t *testing.T) *passedHandle {
	t.Helper()
	c := &passedHandle{threeNodes: openThreeNodes(t)}
	parent, e := c.start("middle")
	middle := c.worker("middle")
	argument := middle.submit(middle.template(aFunction, only("middle")))
	c.argument = middle.executes(argument)
	c.actor = middle.submit(middle.template(anActor, only("third")), refs(argument.object(0)))
	handle := c.actor.object(0)
	c.returnRef("middle", parent, e, handle)
	middle.release(handle)
	borrower, e := c.start("third", inside(handle))
	c.worker("third").hold(handle)
	c.worker("third").done(e, "kept the handle")
	c.d.result(borrower, 0)
	c.d.release(parent.object(0))
	c.d.silence()
	return c
}

// construct starts the constructor, and returns the worker that runs it.
func (c *passedHandle) construct() (*peer, *mobulav1.Execute) {
	c.worker("middle").done(c.argument, "argument")
	host := c.nodes["third"].worker()
	execute := host.executes(c.actor)
	return host, execute
}

// dropHandle releases the last handle, and checks that all nodes free it while the job still runs.
func (c *passedHandle) dropHandle() {
	c.worker("third").release(c.actor.object(0))
	for _, w := range c.nodes {
		w.awaitHandleFreed(c.actor.object(0))
	}
	c.end()
}

func (w *world) awaitHandleFreed(handle id.Object) {
	w.t.Helper()
	wait.UntilMet(w.t, func() (why string) {
		w.locked(func(n *Node) {
			if n.dir.Lookup(handle) != nil || n.remote.get(handle) != nil {
				why = "the handle is still held"
			}
		})
		return why
	})
}

// expectCallRuns checks that a call of p reaches the actor's worker, and that its result comes back.
func (p *peer) expectCallRuns(called call, host *peer) {
	p.t.Helper()
	host.done(host.executes(called), "called")
	if got := p.result(called, 0); got != "called" {
		p.t.Errorf("the call gives %q", got)
	}
}

func TestAPassedHandleIsFreedAfterItsActorStartsOnTheBorrower(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openPassedHandle(t)
		host, e := c.construct()
		host.done(e, "made")
		c.nodes["middle"].awaitHandleFreed(c.actor.object(0))
		third := c.worker("third")
		third.expectCallRuns(third.submit(third.template(aMethod), on(c.actor)), host)
		c.dropHandle()
	})
}

func TestAPassedHandleIsFreedAfterACallThatWaitedForAnArgument(t *testing.T) {
	t.Parallel()
	for name, cancelled := range map[string]bool{"the call runs": false, "the call is cancelled": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := openPassedHandle(t)
				third := c.worker("third")
				argument := third.submit(third.template(aFunction, only("third")))
				running := third.executes(argument)
				called := third.submit(third.template(aMethod), on(c.actor), refs(argument.object(0)))
				third.silence()
				host, e := c.construct()
				host.done(e, "made")
				host.silence()
				if cancelled {
					third.cancel(called, false)
					third.failure(called, mobulav1.ErrorKind_ERROR_KIND_CANCELLED)
				} else {
					third.done(running, "argument")
					third.result(argument, 0)
					third.expectCallRuns(called, host)
				}
				c.dropHandle()
			})
		})
	}
}

func TestTheOwnerKillsAnActorWhoseNodeHasAPassedHandle(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openPassedHandle(t)
		middle := c.worker("middle")
		middle.hold(c.actor.object(0))
		host, e := c.construct()
		host.done(e, "made")
		host.silence()
		middle.send(&mobulav1.KillActor{ActorId: c.actor.id[:], NoRestart: true})
		expect[*mobulav1.ActorGone](host)
		middle.release(c.actor.object(0))
		c.dropHandle()
	})
}

func TestAnActorWhoseOwnerFreesTheHandleDuringARestartLivesWhileItsNodeNeedsIt(t *testing.T) {
	t.Parallel()
	here, there := openTwo(t, onlyThere)
	d := here.driver()
	actor := d.submit(d.template(anActor, options(farActor), restarts(1)))
	host := there.worker()
	host.done(host.executes(actor), "made")
	d.result(actor, 0)
	there.loseJobs()
	host = there.worker()
	e := host.executes(actor)
	host.hold(actor.object(0))
	d.release(actor.object(0))
	here.awaitHandleFreed(actor.object(0))
	host.done(e, "restarted")
	wait.UntilMet(t, func() (why string) {
		there.locked(func(n *Node) {
			if holders, _ := n.dir.Lookup(actor.object(0)).Holders(); len(holders) > 1 {
				why = "the owner still holds the handle on the actor's node"
			}
		})
		return why
	})
	host.expectCallRuns(host.submit(host.template(aMethod), on(actor)), host)
	host.release(actor.object(0))
	there.awaitHandleFreed(actor.object(0))
	d.goodbye()
	here.quiescent()
	there.quiescent()
}
