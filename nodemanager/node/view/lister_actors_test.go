package view_test

import (
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

func TestTheOwnerListsADeadActorOnTheNodeThatHasRunIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenBoth(t)
		d := here.Driver()
		actor := d.Submit(d.Template(nodetest.AnActor, nodetest.Options(func(o *mobulav1.Options) {
			o.NumCpus, o.Resources = new(int64), map[string]int64{"far": kernel.Unit}
		})))
		host := there.Worker()
		host.Done(host.Executes(actor), "made")
		d.Result(actor, 0)
		here.Locked(func(n *nodetest.Node) {
			a := n.Actors.Get(id.Actor(actor.TaskId))
			n.Actors.Kill(a, &mobulav1.KillActor{NoRestart: true})
			r := n.Lister.ActorRow(a).GetRecord()
			if r.GetStatus() != mobulav1.ActorStatus_ACTOR_STATUS_DEAD ||
				id.Node(r.GetNode().GetNodeId()) != there.N.ID {
				t.Errorf("the row has the record %v", r)
			}
		})
	})
}
