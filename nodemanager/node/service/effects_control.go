package service

import (
	"context"
	"errors"

	"google.golang.org/grpc"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// runControlEffects applies and acknowledges the effects that the control plane has for this node, until the node
// closes.
func (rt *router) runControlEffects() {
	open := func(ctx context.Context, _ error) (grpc.ServerStreamingClient[mobulav1.WatchEffectsResponse], error) {
		return rt.Config.ControlPlane.WatchEffects(ctx, &mobulav1.WatchEffectsRequest{Node: rt.NodeRef()})
	}
	kernel.FollowStream(rt.Ctx, rt.Shared, open, func(m *mobulav1.WatchEffectsResponse) {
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
	})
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
