package forward

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// RemoteActors handles actors that involve two nodes.
//
// An actor that another node owns has an entry in this node's table of actors from its first call until its handle is
// freed. Aliases stand for that entry. It has no calls, because those are on the routes of CallRouter.
//
// If an actor runs on a node other than its owner, that node reports each restart and the death to the owner.
// Invariant: the death notice follows the results of the actor's calls.
type RemoteActors struct {
	*kernel.Shared
	answers *objects.AnswerPacer
	actors  *execution.ActorTable
	barrier *peers.Barrier
	remote  *remoteobjects.Table

	notices []deathNotice // the deaths that have not been reported to the owners yet
}

// deathNotice records the final death of an actor that ran on this node for another owner.
type deathNotice struct {
	actor *kernel.Actor
	death *mobulav1.ErrorValue
}

// OfHandle returns the remote actor whose handle is o. It returns nil if there is none, or if nobody on this node has
// called it.
func (ra *RemoteActors) OfHandle(o *ownership.Object) *kernel.Actor {
	if a := ra.actors.Get(o.ID.Task()); a != nil && a.Remote() && a.Handle == o {
		return a
	}
	return nil
}

// ObjectFreed calls handleFreed if a freed object may be the handle of a remote actor.
func (ra *RemoteActors) ObjectFreed(o *ownership.Object) {
	switch m := o.Producer.(type) {
	case *kernel.Task: // A constructor that was refused may have adopted the handle of a remote actor.
		if m.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR && o == m.Object() && m.Target() == nil {
			ra.handleFreed(o)
		}
	case *kernel.Put:
		// A takeover may have restored the handle of a remote actor from the record of a value that contains it.
		if ra.OfHandle(o) != nil {
			ra.handleFreed(o)
		}
	case kernel.Borrowed:
		ra.handleFreed(o)
	}
}

// handleFreed removes the record of a remote actor whose handle has been freed on this node.
func (ra *RemoteActors) handleFreed(o *ownership.Object) {
	if a := ra.actors.Get(o.ID.Task()); a != nil && a.Handle == o {
		ra.actors.Remove(a.ID, a)
	}
}

// KillAt tells a peer to kill an actor without a restart.
func (ra *RemoteActors) KillAt(l *kernel.Link, aid id.Actor) {
	ra.Loop.Send(l.Session, mobulav1.FrameKind_FRAME_KIND_KILL_ACTOR,
		&mobulav1.KillActor{ActorId: aid[:], NoRestart: true})
}

// ReportRestart tells the owner of an actor that the actor restarts, if that owner is another node. If this node is
// lost later, the owner continues from that incarnation.
func (ra *RemoteActors) ReportRestart(a *kernel.Actor) {
	if l := a.Creation.From.Link; l != nil {
		ra.answers.SendInOrder(l.Session, mobulav1.FrameKind_FRAME_KIND_ACTOR_GONE,
			&mobulav1.ActorGone{ActorId: a.ID[:], Incarnation: a.Incarnation() + 1})
	}
}

// QueueDeathNotice notes that a peer must be told of an actor's death, if that peer owns the actor.
func (ra *RemoteActors) QueueDeathNotice(a *kernel.Actor, death *mobulav1.ErrorValue) {
	if !a.Remote() && a.Creation.ForwardedHere() && !a.WasReplaced() {
		ra.notices = append(ra.notices, deathNotice{a, death})
	}
}

// SendDeathNotices sends the queued death notices. Call it after the results of the actors' calls have been sent.
func (ra *RemoteActors) SendDeathNotices() {
	if len(ra.notices) == 0 {
		return
	}
	for _, d := range ra.notices {
		if s := d.actor.Creation.From.Link.Session; s != nil && !ra.Loop.Closing() {
			if d.actor.Detached() || d.actor.Name != "" {
				ra.barrier.Hold(s) // The owner repeats the record of this death, but it may be lost too.
			}
			ra.answers.SendInOrder(s, mobulav1.FrameKind_FRAME_KIND_ACTOR_GONE,
				&mobulav1.ActorGone{ActorId: d.actor.ID[:], Incarnation: d.actor.Incarnation(), Death: d.death})
		}
	}
	clear(ra.notices)
	ra.notices = ra.notices[:0]
}

