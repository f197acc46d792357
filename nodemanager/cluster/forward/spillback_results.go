package forward

import (
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// OnResult handles a result of a forwarded task, or the outcome of a borrowed object.
func (sb *Spillback) OnResult(s *kernel.Session, m *mobulav1.Result) error {
	if m.GetSequence() == 0 {
		return sb.remote.OnOwnerResult(s, m)
	}
	l := s.Link
	fw := forwardingOf(l)
	e := fw.forwarded[m.GetSequence()]
	if e == nil {
		return &wire.ProtocolError{
			Reason: fmt.Sprintf("result of task %d, which was not forwarded to this peer", m.GetSequence()),
		}
	}
	e.noteStarted()
	fw.onHeard(sb.Loop.Now())
	if e.stream && m.GetIndex() > 0 {
		return sb.onItem(l, e, m)
	}
	fw.countResult(m.GetSequence(), e)
	t := e.task
	if t == nil {
		sb.discardResult(l, e, m)
		return nil
	}
	o := t.WithResults().Result(m.GetIndex())
	if a := t.Target(); a != nil && a.IsRestartTask(&t.Task) {
		o = a.Handle
	}
	if o == nil {
		return &wire.ProtocolError{Reason: fmt.Sprintf("%s has no result %d", t.Template.Name, m.GetIndex())}
	}
	v, err := sb.objects.Decode(s, o.ID, m.GetValue())
	if err != nil {
		return err
	}
	if v.Failed {
		e.task = nil // the remaining results carry the same error
		if why := m.GetReturned(); why != mobulav1.CallReturn_CALL_RETURN_UNSPECIFIED &&
			t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD {
			sb.onCallReturned(t, why, errorvalue.Decode(v.Encoded), sb.Loop.Now()-e.sent)
		} else {
			if len(v.Refs) > 0 { // The peer holds the error until this node has borrowed its stored parts.
				sb.remote.TrackResult(l, o, v, false)
			}
			sb.onForwardedFailed(l, t, v, sb.Loop.Now()-e.sent)
		}
		return nil
	}
	sb.arbiter.Keep(t)
	if handle := t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR; handle || o.Value() == nil {
		sb.remote.TrackResult(l, o, v, handle)
		sb.objects.Resolve(o, v)
	} else if v.Stored || len(v.Refs) > 0 { // the task was reconstructed for another of its results
		sb.Loop.Send(s, mobulav1.FrameKind_FRAME_KIND_RELEASE, &mobulav1.Release{ObjectIds: o.ID[:]})
	}
	if e.left == 0 {
		fw.freeCapacity(t.Template)
		if t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
			fw.occupy(t.Template)
		}
		sb.Lifecycle.Returned(&t.Task, sb.Loop.Now()-e.sent, sb.Loop.Now())
		sb.Lifecycle.Finished(&t.Task, &l.Executor, sb.Loop.Now())
		sb.tasks.Finish(t, &l.Executor, max(1, sb.Loop.Now()-e.sent))
		sb.Loop.ApplyLifecycleEffects()
		sb.refill(l, t.Template)
	}
	return nil
}

// discardResult releases a result of an abandoned or failed task. After the last result, it also releases the task's
// arguments.
func (sb *Spillback) discardResult(l *kernel.Link, e *forwardedTask, m *mobulav1.Result) {
	v := &sb.scratchValue
	kernel.ResetValue(v)
	if v.UnmarshalVTUnsafe(m.GetValue()) == nil && (v.GetAwayBytes() > 0 || len(v.GetRefs()) > 0) {
		oid := e.id.Object(m.GetIndex())
		sb.Loop.Send(l.Session, mobulav1.FrameKind_FRAME_KIND_RELEASE, &mobulav1.Release{ObjectIds: oid[:]})
	}
	if e.left == 0 {
		for _, o := range e.refs {
			sb.Dir.Drop(o)
		}
	}
}

// onForwardedFailed handles a task that has failed on a peer. If the peer could not start the task, the task is queued
// here again.
func (sb *Spillback) onForwardedFailed(l *kernel.Link, t *kernel.Task, v *ownership.Value, ran int64) {
	forwardingOf(l).freeCapacity(t.Template)
	e := errorvalue.Decode(v.Encoded)
	if t.Template.Kind != mobulav1.TemplateKind_TEMPLATE_KIND_METHOD && kernel.Declines(e) && t.Stopped() == nil {
		sb.onDeclined(l, t, e)
		return
	}
	sb.Lifecycle.Returned(&t.Task, ran, sb.Loop.Now())
	sb.Lifecycle.Failed(&t.Task, e, false, sb.Loop.Now())
	sb.Loop.ApplyLifecycleEffects()
	sb.refill(l, t.Template)
}
