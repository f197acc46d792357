package cluster

import (
	"cmp"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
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
		return kernel.HandleFrame(s, payload, c.onActorGone)
	case mobulav1.FrameKind_FRAME_KIND_CHECKPOINT:
		return kernel.HandleFrame(s, payload, c.Forwarding.RemoteActors.OnCheckpoint)
	case mobulav1.FrameKind_FRAME_KIND_CREDIT:
		return kernel.HandleFrame(s, payload, c.Forwarding.Spillback.OnCredit)
	case mobulav1.FrameKind_FRAME_KIND_NOTICE:
		return kernel.HandleFrame(s, payload, c.onNotice)
	case mobulav1.FrameKind_FRAME_KIND_HOLD:
		return kernel.HandleFrame(s, payload, c.onHold)
	case mobulav1.FrameKind_FRAME_KIND_RELEASE:
		if m := new(mobulav1.Release); c.Execution.PeerCopies.Any(s) && m.UnmarshalVT(payload) == nil {
			c.Execution.PeerCopies.OnReleased(s, m.GetObjectIds())
		}
		return c.clients.Frame(s, f)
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

// onActorGone routes a host's report about an actor of this node.
func (c eventPort) onActorGone(s *kernel.Session, m *mobulav1.ActorGone) error {
	if m.GetReplaced() {
		return c.Recovery.Replace.OnHostYielded(s, m)
	}
	return c.Forwarding.RemoteActors.OnActorGone(s, m)
}

// onVacancy routes a notice about a drain, or a frame about capacity.
func (c eventPort) onVacancy(s *kernel.Session, m *mobulav1.Vacancy) error {
	switch m.GetDraining() {
	case mobulav1.Draining_DRAINING_UNSPECIFIED:
		return c.onCapacityReport(s, m)
	case mobulav1.Draining_DRAINING_COPIED:
		return c.Execution.PeerCopies.OnCopied(s, m.GetCopiedObjectIds())
	default:
		c.Recovery.Drains.OnNotice(s.Link, m)
		return nil
	}
}

// onCapacityReport handles a peer's capacity report, or its request for one. If the template was refused because the
// job's program could not be stored, a request makes this node copy the program again.
func (c eventPort) onCapacityReport(s *kernel.Session, m *mobulav1.Vacancy) error {
	t := s.Template(m.GetTemplate())
	again := m.GetAsks() && !m.GetRecall() && t != nil && t.EndRefusal(kernel.PeerAsksAgain)
	if err := c.Forwarding.Spillback.OnCapacityReport(s, m); err != nil || !again {
		return err
	}
	return c.Peers.Server.OnTemplate(s.Link, t)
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
