package remoteobjects_test

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/system/stateapi"
	"github.com/mobula-dev/mobula/nodemanager/system/transfer"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

func sent(w *nodetest.World) uint64     { return w.N.Lister.NodeInfo().GetStore().GetSentBytes() }
func received(w *nodetest.World) uint64 { return w.N.Lister.NodeInfo().GetStore().GetReceivedBytes() }

func awaitReceived(w *nodetest.World, size uint64) {
	w.T.Helper()
	wait.UntilMet(w.T, func() string {
		if got := received(w); got != size {
			return fmt.Sprintf("the node has received %d bytes, not %d", got, size)
		}
		return ""
	})
}

func TestABroadcastSparesItsSourceAndTheHead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenValueCluster(t, 9, 1<<20)
		made := c.Produce()
		resume := c.Delay(c.Members[0])
		var readers []*nodetest.Reading
		for i := 1; i < len(c.Members); i++ {
			readers = append(readers, c.Read(i, made))
		}
		for _, w := range c.Members[1:] {
			awaitReceived(w, nodetest.FirstRange) // No node has the whole value yet, so they serve parts.
		}
		resume()
		for _, r := range readers {
			r.Started()
		}
		if source, head := sent(c.Members[0]), sent(c.Head)+received(c.Head); source < nodetest.ValueBytes ||
			source > 2*nodetest.ValueBytes || head != 0 {
			t.Errorf("the source has sent %d bytes of a value of %d, and the head has carried %d",
				source, nodetest.ValueBytes, head)
		}
		for _, r := range readers {
			r.Finish()
		}
		c.End()
	})
}

func TestAPullContinuesFromAnotherCopy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenValueCluster(t, 3, 1<<20)
		made := c.Produce()
		first := c.Read(1, made).Started()
		resume := c.Delay(c.Members[1])
		second := c.Read(2, made)
		awaitReceived(c.Members[2], nodetest.FirstRange)
		c.BreakPath(c.Members[2], c.Members[1])
		resume()
		second.Started().Finish()
		source, got := sent(c.Members[0]), received(c.Members[2])
		if source != 2*nodetest.ValueBytes-nodetest.FirstRange || got != nodetest.ValueBytes {
			t.Errorf("the source has sent %d bytes, and the second reader has received %d", source, got)
		}
		first.Finish()
		c.End()
	})
}

// A value that does not count as arriving would be requested from its owner after two seconds, and its pull would end.
func TestAValueThatWaitsBehindAnotherOneIsArrivingWhileItsSourceSends(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenValueCluster(t, 2, 1<<20)
		first, second := c.Produce(), c.Produce()
		defer c.Delay(c.Members[0])()
		c.Read(1, first)
		awaitReceived(c.Members[1], nodetest.FirstRange)
		defer c.DelayFrom(c.Members[0], 0)()
		c.Need(1, second)
		arriving := func() (is bool) {
			synctest.Wait()
			c.Members[1].Locked(func(n *nodetest.Node) {
				is = n.All.Remote.Locations.IsArriving(n.Dir.Lookup(second.Object(0)))
			})
			return is
		}
		if !arriving() || received(c.Members[1]) != nodetest.FirstRange {
			t.Errorf("the second value is not arriving after %d bytes", received(c.Members[1]))
		}
		if time.Sleep(2 * time.Second); arriving() {
			t.Error("it is still arriving, although its source sends nothing")
		}
	})
}

