package service

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/ownertransfer"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// borrowing is a task on a second node that is about to return refs to objects that this second node owns.
type borrowing struct {
	here, there *world
	d, far      *peer
	parent      call
	running     *mobulav1.Execute
}

func openBorrowing(t *testing.T) *borrowing {
	t.Helper()
	b := new(borrowing)
	b.here, b.there = openTwo(t, onlyThere)
	b.here.control.lineage = b.there.control.lineage
	b.d = b.here.driver()
	b.parent = b.d.submit(b.d.template(aFunction, options(farActor)))
	b.far = b.there.worker()
	b.running = b.far.executes(b.parent)
	return b
}

func (b *borrowing) returnRefs(objects ...id.Object) {
	b.far.send(&mobulav1.Done{Handle: b.running.GetHandle(), RunNs: 1, Results: [][]byte{value("refs", objects...)}})
	b.d.result(b.parent, 0)
}

func (b *borrowing) storedPieces() (count int) {
	for range b.there.control.lineage.Range {
		count++
	}
	return count
}

func (b *borrowing) end() {
	b.d.goodbye()
	b.here.quiescent()
	b.there.quiescent()
}

var noCPU = options(func(o *mobulav1.Options) { o.NumCpus = new(int64) })

func TestATaskAndItsArgumentOutliveTheirOwner(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := openBorrowing(t)
		long := strings.Repeat("several pieces ", 1000)
		child := b.far.submit(b.far.template(aFunction, noCPU), refs(b.far.put(value(long))))
		b.returnRefs(child.object(0))
		b.there.lose()
		b.d.get(child.object(0))
		near := b.here.worker()
		e := near.executes(child)
		if got := text(e.GetResolved()[0].GetValue()); got != long {
			t.Errorf("its argument has %d bytes of %d", len(got), len(long))
		}
		near.done(e, "by the new owner")
		if got := b.d.answer(child.object(0)); got != "by the new owner" {
			t.Errorf("the result is %q", got)
		}
		b.end()
	})
}

