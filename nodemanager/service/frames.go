package service

import (
	"cmp"
	"context"
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/artifact"
	"github.com/mobula-dev/mobula/nodemanager/transfer"
)

// frames handles the frames of an inbox, up to the first one that fails or must wait.
func (n *Node) frames(s *session, in *inbox) error {
	for f := in.peek(); f != nil && !s.reconnection.pauseFor(f); f = in.peek() {
		in.advance()
		if err := n.frame(s, f); err != nil {
			return fmt.Errorf("frame %v of %s: %w", f.kind, s, err)
		}
	}
	return nil
}

// frame routes one frame to its component. An error means that the peer has violated the protocol, and closes the
// session. Every other failure is reported to the client in a result or a reply.
func (n *Node) frame(s *session, f *inbound) error {
	if f.err != nil {
		return f.err
	}
	kind, payload := f.kind, f.payload
	if s.link != nil {
		defer n.remote.dropTemporaryHolds()
		if kind != mobulav1.FrameKind_FRAME_KIND_NOTICE {
			defer s.link.forgetOwners()
		}
		if done, err := n.cluster.frame(s, kind, payload); done {
			return err
		}
	}
	switch kind {
	case mobulav1.FrameKind_FRAME_KIND_SUBMIT:
		return n.tasks.onSubmit(s, f.task, &f.submit)
	case mobulav1.FrameKind_FRAME_KIND_DONE:
		return n.dispatcher.onDone(s, &f.done, f.results)
	case mobulav1.FrameKind_FRAME_KIND_YIELD:
		return n.streams.onYield(s, payload)
	case mobulav1.FrameKind_FRAME_KIND_CHECKPOINT:
		return handle(s, payload, n.actors.onCheckpoint)
	case mobulav1.FrameKind_FRAME_KIND_CONSUMED:
		return handle(s, payload, n.streams.onConsumed)
	case mobulav1.FrameKind_FRAME_KIND_PUT:
		return n.objects.onPut(s, payload)
	case mobulav1.FrameKind_FRAME_KIND_RELEASE:
		return n.objects.onRelease(s, payload)
	case mobulav1.FrameKind_FRAME_KIND_HOLD:
		return handle(s, payload, n.objects.onHold)
	case mobulav1.FrameKind_FRAME_KIND_GET:
		return handle(s, payload, n.objects.onGet)
	case mobulav1.FrameKind_FRAME_KIND_TEMPLATE:
		return handle(s, payload, n.templates.onTemplate)
	case mobulav1.FrameKind_FRAME_KIND_CALL_SITE:
		return handle(s, payload, n.sessions.onCallSite)
	case mobulav1.FrameKind_FRAME_KIND_CREDIT:
		return handle(s, payload, func(s *session, m *mobulav1.Credit) error {
			n.output.onWritten(s, m.GetAcked())
			err := n.jobs.onCredit(s, m)
			n.answers.resume(s)
			return err
		})
	case mobulav1.FrameKind_FRAME_KIND_CANCEL:
		return handle(s, payload, n.tasks.onCancel)
	case mobulav1.FrameKind_FRAME_KIND_KILL_ACTOR:
		return handle(s, payload, n.actors.onKillActor)
	case mobulav1.FrameKind_FRAME_KIND_QUERY:
		return handle(s, payload, n.onQuery)
	case mobulav1.FrameKind_FRAME_KIND_SEGMENT, mobulav1.FrameKind_FRAME_KIND_GRANT_REQUEST,
		mobulav1.FrameKind_FRAME_KIND_UNPIN, mobulav1.FrameKind_FRAME_KIND_SEGMENT_GONE:
		return n.storage.onFrame(s, kind, payload)
	case mobulav1.FrameKind_FRAME_KIND_BLOCKED, mobulav1.FrameKind_FRAME_KIND_UNBLOCKED,
		mobulav1.FrameKind_FRAME_KIND_REVOKED:
		return n.dispatcher.onWorkerFrame(s, kind, payload)
	case mobulav1.FrameKind_FRAME_KIND_GOODBYE:
		return handle(s, payload, (*session).onGoodbye)
	default:
		return &wire.ProtocolError{Reason: "frame that a client does not send"}
	}
}

