package kernel

import (
	"sync/atomic"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
)

// signalInterval is the time between two signals to a worker whose socket is too full for an urgent frame.
const signalInterval = 20 * time.Millisecond

// repeatPauses are the times before the further signals for a frame that is written and not read. Python does not
// handle a signal that arrives just before a blocking system call. The number of signals is limited, because a worker
// in native code cannot read for any time, and each signal may interrupt one of its system calls.
var repeatPauses = []time.Duration{50 * time.Millisecond, 250 * time.Millisecond, time.Second}

// UrgentFrames sends frames to a worker that reads its socket only after a signal. It needs no lock.
type UrgentFrames struct {
	unwritten atomic.Int32
	written   atomic.Uint64 // the number of the last frame that was written
}

// Send queues a frame, and signals the worker once the frame is written. Earlier frames may fill the socket, so the
// worker is also signalled repeatedly until then, or until the connection fails. Afterwards it gets a few more signals
// while it has not read its socket.
func (u *UrgentFrames) Send(conn *wire.Conn, p Process, kind mobulav1.FrameKind, m wire.Message) error {
	if u.unwritten.Add(1) == 1 {
		u.signalLater(conn, p)
	}
	err := conn.SendThen(kind, m, func() {
		u.unwritten.Add(-1)
		p.Signal()
		u.repeatWhileUnread(conn, p, u.written.Add(1), repeatPauses)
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

// repeatWhileUnread signals the worker after each pause, until it has read its socket or a later frame takes over.
func (u *UrgentFrames) repeatWhileUnread(conn *wire.Conn, p Process, frame uint64, pauses []time.Duration) {
	if len(pauses) == 0 || !conn.MayHaveUnread() {
		return
	}
	time.AfterFunc(pauses[0], func() {
		if u.written.Load() == frame && conn.MayHaveUnread() {
			p.Signal()
			u.repeatWhileUnread(conn, p, frame, pauses[1:])
		}
	})
}
