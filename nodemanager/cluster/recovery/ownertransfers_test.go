package recovery_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// unrecordedBytes is the length of a text whose value is just too large for a lineage record of its own.
const unrecordedBytes = 4 << 10

// borrowing is a task on a second node that is about to return refs to objects that this second node owns.
type borrowing struct {
	here, there *nodetest.World
	d, far      *nodetest.Peer
	parent      nodetest.Call
	running     *mobulav1.Execute
}

func openBorrowing(t *testing.T) *borrowing {
	t.Helper()
	b := new(borrowing)
	b.here, b.there = nodetest.OpenTwo(t, nodetest.OnlyThere)
	b.here.Control.Lineage = b.there.Control.Lineage
	b.d = b.here.Driver()
	b.parent = b.d.Submit(b.d.Template(nodetest.AFunction, nodetest.Options(nodetest.FarActor)))
	b.far = b.there.Worker()
	b.running = b.far.Executes(b.parent)
	return b
}

func (b *borrowing) returnRefs(objects ...id.Object) {
	b.far.Send(
		&mobulav1.Done{Handle: b.running.GetHandle(), RunNs: 1, Results: [][]byte{nodetest.Value("refs", objects...)}},
	)
	b.d.Result(b.parent, 0)
}

func (b *borrowing) storedPieces() (count int) {
	for range b.there.Control.Lineage.Range {
		count++
	}
	return count
}

func (b *borrowing) end() {
	b.d.Goodbye()
	b.here.Quiescent()
	b.there.Quiescent()
}

func TestATaskAndItsArgumentOutliveTheirOwner(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := openBorrowing(t)
		long := strings.Repeat("several pieces ", 1000)
		child := b.far.Submit(b.far.Template(nodetest.AFunction, nodetest.NoCPU),
			nodetest.Refs(b.far.Put(nodetest.Value(long))))
		b.returnRefs(child.Object(0))
		b.there.Lose()
		b.d.Get(child.Object(0))
		near := b.here.Worker()
		e := near.Executes(child)
		if got := nodetest.Text(e.GetResolved()[0].GetValue()); got != long {
			t.Errorf("its argument has %d bytes of %d", len(got), len(long))
		}
		near.Done(e, "by the new owner")
		if got := b.d.Answer(child.Object(0)); got != "by the new owner" {
			t.Errorf("the result is %q", got)
		}
		b.end()
	})
}

func TestOnlyShortValuesOutliveTheirOwner(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := openBorrowing(t)
		short := b.far.Put(nodetest.Value("short"))
		long := b.far.Put(nodetest.Value(strings.Repeat("x", unrecordedBytes)))
		b.returnRefs(short, long)
		b.there.Lose()
		for oid, want := range map[id.Object]string{short: "short", long: "ERROR_KIND_OBJECT_LOST"} {
			b.d.Get(oid)
			if got := b.d.Answer(oid); got != want {
				t.Errorf("got %.40q, want %q", got, want)
			}
		}
		b.end()
	})
}

func TestALineageRecordIsStoredBeforeItsRefIsSentAndDeletedWithItsObject(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := openBorrowing(t)
		put := b.far.Put(nodetest.Value("kept"))
		b.returnRefs(put)
		if got := b.storedPieces(); got != 1 {
			t.Errorf("%d pieces are stored when the ref arrives", got)
		}
		b.far.Release(put)
		b.d.Release(b.parent.Object(0))
		wait.UntilMet(t, func() (why string) {
			b.there.Locked(func(n *nodetest.Node) {
				for j := range n.Jobs.Values() {
					if left := b.storedPieces(); left+j.Lineage.Bytes() != 0 || n.LineageRecords.HasAny(j) {
						why = fmt.Sprintf("%d stored pieces and %d bytes are left, and the job has records: %v", left,
							j.Lineage.Bytes(), n.LineageRecords.HasAny(j))
					}
				}
			})
			return why
		})
		b.end()
	})
}

func TestARefWaitsForARecordThatWasWrittenEarlierAndIsNotCommitted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenThreeNodes(t)
		parent, e := c.Start("middle")
		put := c.Worker("middle").Put(nodetest.Value("kept"))
		commit := c.Nodes["middle"].Control.HoldCommands()
		c.LendToThird(put) // The hold of the third node makes the owner write the record.
		c.Worker("middle").Send(&mobulav1.Done{
			Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{nodetest.Value("refs", put)},
		})
		c.D.Silence()

		commit()
		c.D.Result(parent, 0)
		c.Nodes["middle"].Lose()
		c.D.ExpectValue(put, "kept")
		c.End()
	})
}