func TestACopyReplacesALostPrimaryCopy(t *testing.T) {
	t.Parallel()
	for _, cached := range []bool{false, true} {
		t.Run(fmt.Sprint("cached=", cached), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := nodetest.OpenValueCluster(t, 3, 1<<20)
				made := c.Produce(nodetest.Options(func(o *mobulav1.Options) { o.MaxRetries = new(int32) }))
				c.Members[1].Locked(func(n *nodetest.Node) { n.Remote.KeepCachedCopies() })
				first := c.Read(1, made).Started()
				if cached {
					first.Finish()
					c.Members[1].AwaitObjects(0)
				} else {
					c.AwaitCopy(first)
				}
				c.Members[0].Lose()
				c.Members[0].Quiescent()
				c.Read(2, made).Started().Finish()
				if !cached {
					first.Finish()
				}
				if sent(c.Members[1]) != nodetest.ValueBytes {
					t.Errorf("the node with the copy has sent %d bytes", sent(c.Members[1]))
				}
				c.End()
			})
		})
	}
}

func TestAValueIsReconstructedIfItsCopyWasFreed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenValueCluster(t, 3, 1<<20)
		made := c.Produce()
		c.Read(1, made).Started().Finish()
		c.Members[1].AwaitObjects(0)
		wait.UntilMet(t, func() (unmet string) {
			c.Members[1].Locked(func(n *nodetest.Node) {
				n.Remote.EvictCache()
				if _, ok := n.Store.Lookup(made.Object(0)); ok {
					unmet = "the copy is still cached"
				}
			})
			return unmet
		})
		resume := c.Delay(c.Members[0])
		second := c.Read(2, made)
		awaitReceived(c.Members[2], nodetest.FirstRange)
		c.Members[0].Cut()
		w := c.Members[0].Worker()
		e := w.Executes(made)
		resume()
		c.Data = bytes.Repeat([]byte{7}, nodetest.ValueBytes) // The first range of the lost value must not be used.
		w.Send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{w.Write(c.Data)}})
		second.AwaitBytes()
		c.D.Goodbye()
	})
}

func TestAPullMakesRoomOnlyWhileItProgresses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenValueCluster(t, 2, 1<<20)
		made := c.Produce()
		resume := c.Delay(c.Members[0])
		r := c.Read(1, made)
		awaitReceived(c.Members[1], nodetest.FirstRange)
		c.Members[1].Locked(func(n *nodetest.Node) {
			fresh := n.Locations.Receiving()
			n.Locations.StallPulls()
			if stalled := n.Locations.Receiving(); !fresh || stalled {
				t.Errorf("the pull counts as work: %v at first, and %v after a stall", fresh, stalled)
			}
		})
		resume()
		r.Started().Finish()
		c.End()
	})
}

func TestTheOwnerRelaysAValueIfTheReaderCannotReachItsSource(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenValueCluster(t, 2, 64<<20)
		made := c.Produce()
		c.BreakPath(c.Members[1], c.Members[0])
		c.Read(1, made).Started().Finish()
		if sent(c.Head) != nodetest.ValueBytes {
			t.Errorf("the head has sent %d bytes", sent(c.Head))
		}
		c.End()
	})
}

func TestATaskFailsIfItsArgumentCannotBeFetched(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenValueCluster(t, 2, 1<<20)
		made := c.Produce()
		c.BreakPath(c.Members[1], c.Members[0])
		r := c.Read(1, made)
		e := c.D.Failure(r.Call, mobulav1.ErrorKind_ERROR_KIND_OBJECT_LOST)
		if e.GetReason() != mobulav1.ErrorReason_ERROR_REASON_ARGUMENT_FAILED ||
			e.GetExecution() != mobulav1.Execution_EXECUTION_NOT_EXECUTED {
			t.Errorf("%v", e)
		}
		r.Worker.Silence()
		c.End()
	})
}

