package session

import mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"

// OutputAcker tells the node how much of its workers' output a driver has written.
type OutputAcker struct{ s *Session }

// NewOutputAcker returns an OutputAcker that uses a driver's session.
func NewOutputAcker(s *Session) OutputAcker { return OutputAcker{s: s} }

// Ack acknowledges the first count notices of output. It sends nothing after Goodbye, because the node may have closed
// its end, and a failed write would discard the notices that have not been read yet.
func (a OutputAcker) Ack(count uint64) {
	s := a.s
	s.mu.Lock()
	sent := !s.closing.Load() &&
		s.conn.Send(mobulav1.FrameKind_FRAME_KIND_CREDIT, &mobulav1.Credit{Acked: count}) == nil
	s.mu.Unlock()
	if sent {
		s.conn.TryFlush()
	}
}