// OnActorGone handles a peer's report that an actor which this node owns has restarted or died on that peer, or waits
// there for its checkpoint.
func (ra *RemoteActors) OnActorGone(s *kernel.Session, m *mobulav1.ActorGone) error {
	aid, err := id.FromBytes[id.Actor](m.GetActorId())
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	a := ra.actors.Get(aid)
	if a == nil || a.Remote() {
		return nil
	}
	hosts, starts := a.Executor() == &s.Link.Executor, a.CreationTask().Executor() == &s.Link.Executor
	if (hosts || starts) && m.GetIncarnation() > a.Incarnation() {
		a.SetIncarnation(m.GetIncarnation())
	}
	if starts && m.GetDelay() != nil && m.GetIncarnation() == a.Incarnation() {
		execution.ReportDelay(ra.Shared, a, m.GetDelay())
	}
	if hosts && m.GetDeath() != nil { // The death of an actor that starts arrives as the outcome of its constructor.
		a.LeaveDeathToPeer()
		ra.actors.End(a, m.GetDeath(), false)
	}
	return nil
}

// DropCallsOf drops the calls of a closed link that have not started. The peer retries them or reports them as failed,
// so they must not start after its later calls.
func (ra *RemoteActors) DropCallsOf(l *kernel.Link) {
	for _, aid := range ra.actors.SortedIDs() {
		if a := ra.actors.Get(aid); a != nil && a.Waiting() > 0 {
			ra.Lifecycle.Routing().RefuseQueued(&a.Actor, func(call *lifecycle.Task) bool {
				return kernel.TaskBehind(call).From.Link == l
			}, ra.Loop.Now())
		}
	}
	ra.Loop.ApplyLifecycleEffects()
}

// OnCheckpoint receives an actor's checkpoint from the peer that hosts the actor.
func (ra *RemoteActors) OnCheckpoint(s *kernel.Session, m *mobulav1.Checkpoint) error {
	aid, o, err := ra.actors.FindCheckpoint(s, m)
	if err != nil {
		return err
	}
	if err = ra.remote.OnOwnerResult(s, &mobulav1.Result{ObjectId: m.GetObjectId(), Value: m.GetValue()}); err == nil {
		ra.actors.SaveCheckpoint(s, aid, o, m.GetVersion())
	}
	ra.Loop.Send(s, mobulav1.FrameKind_FRAME_KIND_RELEASE, &mobulav1.Release{ObjectIds: m.GetObjectId()})
	return err
}

// OnCheckpointSaved passes a checkpoint to the actor's owner, unless it has come from there.
func (ra *RemoteActors) OnCheckpointSaved(
	from *kernel.Session, a *kernel.Actor, o *ownership.Object, version *mobulav1.CheckpointVersion,
) {
	if l := a.Creation.From.Link; l != nil && l != from.Link && l.Session != nil {
		ra.SendCheckpoint(a, o, version, l)
	}
}

// SendCheckpoint gives an actor's checkpoint to its owner, which is the peer of an open link.
func (ra *RemoteActors) SendCheckpoint(
	a *kernel.Actor, o *ownership.Object, version *mobulav1.CheckpointVersion, l *kernel.Link,
) {
	ra.Dir.Hold(o, l.Session.ID)
	kernel.MarkShared(kernel.JobOf(o), l.Job, o.Value().Refs)
	ra.remote.AnnounceOwners(l, o.Value().Refs...)
	ra.Loop.Send(l.Session, mobulav1.FrameKind_FRAME_KIND_CHECKPOINT,
		&mobulav1.Checkpoint{ActorId: a.ID[:], ObjectId: o.ID[:], Value: ra.remote.EncodeFor(l, o), Version: version})
}
