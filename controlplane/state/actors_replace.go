package state

import (
	"encoding/hex"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/keyspace"
)

// replacements has the transitions with which a detached actor gets new code (ADR 68). The actor's node stops it, and
// it then waits for a node like a lost actor, but in the new job. If the new code does not start, it waits again in the
// earlier job.
//
// Invariants after each command:
//   - The actor's own spec is that of the earlier code until the new code has started.
//   - The next spec exists, and both jobs are open, exactly while a replacement is under way.
//   - No step uses one of the actor's restarts.
type replacements struct{ state *State }

func replacementsOf(s *State) replacements { return replacements{s} }

func phaseOf(a *mobulav1.ActorRecord) mobulav1.Replacement_Phase {
	return a.GetReplacement().GetPhase()
}

func isRequested(a *mobulav1.ActorRecord) bool {
	return phaseOf(a) == mobulav1.Replacement_PHASE_REQUESTED
}

func isTrying(a *mobulav1.ActorRecord) bool { return phaseOf(a) == mobulav1.Replacement_PHASE_TRYING }

func nextSpecName(actor []byte) string { return hex.EncodeToString(actor) + keyspace.NextSpec }

func validateReplaceActor(c *mobulav1.ReplaceActor) error {
	err := first(checkID("actor_id", c.GetActorId()), checkMessage("failure", c.GetFailure()))
	switch c.GetKind() {
	case mobulav1.ReplaceActor_KIND_REQUEST:
		if n := len(c.GetSpec()); n == 0 || n > MaxValue || c.GetMaxRestarts() == 0 || c.GetMaxRestarts() < -1 {
			return invalid("a replacement needs restarts, and a spec of 1 to %d bytes", MaxValue)
		}
		if len(c.GetClass()) > MaxName {
			return invalid("class has %d bytes, the limit is %d", len(c.GetClass()), MaxName)
		}
		return first(err, checkID("request_id", c.GetRequestId()), checkID("job_id", c.GetJobId()))
	case mobulav1.ReplaceActor_KIND_YIELD:
		return first(err, checkIncarnation(c.GetIncarnation()))
	case mobulav1.ReplaceActor_KIND_FAIL:
		return err
	default:
		return invalid("unknown step %d of a replacement", c.GetKind())
	}
}

// apply takes one step.
func (rp replacements) apply(c *mobulav1.ReplaceActor) *mobulav1.CommandResult {
	s := rp.state
	if c.GetKind() == mobulav1.ReplaceActor_KIND_YIELD {
		a, refused := s.incarnation(c.GetActorId(), c.GetIncarnation())
		if refused != nil {
			return refused
		}
		return about(ok(), rp.wait(a, "its code is being replaced"))
	}
	if waiting, _ := s.actors.get(string(c.GetActorId())); waiting.GetWaiting() && s.knowsLastingStates() &&
		c.GetKind() == mobulav1.ReplaceActor_KIND_REQUEST {
		return rp.request(waiting, c)
	}
	a, refused := s.alive(c.GetActorId())
	if refused != nil {
		return refused
	}
	switch {
	case c.GetKind() == mobulav1.ReplaceActor_KIND_REQUEST:
		return rp.request(a, c)
	case isRequested(a) && c.GetIncarnation() == 0:
		a = rp.end(proto.CloneOf(a), mobulav1.Replacement_PHASE_FAILED, c.GetFailure())
		s.putActor(a)
		return about(ok(), a)
	case isTrying(a) && c.GetIncarnation() == a.GetIncarnation():
		return about(ok(), rp.wait(a, c.GetFailure()))
	default:
		return about(refuse(mobulav1.ResultCode_RESULT_CODE_STALE, "that replacement of actor %x has moved on",
			c.GetActorId()), a)
	}
}

