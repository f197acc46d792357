package worker

import (
	"bytes"
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/codec"
	"github.com/mobula-dev/mobula/internal/id"
)

// slowState is an actor whose first checkpoint is slow.
type slowState struct {
	saves  atomic.Int32
	saving chan struct{} // closed when the first checkpoint has begun
}

func (s *slowState) Checkpoint(context.Context) ([]byte, error) {
	if s.saves.Add(1) > 1 {
		return []byte("newer"), nil
	}
	close(s.saving)
	<-time.After(200 * time.Millisecond) // A later checkpoint that does not wait overtakes this one.
	return []byte("older"), nil
}

func (*slowState) Restore(context.Context, []byte) error { return nil }

func TestAnOlderCheckpointIsNotSentAfterANewerOne(t *testing.T) {
	t.Parallel()
	h := start(t)
	state := &slowState{saving: make(chan struct{})}
	s := &saver{hooks: state}
	save := func() { s.save(t.Context(), h.w.rt, id.Actor{1}); h.w.flush() }
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(save)
	wg.Go(func() { <-state.saving; save() })
	for _, want := range []string{"older", "newer"} {
		var put mobulav1.Put
		var saved mobulav1.Checkpoint
		h.Receive(mobulav1.FrameKind_FRAME_KIND_PUT, &put)
		h.Receive(mobulav1.FrameKind_FRAME_KIND_CHECKPOINT, &saved)
		if !bytes.Contains(put.GetValue(), []byte(want)) || !bytes.Equal(saved.GetObjectId(), put.GetObjectId()) {
			t.Fatalf("the checkpoint is %q, want the %s one", put.GetValue(), want)
		}
	}
}

func TestARestoredStateSharesNoMemoryWithItsCheckpoint(t *testing.T) {
	t.Parallel()
	h := start(t)
	for _, size := range []int{10, 64 << 10} {
		want := bytes.Repeat([]byte{7}, size)
		var e codec.Encoder
		if err := codec.Encode(&e, want); err != nil {
			t.Fatal(err)
		}
		f := e.Finish()
		v := mobulav1.Value{Format: mobulav1.ValueFormat_VALUE_FORMAT_MSGPACK, Meta: f.Meta, Buffers: f.Buffers}
		value, err := v.MarshalVT()
		if err != nil {
			t.Fatal(err)
		}
		state, err := h.w.rt.Checkpointed(&mobulav1.ResolvedArg{Value: value})
		clear(value)
		if err != nil || !bytes.Equal(state, want) {
			t.Errorf("a state of %d bytes has changed with its checkpoint: %v", size, err)
		}
	}
}
