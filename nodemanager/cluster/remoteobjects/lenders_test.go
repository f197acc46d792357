package remoteobjects_test

import (
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

func TestAPassedHandleIsFreedAfterItsActorStartsOnTheBorrower(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenPassedHandle(t)
		host, e := c.Construct()
		host.Done(e, "made")
		c.Nodes["middle"].AwaitHandleFreed(c.Actor.Object(0))
		third := c.Worker("third")
		third.ExpectCallRuns(third.Submit(third.Template(nodetest.AMethod), nodetest.On(c.Actor)), host)
		c.DropHandle()
	})
}

func TestAPassedHandleIsFreedAfterACallThatWaitedForAnArgument(t *testing.T) {
	t.Parallel()
	for name, cancelled := range map[string]bool{"the call runs": false, "the call is cancelled": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := nodetest.OpenPassedHandle(t)
				third := c.Worker("third")
				argument := third.Submit(third.Template(nodetest.AFunction, nodetest.Only("third")))
				running := third.Executes(argument)
				called := third.Submit(third.Template(nodetest.AMethod), nodetest.On(c.Actor),
					nodetest.Refs(argument.Object(0)))
				third.Silence()
				host, e := c.Construct()
				host.Done(e, "made")
				host.Silence()
				if cancelled {
					third.Cancel(called, false)
					third.Failure(called, mobulav1.ErrorKind_ERROR_KIND_CANCELLED)
				} else {
					third.Done(running, "argument")
					third.Result(argument, 0)
					third.ExpectCallRuns(called, host)
				}
				c.DropHandle()
			})
		})
	}
}

func TestTheOwnerKillsAnActorWhoseNodeHasAPassedHandle(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenPassedHandle(t)
		middle := c.Worker("middle")
		middle.Hold(c.Actor.Object(0))
		host, e := c.Construct()
		host.Done(e, "made")
		host.Silence()
		middle.Send(&mobulav1.KillActor{ActorId: c.Actor.ID[:], NoRestart: true})
		nodetest.Expect[*mobulav1.ActorGone](host)
		middle.Release(c.Actor.Object(0))
		c.DropHandle()
	})
}

func TestAnActorWhoseOwnerFreesTheHandleDuringARestartLivesWhileItsNodeNeedsIt(t *testing.T) {
	t.Parallel()
	here, there := nodetest.OpenTwo(t, nodetest.OnlyThere)
	d := here.Driver()
	actor := d.Submit(d.Template(nodetest.AnActor, nodetest.Options(nodetest.FarActor), nodetest.Restarts(1)))
	host := there.Worker()
	host.Done(host.Executes(actor), "made")
	d.Result(actor, 0)
	there.LoseJobs()
	host = there.Worker()
	e := host.Executes(actor)
	host.Hold(actor.Object(0))
	d.Release(actor.Object(0))
	here.AwaitHandleFreed(actor.Object(0))
	host.Done(e, "restarted")
	wait.UntilMet(t, func() (why string) {
		there.Locked(func(n *nodetest.Node) {
			if holders, _ := n.Dir.Lookup(actor.Object(0)).Holders(); len(holders) > 1 {
				why = "the owner still holds the handle on the actor's node"
			}
		})
		return why
	})
	host.ExpectCallRuns(host.Submit(host.Template(nodetest.AMethod), nodetest.On(actor)), host)
	host.Release(actor.Object(0))
	there.AwaitHandleFreed(actor.Object(0))
	d.Goodbye()
	here.Quiescent()
	there.Quiescent()
}
