package objects_test

import (
	"bytes"
	"fmt"
	"os"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/nodemanager/system/objectstore"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

func TestAStoredResultIsReadInPlace(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		c := d.Submit(d.Template(nodetest.AFunction))
		wk := w.Worker()
		e := wk.Executes(c)
		g := wk.Room(1 << 20)
		wk.Send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{nodetest.Stored(g, 64)}})
		d.Shown(g)
		if b := d.Place(c.GetSequence()); b.GetSegment() != g.GetSegment() || b.GetOffset() != 64 {
			t.Errorf("%v", b)
		}
		d.Get(c.Object(0)) // the segment is not shown twice
		d.Place(0)
		d.Release(c.Object(0))
		d.Has(0)
		if f := nodetest.Expect[*mobulav1.Freed](wk); len(f.GetBlocks()) != 1 || f.GetBlocks()[0].GetOffset() != 64 {
			t.Errorf("%v", f)
		}
		wk.Send(&mobulav1.SegmentGone{Segment: g.GetSegment()})
		nodetest.Expect[*mobulav1.SegmentGone](d)
		d.Goodbye()
		w.Quiescent()
	})
}

// A client that drops a ref before the result exists never unpins the result.
func TestAStoredResultIsFreedWhoeverDroppedItFirst(t *testing.T) {
	t.Parallel()
	for name, play := range map[string]func(d, wk *nodetest.Peer, finish func(c nodetest.Call, offsets ...uint64)){
		"nobody wants it": func(d, _ *nodetest.Peer, finish func(nodetest.Call, ...uint64)) {
			c := d.Submit(d.Template(nodetest.AFunction))
			d.Release(c.Object(0))
			finish(c, 0)
			if got := d.Result(c, 0); got != "ready" {
				t.Errorf("the submitter is told %q", got)
			}
		},
		"one of two is dropped": func(d, _ *nodetest.Peer, finish func(nodetest.Call, ...uint64)) {
			c := d.Submit(d.Template(nodetest.AFunction, nodetest.Returns(2)))
			d.Release(c.Object(0))
			finish(c, 0, 4096)
			if got := d.Result(c, 0); got != "ready" {
				t.Errorf("the submitter is told %q", got)
			}
			nodetest.Expect[*mobulav1.Segment](d)
			d.Place(c.GetSequence())
			d.Release(c.Object(1))
		},
		"another task takes it": func(d, wk *nodetest.Peer, finish func(nodetest.Call, ...uint64)) {
			f := d.Template(nodetest.AFunction)
			c := d.Submit(f)
			next := d.Submit(f, nodetest.Refs(c.Object(0)))
			d.Release(c.Object(0), next.Object(0))
			finish(c, 0)
			if got := d.Result(c, 0); got != "ready" {
				t.Errorf("the submitter is told %q", got)
			}
			nodetest.Expect[*mobulav1.Segment](wk)
			wk.Done(wk.Executes(next), "used")
			d.Result(next, 0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := nodetest.Open(t)
				d := w.Driver()
				warm := d.Submit(d.Template(nodetest.AFunction))
				wk := w.Worker()
				wk.Done(wk.Executes(warm), "warm")
				d.Result(warm, 0)
				d.Release(warm.Object(0))
				g := wk.Room(1 << 20)
				play(d, wk, func(c nodetest.Call, offsets ...uint64) {
					d.Silence()
					results := make([][]byte, len(offsets))
					for i, at := range offsets {
						results[i] = nodetest.Stored(g, at)
					}
					wk.Send(&mobulav1.Done{Handle: wk.Executes(c).GetHandle(), RunNs: 1, Results: results})
				})
				d.Silence()
				w.Locked(func(n *nodetest.Node) {
					if st := n.Store.Stats(); st.Objects != 0 || st.PinnedBytes != 0 || n.Dir.Len() != 0 {
						t.Errorf("%d objects are left, and in the store %+v", n.Dir.Len(), st)
					}
				})
			})
		})
	}
}

func TestAStoredArgumentIsPinnedUntilTheTaskIsDone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		g := d.Room(1 << 20)
		o := d.Put(nodetest.Stored(g, 0))
		c := d.Submit(d.Template(nodetest.AFunction), nodetest.Refs(o))
		d.Release(o)
		wk := w.Worker()
		wk.Shown(g)
		e := wk.Executes(c)
		d.Silence()
		w.Locked(func(n *nodetest.Node) {
			if n.Store.Stats().PinnedBytes != 4096 {
				t.Errorf("%+v", n.Store.Stats())
			}
		})
		wk.Done(e, "done")
		d.Result(c, 0)
		nodetest.Expect[*mobulav1.Freed](d)
		d.Goodbye()
		w.Quiescent()
	})
}

