package nodetest

import (
	"sync"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

func (c *Control) createActor(m *mobulav1.CreateActor, ok *mobulav1.CommandResult) *mobulav1.CommandResult {
	if c.ended[string(m.GetJobId())] && !m.GetDetached() && !m.GetOutlivesDriver() {
		return &mobulav1.CommandResult{Code: mobulav1.ResultCode_RESULT_CODE_ENDED}
	}
	a := &mobulav1.ActorRecord{
		ActorId:        m.GetActorId(),
		JobId:          m.GetJobId(),
		Name:           m.GetName(),
		Namespace:      m.GetNamespace(),
		Class:          m.GetClass(),
		Detached:       m.GetDetached(),
		OutlivesDriver: m.GetOutlivesDriver(),
	}
	if m.GetName() != "" {
		name := m.GetNamespace() + "\x00" + m.GetName()
		if there := c.Names[name]; there != nil && there.GetStatus() != mobulav1.ActorStatus_ACTOR_STATUS_DEAD {
			if !m.GetGetIfExists() {
				return &mobulav1.CommandResult{
					Code: mobulav1.ResultCode_RESULT_CODE_ALREADY_EXISTS, ActorId: there.GetActorId(),
				}
			}
			ok.Existed, ok.ActorId = true, there.GetActorId()
			return ok
		}
		c.Names[name] = a
	}
	c.Actors[string(m.GetActorId())] = a
	return ok
}

func (c *Control) endActor(aid string) {
	if a := c.Actors[aid]; a != nil {
		a.Status = mobulav1.ActorStatus_ACTOR_STATUS_DEAD
	}
}

// lostActors has the records of the actors that a test has lost with their nodes. All nodes share it, and ids are
// unique.
var lostActors sync.Map

// LoseActor records that a restartable actor has died with a node.
func LoseActor(aid id.Actor, with *World) {
	lostActors.Store(aid, &mobulav1.ActorRecord{
		ActorId:     aid[:],
		Status:      mobulav1.ActorStatus_ACTOR_STATUS_DEAD,
		MaxRestarts: 1,
		Node:        with.N.NodeRef(),
		Home:        with.N.NodeRef(),
		Cause:       &mobulav1.Cause{Kind: mobulav1.CauseKind_CAUSE_KIND_NODE_LOST},
	})
}

// LostActor returns the record that LoseActor has made, or nil.
func LostActor(aid []byte) *mobulav1.ActorRecord {
	found, _ := lostActors.Load(id.Actor(aid))
	r, _ := found.(*mobulav1.ActorRecord)
	return r
}

// isLost reports whether an actor has died with its node, and may restart on another one.
func isLost(r *mobulav1.ActorRecord) bool {
	return r.GetStatus() == mobulav1.ActorStatus_ACTOR_STATUS_DEAD &&
		r.GetCause().GetKind() == mobulav1.CauseKind_CAUSE_KIND_NODE_LOST && r.GetMaxRestarts() != 0
}

func (*Control) inheritActor(m *mobulav1.InheritActor, ok *mobulav1.CommandResult) *mobulav1.CommandResult {
	ok.Incarnation = 2
	next := &mobulav1.ActorRecord{
		ActorId:     m.GetActorId(),
		Status:      mobulav1.ActorStatus_ACTOR_STATUS_RESTARTING,
		Node:        m.GetNode(),
		Home:        m.GetNode(),
		Incarnation: 2,
	}
	if r := LostActor(m.GetActorId()); r != nil &&
		(!isLost(r) || !lostActors.CompareAndSwap(id.Actor(m.GetActorId()), r, next)) {
		return &mobulav1.CommandResult{Code: mobulav1.ResultCode_RESULT_CODE_CONFLICT}
	}
	return ok
}
