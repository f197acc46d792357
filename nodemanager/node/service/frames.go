package service

import (
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/cgroup"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// Frames handles the frames of an inbox, up to the first one that fails or must wait.
func (rt *router) Frames(s *kernel.Session, in *kernel.Inbox) error {
	for f := in.Peek(); f != nil && !rt.Execution.Reconnector.MustPause(s, f); f = in.Peek() {
		if s.Link != nil && f.Kind == mobulav1.FrameKind_FRAME_KIND_SUBMIT && f.Err == nil {
			if step := rt.Cluster.Events.BeforeSubmit(&f.Submit); step != nil {
				return execution.UnlockedStep(func() error { step(); return nil })
			}
		}
		in.Advance()
		err := f.Err
		switch {
		case err != nil:
		case s.Link != nil:
			err = rt.Cluster.Events.PeerFrame(s, f)
		default:
			err = rt.Frame(s, f)
		}
		if err != nil {
			return fmt.Errorf("frame %v of %s: %w", f.Kind, s, err)
		}
	}
	return nil
}

// Frame routes one frame to its component. An error means that the sender has violated the protocol, and closes the
// session. Every other failure is reported to the client in a result or a reply.
func (rt *router) Frame(s *kernel.Session, f *kernel.Inbound) error {
	kind, payload := f.Kind, f.Payload
	switch kind {
	case mobulav1.FrameKind_FRAME_KIND_SUBMIT:
		return rt.Execution.Tasks.OnSubmit(s, f.Task, &f.Submit)
	case mobulav1.FrameKind_FRAME_KIND_DONE:
		if w := s.Worker; w != nil && w.Limits.Memory > 0 && w.Limits.Group != nil {
			return execution.UnlockedStep(func() error { return rt.onLimitedDone(s, f) })
		}
		return rt.onDone(s, f)
	case mobulav1.FrameKind_FRAME_KIND_YIELD:
		return rt.Execution.Streams.OnYield(s, payload)
	case mobulav1.FrameKind_FRAME_KIND_CHECKPOINT:
		return kernel.HandleFrame(s, payload, rt.Checkpoints.Committer.OnCheckpoint)
	case mobulav1.FrameKind_FRAME_KIND_CONSUMED:
		return kernel.HandleFrame(s, payload, rt.Execution.Streams.OnConsumed)
	case mobulav1.FrameKind_FRAME_KIND_PUT:
		return rt.Objects.Table.OnPut(s, payload)
	case mobulav1.FrameKind_FRAME_KIND_RELEASE:
		return rt.Objects.Table.OnRelease(s, payload)
	case mobulav1.FrameKind_FRAME_KIND_HOLD:
		return kernel.HandleFrame(s, payload, rt.Objects.Table.OnHold)
	case mobulav1.FrameKind_FRAME_KIND_GET:
		return kernel.HandleFrame(s, payload, rt.Objects.Table.OnGet)
	case mobulav1.FrameKind_FRAME_KIND_TEMPLATE:
		return kernel.HandleFrame(s, payload, rt.Execution.Templates.OnTemplate)
	case mobulav1.FrameKind_FRAME_KIND_CALL_SITE:
		return kernel.HandleFrame(s, payload, rt.Execution.Sessions.OnCallSite)
	case mobulav1.FrameKind_FRAME_KIND_CREDIT:
		return kernel.HandleFrame(s, payload, func(s *kernel.Session, m *mobulav1.Credit) error {
			rt.Workers.Output.OnWritten(s, m.GetAcked())
			err := rt.Kernel.Jobs.OnCredit(s, m)
			rt.Objects.Answers.Resume(s)
			return err
		})
	case mobulav1.FrameKind_FRAME_KIND_CANCEL:
		return kernel.HandleFrame(s, payload, rt.Execution.Tasks.OnCancel)
	case mobulav1.FrameKind_FRAME_KIND_KILL_ACTOR:
		return kernel.HandleFrame(s, payload, rt.Execution.Actors.OnKillActor)
	case mobulav1.FrameKind_FRAME_KIND_QUERY:
		return kernel.HandleFrame(s, payload, rt.Query)
	case mobulav1.FrameKind_FRAME_KIND_GRANT_REQUEST:
		if step := rt.Objects.Storage.LimitedGrantRequest(s, payload); step != nil {
			return execution.UnlockedStep(step)
		}
		return rt.Objects.Storage.OnFrame(s, kind, payload)
	case mobulav1.FrameKind_FRAME_KIND_SEGMENT, mobulav1.FrameKind_FRAME_KIND_UNPIN,
		mobulav1.FrameKind_FRAME_KIND_SEGMENT_GONE:
		return rt.Objects.Storage.OnFrame(s, kind, payload)
	case mobulav1.FrameKind_FRAME_KIND_BLOCKED, mobulav1.FrameKind_FRAME_KIND_UNBLOCKED,
		mobulav1.FrameKind_FRAME_KIND_REVOKED:
		return rt.Execution.Dispatcher.OnWorkerFrame(s, kind, payload)
	case mobulav1.FrameKind_FRAME_KIND_GOODBYE:
		return kernel.HandleFrame(s, payload, (*kernel.Session).OnGoodbye)
	default:
		return &wire.ProtocolError{Reason: "frame that a client does not send"}
	}
}

// onLimitedDone handles the outcome of a task whose worker has a memory limit in a control group. If the kernel has
// killed a subprocess, the outcome is dropped, and the task fails with its worker. It is called without the lock.
func (rt *router) onLimitedDone(s *kernel.Session, f *kernel.Inbound) (err error) {
	overLimit := s.Worker.Limits.Group.Killed() == cgroup.OverLimit
	rt.Loop.Locked(func() {
		if overLimit && s.Worker.Busy() {
			rt.Workers.Limiter.Kill(s.Worker)
		} else {
			err = rt.onDone(s, f)
		}
	})
	return err
}

// onDone passes the outcome of a task to the dispatcher, unless it must wait for the commit of a checkpoint.
func (rt *router) onDone(s *kernel.Session, f *kernel.Inbound) error {
	if rt.Checkpoints.Calls.Holds(s, &f.Done, f.Results) {
		return nil
	}
	return rt.Execution.Dispatcher.OnDone(s, &f.Done, f.Results)
}
