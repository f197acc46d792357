package objects_test

import (
	"strings"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

// Objects live for as long as docs/internals/protocol/objects.md says, and not longer.

const lost = mobulav1.ErrorKind_ERROR_KIND_OBJECT_LOST

func TestAPutLivesUntilItsLastHoldIsDropped(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		o := d.Put(nodetest.Value("put"))
		d.Get(o)
		if got := d.Answer(o); got != "put" {
			t.Errorf("got %q", got)
		}
		d.Hold(o)
		d.Release(o)
		d.Has(1)
		d.Release(o)
		d.Has(0)
		d.Get(o)
		if got := d.Answer(o); got != lost.String() {
			t.Errorf("got %q", got)
		}
	})
}

func TestAResultThatNobodyHoldsGoesWhenItComes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		c := d.Submit(d.Template(nodetest.AFunction))
		wk := w.Worker()
		e := wk.Executes(c)
		d.Release(c.Object(0))
		d.Has(1)
		wk.Done(e, "late")
		wk.Has(0)
		if got := d.Result(c, 0); got != "late" {
			t.Errorf("the submitter is told %q", got)
		}
	})
}

func TestArgumentsAreHeldUntilTheirTaskIsDone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		f := d.Template(nodetest.AFunction)
		given, passed := d.Put(nodetest.Value("given")), d.Put(nodetest.Value("passed on"))
		c := d.Submit(f, nodetest.Inside(passed), nodetest.Refs(given))
		d.Release(given, passed)
		d.Has(3)
		wk := w.Worker()
		e := wk.Executes(c)
		if len(e.GetResolved()) != 1 || nodetest.Text(e.GetResolved()[0].GetValue()) != "given" {
			t.Errorf("resolved arguments %v", e.GetResolved())
		}
		wk.Get(passed) // a ref inside the arguments needs no hold of its own
		if got := wk.Answer(passed); got != "passed on" {
			t.Errorf("got %q", got)
		}
		wk.Hold(passed) // beyond the task it does
		wk.Done(e, "done")
		wk.Has(2)
		d.Result(c, 0)
		d.Release(c.Object(0))
		d.Has(1)
		wk.Release(passed)
		wk.Has(0)
	})
}

func TestRefsInsideAValueLiveAsLongAsTheValue(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		leaf := d.Put(nodetest.Value("leaf"))
		inner := d.Put(nodetest.Value("inner", leaf))
		outer := d.Put(nodetest.Value("outer", inner, leaf))
		d.Release(leaf, inner)
		d.Has(3)
		d.Get(leaf)
		if got := d.Answer(leaf); got != "leaf" {
			t.Errorf("got %q", got)
		}
		d.Release(outer)
		d.Has(0)
	})
}

func TestAReferenceCycleIsFreedWithItsJob(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		f := d.Template(nodetest.AFunction, nodetest.Returns(2))
		c := d.Submit(f)
		wk := w.Worker()
		e := wk.Executes(c)
		wk.Send(&mobulav1.Done{
			Handle: e.GetHandle(),
			RunNs:  1,
			Results: [][]byte{
				nodetest.Value("to the other", c.Object(1)),
				nodetest.Value("to both", c.Object(0), c.Object(1)),
			},
		})
		d.Result(c, 0)
		d.Result(c, 1)
		d.Release(c.Object(0), c.Object(1))
		d.Has(2)
		d.Goodbye()
		d.HungUp()
		wk.HangUp()
		w.Quiescent()
	})
}

func TestAResultHoldsTheRefsInsideIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		c := d.Submit(d.Template(nodetest.AFunction))
		wk := w.Worker()
		e := wk.Executes(c)
		o := wk.Put(nodetest.Value("made inside"))
		wk.Send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{nodetest.Value("box", o)}},
			&mobulav1.Release{ObjectIds: o[:]})
		d.Result(c, 0)
		d.Has(2)
		d.Get(o)
		if got := d.Answer(o); got != "made inside" {
			t.Errorf("got %q", got)
		}
		d.Release(c.Object(0))
		d.Has(0)
	})
}

func TestAValueWithARefThatNobodyHoldsIsLost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		unknown := id.Task{1}.Object(0)
		o := d.Put(nodetest.Value("box", unknown))
		d.Get(o)
		if got := d.Answer(o); got != lost.String() {
			t.Errorf("got %q", got)
		}
		f := d.Template(nodetest.AFunction)
		for _, c := range []nodetest.Call{d.Submit(f, nodetest.Refs(unknown)), d.Submit(f, nodetest.Inside(unknown))} {
			if e := d.Failure(c, lost); e.GetExecution() != nodetest.NotExecuted {
				t.Errorf("%v", e)
			}
		}
	})
}

func TestTheEndOfASessionDropsItsHolds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		c := d.Submit(d.Template(nodetest.AFunction))
		wk := w.Worker()
		wk.Executes(c)
		o := wk.Put(nodetest.Value("shared"))
		wk.Silence()
		d.Hold(o)
		d.Has(2)
		wk.HungUp()
		d.Has(2)
		d.Release(o)
		d.Has(1)
		d.HungUp()
		w.Quiescent()
	})
}