func TestTheFirstCopyOfAResultCounts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		g := d.Room(1 << 20)
		o := d.Put(nodetest.Stored(g, 0))
		d.Send(&mobulav1.Put{ObjectId: o[:], Value: nodetest.Stored(g, 8192)})
		if f := nodetest.Expect[*mobulav1.Freed](d); len(f.GetBlocks()) != 1 || f.GetBlocks()[0].GetOffset() != 8192 {
			t.Errorf("the second copy's place is not given back: %v", f)
		}
		d.Get(o)
		d.Shown(g)
		if b := d.Place(0); b.GetOffset() != 0 {
			t.Errorf("%v", b)
		}
	})
}

func TestARequestThatNeverFitsIsRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		d.Send(&mobulav1.CallSite{Id: 1, Location: "main.go:7"},
			&mobulav1.GrantRequest{Id: 1, Bytes: 1 << 40, CallSite: 1})
		if g := nodetest.Expect[*mobulav1.Grant](d); g.GetId() != 1 ||
			g.GetError().GetKind() != mobulav1.ErrorKind_ERROR_KIND_STORE_FULL ||
			g.GetError().GetCallSite() != "main.go:7" {
			t.Errorf("%v", g)
		}
	})
}

func TestRoomForTheNodesOwnerAfterItsEndIsNotSent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		w.Locked(func(n *nodetest.Node) { n.Config.OwnerGone = func() {} })
		other, owner := w.Driver(), w.Connect(w.N.ServeOwner)
		h := nodetest.Hello()
		h.OwnsNode = true
		owner.Send(h)
		nodetest.Expect[*mobulav1.Welcome](owner)
		g := other.Room(40 << 20)
		other.Silence()
		owner.Send(&mobulav1.GrantRequest{Id: 1, Bytes: 40 << 20})
		nodetest.Expect[*mobulav1.Collect](other)
		nodetest.Expect[*mobulav1.Freed](other)
		owner.HungUp()
		other.Send(&mobulav1.SegmentGone{Segment: g.GetSegment()})
		other.Silence()
	})
}

// A request for room waits only while running tasks may free some.
func TestOnlyWhatRunsMayMakeRoom(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		may := func(want bool, when string) {
			t.Helper()
			w.Locked(func(n *nodetest.Node) {
				if got := n.Dispatcher.MayMakeRoom(); got != want {
					t.Errorf("%s: room may be made %v", when, got)
				}
			})
		}
		may(false, "nothing runs")
		c := d.Submit(d.Template(nodetest.AFunction))
		wk := w.Worker()
		e := wk.Executes(c)
		may(true, "a task runs")
		wk.Send(&mobulav1.Blocked{Handle: e.GetHandle()})
		wk.Silence()
		may(false, "it waits in a get")
		wk.Send(&mobulav1.Unblocked{Handle: e.GetHandle()})
		wk.Room(40 << 20)
		wk.Send(&mobulav1.GrantRequest{Id: 7, Bytes: 40 << 20})
		nodetest.Expect[*mobulav1.Collect](wk)
		nodetest.Expect[*mobulav1.Freed](wk)
		wk.Silence()
		may(false, "it waits for room itself")
		wk.Send(&mobulav1.GrantRequest{Id: 7, Withdraw: true})
		wk.Silence()
		may(true, "it goes on")
		wk.Done(e, "done")
		d.Result(c, 0)
		may(false, "it is done")
	})
}

func TestInvalidSharedMemoryFramesCloseTheSession(t *testing.T) {
	t.Parallel()
	for name, lie := range map[string]func(d *nodetest.Peer){
		"unknown segment": func(d *nodetest.Peer) { d.Put(nodetest.Stored(&mobulav1.Grant{Segment: 99}, 0)) },
		"beyond its end":  func(d *nodetest.Peer) { d.Put(nodetest.Stored(d.Room(1<<20), 1<<40)) },
		"not aligned":     func(d *nodetest.Peer) { d.Put(nodetest.Stored(d.Room(1<<20), 1)) },
		"over another": func(d *nodetest.Peer) {
			g := d.Room(1 << 20)
			d.Put(nodetest.Stored(g, 0))
			d.Put(nodetest.Stored(g, 64))
		},
		"without a descriptor": func(d *nodetest.Peer) { d.Send(&mobulav1.Segment{Segment: 1, Size: 4096}) },
		"gone, not empty": func(d *nodetest.Peer) {
			g := d.Room(1 << 20)
			d.Put(nodetest.Stored(g, 0))
			d.Send(&mobulav1.SegmentGone{Segment: g.GetSegment()})
		},
		"half an id in unpin": func(d *nodetest.Peer) { d.Send(&mobulav1.Unpin{ObjectIds: make([]byte, 30)}) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := nodetest.Open(t)
				d := w.Driver()
				lie(d)
				d.CutOff()
				w.Quiescent()
			})
		})
	}
}

