package recovery

import (
	"context"
	"fmt"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/forward"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/workers"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/peerref"
	"github.com/mobula-dev/mobula/nodemanager/system/recorder"
)

// ActorHandover keeps the actors that this node runs for other owners independent of those owners (ADR 18). It claims
// each such actor in the control plane. If the owner's link closes, the actor keeps running until the owner reattaches
// it. If the owner dies or releases the handle, this node becomes the owner.
//
// Invariants:
//   - A named, detached or restartable actor starts only after its claim is granted. So no node takes it over while it
//     runs here.
//   - An actor whose claim is refused stops.
//
// watch runs without the lock.
type ActorHandover struct {
	*kernel.Shared
	recorder     *recorder.Recorder
	workers      *workers.Table
	actors       *execution.ActorTable
	remoteActors *forward.RemoteActors
	peers        *peers.Links
	settler      *peers.DeathSettler
	orphans      *execution.OrphanTable
	lineage      *remoteobjects.Lineage
	replace      *ReplaceSteps
	restorable   *RestorableActors

	releasing map[id.Object]bool // the handles of the actors whose release has not been committed yet
}

// Claim records that this node runs an actor for another owner. The owner records an unnamed actor in the background,
// so this node does that too.
func (ah *ActorHandover) Claim(a *kernel.Actor) {
	ah.Dir.WatchHolders(a.Handle)
	if !a.IsRecorded() {
		return
	}
	waits := a.Name != "" || a.Detached() || a.Movable()
	if waits {
		a.Creation.Await()
	}
	if a.Name == "" && !a.Detached() {
		// The answer to the claim decides.
		ah.actors.RecordCreation(a, func(*mobulav1.CommandResult, *mobulav1.ErrorValue) {})
	}
	ah.send(a, &mobulav1.ClaimActor{
		Kind: mobulav1.ClaimActor_KIND_HOST, Incarnation: a.Incarnation(),
	}, func(code mobulav1.ResultCode) {
		// Without a record, for example above the limit on actors, no other node can restart the actor.
		granted := code == mobulav1.ResultCode_RESULT_CODE_OK ||
			code == mobulav1.ResultCode_RESULT_CODE_NOT_FOUND && a.Name == "" && !a.Detached()
		switch {
		case code == mobulav1.ResultCode_RESULT_CODE_ENDED,
			code == mobulav1.ResultCode_RESULT_CODE_STALE, waits && !granted:
			ah.stop(a)
		case waits:
			ah.Lifecycle.ArgResolved(&a.Creation.Task, false, ah.Loop.Now())
			ah.Loop.ApplyLifecycleEffects()
		}
	})
}

// release gives an actor back to its owner after this node has declined it. On the owner, it leaves the actor to its
// host.
func (ah *ActorHandover) release(a *kernel.Actor) {
	if a.IsRecorded() {
		ah.recordRelease(a.Handle.ID)
	}
}

// recordRelease sends the command that releases the actor of a handle.
func (ah *ActorHandover) recordRelease(handle id.Object) {
	aid := handle.Task()
	ah.releasing[handle] = true
	ah.recorder.Record(&mobulav1.Command{Kind: &mobulav1.Command_ClaimActor{ClaimActor: &mobulav1.ClaimActor{
		ActorId: aid[:], Kind: mobulav1.ClaimActor_KIND_RELEASE, Node: ah.NodeRef(),
	}}}, func(*mobulav1.CommandResult, *mobulav1.ErrorValue) { delete(ah.releasing, handle) })
}

// isReleasing reports whether this node has released an actor, and the control plane has not committed that yet.
func (ah *ActorHandover) isReleasing(handle id.Object) bool { return ah.releasing[handle] }

// Leftovers counts the releases that have not been committed.
func (ah *ActorHandover) Leftovers() int { return len(ah.releasing) }

