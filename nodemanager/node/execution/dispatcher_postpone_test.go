package execution_test

import (
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// doneStored finishes a task with a result in the object store.
func doneStored(p *nodetest.Peer, e *mobulav1.Execute) {
	p.Send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{nodetest.Stored(p.Room(1<<20), 0)}})
}

// awaitPending waits until an object is pending on a node.
func awaitPending(w *nodetest.World, oid id.Object) {
	wait.UntilMet(w.T, func() (why string) {
		w.Locked(func(n *nodetest.Node) {
			if n.Dir.Lookup(oid).Value() != nil {
				why = "the object is not lost"
			}
		})
		return why
	})
}

func TestACallWithALostArgumentDoesNotKeepItsActorFromTheReconstruction(t *testing.T) {
	t.Parallel()
	for _, node := range []string{"origin", "third"} {
		t.Run("the actor is on "+node, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := nodetest.OpenThreeNodes(t)
				actor := c.D.Submit(c.D.Template(nodetest.AnActor, nodetest.Only(node)))
				host := c.Nodes[node].Worker()
				constructor := host.Executes(actor)
				producer := c.D.Submit(c.D.Template(nodetest.AFunction, nodetest.Only("middle")))
				doneStored(c.Worker("middle"), c.Worker("middle").Executes(producer))
				c.D.Result(producer, 0)
				method := c.D.Template(nodetest.AMethod)
				waiting, later := c.D.Submit(method, nodetest.On(actor), nodetest.Refs(producer.Object(0))),
					c.D.Submit(method, nodetest.On(actor))
				c.D.Silence()

				c.Nodes["middle"].Cut()
				awaitPending(c.Nodes["origin"], producer.Object(0))
				host.Done(constructor, "created")
				c.D.Result(actor, 0)
				// It stands for the reconstruction, whose calls reach the actor through the same node.
				other := c.Worker("origin")
				needed := other.Submit(other.Template(nodetest.AMethod), nodetest.On(actor))
				host.Done(host.Executes(needed), "called")
				other.Result(needed, 0)

				again := c.Worker("middle") // The job has stayed on that node.
				// The node frees the first result before or after the task arrives again.
				again.Ignore(mobulav1.FrameKind_FRAME_KIND_FREED)
				again.Done(again.Executes(producer), "reconstructed")
				if got := nodetest.Text(host.Executes(waiting).GetResolved()[0].GetValue()); got != "reconstructed" {
					t.Errorf("the argument is %q", got)
				}
				host.Executes(later)
				c.End()
			})
		})
	}
}

func TestATaskWithALostArgumentDoesNotKeepItsResourcesFromTheReconstruction(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenBoth(t)
		d := here.Driver()
		pumps := func(more map[string]int64) uint32 {
			more["pump"] = 2 * kernel.Unit
			return d.Template(nodetest.AFunction, nodetest.Options(func(o *mobulav1.Options) {
				o.NumCpus, o.Resources = new(int64), more
			}))
		}
		anywhere, onlyHere := pumps(map[string]int64{}), pumps(map[string]int64{"near": kernel.Unit})
		busy := d.Submit(onlyHere)
		near := here.Worker()
		running := near.Executes(busy)
		producer := d.Submit(anywhere)
		far := there.Worker()
		doneStored(far, far.Executes(producer))
		d.Result(producer, 0)
		// The classes take turns, so the consumer needs a class that has not run yet to be ahead of the reconstruction.
		consumer := d.Submit(pumps(map[string]int64{"near": kernel.Unit / 2}), nodetest.Refs(producer.Object(0)))
		d.Silence()

		there.Close()
		awaitPending(here, producer.Object(0))
		near.Done(running, "finished")
		near.Done(near.Executes(producer), "reconstructed")
		if got := nodetest.Text(near.Executes(consumer).GetResolved()[0].GetValue()); got != "reconstructed" {
			t.Errorf("the argument is %q", got)
		}
		d.Goodbye()
		here.Quiescent()
	})
}
