package cluster

import (
	"cmp"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/execution"
	"github.com/mobula-dev/mobula/nodemanager/kernel"
)

// peerFrame handles a frame of a peer. It routes the frames that only nodes send to each other, or that mean more when
// a node sends them. It passes the others to the node.
func (c eventPort) peerFrame(s *kernel.Session, f *kernel.Inbound) error {
	kind, payload := f.Kind, f.Payload
	if s.Job.IsNodeJob() &&
		(kind == mobulav1.FrameKind_FRAME_KIND_TEMPLATE || kind == mobulav1.FrameKind_FRAME_KIND_PUT) {
		return &wire.ProtocolError{Reason: "work on a link that belongs to no job"}
	}
	switch kind {
	case mobulav1.FrameKind_FRAME_KIND_RESULT:
		return kernel.HandleFrame(s, payload, c.Forwarding.Spillback.OnResult)
	case mobulav1.FrameKind_FRAME_KIND_VACANCY:
		return kernel.HandleFrame(s, payload, c.onVacancy)
	case mobulav1.FrameKind_FRAME_KIND_LOCATION:
		return kernel.HandleFrame(s, payload, c.Remote.Locations.OnLocation)
	case mobulav1.FrameKind_FRAME_KIND_ACTOR_GONE:
		return kernel.HandleFrame(s, payload, c.Forwarding.RemoteActors.OnActorGone)
	case mobulav1.FrameKind_FRAME_KIND_CHECKPOINT:
		return kernel.HandleFrame(s, payload, c.Forwarding.RemoteActors.OnCheckpoint)
	case mobulav1.FrameKind_FRAME_KIND_CREDIT:
		return kernel.HandleFrame(s, payload, c.Forwarding.Spillback.OnCredit)
	case mobulav1.FrameKind_FRAME_KIND_NOTICE:
		return kernel.HandleFrame(s, payload, c.onNotice)
	case mobulav1.FrameKind_FRAME_KIND_HOLD:
		return kernel.HandleFrame(s, payload, c.onHold)
	case mobulav1.FrameKind_FRAME_KIND_TEMPLATE:
		return kernel.HandleFrame(s, payload, c.onTemplate)
	case mobulav1.FrameKind_FRAME_KIND_QUERY:
		return kernel.HandleFrame(s, payload, c.onQuery)
	case mobulav1.FrameKind_FRAME_KIND_REPLY:
		return kernel.HandleFrame(s, payload, c.Peers.Links.OnReply)
	case mobulav1.FrameKind_FRAME_KIND_COLLECT:
		return kernel.HandleFrame(s, payload, c.Remote.Table.OnCollect)
	default:
		return c.clients.Frame(s, f)
	}
}

// onVacancy routes a notice about a drain, or a frame about capacity.
func (c eventPort) onVacancy(s *kernel.Session, m *mobulav1.Vacancy) error {
	if m.GetDraining() != mobulav1.Draining_DRAINING_UNSPECIFIED {
		c.Recovery.Drains.OnNotice(s.Link, m)
		return nil
	}
	return c.Forwarding.Spillback.OnCapacityReport(s, m)
}

// onNotice routes an announcement of a peer. Output and warnings are passed on towards the driver.
func (c eventPort) onNotice(s *kernel.Session, m *mobulav1.Notice) error {
	switch {
	case len(m.GetAlias()) > 0:
		return c.Remote.Aliases.OnAlias(m.GetAlias())
	case m.GetOwner() != nil:
		return c.Remote.Table.OnOwnerNotice(s.Link, m.GetOwner())
	case m.GetDriverExited():
		c.Peers.Follower.OnDriverExited(s.Job)
	default:
		c.Loop.Send(s.Job.Driver, mobulav1.FrameKind_FRAME_KIND_NOTICE, m)
	}
	return nil
}

// onHold adds the holds of a peer, which must then be able to outlive this node.
func (c eventPort) onHold(s *kernel.Session, m *mobulav1.Hold) error {
	return cmp.Or(c.Objects.Table.OnHold(s, m), c.Remote.Aliases.AnnounceHeld(s, m), c.Remote.Lineage.OnHeld(m))
}

// onTemplate registers or unregisters a template of a peer.
func (c eventPort) onTemplate(s *kernel.Session, m *mobulav1.Template) error {
	number := m.GetId()
	if err := c.Forwarding.Spillback.OnTemplate(s, m); err != nil {
		return err
	}
	return c.Peers.Server.OnTemplate(s.Link, s.Template(number))
}

// onQuery routes the queries that only nodes send, and passes the others to the node.
func (c eventPort) onQuery(s *kernel.Session, q *mobulav1.Query) error {
	r := &mobulav1.Reply{Id: q.GetId()}
	switch k := q.GetKind().(type) {
	case *mobulav1.Query_Adopt:
		c.Execution.ReconnectNotifier.OnAdopt(s, k.Adopt, r, c.Forwarding.Router.Record)
	case *mobulav1.Query_LocateActor:
		c.Forwarding.Locator.OnQuery(k.LocateActor, r)
	case *mobulav1.Query_ReattachActor:
		c.Recovery.Handover.OnReattach(s, k.ReattachActor, r)
	case *mobulav1.Query_RenewHolds, *mobulav1.Query_LinkClosed:
		c.Recovery.Renewer.OnQuery(s, q, r)
	case *mobulav1.Query_OfferCode:
		c.Peers.Shipper.OnQuery(s, q, r)
		return nil
	case *mobulav1.Query_State:
		if c.onStateQuery(s, q, r) {
			return nil
		}
		return c.clients.Query(s, q)
	default:
		return c.clients.Query(s, q)
	}
	c.Kernel.Queries.Reply(s, r)
	return nil
}

// onStateQuery reports whether a call of the state API is a request between nodes. If so, the caller must not send r.
func (c eventPort) onStateQuery(s *kernel.Session, q *mobulav1.Query, r *mobulav1.Reply) bool {
	return c.cycles.onQuery(s, q, r) ||
		c.onOrphanQuery(s, q, r) ||
		c.Forwarding.Retries.OnQuery(s, q, r) ||
		c.Forwarding.Specs.OnQuery(s, q, r) ||
		c.Forwarding.Reconstruction.OnQuery(s, q, r) ||
		c.Recovery.TakeOverServer.OnQuery(s, q, r)
}

// onOrphanQuery reports whether a query is about orphans. If so, the caller must not send r.
func (c eventPort) onOrphanQuery(s *kernel.Session, q *mobulav1.Query, r *mobulav1.Reply) bool {
	switch call := q.GetState(); call.GetMethod() {
	case execution.MarkMethod:
		c.Execution.Orphans.OnMark(s, call.GetRequest())
	case summaryMethod:
		c.orphanSearch.onQuery(s, q, r)
	case execution.GroupUseMethod:
		r.State = c.orphanQueries.answerGroupUse(call)
		c.Kernel.Queries.Reply(s, r)
	case execution.ReplaceMethod:
		c.orphanQueries.onReplace(s, q, r)
	default:
		return false
	}
	return true
}
