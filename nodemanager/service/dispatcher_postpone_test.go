package service

import (
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// doneStored finishes a task with a result in the object store.
func (p *peer) doneStored(e *mobulav1.Execute) {
	p.send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{stored(p.room(1<<20), 0)}})
}

// awaitPending waits until an object is pending on a node.
func (w *world) awaitPending(oid id.Object) {
	wait.UntilMet(w.t, func() (why string) {
		w.locked(func(n *Node) {
			if n.dir.Lookup(oid).Value() != nil {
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
				c := openThreeNodes(t)
				actor := c.d.submit(c.d.template(anActor, only(node)))
				host := c.nodes[node].worker()
				constructor := host.executes(actor)
				producer := c.d.submit(c.d.template(aFunction, only("middle")))
				c.worker("middle").doneStored(c.worker("middle").executes(producer))
				c.d.result(producer, 0)
				method := c.d.template(aMethod)
				waiting, later := c.d.submit(method, on(actor), refs(producer.object(0))), c.d.submit(method, on(actor))
				c.d.silence()

				c.nodes["middle"].cut()
				c.nodes["origin"].awaitPending(producer.object(0))
				host.done(constructor, "created")
				c.d.result(actor, 0)
				// It stands for the reconstruction, whose calls reach the actor through the same node.
				other := c.worker("origin")
				needed := other.submit(other.template(aMethod), on(actor))
				host.done(host.executes(needed), "called")
				other.result(needed, 0)

				again := c.worker("middle") // The job has stayed on that node.
				// The node frees the first result before or after the task arrives again.
				again.ignore(mobulav1.FrameKind_FRAME_KIND_FREED)
				again.done(again.executes(producer), "reconstructed")
				if got := text(host.executes(waiting).GetResolved()[0].GetValue()); got != "reconstructed" {
					t.Errorf("the argument is %q", got)
				}
				host.executes(later)
				c.end()
			})
		})
	}
}

func TestATaskWithALostArgumentDoesNotKeepItsResourcesFromTheReconstruction(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openBoth(t)
		d := here.driver()
		pumps := func(more map[string]int64) uint32 {
			more["pump"] = 2 * unit
			return d.template(aFunction, options(func(o *mobulav1.Options) {
				o.NumCpus, o.Resources = new(int64), more
			}))
		}
		anywhere, onlyHere := pumps(map[string]int64{}), pumps(map[string]int64{"near": unit})
		busy := d.submit(onlyHere)
		near := here.worker()
		running := near.executes(busy)
		producer := d.submit(anywhere)
		far := there.worker()
		far.doneStored(far.executes(producer))
		d.result(producer, 0)
		// The classes take turns, so the consumer needs a class that has not run yet to be ahead of the reconstruction.
		consumer := d.submit(pumps(map[string]int64{"near": unit / 2}), refs(producer.object(0)))
		d.silence()

		there.close()
		here.awaitPending(producer.object(0))
		near.done(running, "finished")
		near.done(near.executes(producer), "reconstructed")
		if got := text(near.executes(consumer).GetResolved()[0].GetValue()); got != "reconstructed" {
			t.Errorf("the argument is %q", got)
		}
		d.goodbye()
		here.quiescent()
	})
}