// send records a claim. It calls then with the answer, unless the actor has died by then.
func (ah *ActorHandover) send(a *kernel.Actor, m *mobulav1.ClaimActor, then func(mobulav1.ResultCode)) {
	m.ActorId, m.Node = a.ID[:], ah.NodeRef()
	ah.recorder.Record(&mobulav1.Command{
		Kind: &mobulav1.Command_ClaimActor{ClaimActor: m},
	}, func(r *mobulav1.CommandResult, _ *mobulav1.ErrorValue) {
		if m.GetKind() == mobulav1.ClaimActor_KIND_HOST && r != nil && !r.GetHasCheckpoint() {
			a.Checkpoint.NoteCurrentFor(m.GetIncarnation())
		}
		if a.State() != lifecycle.Dead && !ah.Loop.Closing() {
			then(r.GetCode())
		}
	})
}

// stop kills an actor that is recorded as dead, or as running elsewhere.
func (ah *ActorHandover) stop(a *kernel.Actor) {
	a.LeaveDeathToPeer()
	death := a.Identity().OwnerDied()
	if l := a.Creation.From.Link; l != nil && !ah.peers.HasDied(l.Ref()) {
		death = a.Identity().Stopped("the control plane has recorded its death, or has refused to record its node")
	}
	ah.actors.End(a, death, true)
}

// LinkEnded watches for the death of a closed link's peer, if that peer owns actors on this node.
func (ah *ActorHandover) LinkEnded(l *kernel.Link) {
	var hosted []*kernel.Actor
	for _, aid := range ah.actors.SortedIDs() {
		if a := ah.actors.Get(aid); a.ID == aid && isOwnedOver(a, l) {
			hosted = append(hosted, a)
		}
	}
	if len(hosted) > 0 {
		ah.Loop.GoBackground(func() { ah.watch(l, hosted) })
	}
}

// isOwnedOver reports whether an actor is alive, and the peer of a link owns it.
func isOwnedOver(a *kernel.Actor, l *kernel.Link) bool {
	return a.Creation != nil && a.Creation.From.Link == l && a.State() != lifecycle.Dead
}

// watch returns when no actor belongs to a closed link any more.
func (ah *ActorHandover) watch(l *kernel.Link, hosted []*kernel.Actor) {
	ah.settler.Repeat(backoff.New(kernel.RecordRetryMax/4, kernel.RecordRetryMax), func(context.Context) bool {
		ah.Loop.Locked(func() {
			hosted = slices.DeleteFunc(hosted, func(a *kernel.Actor) bool { return !isOwnedOver(a, l) })
			if ah.peers.HasDied(l.Ref()) {
				for _, a := range hosted {
					ah.own(a, true)
				}
			}
		})
		return len(hosted) == 0
	})
}

// OnReleased makes this node the owner of an actor that lives on although its owner has released the handle.
func (ah *ActorHandover) OnReleased(o *ownership.Object) {
	a := ah.actors.Get(o.ID.Task())
	if a != nil && a.Handle == o && o.Live() && a.Creation != nil && a.Creation.ForwardedHere() &&
		a.State() != lifecycle.Dead && o.HeldBy(a.Creation.From.ID) == 0 {
		ah.own(a, ah.peers.HasDied(a.Creation.From.Link.Ref()))
	}
}

// own asks the control plane to make this node an actor's owner. That is refused if the constructor has come through a
// third node, and the real owner is alive. If the owner has died and was not drained, the actor becomes an orphan.
func (ah *ActorHandover) own(a *kernel.Actor, died bool) {
	l := a.Creation.From.Link
	if ah.Loop.Closing() || !a.BeginHandover() {
		return
	}
	ah.send(a, &mobulav1.ClaimActor{
		Kind: mobulav1.ClaimActor_KIND_OWN, PreviousOwner: l.Ref().Record(),
	}, func(code mobulav1.ResultCode) {
		switch a.EndHandover(); {
		case !isOwnedOver(a, l):
		case code == mobulav1.ResultCode_RESULT_CODE_ENDED,
			code == mobulav1.ResultCode_RESULT_CODE_NOT_FOUND && died && a.IsRecorded():
			ah.stop(a)
		case code == mobulav1.ResultCode_RESULT_CODE_OK, code == mobulav1.ResultCode_RESULT_CODE_NOT_FOUND:
			a.Creation.MoveTo(ah.Loop.InternalSession(a.Job))
			if a.Handle.Live() { // The records of this node's values may name the previous owner.
				ah.lineage.Write(a.Handle)
			}
			ah.restorable.onOwned(a)
			if !l.Draining && !a.Detached() {
				a.NoteCreator(l.Ref())
				ah.checkCreator(a, nil)
			}
		}
	})
}

