package state

import (
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// shutDown follows the name of an epoch in the cause of the jobs and actors that ended because the epoch was shut down
// in order.
const shutDown = " shut down"

// registerNode starts an epoch of a node, and ends the previous epoch if it is still alive.
func (s *State) registerNode(c *mobulav1.RegisterNode) *mobulav1.CommandResult {
	ref := &mobulav1.NodeRef{NodeId: c.GetRef().GetNodeId(), Epoch: c.GetRef().GetEpoch()}
	old, exists := s.nodes.get(string(ref.GetNodeId()))
	newest := old.GetRef().GetEpoch()
	if ref.GetEpoch() == 0 {
		ref.Epoch = newest + 1
	}
	next := &mobulav1.NodeRecord{
		Ref:              ref,
		Status:           mobulav1.NodeStatus_NODE_STATUS_ALIVE,
		Address:          c.GetAddress(),
		Hostname:         c.GetHostname(),
		Build:            c.GetBuild(),
		Pid:              c.GetPid(),
		Resources:        c.GetResources(),
		Labels:           c.GetLabels(),
		RegisteredUnixNs: s.now,
	}
	switch {
	case exists && (ref.GetEpoch() < newest || (ref.GetEpoch() == newest && dead(old))):
		r := refuse(mobulav1.ResultCode_RESULT_CODE_STALE, "%s is over, the newest epoch is %d", epochText(ref), newest)
		r.Epoch = newest
		return r
	case exists && ref.GetEpoch() == newest:
		next.Status, next.DrainReason, next.RegisteredUnixNs = old.GetStatus(), old.GetDrainReason(),
			old.GetRegisteredUnixNs()
	case exists && !dead(old):
		s.supersede(old, ref)
	case s.nodes.len()-s.deadNodes.len() >= MaxLiveNodes:
		return refuse(mobulav1.ResultCode_RESULT_CODE_LIMIT_EXCEEDED,
			"%d nodes are alive, which is the limit", MaxLiveNodes)
	}
	s.putNode(next)
	s.adoptGroups(ref)
	restorableOf(s).onNodeRegistered()
	r := ok()
	r.Epoch = ref.GetEpoch()
	return r
}

// supersede ends an epoch of a node because a newer one starts.
func (s *State) supersede(old *mobulav1.NodeRecord, by *mobulav1.NodeRef) {
	s.endEpoch(old, mobulav1.CauseKind_CAUSE_KIND_SUPERSEDED,
		fmt.Sprintf("the node started again with epoch %d", by.GetEpoch()))
}

// drainNode stops new work on a node.
func (s *State) drainNode(c *mobulav1.DrainNode) *mobulav1.CommandResult {
	ref := c.GetRef()
	if ref.GetEpoch() == 0 {
		newest, _ := s.nodes.get(string(ref.GetNodeId()))
		ref = &mobulav1.NodeRef{NodeId: ref.GetNodeId(), Epoch: newest.GetRef().GetEpoch()}
	}
	node, refused := s.liveNode(ref)
	if refused != nil {
		return refused
	}
	if node.GetStatus() == mobulav1.NodeStatus_NODE_STATUS_DRAINING {
		return ok()
	}
	if refused := s.roomForEffects(1); refused != nil && s.version == 1 {
		return refused
	}
	next := proto.CloneOf(node)
	next.Status, next.DrainReason = mobulav1.NodeStatus_NODE_STATUS_DRAINING, c.GetReason()
	s.putNode(next)
	s.addEffect(&mobulav1.Effect{
		Node: next.GetRef(), Kind: &mobulav1.Effect_Drain{Drain: &mobulav1.DrainEffect{Reason: c.GetReason()}},
	})
	return ok()
}

// markNodeDead permanently ends an epoch of a node.
func (s *State) markNodeDead(c *mobulav1.MarkNodeDead) *mobulav1.CommandResult {
	node, refused := s.liveNode(c.GetRef())
	if refused != nil {
		return refused
	}
	next := proto.CloneOf(node)
	next.Status, next.Cause = mobulav1.NodeStatus_NODE_STATUS_DEAD, c.GetCause()
	next.EndedUnixNs, next.EndedRevision = s.now, s.advance()
	s.putNode(next)
	s.endEpoch(node, c.GetCause().GetKind(), c.GetCause().GetMessage())
	return ok()
}

// endEpoch applies the consequences of the end of a node's epoch. Its jobs fail, and its effects are dropped. Each of
// its actors restarts if the actor's owner is alive and a restart is allowed. Otherwise the actor is marked dead but
// keeps its name. Its placement groups get another manager.
func (s *State) endEpoch(node *mobulav1.NodeRecord, kind mobulav1.CauseKind, why string) {
	ref := node.GetRef()
	text := epochText(ref) + " was lost"
	if kind == mobulav1.CauseKind_CAUSE_KIND_EXITED {
		text = epochText(ref) + shutDown
	}
	if why != "" {
		text += ": " + why
	}
	cause := &mobulav1.Cause{Kind: mobulav1.CauseKind_CAUSE_KIND_NODE_LOST, Message: cut(text), Node: ref}
	restartCause := cause // the cause of the actors' restarts
	if node.GetStatus() == mobulav1.NodeStatus_NODE_STATUS_DRAINING {
		restartCause = &mobulav1.Cause{
			Kind: mobulav1.CauseKind_CAUSE_KIND_DRAINED, Message: cause.GetMessage(), Node: ref,
		}
	}
	for _, key := range s.liveActorsByNode.keys(epochKey(ref), s.actors.len()) {
		actor, _ := s.actors.get(key[len(key)-idSize:])
		owner, refused := s.liveNode(actor.GetHome())
		switch owned := refused == nil && epochKey(owner.GetRef()) != epochKey(ref); {
		case owned && s.knowsClaims() && actor.GetStatus() != mobulav1.ActorStatus_ACTOR_STATUS_ALIVE:
			// The owner knows whether it may have started.
			next := proto.CloneOf(actor)
			if next.Node = owner.GetRef(); knowsLateReleases(s) {
				next.Cause = cause
			}
			s.putActor(next)
		case owned && mayRestart(actor, restartCause.GetKind()):
			s.restartActor(actor, restartCause, owner.GetRef())
		default:
			restorableOf(s).loseActor(actor, cause)
		}
	}
	if s.slots.Has(clusterSlot) { // Other shards are told of each job that ends.
		for _, key := range s.liveJobsByNode.keys(epochKey(ref), s.jobs.len()) {
			job, _ := s.jobs.get(key[len(key)-idSize:])
			s.endJob(job, mobulav1.JobStatus_JOB_STATUS_FAILED, cause)
		}
	}
	s.leaveGroups(ref)
	restorableOf(s).onNodeLost()
	s.dropEffects(string(ref.GetNodeId()))
}

// liveNode returns the record of a live epoch of a node, or a refusal.
func (s *State) liveNode(ref *mobulav1.NodeRef) (*mobulav1.NodeRecord, *mobulav1.CommandResult) {
	node, exists := s.nodes.get(string(ref.GetNodeId()))
	switch {
	case !exists || ref.GetEpoch() > node.GetRef().GetEpoch():
		return nil, refuse(mobulav1.ResultCode_RESULT_CODE_NOT_FOUND, "%s is not registered", epochText(ref))
	case ref.GetEpoch() < node.GetRef().GetEpoch():
		r := refuse(mobulav1.ResultCode_RESULT_CODE_STALE, "%s is over, the newest epoch is %d", epochText(ref),
			node.GetRef().GetEpoch())
		r.Epoch = node.GetRef().GetEpoch()
		return nil, r
	case dead(node):
		return nil, refuse(mobulav1.ResultCode_RESULT_CODE_ENDED, "%s is dead: %s", epochText(ref),
			node.GetCause().GetMessage())
	}
	return node, nil
}

// refuseDeadSender returns a refusal if a node has sent the command, and its epoch is not alive. An epoch without a
// record is refused too, because the records of dead nodes are pruned.
func (s *State) refuseDeadSender(c *mobulav1.Command) *mobulav1.CommandResult {
	if s.sender == nil || c.GetRegisterNode() != nil {
		return nil
	}
	_, refused := s.liveNode(s.sender)
	if refused != nil {
		refused.Code = mobulav1.ResultCode_RESULT_CODE_SENDER_DEAD
	}
	return refused
}

// cut truncates a text to MaxMessage bytes at a character boundary.
func cut(text string) string {
	return strings.ToValidUTF8(text[:min(len(text), MaxMessage)], "")
}

func dead(n *mobulav1.NodeRecord) bool { return n.GetStatus() == mobulav1.NodeStatus_NODE_STATUS_DEAD }

func (s *State) putNode(n *mobulav1.NodeRecord) {
	s.put(&mobulav1.Record{Kind: &mobulav1.Record_Node{Node: n}})
	s.keepForMirrors()
}

// prune deletes the oldest dead nodes, finished jobs, dead actors and removed groups that exceed the limits. It runs
// after each command, so that at most a few records are over the limit.
func (s *State) prune() {
	for s.deadNodes.len() > int(s.limits.GetDeadNodes()) {
		key := s.deadNodes.first()
		id := key[len(key)-idSize:]
		node, _ := s.nodes.get(id)
		s.deleted(&mobulav1.RecordKey{Table: mobulav1.Table_TABLE_NODES, Id: []byte(id)})
		s.indexNode(node, false)
		s.nodes.delete(id)
	}
	for s.endedJobs.len() > int(s.limits.GetEndedJobs()) {
		s.forgetJob(s.endedJobs.first())
	}
	for s.deadActors.len() > int(s.limits.GetDeadActors()) {
		s.forgetActor(s.deadActors.first())
	}
	s.pruneGroups()
}
