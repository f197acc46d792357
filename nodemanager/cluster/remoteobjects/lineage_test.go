package remoteobjects_test

import (
	"bytes"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

func TestALostResultOverTheLineageBudgetFailsAsEvicted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenTwo(t, nodetest.OnlyThere)
		d := here.Driver()
		here.Locked(func(n *nodetest.Node) {
			for j := range n.Jobs.Values() {
				records := remoteobjects.RecordsOf(j)
				records.Add(
					id.Object{},
					&mobulav1.Will{Value: make([]byte, 1000<<10)},
					nil,
					func(int) bool { return true },
				)
				j.Lineage.ChargeRecord(records.Bytes())
				j.MaxBytes = 4 * uint64(j.Lineage.Bytes()) // The record fills the lineage budget.
			}
		})
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.Options(nodetest.FarActor)))
		far := there.Worker()
		e := far.Executes(c)
		far.Send(
			&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{nodetest.Stored(far.Room(1<<20), 0)}},
		)
		d.Result(c, 0)
		there.Lose()
		here.Alone()
		d.Get(c.Object(0))
		lost, oid := errorvalue.Decode(nodetest.Expect[*mobulav1.Result](d).GetValue()), c.Object(0)
		if lost.GetReason() != mobulav1.ErrorReason_ERROR_REASON_LINEAGE_EVICTED ||
			!bytes.Equal(lost.GetObjectId(), oid[:]) {
			t.Errorf("%v", lost)
		}
	})
}