// onDeath orphans the actors that the dead nodes had left to this node while they were alive. records has the node
// records that have changed.
func (ah *ActorHandover) onDeath(records map[id.Node]*mobulav1.NodeRecord) {
	for a := range ah.actors.Values() {
		ah.checkCreator(a, records[a.Placement.Creator.Node])
	}
}

// checkCreator orphans an actor whose earlier owner has died, unless that node's record, which may be nil, shows an
// orderly exit.
func (ah *ActorHandover) checkCreator(a *kernel.Actor, record *mobulav1.NodeRecord) {
	if creator := a.Placement.Creator; !creator.Known() || !ah.peers.HasDied(creator) {
		return
	}
	if a.NoteCreator(peerref.Ref{}); record.GetCause().GetKind() != mobulav1.CauseKind_CAUSE_KIND_EXITED {
		ah.orphans.Add([]*kernel.Task{a.Creation}, nil)
	}
}

// OnReattach answers an owner whose earlier link has closed.
func (ah *ActorHandover) OnReattach(s *kernel.Session, question []byte, r *mobulav1.Reply) {
	aid, err := id.FromBytes[id.Actor](question)
	if err != nil {
		r.Error = kernel.BadRequest("the query reattach_actor is malformed")
		return
	}
	a := ah.find(aid)
	r.Location = &mobulav1.ActorLocation{ActorId: aid[:], State: mobulav1.ActorLocation_STATE_PENDING}
	switch {
	case ah.replace.isYielding(aid):
	case a == nil, a.Detached() && a.State() != lifecycle.Dead && !a.Creation.ForwardedHere():
		// In the second case, the control plane has given the actor to this node, and the peer has not noticed that.
		r.Location.State = mobulav1.ActorLocation_STATE_STOPPED
	case ah.Loop.Closing(), a.Creation.ForwardedHere() && a.Creation.From.Link.Session != nil:
		// This node has not handled the end of that link.
	case a.State() != lifecycle.Dead && a.Creation.Done() && a.Job == s.Job:
		r.Location.State, r.Location.Incarnation = mobulav1.ActorLocation_STATE_RUNNING, a.Incarnation()
		a.Creation.MoveTo(s)
		ah.Dir.Hold(a.Handle, s.ID)
		if o := a.Checkpoint.Saved; o != nil && !a.HasDurableCalls() {
			ah.remoteActors.SendCheckpoint(a, o, a.Checkpoint.Version, s.Link)
		}
	case a.State() != lifecycle.Dead:
	case !a.MayRunElsewhere():
		r.Location.State, r.Location.Incarnation, r.Error = mobulav1.ActorLocation_STATE_DEAD,
			a.Incarnation(), a.Death()
	case ah.lingeringWorker(a) != nil:
		ah.workers.Kill(ah.lingeringWorker(a), fmt.Sprintf("actor %s is restarted on another node", a))
	default:
		r.Location.State = mobulav1.ActorLocation_STATE_STOPPED
	}
}

// find returns this node's own record of an actor, which may be dead, or nil.
func (ah *ActorHandover) find(aid id.Actor) *kernel.Actor {
	if a := ah.actors.Get(aid); a != nil && a.Creation != nil {
		return a
	}
	for _, a := range slices.Backward(ah.actors.RecentlyDead()) {
		if a.ID == aid && ah.lingeringWorker(a) != nil {
			return a
		}
	}
	return nil
}

// lingeringWorker returns the worker in which code of a dead actor may still run, or nil.
func (ah *ActorHandover) lingeringWorker(a *kernel.Actor) *kernel.Worker {
	if a.Lane() == nil {
		return nil
	}
	w, ok := a.Lane().Worker().Record.(*kernel.Worker)
	if !ok || ah.workers.Get(w.ID) != w {
		return nil
	}
	busy := len(w.Abandoned)+len(w.AbandonedRefs) > 0 || !a.CreationTask().Done()
	if w.Killed != "" || w.Job.Ended() || busy || w.Isolated && len(w.Actors()) == 0 && w.Tasks() == 0 {
		return w
	}
	return nil // A shared worker drops an idle actor when it is told to.
}
