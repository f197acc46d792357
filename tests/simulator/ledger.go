package simulator

import (
	"encoding/binary"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

// This file has the workers' side of an actor with the option durable, and invariant 16. The state of such an actor is
// the list of the calls that have taken effect. Each call returns its position in that list.

// ledger is what the callers of a durable actor have been told.
type ledger struct {
	answered []answer
	latest   *incarnation // the last one that has restored its state
}

// answer is the result of a call that some script has read.
type answer struct {
	call     *work
	position uint32
}

// isIn reports whether the state of an incarnation has the call where the answer says.
func (a answer) isIn(in *incarnation) bool {
	return int(a.position) < len(in.applied) && in.applied[a.position] == a.call
}

// restoreDurably restores the state of a durable actor, and checks that it has every answered call.
func (s *script) restoreDurably() {
	h, in := s.history, s.incarnation
	data, ok := s.readCheckpoint()
	if !ok || in.ended != 0 {
		return
	}
	for number := range slices.Chunk(data, 4) {
		in.applied = append(in.applied, h.works[binary.LittleEndian.Uint32(number)])
	}
	in.actor.ledger.latest = in
	for _, a := range in.actor.ledger.answered {
		if !a.isIn(in) {
			h.report(answeredCallIsLost, in.actor, "%v restores %v without %v", s.run, in.applied, a.call)
		}
	}
	s.process.send(mobulav1.FrameKind_FRAME_KIND_CHECKPOINT, &mobulav1.Checkpoint{ActorId: in.id[:], Ready: true})
}

// applyDurably adds the running call to the state, saves that state, and returns the call's position.
func (s *script) applyDurably() (position uint32) {
	p, in := s.process, s.incarnation
	if slices.Contains(in.applied, s.work) {
		s.history.report(appliedTwice, s.work, "%v runs in the state %v", s.run, in.applied)
	}
	position, in.applied = uint32(len(in.applied)), append(in.applied, s.work)
	v := &mobulav1.Value{Format: mobulav1.ValueFormat_VALUE_FORMAT_MSGPACK}
	for _, call := range in.applied {
		v.Meta = binary.LittleEndian.AppendUint32(v.GetMeta(), uint32(call.number))
	}
	if in.actor.op.LargeState {
		v.Meta, v.Block = nil, p.store(v.GetMeta())
	}
	oid := p.newID().Object(0)
	p.send(mobulav1.FrameKind_FRAME_KIND_PUT, &mobulav1.Put{ObjectId: oid[:], Value: encode(v)})
	p.adopt(oid)
	p.send(mobulav1.FrameKind_FRAME_KIND_CHECKPOINT, &mobulav1.Checkpoint{ActorId: in.id[:], ObjectId: oid[:]})
	p.release(oid)
	return position
}

// checkAnswer is called when a script has read a value. The answer of a durable call must be in the actor's latest
// state, and in every later one.
func checkAnswer(h *history, x *work, position uint32) {
	if x.op.Kind != scenario.Call || x.actor == nil || !x.actor.op.Durable {
		return
	}
	a, l := answer{x, position}, &x.actor.ledger
	if l.answered = append(l.answered, a); !a.isIn(l.latest) {
		h.report(answeredCallIsLost, x.actor, "%v is answered with position %d, and the state is %v", x, position,
			l.latest.applied)
	}
	if last := x.runs[len(x.runs)-1]; x.runs[0].hasRaised() && !last.hasRaised() {
		h.counts[answerAfterError]++
	}
	if h.counts["durable answer"]++; x.runs[len(x.runs)-1].incarnation != l.latest {
		h.counts["durable answer after a restart"]++
	}
}
