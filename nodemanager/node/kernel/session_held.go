package kernel

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
)

// HeldFrames are the frames of a session that wait for a commit.
type HeldFrames struct {
	Frames []HeldFrame
	Bytes  int    // the size of their payloads
	After  uint64 // the number of the command that new frames wait for
}

// HeldFrame is one encoded frame that waits for a commit.
type HeldFrame struct {
	Kind    mobulav1.FrameKind
	Payload encodedMessage
	After   uint64 // the number of the command that the frame waits for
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
func (h *HeldFrames) add(kind mobulav1.FrameKind, m wire.Message) {
	payload := make([]byte, m.SizeVT())
	if _, err := m.MarshalToSizedBufferVT(payload); err != nil {
		panic("invariant: a message can be encoded: " + err.Error())
	}
	h.Frames = append(h.Frames, HeldFrame{kind, payload, h.After})
	h.Bytes += len(payload)
}

// Take removes the oldest n frames, and returns them.
func (h *HeldFrames) Take(n int) []HeldFrame {
	taken := h.Frames[:n]
	h.Frames = h.Frames[n:]
	for _, f := range taken {
		h.Bytes -= len(f.Payload)
	}
	return taken
}
