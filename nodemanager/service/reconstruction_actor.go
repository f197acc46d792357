package service

import (
	"crypto/rand"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
)

// An actor that stopped when its last handle was dropped may have left results on another node. If those results are
// lost and the actor had a restart left, its constructor runs again for a replacement actor. The replacement has a new
// id, repeats the calls, and stops when they have finished. reconstruction_creator.go extends that to the calls of
// other nodes.

// calleeOf returns the record at which to repeat a finished call, or nil for another task. The actor may have moved
// since the call.
func (rs *reconstructor) calleeOf(t *task) *actor {
	a := t.actor()
	if own := rs.specs.where(a).own; own != nil && !a.handle.Live() {
		a = own
	}
	if a == nil || !a.handle.Live() || t.tmpl.job.Ended() {
		return a
	}
	return rs.router.callee(t.tmpl.job, a.id, a.handle, a.tmpl.name)
}

// repeatCalls submits the reconstructions of calls to their actor, or to a replacement actor.
func (rs *reconstructor) repeatCalls(a *actor, runs []*task) {
	callee := a
	if !a.callable() {
		if l := rs.specs.where(a).link; l != nil {
			rs.peering.repeatAtCreator(rs, l, a, runs)
			return
		}
		s := rs.loop.internalSession(a.job)
		defer rs.dir.SessionGone(s.id)
		callee = rs.createReplacement(s, a)
	}
	if callee == nil {
		for _, t := range runs {
			rs.tasks.fail(t, unknownActor(a.id))
		}
		return
	}
	rs.queueRepeated(a, callee, runs)
}

// queueRepeated queues the reconstructions of calls of a at callee, which is the same actor or its replacement.
func (rs *reconstructor) queueRepeated(a, callee *actor, runs []*task) {
	calls := make([]*lifecycle.Task, len(runs))
	for i, t := range runs {
		if callee != a {
			rs.tasks.redirectCall(t, callee)
		}
		rs.dir.Retain(callee.handle) // a call holds its actor until the call has finished
		calls[i] = &t.Task
	}
	rs.lifecycle.ResubmitCalls(&callee.Actor, calls, rs.loop.now())
	if callee.Remote() {
		rs.router.queued(callee)
	}
	rs.loop.applyLifecycleEffects()
}

// createReplacement creates a replacement actor, whose handle the internal session s holds. It returns nil if that is
// not possible.
func (rs *reconstructor) createReplacement(s *session, a *actor) *actor {
	if !a.reconstructible() || a.job.Ended() {
		return nil
	}
	var aid id.Actor
	_, _ = rand.Read(aid[:]) // never fails: crypto/rand crashes the process instead
	spec, _, _ := a.restartSpec()
	replacement := rs.tasks.resubmit(s, a.tmpl, appendToSpec(spec, &mobulav1.Submit{TaskId: aid[:]}), 1).actor()
	if replacement == nil || replacement.State() == lifecycle.Dead {
		return nil
	}
	return replacement
}

// callable reports whether an actor can take calls: it is not dead, it is not about to stop because it has no handles,
// and it would survive the loss of a host that it awaits.
func (a *actor) callable() bool {
	return a.State() != lifecycle.Dead && a.handle.Live() && (!a.AwaitsHost() || a.MayRestart())
}

// reconstructible reports whether an actor that takes no more calls may be replaced. A named actor may not, because
// another actor may have the name by now.
func (a *actor) reconstructible() bool {
	return a.spec.raw != nil && a.MayRestart() && a.name == "" && !a.killed && !a.handle.Live() &&
		!a.creation.forwardedHere()
}

// appendToSpec returns a copy of a spec with m appended. In protobuf, that replaces singular fields and extends
// repeated fields.
func appendToSpec(spec []byte, m *mobulav1.Submit) []byte { return slices.Concat(spec, mustEncode(m)) }
