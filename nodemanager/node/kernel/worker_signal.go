package kernel

import (
	"sync/atomic"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
)

// signalInterval is the time between two signals to a worker whose socket is too full for an urgent frame.
const signalInterval = 20 * time.Millisecond

// UrgentFrames sends frames to a worker that reads its socket only after a signal. It needs no lock.
type UrgentFrames struct {
	unwritten atomic.Int32
}

// Send queues a frame, and signals the worker once the frame is written. Earlier frames may fill the socket, so the
// worker is also signalled repeatedly until then, or until the connection fails.
func (u *UrgentFrames) Send(conn *wire.Conn, p Process, kind mobulav1.FrameKind, m wire.Message) error {
	if u.unwritten.Add(1) == 1 {
		u.signalLater(conn, p)
	}
	err := conn.SendThen(kind, m, func() {
		u.unwritten.Add(-1)
		p.Signal()
	})
	if err != nil {
		u.unwritten.Add(-1)
	}
	return err
}

func (u *UrgentFrames) signalLater(conn *wire.Conn, p Process) {
	time.AfterFunc(signalInterval, func() {
		if u.unwritten.Load() > 0 && conn.Err() == nil {
			p.Signal()
			u.signalLater(conn, p)
		}
	})
}
