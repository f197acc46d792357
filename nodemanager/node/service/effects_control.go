package service

import (
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// runControlEffects applies the effects that the control plane has for this node, until the node closes.
func (rt *router) runControlEffects() {
	retry := backoff.New(kernel.RecordRetry, kernel.RecordRetryMax)
	for rt.Ctx.Err() == nil {
		err := rt.watchControlEffects(retry.Reset)
		if rt.Ctx.Err() != nil {
			return
		}
		if status.Code(err) != codes.FailedPrecondition { // That code means that the node is not registered yet.
			rt.Log.Debug("stream of effects ended; opening it again", "error", err)
		}
		retry.Wait(rt.Ctx)
	}
}

// watchControlEffects applies and acknowledges the effects of one stream, until the stream fails. It calls progress
// after each message.
func (rt *router) watchControlEffects(progress func()) error {
	stream, err := rt.Config.ControlPlane.WatchEffects(rt.Ctx, &mobulav1.WatchEffectsRequest{Node: rt.NodeRef()})
	if err != nil {
		return err
	}
	for {
		m, err := stream.Recv()
		if err != nil {
			return err
		}
		progress()
		rt.Loop.Locked(func() {
			last := uint64(0)
			for _, e := range m.GetEffects() {
				rt.controlEffect(e)
				last = e.GetId()
			}
			rt.Kernel.Recorder.Record(&mobulav1.Command{
				Kind: &mobulav1.Command_AckEffects{AckEffects: &mobulav1.AckEffects{Node: rt.NodeRef(), Through: last}},
			}, nil)
		})
	}
}

// controlEffect routes one effect of the control plane. The same effect may arrive more than once.
func (rt *router) controlEffect(e *mobulav1.Effect) {
	switch k := e.GetKind().(type) {
	case *mobulav1.Effect_EndActor:
		if len(k.EndActor.GetActorId()) != 16 {
			return
		}
		switch a := rt.Execution.Actors.Get([16]byte(k.EndActor.GetActorId())); {
		case a == nil || a.Remote():
		case a.Incarnation() == k.EndActor.GetIncarnation():
			rt.Execution.Actors.Kill(a, &mobulav1.KillActor{NoRestart: true})
		default: // The record was behind. A final kill also applies to a later incarnation.
			rt.Cluster.Events.ControlEffect(e)
		}
	case *mobulav1.Effect_EndJob:
		if len(k.EndJob.GetJobId()) != 16 {
			return
		}
		// The driver's node stops the driver. The exit of the driver then ends the job as usual.
		if j := rt.Kernel.Jobs.Get([16]byte(k.EndJob.GetJobId())); j != nil && j.Driver != nil && j.DriverLink == nil {
			j.Driver.Conn.Fail(errors.New("the control plane ended the job"))
		}
	case *mobulav1.Effect_GroupAnswer, *mobulav1.Effect_PlaceActor, *mobulav1.Effect_YieldActor:
		rt.Cluster.Events.ControlEffect(e)
	case *mobulav1.Effect_Drain:
		rt.Execution.Drainer.Begin(k.Drain.GetReason())
	}
}
