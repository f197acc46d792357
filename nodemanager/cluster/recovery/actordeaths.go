package recovery

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/forward"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownertransfer"
)

// ActorDeaths does what the cluster must do when an actor is killed or dies: it passes kills on, and withdraws
// the records from which another node would restart the actor. It has no state.
type ActorDeaths struct {
	*kernel.Shared
	actors     *execution.ActorTable
	lineage    *remoteobjects.Lineage
	kills      *forward.KillRecords
	router     *forward.CallRouter
	handover   *ActorHandover
	dropped    *droppedActors
	restorable *RestorableActors
	replace    *ReplaceSteps
}

// Leftovers counts the dropped actors whose records may still be pending.
func (ad *ActorDeaths) Leftovers() int { return ad.dropped.count() }

// KillRemote sends a client's kill along the route of a remote actor, and records a final kill.
func (ad *ActorDeaths) KillRemote(a *kernel.Actor, m *mobulav1.KillActor) {
	if ad.router.Kill(a, m); m.GetNoRestart() {
		ad.kills.Record(a.ID, forward.KilledByProgram)
	}
}

// KillUpstream passes a kill on along the holds, and reports whether it is not for this node. A final kill must reach
// the owner, which would otherwise restart the actor if the host were lost at once.
func (ad *ActorDeaths) KillUpstream(
	s *kernel.Session, m *mobulav1.KillActor, aid id.Actor, handle *ownership.Object,
) bool {
	if kernel.OwnerLost(handle) && !m.GetNoRestart() {
		return true
	}
	if b, ok := handle.Producer.(*remoteobjects.Borrowed); ok && m.GetNoRestart() {
		b.State.Apply(ownertransfer.Stop)
		if b.Detached() { // The actor's node may be lost already, so no other node must restart the actor.
			ad.restorable.forget(aid)
		}
	}
	return ad.router.KillUpstream(s, m, aid)
}

// KillIfRecorded kills an actor that this node owns or hosts if its record has a kill.
func (ad *ActorDeaths) KillIfRecorded(a *kernel.Actor) {
	ad.kills.Check(a.ID, func(killed bool) {
		if killed {
			ad.actors.Kill(a, &mobulav1.KillActor{NoRestart: true})
		}
	})
}

// OnCreationFailed keeps the calls and the handle of an actor from failing if this node only declines the actor. Its
// owner then tries other nodes, or repeats the restart.
func (ad *ActorDeaths) OnCreationFailed(a *kernel.Actor, e *mobulav1.ErrorValue) {
	if !a.ReturnsToOwner(e) {
		return
	}
	a.Decline()
	ad.replace.moveCalls(a)
	if kernel.IsBorrowed(a.Handle) {
		ad.actors.MakeRemote(a)
	} else { // Nothing else holds the handle, or the link to the owner has closed.
		ad.replace.giveUpLater(a)
	}
}

// OnDied withdraws the records of an actor that is permanently dead. It returns false if the node must still record the
// death.
func (ad *ActorDeaths) OnDied(a *kernel.Actor, death *mobulav1.ErrorValue) (recorded bool) {
	ad.lineage.Revoke(a.Job, a.Handle.ID)
	if a.IsDeclinedBy(death) {
		a.Decline()
	}
	if a.WasDeclined() {
		ad.handover.release(a)
	}
	ad.replace.onDied(a, death)
	// In the second case, the host becomes the owner.
	if ad.Loop.Closing() && (ownerMayRestart(a) || a.IsAway() && !a.Killed) {
		a.LeaveDeathToPeer()
	}
	if a.DeathRecordedByPeer {
		ad.repeatDeath(a, death)
		return true
	}
	if ad.actors.IsRestorable(a) && (!ad.Loop.Closing() || a.Killed) {
		ad.restorable.forget(a.ID)
	}
	switch {
	case a.LivesRemotely() && a.Killed:
		ad.kills.Record(a.ID, forward.KilledByProgram) // The handle was dropped while the kill was on its way.
	case a.LivesRemotely() && ad.endsWithItsJob(a):
	case a.LivesRemotely() && a.Movable():
		// Otherwise the loss of the host would make the control plane wait for this node to restart the actor.
		ad.handover.release(a)
	case a.LivesRemotely():
		ad.dropped.add(a)
	case a.IsAway() && (a.Killed || death.GetReason() == mobulav1.ErrorReason_ERROR_REASON_ACTOR_KILLED):
		ad.kills.Record(a.ID, death.GetMessage()) // The kill may not reach the host.
	default:
		return false
	}
	return true
}

// repeatDeath records the death of an actor that this node owns, although its host does that too. If the host is lost
// first, the control plane gives the record back to this node, unless the actor was recorded as alive and has no
// restarts. The record would then wait for ever. Listings would show it, and it would keep the actor's name and state.
func (ad *ActorDeaths) repeatDeath(a *kernel.Actor, death *mobulav1.ErrorValue) {
	switch {
	case !a.IsAway():
	case a.Killed:
		ad.kills.Record(a.ID, forward.KilledByProgram)
	case death.GetReason() == mobulav1.ErrorReason_ERROR_REASON_ACTOR_EXITED:
		a.NoteEndRequested()
		ad.actors.RecordDeath(a, death, true)
	case !a.MayRunElsewhere():
		ad.actors.RecordDeath(a, death, true)
	}
}

// endsWithItsJob reports whether the exit of the driver, which this node has seen, ends an actor's record. That exit
// first drops the driver's handles, and only then ends the job.
func (ad *ActorDeaths) endsWithItsJob(a *kernel.Actor) bool {
	j := a.Job
	return !a.OutlivesDriver() &&
		(j.Ended() || j.Driverless() || j.DriverLink == nil && j.Driver != nil && ad.Loop.Session(j.Driver.ID) == nil)
}

// ownerMayRestart reports whether another node owns an actor, and may restart it when this node is gone. The restarts
// that this node has left do not tell, because its shutdown uses one of them.
func ownerMayRestart(a *kernel.Actor) bool {
	return a.Creation.From.Link != nil && a.Template.Options.GetMaxRestarts() != 0 && !a.Killed
}
