package worker

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

func TestShutdownWaitsForTheCloseOfLiveAndOfDroppedActors(t *testing.T) {
	t.Parallel()
	h := start(t)
	var closed atomic.Int32
	liveIsClosing := make(chan struct{})
	h.body("live closes", func(context.Context) error { close(liveIsClosing); closed.Add(1); return nil })
	h.body("dropped closes", func(context.Context) error { <-liveIsClosing; closed.Add(1); return nil })
	live, dropped := id.Actor{1}, id.Actor{2}
	h.ok(h.call(1, uint32(anActor), t.Name()+"/live", of(live)))
	h.ok(h.call(2, uint32(anActor), t.Name()+"/dropped", of(dropped)))
	h.Send(mobulav1.FrameKind_FRAME_KIND_ACTOR_GONE, &mobulav1.ActorGone{ActorId: dropped[:]})
	query(h)
	h.w.Shutdown()
	if closed.Load() != 2 {
		t.Errorf("%d of 2 actors are closed", closed.Load())
	}
}

func TestARestartedActorIsConstructedAfterItsPredecessorIsClosed(t *testing.T) {
	t.Parallel()
	h := start(t)
	a, open := id.Actor{1}, make(chan struct{})
	h.body("first closes", func(context.Context) error { <-open; return nil })
	h.ok(h.call(1, uint32(anActor), t.Name()+"/first", of(a)))
	h.Send(mobulav1.FrameKind_FRAME_KIND_ACTOR_GONE, &mobulav1.ActorGone{ActorId: a[:]})
	second := h.call(1, uint32(anActor), "", of(a))
	query(h)
	query(h)
	close(open)
	h.ok(second)
}

// The race detector checks this test.
func TestACallIsCancelledWhileItsWorkerInterruptsIt(t *testing.T) {
	t.Parallel()
	h := start(t)
	g := h.uncancellableGate("running")
	handle := h.call(1, uint32(aFunction), g.name)
	g.wait(t)
	var both sync.WaitGroup
	for range 1000 {
		both.Go(func() { h.w.cancel(&mobulav1.CancelTask{Handle: handle, Reason: "the caller has cancelled it"}) })
		both.Go(func() { h.w.interrupt("the worker is exiting", func(*call) bool { return true }) })
	}
	both.Wait()
	close(g.open)
	h.done(handle)
}