func TestOnlyShortValuesOutliveTheirOwner(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := openBorrowing(t)
		short, long := b.far.put(value("short")), b.far.put(value(strings.Repeat("x", lineageValueMax)))
		b.returnRefs(short, long)
		b.there.lose()
		for oid, want := range map[id.Object]string{short: "short", long: "ERROR_KIND_OBJECT_LOST"} {
			b.d.get(oid)
			if got := b.d.answer(oid); got != want {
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
		put := b.far.put(value("kept"))
		b.returnRefs(put)
		if got := b.storedPieces(); got != 1 {
			t.Errorf("%d pieces are stored when the ref arrives", got)
		}
		b.far.release(put)
		b.d.release(b.parent.object(0))
		wait.UntilMet(t, func() (why string) {
			b.there.locked(func(n *Node) {
				for _, j := range n.jobs.byID {
					if left := b.storedPieces(); left+j.lineage.Bytes()+j.lineage.records.Len() != 0 {
						why = fmt.Sprintf("%d stored pieces, %d records and %d bytes are left", left,
							j.lineage.records.Len(), j.lineage.Bytes())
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
		c := openThreeNodes(t)
		parent, e := c.start("middle")
		put := c.worker("middle").put(value("kept"))
		commit := c.nodes["middle"].control.holdCommands()
		c.lendToThird(put) // The hold of the third node makes the owner write the record.
		c.worker("middle").send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{value("refs", put)}})
		c.d.silence()

		commit()
		c.d.result(parent, 0)
		c.nodes["middle"].lose()
		c.d.expectValue(put, "kept")
		c.end()
	})
}

func TestARefDoesNotWaitForOtherRecordsIfItsOwnIsCommitted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openThreeNodes(t)
		parent, e := c.start("middle")
		early, late := c.worker("middle").put(value("early")), c.worker("middle").put(value("late"))
		c.lendToThird(early)
		commit := c.nodes["middle"].control.holdCommands()
		c.lendToThird(late)
		c.returnRef("middle", parent, e, early)
		commit()
		c.end()
	})
}

func TestRefsAreSentEvenIfTheControlPlaneDoesNotAnswer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := openBorrowing(t)
		b.there.locked(func(n *Node) { n.limits.barrier = time.Millisecond })
		answer := b.there.control.hold()
		put := b.far.put(value("kept"))
		b.returnRefs(put)
		b.d.get(put)
		if got := b.d.answer(put); got != "kept" {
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
		actor := b.far.submit(b.far.template(anActor, noCPU, restarts(1)))
		host := b.there.worker()
		host.done(host.executes(actor), "made")
		b.far.result(actor, 0)
		b.returnRefs(actor.object(0))
		once, always := b.d.template(aMethod),
			b.d.template(aMethod, options(func(o *mobulav1.Options) { o.MaxTaskRetries = new(int32(-1)) }))
		fails, repeats := b.d.submit(once, on(actor)), b.d.submit(always, on(actor))
		host.executes(fails)
		host.executes(repeats)
		answer := b.here.control.hold()
		loseActor(actor.id, b.there)
		b.there.lose()
		b.here.alone()
		meanwhile := b.d.submit(once, on(actor))
		b.d.silence()
		answer()
		if e := b.d.failure(
			fails,
			mobulav1.ErrorKind_ERROR_KIND_ACTOR_UNAVAILABLE,
		); e.GetExecution() != mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED {
			t.Errorf("the call that was in flight: %v", e)
		}
		near := b.here.worker()
		near.done(near.executes(actor), "restarted")
		for _, c := range []call{repeats, meanwhile} {
			near.done(near.executes(c), "called")
			if got := b.d.result(c, 0); got != "called" {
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
		child := b.far.submit(b.far.template(aFunction, noCPU))
		b.returnRefs(child.object(0))
		answer := b.here.control.hold()
		b.there.lose()
		b.here.alone()
		b.d.cancel(child, false)
		b.d.get(child.object(0))
		b.d.silence()
		answer()
		if got := b.d.answer(child.object(0)); got != "ERROR_KIND_OBJECT_LOST" {
			t.Errorf("the result is %q", got)
		}
		b.end()
	})
}

// checkTransfers verifies the invariants of ownership transfer. The harness calls it at the end of every event.
func checkTransfers(n *Node) error {
	if n.cfg.Network == nil {
		// A single node borrows nothing, and some of its tests have too many objects to scan after every event.
		return nil
	}
	var errs []error
	inTransfer := make(map[*ownership.Object]bool)
	for _, x := range n.ownerTransfers.active {
		errs = append(errs, ownertransfer.CheckTransfer(&x.machine))
		for _, o := range x.objects {
			inTransfer[o] = true
		}
	}
	for o := range n.dir.All() {
		if state := borrowState(o); state != nil {
			errs = append(errs, state.Check(n.remote.get(o.ID) != nil, inTransfer[o] || n.renewer.isRenewing(o)))
		}
	}
	for _, j := range n.jobs.byID {
		errs = append(errs, ownertransfer.CheckRecords(&j.lineage.records))
	}
	return errors.Join(errs...)
}

// threeNodes is a driver on the node "origin", and the nodes "middle" and "third". They share the lineage table.
type threeNodes struct {
	nodes   map[string]*world
	workers map[string]*peer
	d       *peer
	gate    call // a task that runs on the driver's node, and does not finish
}

func openThreeNodes(t *testing.T, more ...func(*Config)) *threeNodes {
	t.Helper()
	e := &fakeNetwork{t: t, nodes: make(map[id.Node]*Node)}
	c := &threeNodes{nodes: make(map[string]*world), workers: make(map[string]*peer)}
	jobs := newJobRecords()
	for _, name := range []string{"origin", "middle", "third"} {
		w := open(t, func(c *Config) {
			c.NodeID, c.Network, c.Resources.Custom[name] = relayNodes[name], port{e, relayNodes[name]}, 4*unit
			if name != "origin" {
				c.Resources.Custom["member"] = unit
			}
			for _, change := range more {
				change(c)
			}
		})
		c.nodes[name], e.nodes[w.n.id] = w, w.n
		w.control.locked(func() {
			w.control.alone, w.control.lineage, w.control.jobs = relayNodes, c.nodes["origin"].control.lineage, jobs
		})
		w.knows(id.Node{1}, id.Node{2}, id.Node{3})
	}
	c.d = c.nodes["origin"].driver()
	c.gate = c.d.submit(c.d.template(aFunction, only("origin")))
	c.worker("origin").executes(c.gate)
	return c
}

func (c *threeNodes) worker(node string) *peer {
	if c.workers[node] == nil {
		c.workers[node] = c.nodes[node].worker()
	}
	return c.workers[node]
}

// returnChild runs a task on a node. The task submits a child that waits for a pending argument, and returns the
// child's ref to the driver.
func (c *threeNodes) returnChild(node string, argument id.Object) id.Object {
	parent := c.d.submit(c.d.template(aFunction, only(node)), inside(argument))
	w := c.worker(node)
	e := w.executes(parent)
	child := w.submit(w.template(aFunction, noCPU), refs(argument))
	w.send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{value("refs", child.object(0))}})
	c.d.result(parent, 0)
	return child.object(0)
}

// lose loses nodes at the same time, and checks that the driver's node has then resubmitted the tasks of the objects.
func (c *threeNodes) lose(t *testing.T, nodes []string, objects ...id.Object) {
	t.Helper()
	origin := c.nodes["origin"]
	answer := origin.control.hold()
	for _, node := range nodes {
		c.nodes[node].lose()
	}
	origin.alone()
	answer()
	wait.UntilMet(t, func() (why string) {
		origin.locked(func(n *Node) {
			if len(n.ownerTransfers.active)+n.renewer.leftovers() > 0 {
				why = "a transfer has not ended"
			}
		})
		return why
	})
	origin.locked(func(n *Node) {
		for i, oid := range objects {
			if o := n.dir.Lookup(oid); o.Value() != nil || taskOfObject(o) == nil {
				t.Errorf("the task of object %d was not resubmitted", i)
			}
		}
	})
}

// Each node owns a task whose argument the other node owns. So whichever transfer replays first needs an object of the
// second one.
func TestATaskOutlivesItsOwnerAndTheOwnerOfItsArgument(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openThreeNodes(t)
		atMiddle, atThird := c.returnChild("middle", c.gate.object(0)), c.returnChild("third", c.gate.object(0))
		c.lose(t, []string{"middle", "third"}, atMiddle, atThird, c.returnChild("middle", atThird),
			c.returnChild("third", atMiddle))
	})
}

func TestATaskOutlivesAnOwnerThatTheJobHasReachedThroughAnotherNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openThreeNodes(t)
		outer := c.d.submit(c.d.template(aFunction, only("middle")))
		middle := c.worker("middle")
		middle.executes(outer)
		inner := middle.submit(middle.template(aFunction, only("third")))
		third := c.worker("third")
		third.done(third.executes(inner), "the job has arrived")
		middle.result(inner, 0)
		c.lose(t, []string{"third"}, c.returnChild("third", c.gate.object(0)))
	})
}
