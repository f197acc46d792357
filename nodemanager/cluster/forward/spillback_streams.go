package forward

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// onStreamSent records that a streaming task was sent to a peer.
func (sb *Spillback) onStreamSent(t *kernel.Task) {
	sb.streams.OnSent(t)
	// The effect may come only after a task with the same id was sent.
	if l := t.ForwardedTo(); l != nil && t.Stream().Abandoned() {
		sb.ForwardProgress(l, t, t.Stream().ReadCount())
	}
	sb.Loop.ApplyLifecycleEffects()
}

// ForwardProgress passes a read count to the peer that has a stream. The frame names the stream by its id. It is
// therefore not sent if the peer has got a later task with that id, because it could stop that task, whose reader would
// then miss items.
func (sb *Spillback) ForwardProgress(l *kernel.Link, t *kernel.Task, count uint64) {
	if oid := t.ID().Object(0); forwardingOf(l).latestStreams[t.ID()] <= t.Run {
		sb.Loop.Send(l.Session, mobulav1.FrameKind_FRAME_KIND_CONSUMED,
			&mobulav1.Consumed{ObjectId: oid[:], Items: count})
	}
}

// onItem handles an item of a forwarded stream. The peer keeps the item until this node releases it, so that unread
// items use up the producer's credit there.
func (sb *Spillback) onItem(l *kernel.Link, e *forwardedTask, m *mobulav1.Result) error {
	if e.task != nil {
		wanted, err := sb.Lifecycle.Item(&l.Executor, &e.task.Task, m.GetIndex(), 0)
		if err != nil {
			return &wire.ProtocolError{Reason: err.Error()}
		}
		sb.Loop.ApplyLifecycleEffects()
		if !sb.streams.ReadIfReconstruction(e.task, m.GetIndex()) && wanted ||
			sb.streams.AwaitsItem(e.task, m.GetIndex()) || execution.CollectsItems(e.task) {
			return sb.streams.Yield(l.Session, e.task.Original(), m.GetIndex(), m.GetValue(), wanted)
		}
	}
	oid := e.id.Object(m.GetIndex())
	sb.Loop.Send(l.Session, mobulav1.FrameKind_FRAME_KIND_RELEASE, &mobulav1.Release{ObjectIds: oid[:]})
	return nil
}
