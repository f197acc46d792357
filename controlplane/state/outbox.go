package state

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/topic"
)

// addEffect puts an effect into the outbox, numbered.
func (s *State) addEffect(e *mobulav1.Effect) {
	s.advance()
	s.lastEffect++
	s.wakeEffectsOf(e.GetNode())
	e.Id = s.lastEffect
	s.outbox.set(string(e.GetNode().GetNodeId())+ordinal(e.GetId()), e)
}

// wakeEffectsOf has the stream of a node's effects look at the state after this entry.
func (s *State) wakeEffectsOf(node *mobulav1.NodeRef) {
	var id [idSize]byte
	copy(id[:], node.GetNodeId())
	s.effects = append(s.effects, topic.EffectsOf(id))
}

// roomForEffects refuses a command that would add n effects to a full outbox. A drain, the end of a job and the answer
// of a group's host are never refused, so the outbox may exceed its limit by one effect for each node, each job and
// each reservation.
func (s *State) roomForEffects(n int) *mobulav1.CommandResult {
	if have := s.outbox.len(); have+n > int(s.limits.GetEffects()) {
		return refuse(mobulav1.ResultCode_RESULT_CODE_LIMIT_EXCEEDED,
			"%d effects wait for nodes to acknowledge them, the limit is %d", have, s.limits.GetEffects())
	}
	return nil
}

// ackEffects deletes the effects that a node has applied.
func (s *State) ackEffects(c *mobulav1.AckEffects) *mobulav1.CommandResult {
	node, refused := s.liveNode(c.GetNode())
	if refused != nil {
		return refused
	}
	id := string(node.GetRef().GetNodeId())
	for _, key := range s.outbox.keys(id, s.outbox.len()) {
		if key > id+ordinal(c.GetThrough()) {
			break
		}
		s.advance()
		s.outbox.delete(key)
	}
	return ok()
}

// dropEffects deletes all effects for a node whose epoch has ended.
func (s *State) dropEffects(node string) {
	for _, key := range s.outbox.keys(node, s.outbox.len()) {
		s.advance()
		s.outbox.delete(key)
	}
}