func TestAnUnpinThatComesTooLateIsNone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := nodetest.Open(t).Driver()
		o := d.Put(nodetest.Value("inline"))
		d.Send(&mobulav1.Unpin{ObjectIds: bytes.Repeat(o[:], 3)})
		d.Silence()
	})
}

func TestArgumentsOfAnAbandonedTaskStayUntilItReturns(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(wk *nodetest.Peer, e *mobulav1.Execute, arg id.Object){
		"and can be held then": func(wk *nodetest.Peer, e *mobulav1.Execute, arg id.Object) {
			wk.Hold(arg)
			wk.Done(e, "too late")
			wk.Get(arg)
			wk.Place(0)
			wk.Release(arg)
		},
		"or its process has ended": func(wk *nodetest.Peer, _ *mobulav1.Execute, _ id.Object) { wk.Crash() },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := nodetest.Open(t, nodetest.Impatient, func(c *kernel.Config) { c.Resources.CPUs = 2 * kernel.Unit })
				d := w.Driver()
				g := d.Room(1 << 20)
				arg := d.Put(nodetest.Stored(g, 0))
				f := d.Template(nodetest.AFunction)
				c, sibling := d.Submit(f, nodetest.Refs(arg)), d.Submit(f)
				wk := w.Worker()
				wk.Shown(g)
				e := wk.Executes(c)
				wk.Executes(sibling) // keeps the process
				d.Release(arg)
				d.Cancel(c, false)
				nodetest.Expect[*mobulav1.CancelTask](wk)
				d.Failure(c, nodetest.Cancelled)
				d.Silence() // nothing is freed
				end(wk, e, arg)
				if m := nodetest.Expect[*mobulav1.Freed](d); len(m.GetBlocks()) != 1 {
					t.Errorf("%v", m)
				}
				d.Goodbye()
				w.Quiescent()
			})
		})
	}
}

func TestAClientThatCannotMakeSegmentsWritesThoseOfTheNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		c := d.Submit(d.Template(nodetest.AFunction))
		wk := w.Worker()
		e := wk.Executes(c)
		wk.Last.Query++
		wk.Send(&mobulav1.GrantRequest{Id: wk.Last.Query, Bytes: 4000, ByNode: true})
		g := nodetest.Expect[*mobulav1.Grant](wk)
		if g.GetError() != nil || g.GetBytes() != 4096 || g.GetNodeFd() == 0 {
			t.Fatalf("got %v, want a segment for the object alone", g)
		}
		path := fmt.Sprintf("/proc/self/fd/%d", g.GetNodeFd())
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		if err != nil {
			t.Skip("descriptors cannot be opened here: ", err)
		}
		defer f.Close() //nolint:errcheck // the test is over
		if _, err := f.WriteAt([]byte("written as a file"), 0); err != nil {
			t.Fatal(err)
		}
		wk.Send(&mobulav1.Done{Handle: e.GetHandle(), Results: [][]byte{nodetest.Stored(g, 0)}, RunNs: 1})
		d.Shown(g)
		if b := d.Place(c.GetSequence()); b.GetSegment() != g.GetSegment() {
			t.Errorf("the value lies at %v", b)
		}
		if _, err := f.WriteAt([]byte("changed"), 0); err == nil {
			t.Error("what others read can be changed")
		}
		d.Release(c.Object(0))
		wait.UntilMet(t, func() (left string) {
			w.Locked(func(n *nodetest.Node) {
				if s := n.Store.Stats(); s.UsedBytes != 0 {
					left = fmt.Sprintf("%d bytes of the store", s.UsedBytes)
				}
			})
			return left
		})
	})
}

func TestANodeThatIsShortOfMemoryAsksBorrowersToRelease(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := nodetest.OpenPair(t)
		c := p.D.Submit(p.Function)
		far := p.There.Worker()
		e := far.Executes(c)
		p.Here.Locked(func(n *nodetest.Node) {
			l := n.Jobs.Get(id.Job(p.D.Welcome.GetJobId())).Links[0]
			objects.ApplyEffect(n.Storage, objectstore.Effect{
				Kind: objectstore.Collect, Session: objectstore.Session(l.Session.ID), Length: 7,
			})
		})
		if m := nodetest.Expect[*mobulav1.Collect](far); m.GetHeldBytes() != 7 {
			t.Errorf("%v", m)
		}
		far.Done(e, "done")
		if got := p.D.Result(c, 0); got != "done" {
			t.Errorf("result is %q", got)
		}
		p.End()
	})
}
