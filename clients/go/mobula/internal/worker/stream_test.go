package worker

import (
	"context"
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/core"
	"github.com/mobula-dev/mobula/internal/wire"
)

// aStream is the template of a function that gives its argument again and again.
const aStream = 20

var _ = core.Register(&core.Func{
	Kind: aFunction, Name: "workertest.Repeat", Returns: 1, Stream: true, Params: []string{"name"},
	Function: func(_ context.Context, in *core.Args, out *core.Results) error {
		name := core.Next[string](in)
		if err := in.Err(); err != nil {
			return err
		}
		return core.Yield(out, func(yield func(string) bool) {
			for yield(name) {
			}
		})
	},
}, nil, nil)

// startStreams starts a worker that may give so many bytes of items.
func startStreams(t *testing.T, credit uint64, options *mobulav1.Options) *host {
	t.Helper()
	h := start(t, func(w *mobulav1.Welcome) { w.ItemCreditBytes = credit })
	options.Streaming = true
	h.Send(mobulav1.FrameKind_FRAME_KIND_TEMPLATE,
		&mobulav1.Template{Id: aStream, Kind: aFunction, Name: "workertest.Repeat", Options: options})
	return h
}

// waits receives what says that a call waits, sends what lets it go on, and receives what says that it does.
func (h *host) waits(kind mobulav1.FrameKind, m wire.Message) {
	h.t.Helper()
	h.Receive(mobulav1.FrameKind_FRAME_KIND_BLOCKED, new(mobulav1.Blocked))
	h.Send(kind, m)
	h.Receive(mobulav1.FrameKind_FRAME_KIND_UNBLOCKED, new(mobulav1.Unblocked))
}

// item receives the next item, which must have that index.
func (h *host) item(index uint32) {
	h.t.Helper()
	var m mobulav1.Yield
	if h.Receive(mobulav1.FrameKind_FRAME_KIND_YIELD, &m); m.GetIndex() != index {
		h.t.Fatalf("item %d in place of %d", m.GetIndex(), index)
	}
}

func TestAStreamWithoutCreditGivesTheItemThatItsReaderWaitsFor(t *testing.T) {
	t.Parallel()
	h := startStreams(t, 1, new(mobulav1.Options))
	handle := h.call(1, aStream, "x")
	h.item(1)
	h.waits(mobulav1.FrameKind_FRAME_KIND_CONSUMED, &mobulav1.Consumed{Handle: handle, Items: 1})
	h.item(2)
	h.waits(mobulav1.FrameKind_FRAME_KIND_CREDIT, &mobulav1.Credit{ItemBytes: 2*itemOverhead + 100})
	h.item(3)
	h.waits(mobulav1.FrameKind_FRAME_KIND_CONSUMED, &mobulav1.Consumed{Handle: handle, Items: nobodyReads})
	h.ok(handle)
}

func TestBackpressureHoldsWhateverTheCredit(t *testing.T) {
	t.Parallel()
	h := startStreams(t, 1<<30, &mobulav1.Options{GeneratorBackpressure: 2})
	handle := h.call(1, aStream, "x")
	h.item(1)
	h.item(2)
	h.waits(mobulav1.FrameKind_FRAME_KIND_CONSUMED, &mobulav1.Consumed{Handle: handle, Items: 1})
	h.item(3)
	h.waits(mobulav1.FrameKind_FRAME_KIND_CANCEL_TASK, &mobulav1.CancelTask{Handle: handle, Reason: "enough"})
	h.failed(handle, "enough")
}

func TestAStreamIsNotTakenForAResult(t *testing.T) {
	t.Parallel()
	h := start(t)
	h.Send(mobulav1.FrameKind_FRAME_KIND_TEMPLATE,
		&mobulav1.Template{Id: aStream, Kind: aFunction, Name: "workertest.Repeat"})
	h.Send(mobulav1.FrameKind_FRAME_KIND_TEMPLATE, &mobulav1.Template{
		Id: aStream + 1, Kind: aFunction, Name: "workertest.Run", Options: &mobulav1.Options{Streaming: true},
	})
	h.failed(h.call(1, aStream, "x"), `num_returns="streaming"`)
	h.failed(h.call(1, aStream+1, "x"), "num_returns=1")
}