func TestARefDoesNotWaitForOtherRecordsIfItsOwnIsCommitted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenThreeNodes(t)
		parent, e := c.Start("middle")
		early, late := c.Worker("middle").Put(nodetest.Value("early")), c.Worker("middle").Put(nodetest.Value("late"))
		c.LendToThird(early)
		commit := c.Nodes["middle"].Control.HoldCommands()
		c.LendToThird(late)
		c.ReturnRef("middle", parent, e, early)
		commit()
		c.End()
	})
}

func TestRefsAreSentEvenIfTheControlPlaneDoesNotAnswer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := openBorrowing(t)
		b.there.Locked(func(n *nodetest.Node) { n.Limits.Barrier = time.Millisecond })
		answer := b.there.Control.Hold()
		put := b.far.Put(nodetest.Value("kept"))
		b.returnRefs(put)
		b.d.Get(put)
		if got := b.d.Answer(put); got != "kept" {
			t.Errorf("the value is %q", got)
		}
		answer()
		b.end()
	})
}

func TestCallsWaitForTheNewOwnerOfTheirActor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := openBorrowing(t)
		actor := b.far.Submit(b.far.Template(nodetest.AnActor, nodetest.NoCPU, nodetest.Restarts(1)))
		host := b.there.Worker()
		host.Done(host.Executes(actor), "made")
		b.far.Result(actor, 0)
		b.returnRefs(actor.Object(0))
		once := b.d.Template(nodetest.AMethod)
		always := b.d.Template(nodetest.AMethod,
			nodetest.Options(func(o *mobulav1.Options) { o.MaxTaskRetries = new(int32(-1)) }))
		fails, repeats := b.d.Submit(once, nodetest.On(actor)), b.d.Submit(always, nodetest.On(actor))
		host.Executes(fails)
		host.Executes(repeats)
		answer := b.here.Control.Hold()
		nodetest.LoseActor(actor.ID, b.there)
		b.there.Lose()
		b.here.Alone()
		meanwhile := b.d.Submit(once, nodetest.On(actor))
		b.d.Silence()
		answer()
		e := b.d.Failure(fails, mobulav1.ErrorKind_ERROR_KIND_ACTOR_UNAVAILABLE)
		if e.GetExecution() != mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED {
			t.Errorf("the call that was in flight: %v", e)
		}
		near := b.here.Worker()
		near.Done(near.Executes(actor), "restarted")
		for _, c := range []nodetest.Call{repeats, meanwhile} {
			near.Done(near.Executes(c), "called")
			if got := b.d.Result(c, 0); got != "called" {
				t.Errorf("the result is %q", got)
			}
		}
		b.end()
	})
}

func TestACancelledTaskIsNotTakenOver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := openBorrowing(t)
		child := b.far.Submit(b.far.Template(nodetest.AFunction, nodetest.NoCPU))
		b.returnRefs(child.Object(0))
		answer := b.here.Control.Hold()
		b.there.Lose()
		b.here.Alone()
		b.d.Cancel(child, false)
		b.d.Get(child.Object(0))
		b.d.Silence()
		answer()
		if got := b.d.Answer(child.Object(0)); got != "ERROR_KIND_OBJECT_LOST" {
			t.Errorf("the result is %q", got)
		}
		b.end()
	})
}

// Each node owns a task whose argument the other node owns. So whichever transfer replays first needs an object of the
// second one.
func TestATaskOutlivesItsOwnerAndTheOwnerOfItsArgument(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenThreeNodes(t)
		atMiddle, atThird := c.ReturnChild("middle", c.Gate.Object(0)), c.ReturnChild("third", c.Gate.Object(0))
		c.Lose(t, []string{"middle", "third"}, atMiddle, atThird, c.ReturnChild("middle", atThird),
			c.ReturnChild("third", atMiddle))
	})
}

func TestATaskOutlivesAnOwnerThatTheJobHasReachedThroughAnotherNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenThreeNodes(t)
		outer := c.D.Submit(c.D.Template(nodetest.AFunction, nodetest.Only("middle")))
		middle := c.Worker("middle")
		middle.Executes(outer)
		inner := middle.Submit(middle.Template(nodetest.AFunction, nodetest.Only("third")))
		third := c.Worker("third")
		third.Done(third.Executes(inner), "the job has arrived")
		middle.Result(inner, 0)
		c.Lose(t, []string{"third"}, c.ReturnChild("third", c.Gate.Object(0)))
	})
}
