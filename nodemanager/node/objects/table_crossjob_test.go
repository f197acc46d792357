package objects_test

import (
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

func TestALargeResultOfAnotherJobsActorIsReadInPlace(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, d, wk, other, made := nodetest.Crossing(t)
		c := other.Submit(other.Template(nodetest.AMethod), nodetest.On(made))
		e := wk.Executes(c)
		g := wk.Room(1 << 20)
		wk.Send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{nodetest.Stored(g, 4096)}})
		other.Shown(g)
		if b := other.Place(c.GetSequence()); b.GetOffset() != 4096 {
			t.Errorf("%v", b)
		}
		d.Get(c.Object(0)) // The actor's own driver may not read the result.
		if got := d.Answer(c.Object(0)); got != lost.String() {
			t.Errorf("got %q", got)
		}
		d.Send(&mobulav1.KillActor{ActorId: made.TaskId, NoRestart: true})
		d.Goodbye()
		wk.Order()
		other.Get(c.Object(0)) // with its job and its writer gone
		other.Place(0)
		other.Release(c.Object(0), made.Object(0))
		nodetest.Expect[*mobulav1.SegmentGone](other)
		other.Goodbye()
		w.Quiescent()
	})
}

func TestAnotherJobsArgumentsAreKeptWhenTheirDriverIsGone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, d, wk, other, made := nodetest.Crossing(t)
		g := other.Room(1 << 20)
		given := other.Put(nodetest.Stored(g, 0))
		deep := other.Put(nodetest.Value("deep"))
		box := other.Put(nodetest.Value("box", deep))
		c := other.Submit(
			other.Template(nodetest.AMethod),
			nodetest.On(made),
			nodetest.Refs(given),
			nodetest.Inside(box),
		)
		wk.Shown(g)
		e := wk.Executes(c)
		wk.Get(box)
		if got := wk.Answer(box); got != "box" {
			t.Errorf("got %q", got)
		}
		wk.Get(deep) // what a value that it may read contains
		if got := wk.Answer(deep); got != "deep" {
			t.Errorf("got %q", got)
		}
		wk.Hold(given, deep)
		wk.Done(e, "kept")
		other.Result(c, 0)
		other.Goodbye()
		other.HungUp()
		wk.Get(given)
		wk.Place(0)
		wk.Get(deep)
		if got := wk.Answer(deep); got != "deep" {
			t.Errorf("got %q", got)
		}
		wk.Get(box)
		if got := wk.Answer(box); got != lost.String() {
			t.Errorf("what nobody holds: %q", got)
		}
		use := wk.Submit(
			wk.Template(nodetest.AMethod),
			nodetest.On(made),
			nodetest.Refs(given),
			nodetest.Inside(deep),
		) // and passes it on
		wk.Done(wk.Executes(use), "used")
		wk.Result(use, 0)
		wk.Release(given, deep, use.Object(0))
		nodetest.Expect[*mobulav1.SegmentGone](wk)
		d.Send(&mobulav1.KillActor{ActorId: made.TaskId, NoRestart: true})
		d.Goodbye()
		w.Quiescent()
	})
}

func TestRefsInsideAResultAreForEveryJobThatIsGivenThem(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, d, wk, other, made := nodetest.Crossing(t)
		third := w.Driver()
		third.LookUp("n")
		leaf := wk.Put(nodetest.Value("leaf"))
		branch := wk.Put(nodetest.Value("branch", leaf))
		for _, p := range []*nodetest.Peer{other, third} {
			c := p.Submit(p.Template(nodetest.AMethod), nodetest.On(made))
			e := wk.Executes(c)
			wk.Send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{nodetest.Value("tree", branch)}})
			if got := p.Result(c, 0); got != "tree" {
				t.Fatalf("got %q", got)
			}
			p.Hold(branch)
			p.Release(c.Object(0))
			p.Get(branch)
			if got := p.Answer(branch); got != "branch" {
				t.Errorf("got %q", got)
			}
			p.Get(leaf)
			if got := p.Answer(leaf); got != "leaf" {
				t.Errorf("got %q", got)
			}
		}
		wk.Release(leaf, branch)
		again := other.Submit(other.Template(nodetest.AMethod), nodetest.On(made), nodetest.Inside(branch)) // and back
		wk.Done(wk.Executes(again), "seen")
		other.Result(again, 0)
		other.Release(branch, again.Object(0))
		other.Silence()
		third.Send(&mobulav1.Cancel{ObjectId: leaf[:]}) // nothing to cancel: that is no violation
		third.Release(branch)
		third.Has(1) // the actor
		d.Send(&mobulav1.KillActor{ActorId: made.TaskId, NoRestart: true})
		for _, p := range []*nodetest.Peer{d, other, third} {
			p.Goodbye()
		}
		w.Quiescent()
	})
}

func TestARefWhoseJobEndsBeforeItsOutcomeIsAnError(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, d, wk, other, made := nodetest.Crossing(t)
		pending := other.Submit(other.Template(nodetest.AFunction))
		late := w.Worker()
		late.Executes(pending)
		c := other.Submit(other.Template(nodetest.AMethod), nodetest.On(made), nodetest.Inside(pending.Object(0)))
		e := wk.Executes(c)
		wk.Hold(pending.Object(0))
		wk.Get(pending.Object(0))
		wk.Done(e, "kept")
		other.Goodbye()
		if got := wk.Answer(pending.Object(0)); got != mobulav1.ErrorKind_ERROR_KIND_SESSION_CLOSED.String() {
			t.Errorf("got %q", got)
		}
		wk.Release(pending.Object(0))
		d.Send(&mobulav1.KillActor{ActorId: made.TaskId, NoRestart: true})
		d.Goodbye()
		w.Quiescent()
	})
}

