package recovery_test

import (
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/keyspace"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

// ownerInSpec returns the owner that the stored spec of a restorable actor names for an object.
func ownerInSpec(t *testing.T, w *nodetest.World, actor nodetest.Call, oid id.Object) id.Node {
	t.Helper()
	key, err := kernel.ReadKey(t.Context(), w.N.Shared, keyspace.RestorableActors, actor.ID.String())
	spec := new(mobulav1.DetachedActor)
	if err != nil || spec.UnmarshalVT(key.GetValue()) != nil {
		t.Fatalf("the key is %v, error %v", key, err)
	}
	return remoteobjects.PeersByObject(spec.GetOwners())[oid].Node
}

func TestTheSpecOfARestorableActorNamesTheNewOwnerOfItsRefs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenThreeNodes(t)
		origin := c.Nodes["origin"]
		pending := c.ReturnChild("middle", c.Gate.Object(0))
		c.D.Hold(pending)
		class := c.D.Template(nodetest.AnActor, nodetest.Only("third"), nodetest.DetachedActor, nodetest.Restarts(1))
		actor := c.D.Submit(class, nodetest.Inside(pending))
		third := c.Nodes["third"].PythonWorker()
		third.Done(third.Executes(actor), "")
		if owner := ownerInSpec(t, origin, actor, pending); owner != nodetest.RelayNodes["middle"] {
			t.Fatalf("the first owner is %v", owner)
		}
		c.Nodes["middle"].Lose()
		origin.Control.Deaths <- nodetest.RelayNodes["middle"]
		time.Sleep(2 * (origin.N.Limits.Settle + origin.N.Limits.Transfer))
		if owner := ownerInSpec(t, origin, actor, pending); owner != origin.N.ID {
			t.Errorf("the owner is %v after the takeover", owner)
		}
	})
}
