package service

import (
	"bytes"
	"fmt"
	"os"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/segment"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// Values in shared memory, as docs/internals/protocol/objects.md describes them.

// room asks for a segment and announces it.
func (p *peer) room(size uint64) *mobulav1.Grant {
	p.t.Helper()
	p.last.query++
	p.send(&mobulav1.GrantRequest{Id: p.last.query, Bytes: size})
	g := expect[*mobulav1.Grant](p)
	if g.GetError() != nil {
		p.t.Fatalf("no room: %v", g.GetError())
	}
	s, err := segment.Create("test", g.GetBytes())
	if err != nil {
		p.t.Fatal(err)
	}
	f, err := wire.Dup(s.File())
	if err != nil {
		p.t.Fatal(err)
	}
	if err := p.conn.SendFile(mobulav1.FrameKind_FRAME_KIND_SEGMENT,
		&mobulav1.Segment{Segment: g.GetSegment(), Size: g.GetBytes()}, f); err != nil {
		p.t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		p.t.Fatal(err)
	}
	p.send()
	return g
}

// stored is a value that lies in a segment.
func stored(g *mobulav1.Grant, offset uint64, refs ...id.Object) []byte {
	return must(&mobulav1.Value{
		Format: mobulav1.ValueFormat_VALUE_FORMAT_MSGPACK,
		Block:  &mobulav1.Block{Segment: g.GetSegment(), Offset: offset, Size: 4096},
		Refs:   packed(refs...),
	})
}

// place reads the outcome of submission sequence, or with 0 of a Get, which must be a stored value.
func (p *peer) place(sequence uint64) *mobulav1.Block {
	p.t.Helper()
	r := expect[*mobulav1.Result](p)
	var v mobulav1.Value
	if err := v.UnmarshalVT(r.GetValue()); err != nil || r.GetSequence() != sequence || v.GetBlock() == nil {
		p.t.Fatalf("result %v %s, error %v", r.GetSequence(), text(r.GetValue()), err)
	}
	return v.GetBlock()
}

// shown reads the segment that the peer is shown, with its descriptor.
func (p *peer) shown(g *mobulav1.Grant) {
	p.t.Helper()
	m := expect[*mobulav1.Segment](p)
	f, err := p.conn.TakeFile()
	if err != nil || m.GetSegment() != g.GetSegment() || m.GetSize() != g.GetBytes() {
		p.t.Fatalf("segment %v for %v, error %v", m, g, err)
	}
	if err := f.Close(); err != nil {
		p.t.Fatal(err)
	}
}

func TestAStoredResultIsReadInPlace(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		d := w.driver()
		c := d.submit(d.template(aFunction))
		wk := w.worker()
		e := wk.executes(c)
		g := wk.room(1 << 20)
		wk.send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{stored(g, 64)}})
		d.shown(g)
		if b := d.place(c.GetSequence()); b.GetSegment() != g.GetSegment() || b.GetOffset() != 64 {
			t.Errorf("%v", b)
		}
		d.get(c.object(0)) // the segment is not shown twice
		d.place(0)
		d.release(c.object(0))
		d.has(0)
		if f := expect[*mobulav1.Freed](wk); len(f.GetBlocks()) != 1 || f.GetBlocks()[0].GetOffset() != 64 {
			t.Errorf("%v", f)
		}
		wk.send(&mobulav1.SegmentGone{Segment: g.GetSegment()})
		expect[*mobulav1.SegmentGone](d)
		d.goodbye()
		w.quiescent()
	})
}

