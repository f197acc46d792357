package worker

import (
	"bytes"
	"context"
	"errors"
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/core"
	"github.com/mobula-dev/mobula/internal/id"
)

// trackReleased receives Blocked and Unblocked frames, and records in released which calls have released their CPUs. It
// stops at the call's outcome, or after one frame if handle is 0.
func (h *host) trackReleased(released map[uint64]bool, handle uint64) {
	h.t.Helper()
	for {
		switch kind, payload := h.Next(); kind {
		case mobulav1.FrameKind_FRAME_KIND_BLOCKED:
			var m mobulav1.Blocked
			if err := m.UnmarshalVT(payload); err != nil {
				h.t.Fatal(err)
			}
			released[m.GetHandle()] = true
		case mobulav1.FrameKind_FRAME_KIND_UNBLOCKED:
			var m mobulav1.Unblocked
			if err := m.UnmarshalVT(payload); err != nil {
				h.t.Fatal(err)
			}
			delete(released, m.GetHandle())
		case mobulav1.FrameKind_FRAME_KIND_DONE:
			var m mobulav1.Done
			if err := m.UnmarshalVT(payload); err != nil {
				h.t.Fatal(err)
			}
			delete(released, m.GetHandle())
			if m.GetHandle() == handle {
				return
			}
		default:
			h.t.Fatalf("the worker sent %v", kind)
		}
		if handle == 0 {
			return
		}
	}
}

func TestAnAnonymousWaitReleasesTheCPUOfARunningCall(t *testing.T) {
	t.Parallel()
	h := start(t)
	entered, answer := make(chan struct{}), make(chan struct{})
	waits := h.body("waits", func(context.Context) error {
		b := core.Blocker(context.Background(), h.w.rt)
		b.Block(nil)
		close(entered)
		<-answer
		b.Unblock(nil)
		return nil
	})
	first, second := h.uncancellableGate("first"), h.uncancellableGate("second")
	a := h.call(1, uint32(aFunction), first.name)
	first.wait(t)
	b := h.call(2, uint32(aFunction), second.name)
	second.wait(t)
	c := h.call(3, uint32(aFunction), waits)
	<-entered
	released := make(map[uint64]bool)
	expect := func(when string, n int) {
		t.Helper()
		if len(released) != n {
			t.Fatalf("%s, CPUs are released for calls %v, want %d of them", when, released, n)
		}
	}
	h.w.flush()
	h.trackReleased(released, 0)
	expect("while one call waits", 1)
	close(first.open)
	h.trackReleased(released, a)
	expect("when the substitute has finished", 1)
	close(second.open)
	h.trackReleased(released, b)
	expect("when only the call that waits is left", 1)
	close(answer)
	h.trackReleased(released, c)
	expect("when all have finished", 0)
}

func TestASubstituteThatBlocksIsReplaced(t *testing.T) {
	t.Parallel()
	h := start(t)
	step := make(chan struct{})
	own := h.body("own", func(ctx context.Context) error {
		b := core.Blocker(ctx, h.w.rt)
		step <- struct{}{}
		<-step
		b.Block(nil)
		step <- struct{}{}
		<-step
		b.Unblock(nil)
		return nil
	})
	a := h.call(1, uint32(aFunction), own)
	<-step
	other := h.uncancellableGate("other")
	b := h.call(2, uint32(aFunction), other.name)
	other.wait(t)
	released := make(map[uint64]bool)
	anonymous := h.w.Blocker()
	anonymous.Block(nil)
	h.w.flush()
	if h.trackReleased(released, 0); !released[a] {
		t.Fatalf("CPUs are released for calls %v, want the one that runs longest", released)
	}
	step <- struct{}{}
	<-step
	h.w.flush()
	h.trackReleased(released, 0)
	if h.trackReleased(released, 0); !released[a] || !released[b] {
		t.Fatalf("CPUs are released for calls %v, want both", released)
	}
	anonymous.Unblock(nil)
	if h.trackReleased(released, 0); !released[a] || released[b] {
		t.Fatalf("CPUs are released for calls %v, want the one that waits", released)
	}
	step <- struct{}{}
	h.trackReleased(released, a)
	close(other.open)
	h.trackReleased(released, b)
}

func TestACallSaysWhatItWaitsForUntilItWaitsForMore(t *testing.T) {
	t.Parallel()
	h := start(t)
	more := make(chan struct{})
	waits := h.body("waits twice", func(ctx context.Context) error {
		rt, _ := core.From(ctx)
		scope := rt.Session.NewScope(nil)
		first, second := scope.Object(id.Task{5}.Object(0)), scope.Object(id.Task{6}.Object(0))
		got := make(chan error, 1)
		go func() {
			_, err := core.Get[string](ctx, rt, first)
			got <- err
		}()
		<-more
		_, err := core.Get[string](ctx, rt, second)
		return errors.Join(err, <-got)
	})
	call := h.call(1, uint32(aFunction), waits)
	var get mobulav1.Get
	for i := range 2 {
		h.Receive(mobulav1.FrameKind_FRAME_KIND_GET, &get)
		var blocked mobulav1.Blocked
		h.Receive(mobulav1.FrameKind_FRAME_KIND_BLOCKED, &blocked)
		if said := blocked.GetAsked().GetObjectIds(); i == 0 && !bytes.Equal(said, get.GetObjectIds()) ||
			i == 1 && said != nil {
			t.Errorf("get %d: the call says that it waits for %x", i, said)
		}
		if i == 0 {
			close(more)
		}
	}
	for _, task := range []id.Task{{5}, {6}} {
		o := task.Object(0)
		h.Send(mobulav1.FrameKind_FRAME_KIND_RESULT, &mobulav1.Result{ObjectId: o[:], Value: result(t, "value")})
	}
	var unblocked mobulav1.Unblocked
	h.Receive(mobulav1.FrameKind_FRAME_KIND_UNBLOCKED, &unblocked)
	h.ok(call)
}