func TestACachedCopyIsListedAndIsServedOnlyWithItsStamp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenValueCluster(t, 2, 1<<20)
		made := c.Produce()
		reader, oid := c.Members[1], made.Object(0)
		reader.Locked(func(n *nodetest.Node) { n.Remote.KeepCachedCopies() })
		c.Read(1, made).Started().Finish()
		reader.AwaitObjects(0)
		var stamp uint32
		c.Head.Locked(func(n *nodetest.Node) { stamp = n.Dir.Lookup(oid).Value().Stamp })
		client := c.Head.N.TransferClient(reader.N.ID, "")
		defer client.Close() //nolint:errcheck // it never fails
		for given, want := range map[uint32]error{0: transfer.ErrGone, stamp ^ 2: transfer.ErrGone, stamp: nil} {
			if err := client.Fetch(t.Context(), transfer.Key{Kind: transfer.KindObject, ID: oid, Stamp: given},
				make([]byte, nodetest.ValueBytes)); !errors.Is(err, want) {
				t.Errorf("with the stamp %d for %d, the error is %v", given, stamp, err)
			}
		}
		for w, copies := range map[*nodetest.World]int{c.Head: 0, c.Members[0]: 1, reader: 1} {
			state := stateapi.New(stateapi.Config{})
			w.N.AttachState(state)
			resp, err := state.ListObjects(t.Context(), &mobulav1.ListObjectsRequest{ObjectId: oid[:], Copies: true})
			if err != nil || len(resp.GetObjects()) != 1 || len(resp.GetObjects()[0].GetCopyNodeIds()) != copies {
				t.Errorf("node %v lists %v, error %v", w.N.ID, resp, err)
			}
		}
		c.End()
	})
}

func TestAReconstructionKeepsTheResultsThatItsNodeAlreadyHas(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenValueCluster(t, 3, 1<<20)
		c.Members[1].Locked(func(n *nodetest.Node) { n.Remote.KeepCachedCopies() })
		made := c.D.Submit(c.D.Template(nodetest.AFunction, nodetest.Returns(2), nodetest.Only("either")))
		w := c.Members[0].Worker()
		e := w.Executes(made)
		w.Send(&mobulav1.Done{
			Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{w.Write(c.Data), nodetest.Stored(w.Room(1<<20), 0)},
		})
		c.D.Result(made, 0)
		c.D.Result(made, 1)
		first := c.Read(1, made).Started()
		first.Finish()
		c.Members[0].Procs.Mu.Lock()
		c.Members[0].Procs.Refuse = errors.New("the node is lost")
		c.Members[0].Procs.Mu.Unlock()
		c.Members[0].Lose()
		e = first.Worker.Executes(made)
		c.Read(2, made).Started().Finish() // The copy serves readers while the task runs again on its node.
		first.Worker.Done(e, "another value", "again")
		c.D.Get(made.Object(1))
		if got := c.D.Answer(made.Object(1)); got != "again" {
			t.Errorf("the lost result is %q", got)
		}
		c.End()
	})
}

// loseItem runs a stream on the second node that yields one stored item, and then cuts the link. It returns the
// stream's next attempt.
func loseItem(
	t *testing.T, before func(d *nodetest.Peer, c nodetest.Call),
) (d, far *nodetest.Peer, c nodetest.Call, e *mobulav1.Execute) {
	t.Helper()
	here, there := nodetest.OpenTwo(t, nodetest.OnlyThere)
	d = here.Driver()
	c = d.Submit(d.Template(nodetest.AFunction, nodetest.Options(nodetest.FarActor),
		func(m *mobulav1.Template) { m.Options.Streaming = true }))
	far = there.Worker()
	e = far.Executes(c)
	far.Send(&mobulav1.Yield{Handle: e.GetHandle(), Index: 1, Value: nodetest.Stored(far.Room(1<<20), 0)})
	d.Result(c, 1)
	before(d, c)
	there.LoseJobs()
	far = there.Worker()
	e = far.Executes(c)
	return d, far, c, e
}

func TestALostItemOfAnAbandonedStreamIsReconstructed(t *testing.T) {
	t.Parallel()
	d, far, c, e := loseItem(t, func(d *nodetest.Peer, c nodetest.Call) {
		d.Send(&mobulav1.Consumed{ObjectId: nodetest.Packed(c.Object(0)), Items: 1 << 63})
		d.Silence()
	})
	nodetest.Expect[*mobulav1.Consumed](far)
	far.Done(e, "the producer stops at once")
	d.Result(c, 0)
	d.Get(c.Object(1))
	far.Yield(far.Executes(c), 1, "again")
	if got := d.Answer(c.Object(1)); got != "again" {
		t.Errorf("the item is %q", got)
	}
}

