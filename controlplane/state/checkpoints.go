package state

import (
	"bytes"
	"cmp"
	"math"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// checkpointTable has the transitions of the actors' checkpoints. Watchers are not told of them.
//
// Invariants after each command:
//   - The version of a checkpoint only increases, and only the actor's latest incarnation changes it.
//   - A checkpoint is in the shard of its actor, and that actor has a record.
//   - A dead actor has a checkpoint only if it was lost with its node, and another node may still restart it.
type checkpointTable struct{ state *State }

func checkpointsOf(s *State) checkpointTable { return checkpointTable{s} }

// compareVersions orders two versions, which may be nil.
func compareVersions(a, b *mobulav1.CheckpointVersion) int {
	return cmp.Or(cmp.Compare(a.GetIncarnation(), b.GetIncarnation()), cmp.Compare(a.GetSequence(), b.GetSequence()))
}

func validateCommitCheckpoint(c *mobulav1.CommitCheckpoint) error {
	if n := c.GetState().SizeVT(); n > MaxCheckpointState {
		return invalid("a state has %d bytes, the limit is %d", n, MaxCheckpointState)
	}
	if n := max(len(c.GetCallers()), len(c.GetForgottenCallers())); n > MaxCallers {
		return invalid("%d callers, the limit is %d", n, MaxCallers)
	}
	return first(checkID("actor_id", c.GetActorId()), checkIncarnation(c.GetVersion().GetIncarnation()))
}

// commit replaces the checkpoint of an actor, unless a later incarnation has begun.
func (ct checkpointTable) commit(c *mobulav1.CommitCheckpoint) *mobulav1.CommandResult {
	s := ct.state
	actor, refused := s.incarnation(c.GetActorId(), c.GetVersion().GetIncarnation())
	if refused != nil {
		return refused
	}
	if c.GetVersion().GetSequence() == 0 {
		return about(ok(), ct.noteInActor(actor, false, false))
	}
	old, _ := s.checkpoints.get(string(c.GetActorId()))
	next := afterCommit(old, c, actor.GetJobId())
	if next.StateUnixNs = old.GetStateUnixNs(); s.knowsLastingStates() && isNewState(old.GetState(), c.GetState()) {
		next.StateUnixNs = s.now
	}
	if refused := ct.check(old, next, c); refused != nil {
		return ct.withUse(about(refused, actor))
	}
	s.advance()
	ct.set(next)
	return ct.withUse(about(ok(), ct.noteInActor(actor, true, c.GetDurable())))
}

// withUse adds to a result how full the table is.
func (ct checkpointTable) withUse(r *mobulav1.CommandResult) *mobulav1.CommandResult {
	if ct.state.knowsLastingStates() {
		r.CheckpointTablePercent = uint32(ct.state.checkpointBytes * 100 / MaxCheckpointBytes)
	}
	return r
}

// isNewState reports whether a commit's state has other content than the old one. Both may be nil. The same state is
// committed again when it gets new copies.
func isNewState(old, next *mobulav1.CheckpointState) bool {
	return next != nil && (old == nil || !bytes.Equal(old.GetValue(), next.GetValue()) ||
		next.GetSize() > 0 && (len(next.GetDigest()) == 0 || !bytes.Equal(old.GetDigest(), next.GetDigest())))
}

// room returns the size up to which a command may make the table grow. Reads must keep working in a full table. Most of
// them commit only a version. But a checkpoint method may encode the same state in another order, and then the state
// is committed together with an answer.
func (ct checkpointTable) room(old *mobulav1.CheckpointRecord, c *mobulav1.CommitCheckpoint) uint64 {
	switch next := c.GetState(); {
	case !ct.state.knowsLastingStates():
		return MaxCheckpointBytes
	case next == nil && len(c.GetCallers()) == 0:
		return math.MaxUint64 // The limit on actors bounds these records.
	case next == nil, old.GetState() != nil && len(next.GetValue()) <= len(old.GetState().GetValue()):
		return MaxCheckpointBytes + CheckpointReserve
	default:
		return MaxCheckpointBytes
	}
}

// check returns a refusal if a command must not replace the record old, which may be nil, with next.
func (ct checkpointTable) check(
	old, next *mobulav1.CheckpointRecord, c *mobulav1.CommitCheckpoint,
) *mobulav1.CommandResult {
	size, was := uint64(next.SizeVT()), old.GetVersion()
	total := ct.state.checkpointBytes + size - uint64(old.SizeVT())
	switch {
	case compareVersions(c.GetVersion(), was) <= 0:
		return refuse(mobulav1.ResultCode_RESULT_CODE_STALE, "actor %x has the checkpoint %d of incarnation %d",
			c.GetActorId(), was.GetSequence(), was.GetIncarnation())
	case c.GetDurable() && compareVersions(c.GetPrevious(), was) != 0:
		return refuse(mobulav1.ResultCode_RESULT_CODE_CONFLICT,
			"the sender has not seen the checkpoint %d of incarnation %d of actor %x",
			was.GetSequence(), was.GetIncarnation(), c.GetActorId())
	case len(next.GetCallers()) > MaxCallers || size > MaxCheckpointState+MaxCallerBytes:
		return refuse(mobulav1.ResultCode_RESULT_CODE_LIMIT_EXCEEDED,
			"a checkpoint would have %d callers and %d bytes", len(next.GetCallers()), size)
	case total > ct.room(old, c) && total > ct.state.checkpointBytes:
		return refuse(mobulav1.ResultCode_RESULT_CODE_LIMIT_EXCEEDED,
			"the checkpoints of all actors would take %d bytes in the control plane, the limit is %d",
			total, MaxCheckpointBytes)
	}
	return nil
}

// afterCommit returns the record that a command makes of old, which may be nil.
func afterCommit(old *mobulav1.CheckpointRecord, c *mobulav1.CommitCheckpoint, job []byte) *mobulav1.CheckpointRecord {
	next := &mobulav1.CheckpointRecord{
		ActorId: c.GetActorId(), JobId: job, Version: c.GetVersion(), State: cmp.Or(c.GetState(), old.GetState()),
		ForgottenBeforeUnixNs: c.GetForgottenBeforeUnixNs(),
	}
	replaced := make(map[uint64]bool)
	for _, caller := range c.GetForgottenCallers() {
		replaced[caller] = true
	}
	for _, r := range c.GetCallers() {
		replaced[r.GetCaller()] = true
	}
	for _, r := range old.GetCallers() {
		if !replaced[r.GetCaller()] {
			next.Callers = append(next.Callers, r)
		}
	}
	next.Callers = append(next.Callers, c.GetCallers()...)
	return next
}

// noteInActor stores the record of an actor if its incarnation or its flags have changed, and returns it.
func (ct checkpointTable) noteInActor(a *mobulav1.ActorRecord, committed, durable bool) *mobulav1.ActorRecord {
	stored, _ := ct.state.actors.get(string(a.GetActorId()))
	later := a.GetIncarnation() > stored.GetIncarnation()
	if !later && (!committed || a.GetHasCheckpoint() && a.GetDurable() == durable) {
		return a
	}
	next := proto.CloneOf(a)
	if committed {
		next.HasCheckpoint, next.Durable = true, durable
	}
	if later && ct.state.sender != nil {
		next.Node = ct.state.sender
	}
	ct.state.putActor(next)
	return next
}

// set puts a record into the table.
func (ct checkpointTable) set(r *mobulav1.CheckpointRecord) {
	s, actor := ct.state, string(r.GetActorId())
	ct.unindex(actor)
	s.checkpoints.set(actor, r)
	s.checkpointsByJob.set(string(r.GetJobId())+actor, struct{}{})
	s.checkpointBytes += uint64(r.SizeVT())
}

// delete deletes the checkpoint of an actor, if it has one.
func (ct checkpointTable) delete(actor string) {
	if ct.unindex(actor) {
		ct.state.advance()
		ct.state.checkpoints.delete(actor)
	}
}

// unindex takes the checkpoint of an actor out of the indexes, and reports whether there is one.
func (ct checkpointTable) unindex(actor string) bool {
	r, exists := ct.state.checkpoints.get(actor)
	if exists {
		ct.state.checkpointsByJob.delete(string(r.GetJobId()) + actor)
		ct.state.checkpointBytes -= uint64(r.SizeVT())
	}
	return exists
}

// endWithJob deletes the checkpoints of the lost actors that no node may take over, because their job has ended.
func (ct checkpointTable) endWithJob(id string, open bool) {
	for _, key := range ct.state.checkpointsByJob.keys(id, ct.state.checkpoints.len()) {
		if a, _ := ct.state.actors.get(key[idSize:]); !a.GetDetached() && (!a.GetOutlivesDriver() || !open) {
			ct.delete(key[idSize:])
		}
	}
}