// request begins the replacement of an actor that is alive, or that waits for a node.
func (rp replacements) request(a *mobulav1.ActorRecord, c *mobulav1.ReplaceActor) *mobulav1.CommandResult {
	s := rp.state
	switch {
	case !a.GetDetached() || !s.keys.has(specKey(a.GetActorId())):
		return refuse(mobulav1.ResultCode_RESULT_CODE_NOT_FOUND,
			"only a detached actor with restarts can be replaced, once its code and its arguments are stored")
	case isRequested(a) || isTrying(a):
		return refuse(mobulav1.ResultCode_RESULT_CODE_CONFLICT, "another replacement of the actor is under way")
	case !s.jobs.has(string(c.GetJobId())):
		return refuse(mobulav1.ResultCode_RESULT_CODE_NOT_FOUND, "job %x is not known", c.GetJobId())
	}
	if r := s.putKey(&mobulav1.PutKey{
		Namespace: keyspace.RestorableActors, Key: nextSpecName(a.GetActorId()), Value: c.GetSpec(),
	}); r.GetCode() != mobulav1.ResultCode_RESULT_CODE_OK {
		return r
	}
	next := proto.CloneOf(a)
	next.Replacement = &mobulav1.Replacement{
		RequestId: c.GetRequestId(), Phase: mobulav1.Replacement_PHASE_REQUESTED, OtherJobId: c.GetJobId(),
		OtherMaxRestarts: c.GetMaxRestarts(),
	}
	if c.GetClass() != a.GetClass() {
		next.Replacement.OtherClass = c.GetClass()
	}
	if a.GetWaiting() { // There is nothing to stop, and no node may be able to run the earlier code.
		return about(ok(), rp.wait(next, a.GetCause().GetMessage()))
	}
	s.putActor(next)
	rp.askToYield(next) // The earlier code may never start again.
	return about(ok(), next)
}

// askToYield asks the node that runs or restarts an actor to stop its earlier code.
func (rp replacements) askToYield(a *mobulav1.ActorRecord) {
	rp.state.addEffect(
		&mobulav1.Effect{Node: a.GetNode(), Kind: &mobulav1.Effect_YieldActor{YieldActor: a.GetActorId()}},
	)
}

// onAlive is called with the new record of an incarnation that has started. It asks earlier code to stop, or makes the
// spec of new code the actor's own.
func (rp replacements) onAlive(a *mobulav1.ActorRecord) {
	s := rp.state
	if isRequested(a) {
		rp.askToYield(a)
	} else if isTrying(a) {
		spec, _ := s.keys.get(pair(keyspace.RestorableActors, nextSpecName(a.GetActorId())))
		s.putActor(rp.end(proto.CloneOf(a), mobulav1.Replacement_PHASE_DONE, ""))
		// The table has just become smaller by more than this adds.
		s.put(&mobulav1.Record{Kind: &mobulav1.Record_Key{Key: &mobulav1.KeyRecord{
			Namespace: keyspace.RestorableActors, Key: hex.EncodeToString(a.GetActorId()), Value: spec.GetValue(),
			Version: s.advance(),
		}}})
	}
}

// wait makes an actor that no node runs wait for a node, and returns its record.
func (rp replacements) wait(a *mobulav1.ActorRecord, why string) *mobulav1.ActorRecord {
	next := proto.CloneOf(a)
	next.Unclaimed = true
	return restorableOf(rp.state).loseActor(next,
		&mobulav1.Cause{Kind: mobulav1.CauseKind_CAUSE_KIND_NODE_LOST, Message: why, Node: a.GetNode()})
}

// onLost changes the new record of an actor that has no node any more. Earlier code gives way to the new code, and new
// code that has not started gives way to the earlier code.
func (rp replacements) onLost(next *mobulav1.ActorRecord) {
	if !isRequested(next) && !isTrying(next) {
		return
	}
	r := next.GetReplacement()
	next.JobId, r.OtherJobId = r.GetOtherJobId(), next.GetJobId()
	next.MaxRestarts, r.OtherMaxRestarts, next.Unclaimed = r.GetOtherMaxRestarts(), next.GetMaxRestarts(), true
	if r.GetOtherClass() != "" {
		next.Class, r.OtherClass = r.GetOtherClass(), next.GetClass()
	}
	if isRequested(next) {
		r.Phase = mobulav1.Replacement_PHASE_TRYING
		next.Spared = next.GetRestarts() // The new code has all of its restarts.
	} else {
		rp.end(next, mobulav1.Replacement_PHASE_FAILED, next.GetCause().GetMessage())
	}
}

// end ends the replacement in a new record, which it returns.
func (rp replacements) end(
	next *mobulav1.ActorRecord, phase mobulav1.Replacement_Phase, failure string,
) *mobulav1.ActorRecord {
	next.Replacement.Phase, next.Replacement.Failure = phase, failure
	rp.deleteNextSpec(next.GetActorId())
	return next
}

// deleteNextSpec deletes the next spec of an actor, if there is one.
func (rp replacements) deleteNextSpec(actor []byte) {
	rp.state.deleteKey(&mobulav1.DeleteKey{Namespace: keyspace.RestorableActors, Key: nextSpecName(actor)})
}