// A client that drops a ref before the result exists never unpins the result.
func TestAStoredResultIsFreedWhoeverDroppedItFirst(t *testing.T) {
	t.Parallel()
	for name, play := range map[string]func(d, wk *peer, finish func(c call, offsets ...uint64)){
		"nobody wants it": func(d, _ *peer, finish func(call, ...uint64)) {
			c := d.submit(d.template(aFunction))
			d.release(c.object(0))
			finish(c, 0)
			if got := d.result(c, 0); got != "ready" {
				t.Errorf("the submitter is told %q", got)
			}
		},
		"one of two is dropped": func(d, _ *peer, finish func(call, ...uint64)) {
			c := d.submit(d.template(aFunction, returns(2)))
			d.release(c.object(0))
			finish(c, 0, 4096)
			if got := d.result(c, 0); got != "ready" {
				t.Errorf("the submitter is told %q", got)
			}
			expect[*mobulav1.Segment](d)
			d.place(c.GetSequence())
			d.release(c.object(1))
		},
		"another task takes it": func(d, wk *peer, finish func(call, ...uint64)) {
			f := d.template(aFunction)
			c := d.submit(f)
			next := d.submit(f, refs(c.object(0)))
			d.release(c.object(0), next.object(0))
			finish(c, 0)
			if got := d.result(c, 0); got != "ready" {
				t.Errorf("the submitter is told %q", got)
			}
			expect[*mobulav1.Segment](wk)
			wk.done(wk.executes(next), "used")
			d.result(next, 0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := open(t)
				d := w.driver()
				warm := d.submit(d.template(aFunction))
				wk := w.worker()
				wk.done(wk.executes(warm), "warm")
				d.result(warm, 0)
				d.release(warm.object(0))
				g := wk.room(1 << 20)
				play(d, wk, func(c call, offsets ...uint64) {
					d.silence()
					results := make([][]byte, len(offsets))
					for i, at := range offsets {
						results[i] = stored(g, at)
					}
					wk.send(&mobulav1.Done{Handle: wk.executes(c).GetHandle(), RunNs: 1, Results: results})
				})
				d.silence()
				w.locked(func(n *Node) {
					if st := n.store.Stats(); st.Objects != 0 || st.PinnedBytes != 0 || n.dir.Len() != 0 {
						t.Errorf("%d objects are left, and in the store %+v", n.dir.Len(), st)
					}
				})
			})
		})
	}
}

func TestAStoredArgumentIsPinnedUntilTheTaskIsDone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		d := w.driver()
		g := d.room(1 << 20)
		o := d.put(stored(g, 0))
		c := d.submit(d.template(aFunction), refs(o))
		d.release(o)
		wk := w.worker()
		wk.shown(g)
		e := wk.executes(c)
		d.silence()
		w.locked(func(n *Node) {
			if n.store.Stats().PinnedBytes != 4096 {
				t.Errorf("%+v", n.store.Stats())
			}
		})
		wk.done(e, "done")
		d.result(c, 0)
		expect[*mobulav1.Freed](d)
		d.goodbye()
		w.quiescent()
	})
}

func TestTheFirstCopyOfAResultCounts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		d := w.driver()
		g := d.room(1 << 20)
		o := d.put(stored(g, 0))
		d.send(&mobulav1.Put{ObjectId: o[:], Value: stored(g, 8192)})
		if f := expect[*mobulav1.Freed](d); len(f.GetBlocks()) != 1 || f.GetBlocks()[0].GetOffset() != 8192 {
			t.Errorf("the second copy's place is not given back: %v", f)
		}
		d.get(o)
		d.shown(g)
		if b := d.place(0); b.GetOffset() != 0 {
			t.Errorf("%v", b)
		}
	})
}

func TestARequestThatNeverFitsIsRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		d := w.driver()
		d.send(&mobulav1.CallSite{Id: 1, Location: "main.go:7"},
			&mobulav1.GrantRequest{Id: 1, Bytes: 1 << 40, CallSite: 1})
		if g := expect[*mobulav1.Grant](d); g.GetId() != 1 ||
			g.GetError().GetKind() != mobulav1.ErrorKind_ERROR_KIND_STORE_FULL ||
			g.GetError().GetCallSite() != "main.go:7" {
			t.Errorf("%v", g)
		}
	})
}

func TestRoomForTheNodesOwnerAfterItsEndIsNotSent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t, withLimits(func(l *limits) { l.collect, l.stuck = time.Hour, time.Hour }))
		w.locked(func(n *Node) { n.cfg.OwnerGone = func() {} })
		other, owner := w.driver(), w.connect(w.n.ServeOwner)
		h := hello()
		h.OwnsNode = true
		owner.send(h)
		expect[*mobulav1.Welcome](owner)
		g := other.room(40 << 20)
		other.silence()
		owner.send(&mobulav1.GrantRequest{Id: 1, Bytes: 40 << 20})
		expect[*mobulav1.Collect](other)
		expect[*mobulav1.Freed](other)
		owner.hungUp()
		other.send(&mobulav1.SegmentGone{Segment: g.GetSegment()})
		other.silence()
	})
}