func TestALostItemHasTheErrorOfItsFailedReconstruction(t *testing.T) {
	t.Parallel()
	d, far, c, e := loseItem(t, func(*nodetest.Peer, nodetest.Call) {})
	far.Failed(e)
	d.Failure(c, mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED)
	d.Get(c.Object(1))
	lost := errorvalue.Decode(nodetest.Expect[*mobulav1.Result](d).GetValue())
	if lost.GetKind() != mobulav1.ErrorKind_ERROR_KIND_OBJECT_LOST ||
		lost.GetCause().GetKind() != mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED ||
		!strings.HasSuffix(lost.GetMessage(), "the user's error") {
		t.Errorf("%v", lost)
	}
}

func TestLineageIsDroppedIfItsResultIsFreedAsItsNodeIsLost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenValueCluster(t, 1, 1<<20)
		made := c.Produce()
		c.Head.Locked(func(n *nodetest.Node) {
			o := n.Dir.Lookup(made.Object(0))
			j, l := kernel.JobOf(o), n.Remote.UpstreamOf(o)
			if err := n.Dir.Release(o, j.Driver.ID); err != nil || j.Lineage.Bytes() == 0 {
				t.Errorf("the lineage has %d bytes, error %v", j.Lineage.Bytes(), err)
			}
			n.Remote.NodeLost(l, l.Lost(nil))
			n.Loop.ApplyEffects()
			if j.Lineage.Bytes() != 0 {
				t.Errorf("%d bytes of lineage are left", j.Lineage.Bytes())
			}
		})
		c.End()
	})
}

func TestTheResultOfASupersededTaskLeavesItsSuccessorRemote(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenValueCluster(t, 2, 1<<20)
		made := c.Produce()
		c.Members[0].Locked(func(n *nodetest.Node) { // The superseded task has given the head a second hold.
			o := n.Dir.Lookup(made.Object(0))
			n.Dir.Hold(o, kernel.TaskOfObject(o).From.ID)
		})
		c.Head.Locked(func(n *nodetest.Node) {
			o := n.Dir.Lookup(made.Object(0))
			l := n.Remote.UpstreamOf(o)
			n.Remote.TrackResult(l, &ownership.Object{ID: o.ID}, o.Value(), false)
			if n.Remote.UpstreamOf(o) != l {
				t.Error("the result has lost its upstream")
			}
		})
		c.Read(1, made).Started().Finish()
		oid := made.Object(0)
		c.D.Send(&mobulav1.Release{ObjectIds: oid[:]})
		c.Members[0].AwaitObjects(0)
		c.End()
	})
}

func TestLineageIsDroppedIfItsResultIsFreedAsAnotherObjectTakesItsID(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenValueCluster(t, 1, 1<<20)
		made := c.Produce()
		c.Head.Locked(func(n *nodetest.Node) {
			o := n.Dir.Lookup(made.Object(0))
			j, l := kernel.JobOf(o), n.Remote.UpstreamOf(o)
			if err := n.Dir.Release(o, j.Driver.ID); err != nil || j.Lineage.Bytes() == 0 {
				t.Errorf("the lineage has %d bytes, error %v", j.Lineage.Bytes(), err)
			}
			n.Remote.TrackHeld(l, &ownership.Object{ID: o.ID})
			n.Loop.ApplyEffects()
			if j.Lineage.Bytes() != 0 {
				t.Errorf("%d bytes of lineage are left", j.Lineage.Bytes())
			}
			n.Remote.Forget(o.ID)
		})
		c.Members[0].AwaitObjects(0)
		c.End()
	})
}
