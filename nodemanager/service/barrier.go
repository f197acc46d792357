package service

import (
	"context"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/recorder"
)

// barrierTimeout is how long frames wait for the control plane. After that they are sent, and no frame is held until
// the control plane has caught up.
const barrierTimeout = time.Second

// commitBarrier holds back the frames of a session until the control plane has committed the commands that were queued
// before them. That is how a ref leaves this node only after its lineage record is durable.
//
// Invariants:
//   - Frames keep their order. All later frames wait too, so the peer sees no more than a slow network.
//   - A session has held frames exactly while one sendCommitted goroutine runs for it. That method runs without the
//     lock.
type commitBarrier struct {
	*shared
	loop     *eventLoop
	recorder *recorder.Recorder
	answers  *answerPacer

	overdue uint64 // the number of the last command that was queued when a wait timed out
}

// heldFrames are the frames of a session that wait for a commit.
type heldFrames struct {
	frames []heldFrame
	bytes  int    // the size of their payloads
	after  uint64 // the number of the command that new frames wait for
}

type heldFrame struct {
	kind    mobulav1.FrameKind
	payload encodedMessage
	after   uint64 // the number of the command that the frame waits for
}

// encodedMessage is a wire.Message that is already encoded.
type encodedMessage []byte

// SizeVT implements wire.Message.
func (m encodedMessage) SizeVT() int { return len(m) }

// MarshalToSizedBufferVT implements wire.Message.
func (m encodedMessage) MarshalToSizedBufferVT(b []byte) (int, error) {
	return copy(b[len(b)-len(m):], m), nil
}

// add encodes a frame and queues it. It encodes at once, because callers reuse their messages.
func (h *heldFrames) add(kind mobulav1.FrameKind, m wire.Message) {
	payload := make([]byte, m.SizeVT())
	if _, err := m.MarshalToSizedBufferVT(payload); err != nil {
		panic("invariant: a message can be encoded: " + err.Error())
	}
	h.frames = append(h.frames, heldFrame{kind, payload, h.after})
	h.bytes += len(payload)
}

// take removes the oldest n frames, and returns them.
func (h *heldFrames) take(n int) []heldFrame {
	taken := h.frames[:n]
	h.frames = h.frames[n:]
	for _, f := range taken {
		h.bytes -= len(f.payload)
	}
	return taken
}

// hold makes the frames that are sent to a session from now on wait until all commands that are queued now have been
// committed.
func (cb *commitBarrier) hold(s *session) {
	switch {
	case s.held != nil:
		s.held.after = cb.recorder.Queued()
	case cb.recorder.Committed() >= cb.overdue && cb.loop.goBackground(func() { cb.sendCommitted(s) }):
		s.held = &heldFrames{after: cb.recorder.Queued()}
	}
}

// sendCommitted sends held frames as their commands are committed, until no frame is left.
func (cb *commitBarrier) sendCommitted(s *session) {
	for more := true; more; {
		ctx, cancel := context.WithTimeout(cb.ctx, cb.limits.barrier)
		err := cb.recorder.Flush(ctx)
		cancel()
		cb.loop.locked(func() {
			held := s.held
			if err != nil {
				cb.overdue = cb.recorder.Queued()
			}
			due := slices.IndexFunc(held.frames, func(f heldFrame) bool {
				return f.after > max(cb.recorder.Committed(), cb.overdue)
			})
			if more = due >= 0; !more {
				due = len(held.frames)
			}
			s.held = nil
			for _, f := range held.take(due) {
				cb.loop.send(s, f.kind, f.payload)
			}
			if more {
				s.held = held
			}
			cb.answers.resume(s)
		})
	}
}
