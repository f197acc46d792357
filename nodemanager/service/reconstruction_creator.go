package service

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/errorreason"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// A node that no longer has the handle of another node's actor asks the actor's creator where to repeat its calls. The
// creator, which has kept the spec for that node (specKeeper), lends it the handle of the actor if that is still alive,
// or else the handle of a replacement.

// repeatAtCreator is repeatCalls for the record of a route whose spec is kept by the peer of a link.
func (rs *reconstructor) repeatAtCreator(l *link, a *actor, runs []*task) {
	for _, t := range runs {
		t.Await() // The call has no actor until the creator has answered.
	}
	aid := a.id
	rs.loop.goBackground(func() {
		reply, _ := rs.peers.ask(rs.ctx, l, stateQuery(calleeMethod, aid[:])) // Without an answer, the link has closed.
		rs.loop.locked(func() {
			callee := rs.borrowCallee(l, a, reply.GetState())
			var waiting []*task
			for _, t := range runs {
				switch {
				case t.Done():
				case callee == nil || !callee.callable():
					e := errorreason.ObjectLost(t.first.ID,
						"was lost with its node, and %s has no actor to repeat the call", l.name())
					e.Reason = mobulav1.ErrorReason_ERROR_REASON_OBJECT_NOT_RECONSTRUCTED
					e.Hint = "keep a handle to the actor for as long as its results are needed, and leave it a restart"
					rs.tasks.fail(t, e)
				default:
					waiting = append(waiting, t)
				}
			}
			if len(waiting) > 0 {
				rs.queueRepeated(a, callee, waiting)
			}
			for _, t := range waiting {
				rs.lifecycle.ArgResolved(&t.Task, false, rs.loop.now())
			}
			rs.loop.applyLifecycleEffects()
			rs.remote.dropTemporaryHolds()
		})
	})
}

// borrowCallee takes the handle that a creator's answer names, and returns the record at which to queue calls, or nil.
// The handle is held until dropTemporaryHolds.
func (rs *reconstructor) borrowCallee(l *link, a *actor, answer []byte) *actor {
	aid, err := id.FromBytes[id.Actor](answer)
	if err != nil || l.session == nil || a.job.Ended() {
		return nil
	}
	oid := aid.Object(0)
	handle := rs.objects.find(l.session, oid, false)
	// The answer came with a hold.
	rs.loop.send(l.session, mobulav1.FrameKind_FRAME_KIND_RELEASE, &mobulav1.Release{ObjectIds: oid[:]})
	return rs.router.callee(a.job, aid, handle, a.tmpl.name)
}

// onQuery reports whether a peer's query asks for an actor at which to repeat calls. If so, the caller must not send r.
func (rs *reconstructor) onQuery(s *session, q *mobulav1.Query, r *mobulav1.Reply) bool {
	if q.GetState().GetMethod() != calleeMethod {
		return false
	}
	a := rs.specs.keptFor(s.link, q.GetState().GetRequest())
	if a != nil && !a.callable() {
		internal := rs.loop.internalSession(a.job)
		defer rs.dir.SessionGone(internal.id)
		a = rs.createReplacement(internal, a)
	}
	if a != nil {
		rs.dir.Hold(a.handle, s.id)
		markShared(a.job, s.job, []*ownership.Object{a.handle})
		r.State = a.id[:]
	}
	rs.queries.reply(s, r)
	return true
}
