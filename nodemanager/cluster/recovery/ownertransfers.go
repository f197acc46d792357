package recovery

import (
	"cmp"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/forward"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownertransfer"
	"github.com/mobula-dev/mobula/nodemanager/system/artifact"
	"github.com/mobula-dev/mobula/nodemanager/system/recorder"
)

// OwnerTransfers makes this node the owner of objects and actors of a lost node, by replaying their records.
// objectClaimer has loaded and claimed them. Package ownertransfer makes the decisions, and this component performs
// them.
//
// Invariants:
//   - An object that awaits an owner has no link, and belongs to an active transfer or to a renewal. Until that ends,
//     readers of a pending object wait, and forward.ActorLocator does not report an actor as dead.
//   - An actor that the control plane grants to this node is either restarted or recorded as dead.
type OwnerTransfers struct {
	*kernel.Shared
	overflow       *objects.Overflow
	recorder       *recorder.Recorder
	artifacts      *artifact.Cache
	objects        *objects.Table
	templates      *execution.TemplateTable
	tasks          *execution.TaskTable
	actors         *execution.ActorTable
	remote         *remoteobjects.Table
	lineage        *remoteobjects.Lineage
	remoteActors   *forward.RemoteActors
	reconstruction *forward.Reconstructor
	orphans        *execution.OrphanTable

	active []*ownerTransfer // the transfers that have objects and have not ended
}

// ownerTransfer is the takeover from one lost owner.
type ownerTransfer struct {
	machine   ownertransfer.Transfer
	link      *kernel.Link         // the closed link to the owner; nil for the restart of a restorable actor
	cause     *mobulav1.ErrorValue // how the owner was lost
	objects   []*ownership.Object  // the objects that the peer of link owned
	submitter *kernel.Session      // the internal session that submits and puts during the replay
}

// activate creates a transfer, which is active until failUnowned is called for it.
func (ow *OwnerTransfers) activate(l *kernel.Link, cause *mobulav1.ErrorValue) *ownerTransfer {
	x := &ownerTransfer{link: l, cause: cause}
	ow.active = append(ow.active, x)
	return x
}

// suspend separates an object from its lost owner. If its bytes were on that node, it becomes pending again.
func (ow *OwnerTransfers) suspend(o *ownership.Object, b *remoteobjects.Borrowed) {
	ow.remote.Forget(o.ID)
	b.SuppressRequests()
	if v := o.Value(); v != nil && v.Stored {
		ow.Dir.MarkLost(o)
		ow.Dir.Drop(o) // MarkLost has added a hold for a producer, and this node has none.
	}
}

// prepareReplay gives a transfer the session through which it submits and puts in a job.
func (ow *OwnerTransfers) prepareReplay(x *ownerTransfer, j *kernel.Job) {
	x.submitter = ow.Loop.InternalSession(j)
}

// temporaryHolder returns a session whose holds last long enough for other nodes to renew their holds on this node.
func (ow *OwnerTransfers) temporaryHolder(j *kernel.Job) *kernel.Session {
	holder := ow.Loop.InternalSession(j)
	ow.Loop.GoBackground(func() {
		peers.Sleep(ow.Ctx, ow.Limits.Answer)
		ow.Loop.Locked(func() { ow.Dir.SessionGone(holder.ID) })
	})
	return holder
}

// addPlaceholder creates a pending object that awaits an owner until a transfer ends. The caller must drop the hold of
// its producer.
func (ow *OwnerTransfers) addPlaceholder(x *ownerTransfer, j *kernel.Job, oid id.Object) *ownership.Object {
	b := remoteobjects.NewBorrowed(j, true)
	if err := ow.Dir.Create(&b.Object, oid); err != nil {
		panic("invariant: " + err.Error())
	}
	b.State.Apply(ownertransfer.OwnerLost)
	x.objects = append(x.objects, &b.Object)
	return &b.Object
}

// replay replays the records of the objects that are still needed, and ends a transfer.
func (ow *OwnerTransfers) replay(x *ownerTransfer, records ownertransfer.Loaded, needed []*ownership.Object) {
	x.machine.Begin(records)
	for _, o := range needed {
		if state := remoteobjects.BorrowState(o); state != nil {
			x.machine.Admit(o.ID, state)
		}
	}
	for _, o := range needed {
		if o.Live() && !x.submitter.Job.Ended() && !ow.Loop.Closing() {
			x.machine.Replay(replayTarget{ow, x}, o.ID)
		}
	}
	ow.failUnowned(x)
	ow.endReplay(x)
}

// restartRestorable restarts a restorable actor that the control plane has already granted to this node, as part of job
// j. It reports whether it has submitted the actor. It first calls provide, which must create the objects that the spec
// refers to, for the session of the replay.
func (ow *OwnerTransfers) restartRestorable(
	j *kernel.Job,
	a *ownerlessActor,
	aid id.Actor,
	incarnation uint32,
	cause *mobulav1.ErrorValue,
	provide func(*kernel.Session),
) bool {
	x := &ownerTransfer{cause: cause, submitter: ow.Loop.InternalSession(j)}
	x.machine.Claim(aid).Grant(incarnation)
	x.machine.Begin(nil)
	defer ow.endReplay(x)
	provide(x.submitter)
	if handle := ow.Dir.Lookup(aid.Object(0)); handle != nil {
		handle.SharedAcrossJobs = true
	}
	return x.machine.RestartActor(replayTarget{ow, x}, aid, &a.template, a.submit)
}

// failUnowned sends TransferEnded to the objects of a transfer. It fails those that have found no owner.
func (ow *OwnerTransfers) failUnowned(x *ownerTransfer) {
	for _, o := range x.objects {
		if b, ok := o.Producer.(*remoteobjects.Borrowed); ok {
			ow.endWait(o, b, func() *mobulav1.ErrorValue { return remoteobjects.LostWithNodeError(o, x.link, x.cause) })
		}
	}
	ow.active = kernel.Without(ow.active, x)
}

// endWait sends TransferEnded to an object. If the object is pending and nothing else may find an owner, it fails with
// the error from loss.
func (ow *OwnerTransfers) endWait(o *ownership.Object, b *remoteobjects.Borrowed, loss func() *mobulav1.ErrorValue) {
	if b.State.Apply(ownertransfer.TransferEnded) == ownertransfer.Fail && o.Live() && o.Value() == nil {
		ow.reconstruction.ObjectLost(o, cmp.Or(b.Loss, loss()), remoteobjects.CopySources{})
	}
}

// endReplay gives up the actors that were granted but not restarted, and drops the holds of the replay.
func (ow *OwnerTransfers) endReplay(x *ownerTransfer) {
	for _, claim := range x.machine.End() {
		ow.recordDeath(x, claim)
	}
	ow.Dir.SessionGone(x.submitter.ID)
}

// recordDeath tells the control plane that this node does not restart an actor that it was granted.
func (ow *OwnerTransfers) recordDeath(x *ownerTransfer, claim *ownertransfer.Claim) {
	ow.recorder.Record(&mobulav1.Command{Kind: &mobulav1.Command_MarkActorDead{MarkActorDead: &mobulav1.MarkActorDead{
		ActorId: claim.Actor[:], Incarnation: claim.Incarnation(), NoRestart: true,
		Cause: &mobulav1.Cause{
			Kind: mobulav1.CauseKind_CAUSE_KIND_NODE_LOST, Message: x.cause.GetMessage(), Node: ow.NodeRef(),
		},
	}}}, nil)
}

// UnderWay reports whether some objects await an owner.
func (ow *OwnerTransfers) UnderWay() bool { return len(ow.active) > 0 }
