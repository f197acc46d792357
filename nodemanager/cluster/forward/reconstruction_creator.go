package forward

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/errorreason"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// A node that no longer has the handle of another node's actor asks the actor's creator where to repeat its calls. The
// creator, which has kept the spec for that node (SpecKeeper), lends it the handle of the actor if that is still alive,
// or else the handle of a replacement.

// repeatAtCreator is repeatCalls for the record of a route whose spec is kept by the peer of a link.
func (rs *Reconstructor) repeatAtCreator(l *kernel.Link, a *kernel.Actor, runs []*kernel.Task) {
	for _, t := range runs {
		t.Await() // The call has no actor until the creator has answered.
	}
	aid := a.ID
	rs.Loop.GoBackground(func() {
		// Without an answer, the link has closed.
		reply, _ := rs.peers.Ask(rs.Ctx, l, kernel.PeerQuery(&mobulav1.PeerRequest{
			Kind: &mobulav1.PeerRequest_ActorForReconstruction{ActorForReconstruction: aid[:]},
		}))
		rs.Loop.Locked(func() {
			callee := rs.borrowCallee(l, a, reply.GetPeer().GetActorId())
			var waiting []*kernel.Task
			for _, t := range runs {
				switch {
				case t.Done():
				case callee == nil || !callee.Callable():
					e := errorreason.ObjectLost(t.First.ID,
						"was lost with its node, and %s has no actor to repeat the call", l.Name())
					e.Reason = mobulav1.ErrorReason_ERROR_REASON_OBJECT_NOT_RECONSTRUCTED
					e.Hint = "keep a handle to the actor for as long as its results are needed, and leave it a restart"
					rs.tasks.Fail(t, e)
				default:
					waiting = append(waiting, t)
				}
			}
			if len(waiting) > 0 {
				rs.queueRepeated(a, callee, waiting)
			}
			for _, t := range waiting {
				rs.Lifecycle.ArgResolved(&t.Task, false, rs.Loop.Now())
			}
			rs.Loop.ApplyLifecycleEffects()
			rs.remote.DropTemporaryHolds()
		})
	})
}

// borrowCallee takes the handle that a creator's answer names, and returns the record at which to queue calls, or nil.
// The handle is held until DropTemporaryHolds.
func (rs *Reconstructor) borrowCallee(l *kernel.Link, a *kernel.Actor, answer []byte) *kernel.Actor {
	aid, err := id.FromBytes[id.Actor](answer)
	if err != nil || l.Session == nil || a.Job.Ended() {
		return nil
	}
	oid := aid.Object(0)
	handle := rs.objects.Find(l.Session, oid, false)
	// The answer came with a hold.
	rs.Loop.Send(l.Session, mobulav1.FrameKind_FRAME_KIND_RELEASE, &mobulav1.Release{ObjectIds: oid[:]})
	return rs.router.Callee(a.Job, aid, handle, a.Template.Name)
}

// LendCallee returns the id of an actor at which a peer can repeat the calls of the actor with the given id, or nil.
// The peer gets a hold on its handle.
func (rs *Reconstructor) LendCallee(s *kernel.Session, actorID []byte) []byte {
	a := rs.specs.keptFor(s.Link, actorID)
	if a != nil && !a.Callable() {
		internal := rs.Loop.InternalSession(a.Job)
		defer rs.Dir.SessionGone(internal.ID)
		a = rs.createReplacement(internal, a)
	}
	if a == nil {
		return nil
	}
	rs.Dir.Hold(a.Handle, s.ID)
	kernel.MarkShared(a.Job, s.Job, []*ownership.Object{a.Handle})
	return a.ID[:]
}