// A request for room waits only while running tasks may free some.
func TestOnlyWhatRunsMayMakeRoom(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t, withLimits(func(l *limits) { l.collect, l.stuck = time.Hour, time.Hour }))
		d := w.driver()
		may := func(want bool, when string) {
			t.Helper()
			w.locked(func(n *Node) {
				if got := n.dispatcher.mayMakeRoom(); got != want {
					t.Errorf("%s: room may be made %v", when, got)
				}
			})
		}
		may(false, "nothing runs")
		c := d.submit(d.template(aFunction))
		wk := w.worker()
		e := wk.executes(c)
		may(true, "a task runs")
		wk.send(&mobulav1.Blocked{Handle: e.GetHandle()})
		wk.silence()
		may(false, "it waits in a get")
		wk.send(&mobulav1.Unblocked{Handle: e.GetHandle()})
		wk.room(40 << 20)
		wk.send(&mobulav1.GrantRequest{Id: 7, Bytes: 40 << 20})
		expect[*mobulav1.Collect](wk)
		expect[*mobulav1.Freed](wk)
		wk.silence()
		may(false, "it waits for room itself")
		wk.send(&mobulav1.GrantRequest{Id: 7, Withdraw: true})
		wk.silence()
		may(true, "it goes on")
		wk.done(e, "done")
		d.result(c, 0)
		may(false, "it is done")
	})
}

func TestInvalidSharedMemoryFramesCloseTheSession(t *testing.T) {
	t.Parallel()
	for name, lie := range map[string]func(d *peer){
		"unknown segment":      func(d *peer) { d.put(stored(&mobulav1.Grant{Segment: 99}, 0)) },
		"beyond its end":       func(d *peer) { d.put(stored(d.room(1<<20), 1<<40)) },
		"not aligned":          func(d *peer) { d.put(stored(d.room(1<<20), 1)) },
		"over another":         func(d *peer) { g := d.room(1 << 20); d.put(stored(g, 0)); d.put(stored(g, 64)) },
		"without a descriptor": func(d *peer) { d.send(&mobulav1.Segment{Segment: 1, Size: 4096}) },
		"gone, not empty": func(d *peer) {
			g := d.room(1 << 20)
			d.put(stored(g, 0))
			d.send(&mobulav1.SegmentGone{Segment: g.GetSegment()})
		},
		"half an id in unpin": func(d *peer) { d.send(&mobulav1.Unpin{ObjectIds: make([]byte, 30)}) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := open(t)
				d := w.driver()
				lie(d)
				d.cutOff()
				w.quiescent()
			})
		})
	}
}

func TestAnUnpinThatComesTooLateIsNone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := open(t).driver()
		o := d.put(value("inline"))
		d.send(&mobulav1.Unpin{ObjectIds: bytes.Repeat(o[:], 3)})
		d.silence()
	})
}

func TestArgumentsOfAnAbandonedTaskStayUntilItReturns(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(wk *peer, e *mobulav1.Execute, arg id.Object){
		"and can be held then": func(wk *peer, e *mobulav1.Execute, arg id.Object) {
			wk.hold(arg)
			wk.done(e, "too late")
			wk.get(arg)
			wk.place(0)
			wk.release(arg)
		},
		"or its process has ended": func(wk *peer, _ *mobulav1.Execute, _ id.Object) { wk.crash() },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := open(t, impatient, func(c *Config) { c.Resources.CPUs = 2 * unit })
				d := w.driver()
				g := d.room(1 << 20)
				arg := d.put(stored(g, 0))
				f := d.template(aFunction)
				c, sibling := d.submit(f, refs(arg)), d.submit(f)
				wk := w.worker()
				wk.shown(g)
				e := wk.executes(c)
				wk.executes(sibling) // keeps the process
				d.release(arg)
				d.cancel(c, false)
				expect[*mobulav1.CancelTask](wk)
				d.failure(c, cancelled)
				d.silence() // nothing is freed
				end(wk, e, arg)
				if m := expect[*mobulav1.Freed](d); len(m.GetBlocks()) != 1 {
					t.Errorf("%v", m)
				}
				d.goodbye()
				w.quiescent()
			})
		})
	}
}

func TestAClientThatCannotMakeSegmentsWritesThoseOfTheNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		d := w.driver()
		c := d.submit(d.template(aFunction))
		wk := w.worker()
		e := wk.executes(c)
		wk.last.query++
		wk.send(&mobulav1.GrantRequest{Id: wk.last.query, Bytes: 4000, ByNode: true})
		g := expect[*mobulav1.Grant](wk)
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
		wk.send(&mobulav1.Done{Handle: e.GetHandle(), Results: [][]byte{stored(g, 0)}, RunNs: 1})
		d.shown(g)
		if b := d.place(c.GetSequence()); b.GetSegment() != g.GetSegment() {
			t.Errorf("the value lies at %v", b)
		}
		if _, err := f.WriteAt([]byte("changed"), 0); err == nil {
			t.Error("what others read can be changed")
		}
		d.release(c.object(0))
		wait.UntilMet(t, func() (left string) {
			w.locked(func(n *Node) {
				if s := n.store.Stats(); s.UsedBytes != 0 {
					left = fmt.Sprintf("%d bytes of the store", s.UsedBytes)
				}
			})
			return left
		})
	})
}
