package service

import (
	"context"
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/node/view"
)

// Query routes a query. A query that needs the control plane or another node is answered later.
func (rt *router) Query(s *kernel.Session, q *mobulav1.Query) error {
	r := &mobulav1.Reply{Id: q.GetId()}
	switch k := q.GetKind().(type) {
	case *mobulav1.Query_GetActor:
		if !s.ChecksAccessItself() {
			k.GetActor.ActorId = nil // A client may use only the actors whose names or handles it has.
		}
		rt.Kernel.Queries.AnswerLater(s, q, r, func(context.Context) error {
			err := rt.Execution.Reconnector.GetActor(s, k.GetActor, r)
			execution.WarnAfterLookup(rt.Loop, rt.Kernel.Jobs, s, k.GetActor, r.GetActor())
			if aid, none := id.FromBytes[id.Actor](r.GetActor().GetActorId()); none == nil && s.Link == nil {
				rt.Cluster.Actors.PrepareCalls(s.Job, aid) // A program may call the actor and exit at once.
			}
			return err
		})
		return nil
	case *mobulav1.Query_Adopt:
		return rt.Execution.Reconnector.OnAdopt(s, q)
	case *mobulav1.Query_LocateActor, *mobulav1.Query_Peer:
		return &wire.ProtocolError{Reason: "query that only a node sends"}
	case *mobulav1.Query_Leave:
		rt.Execution.ReconnectNotifier.OnLeave(s)
	case *mobulav1.Query_KeyValue:
		rt.Kernel.Queries.AnswerLater(s, q, r, func(ctx context.Context) error {
			return rt.Kernel.Queries.KeyValue(ctx, s, k.KeyValue, r)
		})
		return nil
	case *mobulav1.Query_Resources:
		r.Total, r.Available = rt.Kernel.Status.Quantities()
	case *mobulav1.Query_StartPermit:
		return rt.Execution.Dispatcher.OnStartPermit(s, r)
	case *mobulav1.Query_Explain:
		rt.Kernel.Queries.AnswerLater(s, q, r, func(ctx context.Context) error {
			rt.View.Explainer.OnQuery(ctx, s, k.Explain, r)
			return nil
		})
		return nil
	case *mobulav1.Query_State:
		if k.State.GetMethod() == view.PublishStatus { // It is handled at once, so that documents keep their order.
			r.Error = rt.View.StatusBoard.Publish(s, k.State.GetRequest())
			break
		}
		if k.State.GetMethod() == view.DescribeActor {
			view.SetActorRepr(s, k.State.GetRequest())
			break
		}
		if k.State.GetMethod() == execution.ReplaceMethod && s.Link == nil {
			rt.Execution.Names.OnClientQuery(s, q, r)
		} else {
			rt.Kernel.Queries.AnswerLater(s, q, r, func(ctx context.Context) error {
				return rt.View.Lister.StateCall(ctx, k.State, r)
			})
		}
		return nil
	case *mobulav1.Query_CreatePlacementGroup, *mobulav1.Query_RemovePlacementGroup,
		*mobulav1.Query_ListPlacementGroups:
		if rt.Execution.Groups.OnQuery(s, q, r) {
			return nil
		}
	case *mobulav1.Query_ListNamedActors:
		rt.Kernel.Queries.AnswerLater(s, q, r, func(ctx context.Context) error {
			return rt.Execution.Actors.ListNames(ctx, s, k.ListNamedActors, r)
		})
		return nil
	case *mobulav1.Query_CopyBlock:
		rt.Kernel.Queries.AnswerLater(s, q, r, objects.BlockCopy(rt.Store, s, q, r))
		return nil
	case *mobulav1.Query_OfferCode:
		r.Error = kernel.BadRequest("only nodes can ask for code")
	case *mobulav1.Query_RenewHolds, *mobulav1.Query_LinkClosed, *mobulav1.Query_ReattachActor:
		r.Error = kernel.BadRequest("only a node sends queries about holds")
	case *mobulav1.Query_ServedModule:
		rt.Kernel.Queries.AnswerLater(s, q, r, func(context.Context) error {
			r.Error = rt.Kernel.Jobs.PutSchema(s.Job, k.ServedModule)
			return nil
		})
		return nil
	default:
		r.Error = &mobulav1.ErrorValue{
			Kind:    mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT,
			Message: fmt.Sprintf("this node does not know the query %T", q.GetKind()),
		}
	}
	rt.Kernel.Queries.Reply(s, r)
	return nil
}
