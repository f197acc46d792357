package state

import (
	"strings"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// createActor records an actor and claims its name.
func (s *State) createActor(c *mobulav1.CreateActor) *mobulav1.CommandResult {
	if old, exists := s.actors.get(string(c.GetActorId())); exists {
		return about(refuse(mobulav1.ResultCode_RESULT_CODE_ALREADY_EXISTS, "actor %x exists", c.GetActorId()), old)
	}
	if refused := s.mayCreate(c); refused != nil {
		return refused
	}
	if c.GetName() != "" {
		if holder, taken := s.holder(c.GetNamespace(), c.GetName()); taken && c.GetGetIfExists() {
			r := about(ok(), holder)
			r.Existed = true
			return r
		} else if taken {
			return about(refuse(mobulav1.ResultCode_RESULT_CODE_ALREADY_EXISTS,
				"name %q in namespace %q belongs to actor %x",
				c.GetName(), c.GetNamespace(), holder.GetActorId()), holder)
		}
	}
	node, refused := s.liveNode(c.GetNode())
	if refused != nil {
		return refused
	}
	if live := s.liveActorsByJob.len(); live >= int(s.limits.GetLiveActors()) {
		return refuse(mobulav1.ResultCode_RESULT_CODE_LIMIT_EXCEEDED, "%d actors are alive, the limit is %d", live,
			s.limits.GetLiveActors())
	}
	actor := &mobulav1.ActorRecord{
		ActorId:        c.GetActorId(),
		JobId:          c.GetJobId(),
		Status:         mobulav1.ActorStatus_ACTOR_STATUS_PENDING,
		Class:          c.GetClass(),
		Name:           c.GetName(),
		Namespace:      c.GetNamespace(),
		Detached:       c.GetDetached(),
		OutlivesDriver: c.GetOutlivesDriver() && !c.GetDetached(),
		MaxRestarts:    c.GetMaxRestarts(),
		Incarnation:    1,
		Node:           node.GetRef(),
		Home:           node.GetRef(),
		Spec:           c.GetSpec(),
		CreatedUnixNs:  s.now,
	}
	awaitClaim(s, actor)
	s.putActor(actor)
	if c.GetName() != "" {
		if former, _ := s.holder(c.GetNamespace(), c.GetName()); former.GetWaiting() {
			s.affectedActors = append(s.affectedActors, string(former.GetActorId()))
		}
		s.put(&mobulav1.Record{Kind: &mobulav1.Record_Name{
			Name: &mobulav1.NameRecord{Namespace: c.GetNamespace(), Name: c.GetName(), ActorId: c.GetActorId()},
		}})
	}
	return about(ok(), actor)
}

// mayCreate returns a refusal if a job cannot create another actor. A detached actor opens a closed job again, because
// its record may come from another node than the job's end, and may have been overtaken.
func (s *State) mayCreate(c *mobulav1.CreateActor) *mobulav1.CommandResult {
	job, exists := s.jobs.get(string(c.GetJobId()))
	if s.keepsJobsOpen() && (c.GetDetached() && exists || c.GetOutlivesDriver() && job.GetOpen()) {
		return nil
	}
	if c.GetDetached() && len(s.liveActorsByJob.keys(string(c.GetJobId()), 1)) > 0 {
		return nil
	}
	_, refused := s.running(c.GetJobId())
	return refused
}

// markActorAlive records that an incarnation serves calls.
func (s *State) markActorAlive(c *mobulav1.MarkActorAlive) *mobulav1.CommandResult {
	actor, refused := s.incarnation(c.GetActorId(), c.GetIncarnation())
	if refused != nil {
		return refused
	}
	node, refused := s.liveNode(c.GetNode())
	if refused != nil {
		return refused
	}
	if actor.GetStatus() == mobulav1.ActorStatus_ACTOR_STATUS_ALIVE {
		if string(actor.GetWorkerId()) == string(c.GetWorkerId()) &&
			epochKey(actor.GetNode()) == epochKey(c.GetNode()) {
			return about(ok(), actor)
		}
		return about(refuse(mobulav1.ResultCode_RESULT_CODE_CONFLICT,
			"incarnation %d of actor %x is alive in worker %x",
			c.GetIncarnation(), c.GetActorId(), actor.GetWorkerId()), actor)
	}
	next := proto.CloneOf(actor)
	next.Status, next.Unclaimed, next.Declined = mobulav1.ActorStatus_ACTOR_STATUS_ALIVE, false, nil
	next.Node, next.WorkerId, next.Pid = node.GetRef(), c.GetWorkerId(), c.GetPid()
	s.putActor(next)
	replacementsOf(s).onAlive(next)
	return about(ok(), next)
}

// markActorDead ends an incarnation; the next one begins if the actor may restart.
func (s *State) markActorDead(c *mobulav1.MarkActorDead) *mobulav1.CommandResult {
	if waiting, _ := s.actors.get(string(c.GetActorId())); waiting.GetWaiting() && c.GetRequested() &&
		c.GetIncarnation() >= waiting.GetIncarnation() { // The request has met the actor while its node gave it up.
		s.releaseName(waiting)
		return about(ok(), s.finalizeActor(waiting, c.GetCause()))
	}
	actor, refused := s.incarnation(c.GetActorId(), c.GetIncarnation())
	if known, _ := s.alive(c.GetActorId()); refused != nil && s.awaits(known, c) {
		if !c.GetNoRestart() {
			return about(ok(), known)
		}
		actor, refused = known, nil
	}
	if refused != nil {
		return refused
	}
	if !c.GetNoRestart() && mayRestart(actor, c.GetCause().GetKind()) {
		by := actor.GetNode()
		if node, refused := s.liveNode(c.GetCause().GetNode()); refused == nil {
			by = node.GetRef()
		}
		return about(ok(), s.restartActor(actor, c.GetCause(), by))
	}
	if isTrying(actor) && c.GetCause().GetKind() == mobulav1.CauseKind_CAUSE_KIND_NODE_LOST {
		return about(ok(), replacementsOf(s).wait(actor, "the new owner could not submit the constructor"))
	}
	if !c.GetRequested() && durableStatesOf(s).guards(actor) {
		return about(ok(), durableStatesOf(s).giveUp(actor, c.GetCause().GetMessage(), c.GetCause().GetNode()))
	}
	markedDead := s.finalizeActor(actor, c.GetCause())
	s.releaseName(actor)
	return about(ok(), markedDead)
}

// awaits reports whether c comes from the node that must restart an actor, and reports the death of the previous
// incarnation. The loss of the actor's node has already recorded that death.
func (s *State) awaits(a *mobulav1.ActorRecord, c *mobulav1.MarkActorDead) bool {
	return a.GetStatus() == mobulav1.ActorStatus_ACTOR_STATUS_RESTARTING &&
		c.GetIncarnation()+1 == a.GetIncarnation() &&
		c.GetCause().GetNode() != nil && epochKey(c.GetCause().GetNode()) == epochKey(a.GetNode())
}

// restartActor starts an actor's next incarnation, which the node by must create, and returns the new record.
func (s *State) restartActor(
	a *mobulav1.ActorRecord, cause *mobulav1.Cause, by *mobulav1.NodeRef,
) *mobulav1.ActorRecord {
	next := proto.CloneOf(a)
	next.Status, next.Cause, next.Node = mobulav1.ActorStatus_ACTOR_STATUS_RESTARTING, cause, by
	next.Incarnation++
	next.Restarts++
	if cause.GetKind() == mobulav1.CauseKind_CAUSE_KIND_DRAINED {
		next.Spared++
	}
	next.WorkerId, next.Pid = nil, 0
	awaitClaim(s, next)
	if s.putActor(next); isRequested(next) {
		replacementsOf(s).askToYield(next)
	}
	return next
}

// mayRestart reports whether the cause allows a restart and the actor has a restart left.
func mayRestart(a *mobulav1.ActorRecord, kind mobulav1.CauseKind) bool {
	switch kind {
	case mobulav1.CauseKind_CAUSE_KIND_CRASHED, mobulav1.CauseKind_CAUSE_KIND_KILLED,
		mobulav1.CauseKind_CAUSE_KIND_NODE_LOST:
		return a.GetMaxRestarts() < 0 || uint64(a.GetRestarts()-a.GetSpared()) < uint64(a.GetMaxRestarts())
	case mobulav1.CauseKind_CAUSE_KIND_DRAINED:
		return a.GetMaxRestarts() != 0
	default:
		return false
	}
}

// transferActor transfers the ownership of an actor to another node. The actor must be recorded as lost with its node.
// Before version 4, a node could also take it from a live owner.
func (s *State) transferActor(c *mobulav1.InheritActor) *mobulav1.CommandResult {
	actor, _ := s.actors.get(string(c.GetActorId()))
	if _, refused := s.alive(c.GetActorId()); refused != nil &&
		actor.GetCause().GetKind() != mobulav1.CauseKind_CAUSE_KIND_NODE_LOST {
		return refused
	}
	job, _ := s.jobs.get(string(actor.GetJobId()))
	outlives := actor.GetDetached() || s.knowsClaims() && actor.GetOutlivesDriver() && job.GetOpen()
	if _, refused := s.running(actor.GetJobId()); refused != nil && !outlives {
		return refused
	}
	newOwner, refused := s.liveNode(c.GetNode())
	if refused != nil {
		return refused
	}
	cause := lossOf(actor, c.GetSpareShutdown())
	lost := actor.GetStatus() == mobulav1.ActorStatus_ACTOR_STATUS_DEAD
	switch from := string(c.GetFrom()); {
	case actor.GetDetached() && restorableOf(s).knowsWaiting() && !actor.GetWaiting(),
		actor.GetDetached() && !restorableOf(s).knowsWaiting() && (!lost || len(c.GetJobId()) != idSize),
		s.knowsClaims() && !lost,
		actor.GetReplacement() != nil && c.GetReadRevision() != 0 && c.GetReadRevision() != actor.GetEndedRevision(),
		!s.knowsClaims() && !actor.GetDetached() && string(actor.GetHome().GetNodeId()) != from,
		string(actor.GetNode().GetNodeId()) != from:
		return refuse(mobulav1.ResultCode_RESULT_CODE_CONFLICT,
			"actor %x belongs to another node, or runs on another node", c.GetActorId())
	case !mayRestart(actor, cause.GetKind()):
		return about(refuse(mobulav1.ResultCode_RESULT_CODE_ENDED, "actor %x has no restarts left", c.GetActorId()),
			actor)
	case !s.hasItsName(actor):
		return about(refuse(mobulav1.ResultCode_RESULT_CODE_ALREADY_EXISTS, "actor %x has lost its name %q",
			c.GetActorId(), actor.GetName()), actor)
	}
	declined := actor.GetDeclined()
	if actor = withoutOffer(actor); durableStatesOf(s).guards(actor) {
		actor.Declined = declined
	}
	actor.Home, actor.EndedUnixNs, actor.EndedRevision = newOwner.GetRef(), 0, 0
	if actor.GetDetached() && !restorableOf(s).knowsWaiting() {
		actor.JobId = c.GetJobId()
	}
	actor = s.restartActor(actor, cause, newOwner.GetRef())
	r := about(ok(), actor)
	if c.GetSpareShutdown() || actor.GetUnclaimed() { // Results before version 6 have no other count.
		r.Spared = actor.GetSpared()
	}
	return r
}

// lossOf returns the cause of the restart of an actor that was lost with its node. If spareShutdown is set, an orderly
// shutdown counts as a drain. So does the loss of a node that had not begun the incarnation.
func lossOf(a *mobulav1.ActorRecord, spareShutdown bool) *mobulav1.Cause {
	// The node's record may describe a later epoch by now, so only the cause that endEpoch gave the actor says how the
	// node stopped.
	if orderly := epochText(a.GetNode()) + shutDown; spareShutdown &&
		strings.HasPrefix(a.GetCause().GetMessage(), orderly) {
		return &mobulav1.Cause{Kind: mobulav1.CauseKind_CAUSE_KIND_DRAINED, Message: orderly, Node: a.GetNode()}
	}
	cause := &mobulav1.Cause{
		Kind: mobulav1.CauseKind_CAUSE_KIND_NODE_LOST, Message: epochText(a.GetNode()) + " was lost", Node: a.GetNode(),
	}
	if a.GetUnclaimed() {
		cause.Kind = mobulav1.CauseKind_CAUSE_KIND_DRAINED
	}
	return cause
}

// hasItsName reports whether an actor has no name, or its name still refers to it.
func (t *tables) hasItsName(a *mobulav1.ActorRecord) bool {
	name, _ := t.names.get(pair(a.GetNamespace(), a.GetName()))
	return a.GetName() == "" || string(name.GetActorId()) == string(a.GetActorId())
}

// endActor asks the actor's node to kill the current incarnation. A waiting actor has no incarnation, so only a final
// kill concerns it.
func (s *State) endActor(c *mobulav1.EndActor) *mobulav1.CommandResult {
	killed := &mobulav1.Cause{Kind: mobulav1.CauseKind_CAUSE_KIND_KILLED, Message: c.GetReason()}
	if waiting, _ := s.actors.get(string(c.GetActorId())); waiting.GetWaiting() && c.GetNoRestart() {
		s.releaseName(waiting)
		return about(ok(), s.finalizeActor(waiting, killed))
	}
	actor, refused := s.alive(c.GetActorId())
	if refused != nil {
		return refused
	}
	if refused := s.roomForEffects(1); refused != nil {
		return refused
	}
	s.addEffect(
		&mobulav1.Effect{Node: actor.GetNode(), Kind: &mobulav1.Effect_EndActor{EndActor: &mobulav1.EndActorEffect{
			ActorId: actor.GetActorId(), Incarnation: actor.GetIncarnation(), Reason: c.GetReason(),
		}}},
	)
	if c.GetNoRestart() {
		actor = s.finalizeActor(actor, killed)
		s.releaseName(actor)
	}
	return about(ok(), actor)
}

// finalizeActor marks an actor permanently dead and returns its last record. The caller decides whether to release its
// name.
func (s *State) finalizeActor(a *mobulav1.ActorRecord, cause *mobulav1.Cause) *mobulav1.ActorRecord {
	next := afterDeath(a, cause, s.now, s.advance())
	s.putActor(next)
	checkpointsOf(s).delete(string(a.GetActorId()))
	if a.GetDetached() && restorableOf(s).knowsWaiting() {
		restorableOf(s).deleteSpec(a.GetActorId())
	}
	return next
}

// afterDeath returns the record of an actor after its death.
func afterDeath(a *mobulav1.ActorRecord, cause *mobulav1.Cause, now int64, revision uint64) *mobulav1.ActorRecord {
	next := withoutOffer(a)
	next.Status, next.Cause = mobulav1.ActorStatus_ACTOR_STATUS_DEAD, cause
	next.EndedUnixNs, next.EndedRevision = now, revision
	next.Spec = nil // Nothing creates it again.
	return next
}

// holder returns the actor that has a name. That is a live actor, or a waiting actor that some node may still restart.
// An actor with durable calls waits for as long as that takes, because a new actor with its name would end it.
func (s *State) holder(namespace, name string) (*mobulav1.ActorRecord, bool) {
	record, exists := s.names.get(pair(namespace, name))
	if !exists {
		return nil, false
	}
	actor, exists := s.actors.get(string(record.GetActorId()))
	return actor, exists && (actor.GetStatus() != mobulav1.ActorStatus_ACTOR_STATUS_DEAD ||
		actor.GetOfferedTo() != nil && knowsUnclaimed(s) || actor.GetWaiting() && actor.GetDurable())
}

// releaseName deletes an actor's name if the name still refers to the actor.
func (s *State) releaseName(a *mobulav1.ActorRecord) {
	key := pair(a.GetNamespace(), a.GetName())
	if record, exists := s.names.get(key); a.GetName() != "" && exists &&
		string(record.GetActorId()) == string(a.GetActorId()) {
		s.names.delete(key)
		s.deleted(nameKey(a.GetNamespace(), a.GetName()))
	}
}

// alive returns the record of an actor that is not dead, or says why there is none.
func (s *State) alive(id []byte) (*mobulav1.ActorRecord, *mobulav1.CommandResult) {
	actor, exists := s.actors.get(string(id))
	switch {
	case !exists:
		return nil, refuse(mobulav1.ResultCode_RESULT_CODE_NOT_FOUND, "actor %x is not known", id)
	case actor.GetStatus() == mobulav1.ActorStatus_ACTOR_STATUS_DEAD:
		return nil, about(refuse(mobulav1.ResultCode_RESULT_CODE_ENDED, "actor %x is dead: %s", id,
			actor.GetCause().GetMessage()), actor)
	}
	return actor, nil
}

// incarnation is like alive, for a command about one incarnation. That incarnation may be later than the recorded one,
// because a lost node may not have reported the deaths in between.
func (s *State) incarnation(id []byte, n uint32) (*mobulav1.ActorRecord, *mobulav1.CommandResult) {
	actor, refused := s.alive(id)
	switch {
	case refused != nil:
		return nil, refused
	case n < actor.GetIncarnation():
		return nil, about(refuse(mobulav1.ResultCode_RESULT_CODE_STALE,
			"incarnation %d of actor %x has ended; the current incarnation is %d",
			n, id, actor.GetIncarnation()), actor)
	case n > actor.GetIncarnation():
		actor = proto.CloneOf(actor)
		actor.Restarts += n - actor.GetIncarnation()
		actor.Incarnation, actor.Status = n, mobulav1.ActorStatus_ACTOR_STATUS_RESTARTING
	}
	return actor, nil
}

// about adds an actor's id and incarnation to a result, and whether it has a checkpoint.
func about(r *mobulav1.CommandResult, a *mobulav1.ActorRecord) *mobulav1.CommandResult {
	r.ActorId, r.Incarnation, r.HasCheckpoint = a.GetActorId(), a.GetIncarnation(), a.GetHasCheckpoint()
	return r
}

// forgetActor deletes the record of a dead actor, given its key in deadActors. It also deletes the name if that still
// refers to the actor.
func (s *State) forgetActor(key string) {
	id := key[len(key)-idSize:]
	actor, _ := s.actors.get(id)
	s.deadActors.delete(key)
	s.actors.delete(id)
	checkpointsOf(s).delete(id)
	s.deleted(&mobulav1.RecordKey{Table: mobulav1.Table_TABLE_ACTORS, Id: []byte(id)})
	s.releaseName(actor)
}

func (s *State) putActor(a *mobulav1.ActorRecord) {
	s.put(&mobulav1.Record{Kind: &mobulav1.Record_Actor{Actor: a}})
	if a.GetDetached() && s.keepsJobsOpen() {
		s.affectedJobs = append(s.affectedJobs, string(a.GetJobId()))
		if r := a.GetReplacement(); r != nil {
			s.affectedJobs = append(s.affectedJobs, string(r.GetOtherJobId()))
		}
		s.affectedActors = append(s.affectedActors, string(a.GetActorId()))
	}
}