func TestAnActorsHandleThatWasLookedUpCanBePassedOn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, d, wk, other, made := nodetest.Crossing(t)
		c := other.Submit(other.Template(nodetest.AFunction), nodetest.Inside(made.Object(0)))
		theirs := w.Worker()
		e := theirs.Executes(c)
		theirs.Hold(made.Object(0))
		call := theirs.Submit(theirs.Template(nodetest.AMethod), nodetest.On(made))
		wk.Done(wk.Executes(call), "called")
		if got := theirs.Result(call, 0); got != "called" {
			t.Errorf("got %q", got)
		}
		theirs.Done(e, "done")
		other.Result(c, 0)
		d.Send(&mobulav1.KillActor{ActorId: made.TaskId, NoRestart: true})
		d.Goodbye()
		other.Goodbye()
		w.Quiescent()
	})
}

func TestAReferenceCycleThroughTwoJobsIsFreedWithThem(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, d, wk, other, made := nodetest.Crossing(t)
		m := other.Template(nodetest.AMethod)
		c := other.Submit(m, nodetest.On(made))
		e := wk.Executes(c)
		hint := other.Submit(m, nodetest.On(made), nodetest.Inside(c.Object(0)))
		h := wk.Executes(hint)
		box := wk.Submit(wk.Template(nodetest.AMethod), nodetest.On(made), nodetest.Inside(c.Object(0)))
		b := wk.Executes(box)
		wk.Done(h, "hint")
		other.Result(hint, 0)
		wk.Send(
			&mobulav1.Done{
				Handle: b.GetHandle(), RunNs: 1, Results: [][]byte{nodetest.Value("of the actor's job", c.Object(0))},
			},
			&mobulav1.Done{
				Handle:  e.GetHandle(),
				RunNs:   1,
				Results: [][]byte{nodetest.Value("of the caller's", box.Object(0))},
			},
		)
		wk.Result(box, 0)
		wk.Release(box.Object(0))
		other.Result(c, 0)
		other.Release(c.Object(0), hint.Object(0))
		other.Has(3)
		other.Goodbye()
		other.HungUp()
		d.Send(&mobulav1.KillActor{ActorId: made.TaskId, NoRestart: true})
		d.Goodbye()
		w.Quiescent()
	})
}

func TestSegmentsOfExitedDriversCountOnlyTheirUsedMemory(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, d, wk, other, made := nodetest.Crossing(t)
		other.Goodbye()
		var kept []id.Object
		for range 40 { // each in a segment of a sixteenth of the store
			p := w.Driver()
			p.LookUp("n")
			o := p.Put(nodetest.Stored(p.Room(4<<20), 0))
			c := p.Submit(p.Template(nodetest.AMethod), nodetest.On(made), nodetest.Inside(o))
			e := wk.Executes(c)
			wk.Hold(o)
			wk.Done(e, "kept")
			p.Result(c, 0)
			p.Goodbye()
			p.HungUp()
			kept = append(kept, o)
		}
		w.Locked(func(n *nodetest.Node) {
			if s := n.Store.Stats(); s.Segments != len(kept) || s.UsedBytes > 1<<20 {
				t.Errorf("%+v", s)
			}
		})
		wk.Release(kept...)
		d.Send(&mobulav1.KillActor{ActorId: made.TaskId, NoRestart: true})
		d.Goodbye()
		w.Quiescent()
	})
}

func TestARefFromAnotherJobCanBeExplainedAndCancelled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, d, wk, other, made := nodetest.Crossing(t)
		pending := other.Submit(other.Template(nodetest.AFunction))
		theirs := w.Worker()
		running := theirs.Executes(pending)
		c := other.Submit(other.Template(nodetest.AMethod), nodetest.On(made), nodetest.Inside(pending.Object(0)))
		e := wk.Executes(c)
		o := pending.Object(0)
		wk.Last.Query++
		wk.Send(&mobulav1.Query{
			Id: wk.Last.Query, Kind: &mobulav1.Query_Explain{Explain: &mobulav1.ExplainTask{ObjectId: o[:]}},
		})
		if r := nodetest.Expect[*mobulav1.Reply](wk); r.GetError() != nil || r.GetText() == "" {
			t.Errorf("%v", r)
		}
		wk.Send(&mobulav1.Get{ObjectIds: o[:], ReadyOnly: true}, &mobulav1.Cancel{ObjectId: o[:]})
		nodetest.Expect[*mobulav1.CancelTask](theirs)
		theirs.Failed(running)
		if got := wk.Answer(o); got != "ready" {
			t.Errorf("got %q", got)
		}
		other.Failure(pending, nodetest.Cancelled)
		wk.Done(e, "done")
		other.Result(c, 0)
		d.Send(&mobulav1.KillActor{ActorId: made.TaskId, NoRestart: true})
		d.Goodbye()
		other.Goodbye()
		w.Quiescent()
	})
}
