package remoteobjects_test

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

func TestALostResultOverTheLineageBudgetFailsAsEvicted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenTwo(t, nodetest.OnlyThere)
		d := here.Driver()
		const argument = 40 << 10
		here.Locked(func(n *nodetest.Node) {
			for j := range n.Jobs.Values() {
				j.MaxBytes = 3 * argument // A quarter of that is for lineage.
			}
		})
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.Options(nodetest.FarActor)),
			func(m *mobulav1.Submit) { m.Args = nodetest.Value(strings.Repeat("x", argument)) })
		far := there.Worker()
		e := far.Executes(c)
		far.Send(
			&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{nodetest.Stored(far.Room(1<<20), 0)}},
		)
		d.WarnedOfLimit("budget for lineage")
		d.Result(c, 0)
		if got := overBudget(here); got != (kernel.OverBudget{Lineage: 1}) {
			t.Errorf("the node has counted %+v", got)
		}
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

func overBudget(w *nodetest.World) (counts kernel.OverBudget) {
	w.Locked(func(n *nodetest.Node) { counts = n.Jobs.OverBudget() })
	return counts
}

// fillRecords uses up the budget for records of every job on a node.
func fillRecords(w *nodetest.World) {
	w.Locked(func(n *nodetest.Node) {
		for j := range n.Jobs.Values() {
			records := remoteobjects.RecordsOf(j)
			records.Add(id.Object{}, &mobulav1.Will{Value: make([]byte, 1000<<10)}, nil, func(int) bool { return true })
			j.Lineage.ChargeRecord(records.Bytes())
			j.MaxBytes = 4 * uint64(records.Bytes())
		}
	})
}

func TestAFullBudgetForRecordsDoesNotPreventAReconstruction(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenTwo(t, nodetest.OnlyThere)
		d := here.Driver()
		fillRecords(here)
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.Options(nodetest.FarActor)))
		far := there.Worker()
		e := far.Executes(c)
		far.Send(
			&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{nodetest.Stored(far.Room(1<<20), 0)}},
		)
		d.Result(c, 0)
		there.Lose()
		here.Alone()
		here.Locked(func(n *nodetest.Node) {
			if n.Dir.Lookup(c.Object(0)).Value() != nil {
				t.Error("the result is not being reconstructed")
			}
		})
	})
}

// keptByThird returns a small put of the middle node that the third node keeps. It calls before first, when both nodes
// run a task.
func keptByThird(c *nodetest.ThreeNodes, before func(middle *nodetest.World)) id.Object {
	c.Start("third")
	c.Start("middle")
	before(c.Nodes["middle"])
	put := c.Worker("middle").Put(nodetest.Value("kept"))
	c.LendToThird(put)
	return put
}

func TestAnObjectOverTheBudgetForRecordsIsLostWithAnErrorThatSaysSo(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenThreeNodes(t)
		put := keptByThird(c, fillRecords)
		c.D.WarnedOfLimit("budget for records")
		if got := overBudget(c.Nodes["middle"]); got.Records == 0 || got.Lineage != 0 {
			t.Errorf("the node has counted %+v", got)
		}
		c.Nodes["middle"].Lose()
		third := c.Worker("third")
		third.Get(put)
		lost := errorvalue.Decode(nodetest.Expect[*mobulav1.Result](third).GetValue())
		if !strings.Contains(lost.GetHint(), "budget for records had been full") {
			t.Errorf("%v", lost)
		}
	})
}

func TestARecordIsWrittenWhenTheControlPlaneIsBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenThreeNodes(t)
		var answer func()
		put := keptByThird(c, func(middle *nodetest.World) {
			answer = middle.Control.HoldCommands()
			middle.Locked(func(n *nodetest.Node) { n.Recorder.Record(kernel.DeleteKeyCommand("any", "key", 0), nil) })
			time.Sleep(6 * time.Second) // The first attempt of that command fails.
		})
		answer()
		time.Sleep(5 * time.Second)
		c.Nodes["middle"].Lose()
		c.Worker("third").ExpectValue(put, "kept")
	})
}

func TestARecordIsWrittenWhenTheTableHasRoomAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenThreeNodes(t)
		control := c.Nodes["middle"].Control
		put := keptByThird(c, func(*nodetest.World) { control.Locked(func() { control.LineageFull = true }) })
		c.D.WarnedOfLimit("table of records is full")
		time.Sleep(time.Minute)
		control.Locked(func() { control.LineageFull = false })
		time.Sleep(10 * time.Second)
		c.Nodes["middle"].Lose()
		c.Worker("third").ExpectValue(put, "kept")
	})
}
