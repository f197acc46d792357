package execution

import (
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// OnStartPermit answers a worker that wants to start a queued task that must not run twice.
func (dp *Dispatcher) OnStartPermit(s *kernel.Session, r *mobulav1.Reply) error {
	if s.Worker == nil {
		return &wire.ProtocolError{Reason: "query that only a worker sends"}
	}
	if valid, ok := dp.Lifecycle.Permit(&s.Worker.Executor, dp.Loop.Now()); ok {
		r.PermitNs = valid
		dp.Loop.Send(s, mobulav1.FrameKind_FRAME_KIND_REPLY, r)
	}
	dp.Loop.ApplyLifecycleEffects()
	return nil
}

// AwaitPermit tells the lifecycle machine after a delay whether all frames of a worker have been handled.
func (dp *Dispatcher) AwaitPermit(w *kernel.Worker, delay time.Duration) {
	time.AfterFunc(delay, func() {
		dp.Loop.Locked(func() {
			if w.Session != nil && !dp.Loop.Closing() {
				dp.Lifecycle.PermitDue(&w.Executor, w.Session.Conn.AwaitsInput(), dp.Loop.Now())
				dp.Loop.ApplyLifecycleEffects()
			}
		})
	})
}