// linkFrame routes the frames that only nodes send to each other, and reports whether the frame was one of them.
func (n *Node) linkFrame(s *session, kind mobulav1.FrameKind, payload []byte) (bool, error) {
	if s.job.isNodeJob() &&
		(kind == mobulav1.FrameKind_FRAME_KIND_TEMPLATE || kind == mobulav1.FrameKind_FRAME_KIND_PUT) {
		return true, &wire.ProtocolError{Reason: "work on a link that belongs to no job"}
	}
	switch kind {
	case mobulav1.FrameKind_FRAME_KIND_RESULT:
		return true, handle(s, payload, n.spillback.onResult)
	case mobulav1.FrameKind_FRAME_KIND_VACANCY:
		return true, handle(s, payload, n.spillback.onCapacityReport)
	case mobulav1.FrameKind_FRAME_KIND_LOCATION:
		return true, handle(s, payload, n.locations.onLocation)
	case mobulav1.FrameKind_FRAME_KIND_ACTOR_GONE:
		return true, handle(s, payload, n.remoteActors.onActorGone)
	case mobulav1.FrameKind_FRAME_KIND_CREDIT:
		return true, handle(s, payload, n.spillback.onCredit)
	case mobulav1.FrameKind_FRAME_KIND_NOTICE:
		return true, handle(s, payload, func(s *session, m *mobulav1.Notice) error {
			if len(m.GetAlias()) > 0 {
				return n.actors.onAlias(m.GetAlias())
			}
			if m.GetOwner() != nil {
				return s.link.onOwnerNotice(m.GetOwner())
			}
			if m.GetDriverExited() {
				n.follower.onDriverExited(s.job)
			} else {
				n.loop.send(s.job.driver, mobulav1.FrameKind_FRAME_KIND_NOTICE, m)
			}
			return nil
		})
	case mobulav1.FrameKind_FRAME_KIND_HOLD:
		return true, handle(s, payload, func(s *session, m *mobulav1.Hold) error {
			return cmp.Or(n.objects.onHold(s, m), n.actors.announceHeld(s, m), n.lineageRecords.onHeld(m))
		})
	case mobulav1.FrameKind_FRAME_KIND_TEMPLATE:
		return true, handle(s, payload, func(s *session, m *mobulav1.Template) error {
			number := m.GetId()
			if err := n.templates.onTemplate(s, m); err != nil {
				return err
			}
			err := onPeerTemplate(s.link, s.template(number))
			if s.job.Driverless() { // The job may have had only calls on this node.
				n.follower.follow(s.job)
			}
			return err
		})
	case mobulav1.FrameKind_FRAME_KIND_REPLY:
		return true, handle(s, payload, n.peers.onReply)
	case mobulav1.FrameKind_FRAME_KIND_COLLECT:
		return true, handle(s, payload, n.remote.onCollect)
	default:
		return false, nil
	}
}

// readable is a pointer to a protobuf message M.
type readable[M any] interface {
	*M
	UnmarshalVT(payload []byte) error
}

// handle decodes the message of a frame and calls its handler. The handlers of the most frequent frames do not use it:
// their messages are reused.
func handle[M any, P readable[M]](s *session, payload []byte, handler func(*session, P) error) error {
	m := P(new(M))
	if err := m.UnmarshalVT(payload); err != nil {
		return err
	}
	return handler(s, m)
}

