package execution_test

import (
	"bytes"
	"slices"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

func TestAnObjectIsLentBeforeTheHoldOfAMovingDriverArrives(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.OpenWithCluster(t)
		d, stranger := w.Driver(func(h *mobulav1.Hello) { h.Reconnects = true }), w.Driver()
		inner, foreign := d.Put(objects.EmptyValue().Encoded), stranger.Put(objects.EmptyValue().Encoded)
		outer := d.Put(objects.AppendTo(objects.EmptyValue().Encoded, &mobulav1.Value{Refs: inner[:]}))
		d.Release(inner)
		d.Get(outer)
		nodetest.Expect[*mobulav1.Result](d)
		w.AwaitObjects(3)
		w.Locked(func(n *nodetest.Node) {
			j := kernel.JobOf(n.Dir.Lookup(outer))
			execution.MarkMoved(j.Driver)
			newNode := n.Loop.InternalSession(j)
			defer n.Dir.SessionGone(newNode.ID)
			for oid, want := range map[id.Object]bool{inner: true, foreign: false} {
				var r mobulav1.Reply
				n.Execution.ReconnectNotifier.OnAdopt(newNode,
					slices.Concat(oid[:], j.ID[:], []byte{execution.AskToLend}), &r, n.Router.Record)
				if lent := bytes.Equal(r.GetObjectIds(), oid[:]); lent != want {
					t.Errorf("object %v is lent: %v, want %v", oid, lent, want)
				}
			}
		})
	})
}

func TestADriverMovesAlthoughTheDrainBeganBetweenAFunctionsCodeAndItsTemplate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.OpenWithCluster(t)
		d := w.Driver(func(h *mobulav1.Hello) { h.Reconnects, h.MayMove = true, true })
		code := d.Put(objects.EmptyValue().Encoded)
		moves := func() (told bool) {
			d.Get(code)
			nodetest.Expect[*mobulav1.Result](d)
			w.Locked(func(n *nodetest.Node) {
				n.Execution.ReconnectNotifier.Check()
				told = execution.IsToldToMove(kernel.JobOf(n.Dir.Lookup(code)).Driver)
			})
			return told
		}
		moves() // The first check lists the driver's refs, and announces the drain.
		nodetest.Expect[*mobulav1.Notice](d)
		if moves() {
			t.Fatal("the driver is told to move while it holds a ref from before the drain")
		}
		nodetest.Expect[*mobulav1.Collect](d)
		d.Template(nodetest.AFunction, func(m *mobulav1.Template) { m.Definition = code[:] })
		if !moves() {
			t.Error("the drain still waits for the ref, which is now the code of a function")
		}
	})
}

func TestADriverMovesAlthoughItKeepsTheCodeOfARefusedTemplate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.OpenWithCluster(t)
		d := w.Driver(func(h *mobulav1.Hello) { h.Reconnects, h.MayMove = true, true })
		code := d.Put(objects.EmptyValue().Encoded)
		d.Template(nodetest.AFunction, func(m *mobulav1.Template) {
			m.Definition, m.Options = code[:], &mobulav1.Options{GetIfExists: true}
		})
		d.Get(code)
		nodetest.Expect[*mobulav1.Result](d)
		w.Locked(func(n *nodetest.Node) {
			job := kernel.JobOf(n.Dir.Lookup(code))
			if job.Driver.Templates[0].Refused == nil {
				t.Error("the template is not refused")
			}
			n.Execution.ReconnectNotifier.Check() // The first check only announces the drain.
			n.Execution.ReconnectNotifier.Check()
			if !execution.IsToldToMove(job.Driver) {
				t.Error("the drain waits for the code of the refused template")
			}
		})
	})
}

func TestADrainAsksAnotherJobThatHoldsARefOfAMovedDriverToCollect(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.OpenWithCluster(t)
		d, holder, stranger := w.Driver(func(h *mobulav1.Hello) { h.Reconnects = true }), w.Driver(), w.Driver()
		x := d.Put(objects.EmptyValue().Encoded)
		w.AwaitObjects(1)
		w.Locked(func(n *nodetest.Node) { n.Dir.Lookup(x).SharedAcrossJobs = true })
		holder.Hold(x)
		synctest.Wait()
		w.Locked(func(n *nodetest.Node) {
			execution.MarkMoved(kernel.JobOf(n.Dir.Lookup(x)).Driver)
			n.Execution.ReconnectNotifier.Check()
		})
		nodetest.Expect[*mobulav1.Collect](holder)
		stranger.Silence()
	})
}
