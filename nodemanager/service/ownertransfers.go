package service

import (
	"cmp"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/artifact"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/ownertransfer"
	"github.com/mobula-dev/mobula/nodemanager/recorder"
)

// transferTimeout is how long a transfer waits for the control plane. It allows for an election, because the lost node
// may have been the leader, and for a slow machine. It is shorter than lookupTimeout, for which other borrowers wait
// for the new owner.
const transferTimeout = 25 * time.Second // limits.md: ownerTransfer

// ownerTransfers makes this node the owner of objects and actors of a lost node, by replaying their records.
// objectClaimer has loaded and claimed them. Package ownertransfer makes the decisions, and this component performs
// them.
//
// Invariants:
//   - An object that awaits an owner has no link, and belongs to an active transfer or to a renewal. Until that ends,
//     readers of a pending object wait, and actorLocator does not report an actor as dead.
//   - An actor that the control plane grants to this node is either restarted or recorded as dead.
type ownerTransfers struct {
	*shared
	loop           *eventLoop
	overflow       *overflowStore
	recorder       *recorder.Recorder
	artifacts      *artifact.Cache
	objects        *objectTable
	templates      *templateTable
	tasks          *taskTable
	actors         *actorTable
	remote         *remoteObjects
	remoteActors   *remoteActors
	reconstruction *reconstructor
	orphans        *orphanage

	active []*ownerTransfer // the transfers that have objects and have not ended
}

// ownerTransfer is the takeover from one lost owner.
type ownerTransfer struct {
	machine   ownertransfer.Transfer
	link      *link                // the closed link to the owner; nil for the restart of a durable actor
	cause     *mobulav1.ErrorValue // how the owner was lost
	objects   []*ownership.Object  // the objects that the peer of link owned
	submitter *session             // the internal session that submits and puts during the replay
}

// borrowState returns the state of a borrowed object, or nil if the object is not borrowed.
func borrowState(o *ownership.Object) *ownertransfer.Object {
	if b, ok := o.Producer.(*borrowedObject); ok {
		return &b.state
	}
	return nil
}

// ownerLost reports whether an object is borrowed from a lost owner, and a new owner may still be found.
func ownerLost(o *ownership.Object) bool {
	state := borrowState(o)
	return state != nil && state.AwaitsOwner()
}

// awaitingOwner reports whether an object's owner is lost and the object is pending, so that a new owner must produce
// it.
func awaitingOwner(o *ownership.Object) bool { return ownerLost(o) && o.Value() == nil }

// activate creates a transfer, which is active until failUnowned is called for it.
func (ow *ownerTransfers) activate(l *link, cause *mobulav1.ErrorValue, objects ...*ownership.Object) *ownerTransfer {
	x := &ownerTransfer{link: l, cause: cause, objects: objects}
	ow.active = append(ow.active, x)
	return x
}

// suspend separates an object from its lost owner. If its bytes were on that node, it becomes pending again.
func (ow *ownerTransfers) suspend(o *ownership.Object, b *borrowedObject) {
	ow.remote.forget(o.ID)
	b.suppressRequests()
	if v := o.Value(); v != nil && v.Stored {
		ow.dir.MarkLost(o)
		ow.dir.Drop(o) // MarkLost has added a hold for a producer, and this node has none.
	}
}

// prepareReplay gives a transfer the session through which it submits and puts in a job.
func (ow *ownerTransfers) prepareReplay(x *ownerTransfer, j *job) {
	x.submitter = ow.loop.internalSession(j)
}

// temporaryHolder returns a session whose holds last long enough for other nodes to renew their holds on this node.
func (ow *ownerTransfers) temporaryHolder(j *job) *session {
	holder := ow.loop.internalSession(j)
	ow.loop.goBackground(func() {
		sleep(ow.ctx, ow.limits.answer)
		ow.loop.locked(func() { ow.dir.SessionGone(holder.id) })
	})
	return holder
}

