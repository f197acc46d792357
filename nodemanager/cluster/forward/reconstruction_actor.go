package forward

import (
	"crypto/rand"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
)

// An actor that stopped when its last handle was dropped may have left results on another node. If those results are
// lost and the actor had a restart left, its constructor runs again for a replacement actor. The replacement has a new
// id, repeats the calls, and stops when they have finished. reconstruction_creator.go extends that to the calls of
// other nodes.

// calleeOf returns the record at which to repeat a finished call, or nil for another task. The actor may have moved
// since the call.
func (rs *Reconstructor) calleeOf(t *kernel.Task) *kernel.Actor {
	a := t.Target()
	switch kept := rs.specs.where(a); {
	case kept.own != nil && !a.Handle.Live():
		a = kept.own
	case kept.restorable && !a.Handle.Live() && !t.Template.Job.Ended():
		return rs.router.Callee(t.Template.Job, a.ID, nil, a.Template.Name)
	}
	if a == nil || !a.Handle.Live() || t.Template.Job.Ended() {
		return a
	}
	return rs.router.Callee(t.Template.Job, a.ID, a.Handle, a.Template.Name)
}

// repeatCalls submits the reconstructions of calls to their actor, or to a replacement actor.
func (rs *Reconstructor) repeatCalls(a *kernel.Actor, runs []*kernel.Task) {
	callee := a
	if !a.Callable() {
		if l := rs.specs.where(a).link; l != nil {
			rs.repeatAtCreator(l, a, runs)
			return
		}
		s := rs.Loop.InternalSession(a.Job)
		defer rs.Dir.SessionGone(s.ID)
		callee = rs.createReplacement(s, a)
	}
	if callee == nil {
		for _, t := range runs {
			rs.tasks.Fail(t, execution.UnknownActor(a.ID))
		}
		return
	}
	rs.queueRepeated(a, callee, runs)
}

// queueRepeated queues the reconstructions of calls of a at callee, which is the same actor or its replacement.
func (rs *Reconstructor) queueRepeated(a, callee *kernel.Actor, runs []*kernel.Task) {
	calls := make([]*lifecycle.Task, len(runs))
	for i, t := range runs {
		if callee != a {
			rs.tasks.RedirectCall(t, callee)
		}
		rs.Dir.Retain(callee.Handle) // a call holds its actor until the call has finished
		calls[i] = &t.Task
	}
	rs.Lifecycle.ResubmitCalls(&callee.Actor, calls, rs.Loop.Now())
	if callee.Remote() {
		rs.router.Queued(callee)
	}
	rs.Loop.ApplyLifecycleEffects()
}

// createReplacement creates a replacement actor, whose handle the internal session s holds. It returns nil if that is
// not possible.
func (rs *Reconstructor) createReplacement(s *kernel.Session, a *kernel.Actor) *kernel.Actor {
	if !a.Reconstructible() || a.Job.Ended() {
		return nil
	}
	var aid id.Actor
	_, _ = rand.Read(aid[:]) // never fails: crypto/rand crashes the process instead
	spec, _, _ := execution.RestartSpec(a)
	spec = kernel.AppendToSpec(spec, &mobulav1.Submit{TaskId: aid[:]})
	replacement := rs.tasks.Resubmit(s, a.Template, spec, 1, nil).Target()
	if replacement == nil || replacement.State() == lifecycle.Dead {
		return nil
	}
	return replacement
}
