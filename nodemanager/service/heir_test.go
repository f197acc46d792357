package service

import (
	"fmt"
	"strings"
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

// bequest is a task at the second node that is about to return refs of its own.
type bequest struct {
	here, there *world
	d, far      *peer
	parent      call
	running     *mobulav1.Execute
}

func openBequest(t *testing.T) *bequest {
	t.Helper()
	b := new(bequest)
	b.here, b.there = openTwo(t, onlyThere)
	b.here.control.lineage = b.there.control.lineage
	b.d = b.here.driver()
	b.parent = b.d.submit(b.d.template(aFunction, options(farActor)))
	b.far = b.there.worker()
	b.running = b.far.executes(b.parent)
	return b
}

func (b *bequest) give(objects ...id.Object) {
	b.far.send(&mobulav1.Done{Handle: b.running.GetHandle(), RunNs: 1, Results: [][]byte{value("refs", objects...)}})
	b.d.result(b.parent, 0)
}

func (b *bequest) records() (count int) {
	for range b.there.control.lineage.Range {
		count++
	}
	return count
}

func (b *bequest) end() {
	b.d.goodbye()
	b.here.quiescent()
	b.there.quiescent()
}

var noCPU = options(func(o *mobulav1.Options) { o.NumCpus = new(int64) })

func TestATaskAndItsArgumentOutliveTheirOwner(t *testing.T) {
	t.Parallel()
	b := openBequest(t)
	long := strings.Repeat("several pieces ", 1000)
	child := b.far.submit(b.far.template(aFunction, noCPU), refs(b.far.put(value(long))))
	b.give(child.object(0))
	b.there.cut()
	b.d.get(child.object(0))
	near := b.here.worker()
	e := near.executes(child)
	if got := text(e.GetResolved()[0].GetValue()); got != long {
		t.Errorf("its argument has %d bytes of %d", len(got), len(long))
	}
	near.done(e, "by the heir")
	if got := b.d.answer(child.object(0)); got != "by the heir" {
		t.Errorf("the result is %q", got)
	}
	b.end()
}

func TestOnlyShortValuesOutliveTheirOwner(t *testing.T) {
	t.Parallel()
	b := openBequest(t)
	short, long := b.far.put(value("short")), b.far.put(value(strings.Repeat("x", willValueMax)))
	b.give(short, long)
	b.there.cut()
	for oid, want := range map[id.Object]string{short: "short", long: "ERROR_KIND_OBJECT_LOST"} {
		b.d.get(oid)
		if got := b.d.answer(oid); got != want {
			t.Errorf("got %.40q, want %q", got, want)
		}
	}
	b.end()
}

func TestAWillIsRecordedBeforeItsRefLeavesAndGoesWithIt(t *testing.T) {
	t.Parallel()
	b := openBequest(t)
	put := b.far.put(value("kept"))
	b.give(put)
	if got := b.records(); got != 1 {
		t.Errorf("%d records when the ref has come", got)
	}
	b.far.release(put)
	b.d.release(b.parent.object(0))
	await(t, func() (why string) {
		b.there.locked(func(n *Node) {
			for _, j := range n.jobs {
				if left := b.records(); left+j.lineage+len(j.wills) != 0 {
					why = fmt.Sprintf("%d records, %d wills and %d bytes are left", left, len(j.wills), j.lineage)
				}
			}
		})
		return why
	})
	b.end()
}

func TestRefsLeaveThoughTheControlPlaneDoesNotAnswer(t *testing.T) {
	t.Parallel()
	b := openBequest(t)
	answer := b.there.control.hold()
	put := b.far.put(value("kept"))
	b.give(put)
	b.d.get(put)
	if got := b.d.answer(put); got != "kept" {
		t.Errorf("the value is %q", got)
	}
	answer()
	b.end()
}

func TestCallsWaitForTheHeirOfTheirActor(t *testing.T) {
	t.Parallel()
	b := openBequest(t)
	actor := b.far.submit(b.far.template(anActor, noCPU, restarts(1)))
	home := b.there.worker()
	home.done(home.executes(actor), "made")
	b.far.result(actor, 0)
	b.give(actor.object(0))
	once, always := b.d.template(aMethod), b.d.template(aMethod, options(func(o *mobulav1.Options) { o.MaxTaskRetries = new(int32(-1)) }))
	fails, repeats := b.d.submit(once, on(actor)), b.d.submit(always, on(actor))
	home.executes(fails)
	home.executes(repeats)
	answer := b.here.control.hold()
	b.there.cut()
	b.here.alone()
	meanwhile := b.d.submit(once, on(actor))
	b.d.silence()
	answer()
	if e := b.d.failure(fails, mobulav1.ErrorKind_ERROR_KIND_ACTOR_UNAVAILABLE); e.GetExecution() != mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED {
		t.Errorf("the call that was under way: %v", e)
	}
	near := b.here.worker()
	near.done(near.executes(actor), "made again")
	for _, c := range []call{repeats, meanwhile} {
		near.done(near.executes(c), "called")
		if got := b.d.result(c, 0); got != "called" {
			t.Errorf("the result is %q", got)
		}
	}
	b.end()
}

func FuzzWill(f *testing.F) {
	f.Add(sealWill(&mobulav1.Will{Submit: []byte("spec"), Needs: make([]byte, id.ObjectSize)}))
	f.Add(sealWill(&mobulav1.Will{Submit: []byte("spec")}))
	f.Fuzz(func(t *testing.T, text []byte) {
		if w := openWill(text); w != nil && (new(succession).template(w) != nil || openWill(text[:len(text)-1]) != nil) {
			t.Errorf("%v has a template that is not there, or is whole without its end", w)
		}
	})
}

func TestWhatWasCancelledIsNotTakenOver(t *testing.T) {
	t.Parallel()
	b := openBequest(t)
	child := b.far.submit(b.far.template(aFunction, noCPU))
	b.give(child.object(0))
	answer := b.here.control.hold()
	b.there.cut()
	b.here.alone()
	b.d.cancel(child, false)
	b.d.get(child.object(0))
	b.d.silence()
	answer()
	if got := b.d.answer(child.object(0)); got != "ERROR_KIND_OBJECT_LOST" {
		t.Errorf("the result is %q", got)
	}
	b.end()
}