// addPlaceholder creates a pending object that awaits an owner until a transfer ends. The caller must drop the hold of
// its producer.
func (ow *ownerTransfers) addPlaceholder(x *ownerTransfer, j *job, oid id.Object) *ownership.Object {
	b := newBorrowedObject(j, true)
	if err := ow.dir.Create(&b.object, oid); err != nil {
		panic("invariant: " + err.Error())
	}
	b.state.Apply(ownertransfer.OwnerLost)
	x.objects = append(x.objects, &b.object)
	return &b.object
}

// replay replays the records of the objects that are still needed, and ends a transfer.
func (ow *ownerTransfers) replay(x *ownerTransfer, records ownertransfer.Loaded, objects []*ownership.Object) {
	x.machine.Begin(records)
	for _, o := range objects {
		if state := borrowState(o); state != nil {
			x.machine.Admit(o.ID, state)
		}
	}
	for _, o := range objects {
		if o.Live() && !x.submitter.job.Ended() && !ow.loop.closing() {
			x.machine.Replay(replayTarget{ow, x}, o.ID)
		}
	}
	ow.failUnowned(x)
	ow.endReplay(x)
}

// restartDurable restarts a durable actor that the control plane has already granted to this node, as part of job j. It
// reports whether it has submitted the actor.
// It first calls provide, which must create the objects that the spec refers to, for the session of the replay.
func (ow *ownerTransfers) restartDurable(
	j *job, a *ownerlessActor, aid id.Actor, incarnation uint32, cause *mobulav1.ErrorValue, provide func(*session),
) bool {
	x := &ownerTransfer{cause: cause, submitter: ow.loop.internalSession(j)}
	x.machine.Claim(aid).Grant(incarnation)
	x.machine.Begin(nil)
	defer ow.endReplay(x)
	provide(x.submitter)
	if handle := ow.dir.Lookup(aid.Object(0)); handle != nil {
		handle.SharedAcrossJobs = true
	}
	return x.machine.RestartActor(replayTarget{ow, x}, aid, &a.template, a.submit)
}

// failUnowned sends TransferEnded to the objects of a transfer. It fails those that have found no owner.
func (ow *ownerTransfers) failUnowned(x *ownerTransfer) {
	for _, o := range x.objects {
		if b, ok := o.Producer.(*borrowedObject); ok {
			ow.endWait(o, b, func() *mobulav1.ErrorValue { return lostWithNodeError(o, x.link, x.cause) })
		}
	}
	ow.active = without(ow.active, x)
}

// endWait sends TransferEnded to an object. If the object is pending and nothing else may find an owner, it fails with
// the error from loss.
func (ow *ownerTransfers) endWait(o *ownership.Object, b *borrowedObject, loss func() *mobulav1.ErrorValue) {
	if b.state.Apply(ownertransfer.TransferEnded) == ownertransfer.Fail && o.Live() && o.Value() == nil {
		ow.reconstruction.objectLost(o, cmp.Or(b.loss, loss()), copySources{})
	}
}

// endReplay gives up the actors that were granted but not restarted, and drops the holds of the replay.
func (ow *ownerTransfers) endReplay(x *ownerTransfer) {
	for _, claim := range x.machine.End() {
		ow.recordDeath(x, claim)
	}
	ow.dir.SessionGone(x.submitter.id)
}

// recordDeath tells the control plane that this node does not restart an actor that it was granted.
func (ow *ownerTransfers) recordDeath(x *ownerTransfer, claim *ownertransfer.Claim) {
	ow.recorder.Record(&mobulav1.Command{Kind: &mobulav1.Command_MarkActorDead{MarkActorDead: &mobulav1.MarkActorDead{
		ActorId: claim.Actor[:], Incarnation: claim.Incarnation(), NoRestart: true,
		Cause: &mobulav1.Cause{
			Kind: mobulav1.CauseKind_CAUSE_KIND_NODE_LOST, Message: x.cause.GetMessage(), Node: ow.nodeRef(),
		},
	}}}, nil)
}

// underWay reports whether some objects await an owner.
func (ow *ownerTransfers) underWay() bool { return len(ow.active) > 0 }
