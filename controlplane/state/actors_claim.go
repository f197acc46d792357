package state

import (
	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// knowsClaims reports whether the rules of the entry know ClaimActor.
func (s *State) knowsClaims() bool { return s.version == 0 || s.version >= 4 }

// knowsUnclaimed reports whether the rules of the entry protect an actor that no node has begun to start.
func knowsUnclaimed(s *State) bool { return s.version == 0 || s.version >= 6 }

// knowsLateReleases reports whether the rules of the entry allow a takeover after a release that follows a host's loss.
func knowsLateReleases(s *State) bool { return s.version == 0 || s.version >= 10 }

// hasLostItsHost reports whether an actor has gone back to its owner because its latest host is dead.
func hasLostItsHost(s *State, a *mobulav1.ActorRecord) bool {
	host := a.GetCause().GetNode()
	if host == nil || a.GetStatus() == mobulav1.ActorStatus_ACTOR_STATUS_ALIVE || !knowsLateReleases(s) {
		return false
	}
	_, gone := s.liveNode(host)
	return gone != nil
}

// awaitClaim notes in a new version of a record that the incarnation has no host yet.
func awaitClaim(s *State, a *mobulav1.ActorRecord) {
	a.Unclaimed = a.GetMaxRestarts() != 0 && knowsUnclaimed(s)
}

// claimActor changes the node or the owner of an actor.
func (s *State) claimActor(c *mobulav1.ClaimActor) *mobulav1.CommandResult {
	node, refused := s.liveNode(c.GetNode())
	if refused != nil {
		return refused
	}
	if c.GetKind() == mobulav1.ClaimActor_KIND_DECLINE {
		return restorableOf(s).declineActor(c.GetActorId(), node.GetRef())
	}
	actor, refused := s.alive(c.GetActorId())
	if refused == nil && c.GetKind() == mobulav1.ClaimActor_KIND_HOST {
		actor, refused = s.incarnation(c.GetActorId(), c.GetIncarnation())
	}
	if refused != nil {
		return refused
	}
	next, started := proto.CloneOf(actor), actor.GetStatus() == mobulav1.ActorStatus_ACTOR_STATUS_ALIVE
	_, ownerIsGone := s.liveNode(actor.GetHome())
	isOwner, isHost := epochKey(actor.GetHome()) == epochKey(node.GetRef()),
		epochKey(actor.GetNode()) == epochKey(node.GetRef())
	switch kind := c.GetKind(); {
	case kind == mobulav1.ClaimActor_KIND_HOST && !started:
		next.Node, next.Unclaimed = node.GetRef(), false
	case kind == mobulav1.ClaimActor_KIND_OWN &&
		(ownerIsGone != nil || isOwner || epochKey(actor.GetHome()) == epochKey(c.GetPreviousOwner())):
		next.Home = node.GetRef()
	case kind == mobulav1.ClaimActor_KIND_RELEASE && isOwner && !isHost:
		next.Home = actor.GetNode()
	case kind == mobulav1.ClaimActor_KIND_RELEASE && isOwner && durableStatesOf(s).guards(actor):
		return about(ok(), durableStatesOf(s).giveUp(actor, "its owner has released it", node.GetRef()))
	case kind == mobulav1.ClaimActor_KIND_RELEASE && isOwner && hasLostItsHost(s, actor):
		// The host may have passed the handle on. A holder can take the actor over, as if the release had come first.
		next.Node, next.Home = actor.GetCause().GetNode(), actor.GetCause().GetNode()
		return about(ok(), restorableOf(s).loseActor(next, &mobulav1.Cause{
			Kind: mobulav1.CauseKind_CAUSE_KIND_NODE_LOST, Message: actor.GetCause().GetMessage(), Node: next.GetNode(),
		}))
	case kind == mobulav1.ClaimActor_KIND_RELEASE && isOwner: // No node runs the actor, and nobody wants it any more.
		s.releaseName(actor)
		return about(ok(), s.finalizeActor(actor,
			&mobulav1.Cause{Kind: mobulav1.CauseKind_CAUSE_KIND_EXITED, Message: "no handle of it was left"}))
	case kind != mobulav1.ClaimActor_KIND_RELEASE || started || !isHost:
		return about(refuse(mobulav1.ResultCode_RESULT_CODE_CONFLICT,
			"actor %x belongs to another node, or runs on another node", c.GetActorId()), actor)
	case ownerIsGone != nil:
		lost := &mobulav1.Cause{
			Kind:    mobulav1.CauseKind_CAUSE_KIND_NODE_LOST,
			Message: epochText(actor.GetHome()) + " was lost",
			Node:    actor.GetHome(),
		}
		awaitClaim(s, next)
		return about(ok(), restorableOf(s).loseActor(next, lost))
	default:
		next.Node = actor.GetHome()
		awaitClaim(s, next)
	}
	s.putActor(next)
	return about(ok(), next)
}
