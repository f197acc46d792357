package kernel_test

import (
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// The record of a final death would free the actor's name, although the actor runs again on another node.
func TestAClosingNodeLeavesTheRestartOfAnActorToItsOwner(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenTwo(t, nodetest.OnlyThere)
		d := here.Driver()
		created := d.Submit(d.Template(nodetest.AnActor, nodetest.Options(nodetest.FarActor), nodetest.Restarts(1)))
		far := there.Worker()
		far.Done(far.Executes(created), "made")
		d.Result(created, 0)

		var a *kernel.Actor
		// Close would stop the recorder before it has sent much.
		there.Locked(func(n *nodetest.Node) {
			a = n.Actors.Get(created.ID)
			n.Loop.SetClosing(true)
		})
		defer there.Locked(func(n *nodetest.Node) { n.Loop.SetClosing(false) })
		there.Cut()
		wait.UntilMet(t, func() (why string) {
			there.Locked(func(*nodetest.Node) {
				if a.State() != lifecycle.Dead {
					why = "the actor has not stopped"
				}
			})
			return why
		})
		if err := there.N.Recorder.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		if deaths := there.Control.Sent(func(c *mobulav1.Command) bool {
			return c.GetMarkActorDead().GetNoRestart()
		}); len(deaths) > 0 {
			t.Errorf("the closing node has recorded %v", deaths)
		}
	})
}
