package service

import (
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
)

// onStartPermit answers a worker that wants to start a queued task that must not run twice.
func (dp *dispatcher) onStartPermit(s *session, r *mobulav1.Reply) error {
	if s.worker == nil {
		return &wire.ProtocolError{Reason: "query that only a worker sends"}
	}
	if valid, ok := dp.lifecycle.Permit(&s.worker.Executor, dp.loop.now()); ok {
		r.PermitNs = valid
		dp.loop.send(s, mobulav1.FrameKind_FRAME_KIND_REPLY, r)
	}
	dp.loop.applyLifecycleEffects()
	return nil
}

// awaitPermit tells the lifecycle machine after a delay whether all frames of a worker have been handled.
func (dp *dispatcher) awaitPermit(w *worker, delay time.Duration) {
	time.AfterFunc(delay, func() {
		dp.loop.locked(func() {
			if w.session != nil && !dp.loop.closing() {
				dp.lifecycle.PermitDue(&w.Executor, w.session.conn.AwaitsInput(), dp.loop.now())
				dp.loop.applyLifecycleEffects()
			}
		})
	})
}
