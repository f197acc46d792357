package peers

import (
	"context"
	"slices"

	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/system/recorder"
)

// Barrier holds back the frames of a session until the control plane has committed the commands that were queued
// before them. That is how a ref leaves this node only after its lineage record is committed.
//
// Invariants:
//   - Frames keep their order. All later frames wait too, so the peer sees no more than a slow network.
//   - A session has held frames exactly while one sendCommitted goroutine runs for it. That method runs without the
//     lock.
type Barrier struct {
	*kernel.Shared
	recorder *recorder.Recorder
	answers  *objects.AnswerPacer

	overdue uint64 // the number of the last command that was queued when a wait timed out
}

// Hold makes the frames that are sent to a session from now on wait until all commands that are queued now have been
// committed.
func (b *Barrier) Hold(s *kernel.Session) {
	switch {
	case s.Held != nil:
		s.Held.After = b.recorder.Queued()
	case b.recorder.Committed() >= b.overdue && b.Loop.GoBackground(func() { b.sendCommitted(s) }):
		s.Held = &kernel.HeldFrames{After: b.recorder.Queued()}
	}
}

// sendCommitted sends held frames as their commands are committed, until no frame is left.
func (b *Barrier) sendCommitted(s *kernel.Session) {
	for more := true; more; {
		ctx, cancel := context.WithTimeout(b.Ctx, b.Limits.Barrier)
		err := b.recorder.Flush(ctx)
		cancel()
		b.Loop.Locked(func() {
			held := s.Held
			if err != nil {
				b.overdue = b.recorder.Queued()
			}
			due := slices.IndexFunc(held.Frames, func(f kernel.HeldFrame) bool {
				return f.After > max(b.recorder.Committed(), b.overdue)
			})
			if more = due >= 0; !more {
				due = len(held.Frames)
			}
			s.Held = nil
			for _, f := range held.Take(due) {
				b.Loop.Send(s, f.Kind, f.Payload)
			}
			if more {
				s.Held = held
			}
			b.answers.Resume(s)
		})
	}
}
