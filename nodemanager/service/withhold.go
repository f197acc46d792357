package service

import (
	"context"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
)

// Refs leave when their wills are recorded. All frames behind them wait too, so that to the other node this is no more than a slow network.

// withholdMax is how long frames wait for the control plane. Then they go, and no others wait until it has caught up.
const withholdMax = time.Second

// withheld are the frames of a session that wait.
type withheld struct {
	frames []withheldFrame
	after  uint64 // the command for which the next one waits
}

type withheldFrame struct {
	kind    mobulav1.FrameKind
	payload encodedMessage
	after   uint64
}

// encodedMessage is a wire.Message that has been written.
type encodedMessage []byte

// SizeVT implements wire.Message.
func (m encodedMessage) SizeVT() int { return len(m) }

// MarshalToSizedBufferVT implements wire.Message.
func (m encodedMessage) MarshalToSizedBufferVT(b []byte) (int, error) {
	return copy(b[len(b)-len(m):], m), nil
}

func (w *withheld) add(kind mobulav1.FrameKind, m wire.Message) {
	payload := make([]byte, m.SizeVT())
	if _, err := m.MarshalToSizedBufferVT(payload); err != nil {
		panic("invariant: a message can be written: " + err.Error())
	}
	w.frames = append(w.frames, withheldFrame{kind, payload, w.after})
}

// withhold has what is sent to a session from now on wait until the control plane knows all that is queued for it.
func (n *Node) withhold(s *session) {
	switch r := &n.recorder; {
	case s.withheld != nil:
		s.withheld.after = r.sequence
	case r.answered >= r.overdue && n.aside(func() { n.sendWithheld(s) }):
		s.withheld = &withheld{after: r.sequence}
	}
}

// sendWithheld sends frames as their turn comes, until none waits.
func (n *Node) sendWithheld(s *session) {
	for more := true; more; {
		ctx, cancel := context.WithTimeout(n.ctx, withholdMax)
		err := n.recorded(ctx)
		cancel()
		n.locked(func() {
			r, w := &n.recorder, s.withheld
			if err != nil {
				r.overdue = r.sequence
			}
			due := slices.IndexFunc(w.frames, func(f withheldFrame) bool { return f.after > max(r.answered, r.overdue) })
			if more = due >= 0; !more {
				due = len(w.frames)
			}
			s.withheld = nil
			for _, f := range w.frames[:due] {
				n.send(s, f.kind, f.payload)
			}
			if more {
				w.frames, s.withheld = w.frames[due:], w
			}
		})
	}
}