func TestJobsDoNotSeeEachOthersObjects(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d, other := w.Driver(), w.Driver()
		o := d.Put(nodetest.Value("secret"))
		d.Silence()
		other.Hold(o)
		other.Get(o)
		if got := other.Answer(o); got != lost.String() {
			t.Errorf("got %q", got)
		}
		f := other.Template(nodetest.AFunction)
		for _, c := range []nodetest.Call{other.Submit(f, nodetest.Refs(o)), other.Submit(f, nodetest.Inside(o))} {
			other.Failure(c, lost)
		}
		box := other.Put(nodetest.Value("box", o))
		other.Get(box)
		if got := other.Answer(box); got != lost.String() {
			t.Errorf("got %q", got)
		}
		other.Send(
			&mobulav1.Cancel{ObjectId: o[:], Force: true},
			&mobulav1.Put{ObjectId: o[:], Value: nodetest.Value("forged")},
		)
		other.CutOff()
		d.Get(o)
		if got := d.Answer(o); got != "secret" {
			t.Errorf("got %q", got)
		}
	})
}

func TestAReleaseOfWhatIsNotHeldIsAViolation(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d, wk := w.PythonDriver()
		o := d.Put(nodetest.Value("the driver's"))
		d.Silence()
		wk.Release(o)
		wk.CutOff()
		d.Has(1)
	})
}

func TestAReleaseOfWhatIsGoneIsNone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		d.Release(id.Task{1}.Object(0))
		d.Silence()
	})
}

func TestReadinessIsToldWithoutTheValue(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		o := d.Put(nodetest.Value("here"))
		d.Send(&mobulav1.Get{ObjectIds: o[:], ReadyOnly: true})
		if got := d.Answer(o); got != "ready" {
			t.Errorf("got %q", got)
		}
	})
}

func TestPuttingTwiceKeepsTheFirstValue(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		o := d.Put(nodetest.Value("first"))
		d.Send(&mobulav1.Put{ObjectId: o[:], Value: nodetest.Value("second")})
		d.Get(o)
		if got := d.Answer(o); got != "first" {
			t.Errorf("got %q", got)
		}
		d.Release(o)
		d.Has(1) // each put gave a hold
		d.Release(o)
		d.Has(0)
	})
}

// A protocol violation must not leak the object that it concerned.
func TestAViolationLeavesNothing(t *testing.T) {
	t.Parallel()
	notOwn := nodetest.Encode(&mobulav1.Value{
		Format: mobulav1.ValueFormat_VALUE_FORMAT_MSGPACK, Block: &mobulav1.Block{Segment: 7, Size: 64},
	})
	for name, bad := range map[string]func(d *nodetest.Peer){
		"put of a block that is not the putter's": func(d *nodetest.Peer) { d.Put(notOwn) },
		"put of garbage":       func(d *nodetest.Peer) { d.Put([]byte{0xff}) },
		"put without a format": func(d *nodetest.Peer) { d.Put(nil) },
		"put of too much":      func(d *nodetest.Peer) { d.Put(nodetest.Value(strings.Repeat("x", objects.InlineMax+1))) },
		"put of half a ref": func(d *nodetest.Peer) {
			d.Put(nodetest.Encode(&mobulav1.Value{Format: mobulav1.ValueFormat_VALUE_FORMAT_MSGPACK, Refs: []byte{1}}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := nodetest.Open(t)
				d := w.Driver()
				bad(d)
				d.CutOff()
				w.Quiescent()
			})
		})
	}
}

// Arguments that do not fit into the frame of a call are left out, and the worker gets them separately.
func TestArgumentsThatAreTooMuchTogetherAreLeftOut(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		given := make([]id.Object, 20)
		for i := range given {
			given[i] = d.Put(nodetest.Value(strings.Repeat("x", 90_000)))
		}
		c := d.Submit(d.Template(nodetest.AFunction), nodetest.Refs(given...))
		d.Release(given...)
		wk := w.Worker()
		e := wk.Executes(c)
		left := 0
		for i, r := range e.GetResolved() {
			if r.GetValue() == nil {
				left++
				wk.Get(given[i])
				if got := wk.Answer(given[i]); len(got) != 90_000 {
					t.Errorf("argument %d has %d bytes", i, len(got))
				}
			}
		}
		if len(e.GetResolved()) != 20 || left < 9 || left > 12 {
			t.Errorf("%d of %d arguments are left out", left, len(e.GetResolved()))
		}
		wk.Done(e, "done")
		d.Result(c, 0)
	})
}

func TestTasksThatAWorkerGaveBackUnaskedHoldNothingAfterTheirJob(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		f, argument := d.Template(nodetest.AFunction, nodetest.NoCPU), d.Put(nodetest.Value("kept"))
		first, second := d.Submit(f, nodetest.Refs(argument)), d.Submit(f, nodetest.Refs(argument))
		wk := w.Worker()
		wk.Send(&mobulav1.Revoked{Returned: []uint64{wk.Executes(first).GetHandle(), wk.Executes(second).GetHandle()}})
		wk.CutOff()
		d.HungUp()
		wk.Crash()
		w.Quiescent()
	})
}