// onQuery routes a query. A query that needs the control plane or another node is answered later.
func (n *Node) onQuery(s *session, q *mobulav1.Query) error {
	r := &mobulav1.Reply{Id: q.GetId()}
	switch k := q.GetKind().(type) {
	case *mobulav1.Query_GetActor:
		if s.link == nil {
			k.GetActor.ActorId = nil // A client may use only the actors whose names or handles it has.
		}
		n.queries.answerLater(s, q, r, func(context.Context) error {
			err := n.adopter.getActor(s, k.GetActor, r)
			warnAfterLookup(n.loop, n.jobs, s, k.GetActor, r.GetActor())
			if aid, none := id.FromBytes[id.Actor](r.GetActor().GetActorId()); none == nil && s.link == nil &&
				n.cluster.prepareCalls != nil {
				n.cluster.prepareCalls(s.job, aid) // A program may call the actor and exit at once.
			}
			return err
		})
		return nil
	case *mobulav1.Query_Adopt:
		if s.link == nil {
			return n.adopter.onAdopt(s, q)
		}
		n.peering.lendToMoved(n.mover, s, k.Adopt, r)
	case *mobulav1.Query_LocateActor:
		if s.link == nil {
			return &wire.ProtocolError{Reason: "query that only a node sends"}
		}
		n.cluster.locateActor(k.LocateActor, r)
	case *mobulav1.Query_Leave:
		n.mover.onLeave(s)
	case *mobulav1.Query_KeyValue:
		n.queries.answerLater(s, q, r, func(ctx context.Context) error {
			return n.queries.keyValue(ctx, s, k.KeyValue, r)
		})
		return nil
	case *mobulav1.Query_Resources:
		r.Total, r.Available = n.status.quantities()
	case *mobulav1.Query_StartPermit:
		return n.dispatcher.onStartPermit(s, r)
	case *mobulav1.Query_Explain:
		n.queries.answerLater(s, q, r, func(ctx context.Context) error {
			n.explainer.onQuery(ctx, s, k.Explain, r)
			return nil
		})
		return nil
	case *mobulav1.Query_State:
		if k.State.GetMethod() == publishStatus { // It is handled at once, so that documents keep their order.
			r.Error = n.statusBoard.publish(s, k.State.GetRequest())
			break
		}
		if k.State.GetMethod() == replaceMethod && s.link == nil {
			n.names.onClientQuery(s, q, r)
		} else if !n.cycles.onQuery(s, q, r) && (s.link == nil || !n.cluster.peerQuery(s, q, r)) {
			n.queries.answerLater(s, q, r, func(ctx context.Context) error {
				return n.lister.stateCall(ctx, k.State, r)
			})
		}
		return nil
	case *mobulav1.Query_CreatePlacementGroup, *mobulav1.Query_RemovePlacementGroup,
		*mobulav1.Query_ListPlacementGroups:
		if n.groups.onQuery(s, q, r) {
			return nil
		}
	case *mobulav1.Query_ListNamedActors:
		n.queries.answerLater(s, q, r, func(ctx context.Context) error {
			return n.actors.listNames(ctx, s, k.ListNamedActors, r)
		})
		return nil
	case *mobulav1.Query_CopyBlock:
		n.queries.answerLater(s, q, r, blockCopy(n.store, s, q, r))
		return nil
	case *mobulav1.Query_OfferCode:
		n.shipper.onQuery(s, q, r)
		return nil
	case *mobulav1.Query_RenewHolds, *mobulav1.Query_LinkClosed, *mobulav1.Query_ReattachActor:
		switch {
		case s.link == nil:
			r.Error = badRequest("only a node sends queries about holds")
		case q.GetReattachActor() != nil:
			n.cluster.reattach(s, q.GetReattachActor(), r)
		default:
			n.peering.answerHolds(n.renewer, s, q, r)
		}
	case *mobulav1.Query_ServedModule:
		n.queries.answerLater(s, q, r, func(context.Context) error {
			r.Error = n.jobs.putSchema(s.job, k.ServedModule)
			return nil
		})
		return nil
	default:
		r.Error = &mobulav1.ErrorValue{
			Kind:    mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT,
			Message: fmt.Sprintf("this node does not know the query %T", q.GetKind()),
		}
	}
	n.queries.reply(s, r)
	return nil
}

// transferSource finds the bytes for which another node asks. If an object must first be pulled or verified, it waits
// for that. The caller must not hold the lock.
func (n *Node) transferSource(ctx context.Context, key transfer.Key) (transfer.Source, error) {
	switch key.Kind {
	case transfer.KindExecutable:
		return n.jobs.executableSource(id.Job(key.ID[:len(id.Job{})]), artifact.ProgramKey(key.ID[len(id.Job{}):]))
	case transfer.KindSnapshot:
		return n.artifacts.OpenSnapshot(key)
	case transfer.KindObject:
	}
	return n.locations.awaitSource(ctx, key)
}
