package cluster_test

import (
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/tests/framework/long"
)

const manyObjects = "it checks the invariants of thousands of objects after each event"

// putMany puts an encoded value n times.
func putMany(p *nodetest.Peer, n int, encoded []byte) (objects []id.Object) {
	var puts []nodetest.Message
	for range n {
		oid := p.Task().Object(0)
		objects, puts = append(objects, oid), append(puts, &mobulav1.Put{ObjectId: oid[:], Value: encoded})
	}
	p.Send(puts...)
	return objects
}

func TestACycleStopsAlthoughItsActorsKeepThousandsOfValuesWithRefs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := openRing(t, "middle", "third")
		for i, m := range r.members {
			putMany(m.worker, 4000, nodetest.Value("refs", r.members[1-i].Object(0)))
		}
		r.drop(r.members...)
		r.expectEnd()
	})
}

func TestALargeActorOnTheDriversNodeKeepsNoCycleAlive(t *testing.T) {
	t.Parallel()
	long.Test(t, manyObjects)
	synctest.Test(t, func(t *testing.T) {
		r := openRing(t, "middle", "third")
		large, held := r.start("origin", nodetest.Named("large", false)), r.start("middle")
		r.give(large, held)
		r.give(held, large)
		putMany(large.worker, 45_000, nodetest.Value("refs", held.Object(0)))
		r.drop(large, held)
		r.drop(r.members...)
		r.expectEnd()
		if !large.isAlive() || !held.isAlive() {
			t.Error("the named actor or the actor that it holds has stopped")
		}
	})
}

func TestACycleStaysUntilItsRefsAreWithinTheLimit(t *testing.T) {
	t.Parallel()
	long.Test(t, manyObjects)
	synctest.Test(t, func(t *testing.T) {
		r := openRing(t, "middle", "third")
		holder := r.members[0].worker
		values := putMany(holder, 51_000, nodetest.Value("refs", r.members[1].Object(0))) // Each has two holds.
		r.drop(r.members...)
		time.Sleep(severalSearches)
		r.expectAlive()
		holder.Release(values...)
		r.expectEnd()
	})
}

func TestACycleOfHandlesStopsAlthoughThePeersOfItsNodesHoldManyObjects(t *testing.T) {
	t.Parallel()
	long.Test(t, manyObjects)
	synctest.Test(t, func(t *testing.T) {
		r := openRing(t, "middle", "third")
		for _, node := range []string{"middle", "third"} {
			lender := r.start(node)
			call := r.D.Submit(r.D.Template(nodetest.AMethod), nodetest.On(lender.Call))
			e := lender.worker.Executes(call)
			lent := putMany(lender.worker, 10_001, nodetest.Value("plain"))
			lender.worker.Send(&mobulav1.Done{
				Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{nodetest.Value("refs", lent...)},
			})
			r.D.Result(call, 0)
		}
		r.drop(r.members...)
		r.expectEnd()
	})
}
