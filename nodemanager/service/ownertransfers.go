package service

import (
	"cmp"
	"context"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/artifact"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/ownertransfer"
	"github.com/mobula-dev/mobula/nodemanager/recorder"
)

// transferTimeout is how long a transfer waits for the control plane. It allows for an election, because the lost node may have been
// the leader, and for a slow machine. It is shorter than lookupTimeout, for which other borrowers wait for the new owner.
const transferTimeout = 25 * time.Second

// ownerTransfers makes this node the owner of the objects and actors that it has borrowed from a lost node. It loads that node's lineage
// records, claims its actors at the control plane, and replays the records. Package ownertransfer makes the decisions, and this component
// performs them.
//
// Invariants:
//   - An object that awaits an owner has no link, and belongs to an active transfer. Until that transfer ends, readers of a pending
//     object wait, and actorLocator does not report an actor as dead.
//   - An actor that the control plane grants to this node is either restarted or recorded as dead.
//
// loadRecords runs without the lock.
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
	lineageRecords *lineageRecords
	resolver       *actorResolver
	fencer         *fencer

	reborrower otherOwnerFinder

	active []*ownerTransfer // the transfers that have objects and have not ended
}

// otherOwnerFinder looks for the objects that this node has not taken over, because another node may have done so.
type otherOwnerFinder interface {
	ownerLost(l *link, cause *mobulav1.ErrorValue, objects []*ownership.Object)
}

// ownerTransfer is the takeover from one lost owner.
type ownerTransfer struct {
	machine   ownertransfer.Transfer
	link      *link                // the closed link to the owner; nil for the restart of a durable actor
	cause     *mobulav1.ErrorValue // how the owner was lost
	objects   []*ownership.Object  // the objects that were borrowed over link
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

// awaitingOwner reports whether an object's owner is lost and the object is pending, so that a new owner must produce it.
func awaitingOwner(o *ownership.Object) bool { return ownerLost(o) && o.Value() == nil }

// begin starts the transfer of the objects that were borrowed over a link that has closed. lost is the link's session. Its holds and
// templates are kept until the transfer ends, because the records may need them.
func (ow *ownerTransfers) begin(l *link, lost *session, cause *mobulav1.ErrorValue) {
	x := ow.activate(l, cause)
	var wanted []id.Object
	for _, oid := range ow.remote.objectsAt(l) {
		o := ow.remote.get(oid).object
		b, ok := o.Producer.(*borrowedObject)
		if !ok || !o.Live() {
			continue
		}
		if b.name != nil {
			ow.search(o, l.job, l, cause)
			continue
		}
		b.state.Apply(ownertransfer.OwnerLost)
		ow.include(x, o, b)
		wanted = append(wanted, oid)
	}
	ow.loop.applyLifecycleEffects()
	ow.loop.goBackground(func() {
		ctx, cancel := context.WithTimeout(backoff.UntilDeadline(ow.ctx), ow.limits.transfer)
		defer cancel()
		records, err := ow.loadRecords(ctx, x, wanted)
		if err != nil && ow.ctx.Err() == nil {
			ow.log.Warn("cannot take over the objects of a lost node: the control plane does not answer", "node", l.node, "error", err)
		}
		actors, _ := actorRecords(ctx, ow.shared, wanted) // Without an answer, the handles of detached actors are lost like other objects.
		ow.loop.locked(func() {
			x.objects = slices.DeleteFunc(x.objects, func(o *ownership.Object) bool {
				record := actors[o.ID]
				granted := !record.GetDetached() && string(record.GetHome().GetNodeId()) == string(ow.id[:])
				detached := outlivesDriver(record) && !granted && o.Live() && ownerLost(o)
				if detached {
					ow.search(o, l.job, l, cause)
					borrowState(o).Apply(ownertransfer.TransferEnded) // The object leaves this transfer, and awaits only the search.
				}
				return detached
			})
			ow.assumeOwnership(x, records)
			ow.templates.sessionGone(lost)
			ow.dir.SessionGone(lost.id)
		})
	})
}

// activate creates a transfer, which is active until failUnowned is called for it.
func (ow *ownerTransfers) activate(l *link, cause *mobulav1.ErrorValue, objects ...*ownership.Object) *ownerTransfer {
	x := &ownerTransfer{link: l, cause: cause, objects: objects}
	ow.active = append(ow.active, x)
	return x
}

// include suspends an object, and makes it part of a transfer.
func (ow *ownerTransfers) include(x *ownerTransfer, o *ownership.Object, b *borrowedObject) {
	ow.suspend(o, b)
	x.objects = append(x.objects, o)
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

// loadRecords reads the records, claims the actors among them, and waits for the answers. If only that wait fails, it returns the records
// together with the error.
func (ow *ownerTransfers) loadRecords(ctx context.Context, x *ownerTransfer, wanted []id.Object) (ownertransfer.Loaded, error) {
	key := ownertransfer.Key{Job: x.link.job.id, Owner: x.link.node, NewOwner: ow.id}
	records, err := ow.lineageRecords.load(ctx, key, wanted)
	for retry := backoff.New(recordRetry, recordRetryMax); err != nil; {
		if !retry.Wait(ctx) {
			return nil, err
		}
		records, err = ow.lineageRecords.load(ctx, key, wanted)
	}
	for aid, m := range records.Actors() {
		if err := ow.fencer.await(ctx, x.link); err != nil {
			return records, err
		}
		ow.loop.locked(func() { ow.claimActor(x, aid, m.GetClass()) })
	}
	return records, ow.recorder.Flush(ctx)
}

// claimActor asks the control plane whether this node may start the next incarnation of an actor.
func (ow *ownerTransfers) claimActor(x *ownerTransfer, aid id.Actor, class string) {
	claim := x.machine.Claim(aid)
	if claim == nil {
		return
	}
	c := &mobulav1.InheritActor{ActorId: aid[:], From: x.link.node[:], Node: ow.nodeRef()}
	ow.recorder.Record(&mobulav1.Command{Kind: &mobulav1.Command_InheritActor{InheritActor: c}}, func(r *mobulav1.CommandResult, _ *mobulav1.ErrorValue) {
		if r.GetCode() != mobulav1.ResultCode_RESULT_CODE_OK {
			claim.Refuse()
			ow.log.Info("cannot take over an actor of a lost node", "class", class, "actor", aid, "reason", r.GetMessage())
		} else if claim.Grant(r.GetIncarnation()) == ownertransfer.RecordDeath {
			ow.recordDeath(x, claim)
		}
	})
}

// assumeOwnership replays the records of the objects that are still needed, and fails the objects and actors that remain without an owner.
func (ow *ownerTransfers) assumeOwnership(x *ownerTransfer, records ownertransfer.Loaded) {
	j := x.link.job
	x.submitter = ow.loop.internalSession(j)
	x.machine.Begin(records)
	for _, o := range x.objects {
		if state := borrowState(o); state != nil {
			x.machine.Admit(o.ID, state)
		}
	}
	for _, o := range x.objects {
		if o.Live() && !j.Ended() && !ow.loop.closing() {
			x.machine.Replay(replayTarget{ow, x}, o.ID)
		}
	}
	ow.reborrower.ownerLost(x.link, x.cause, x.objects)
	ow.failUnowned(x)
	ow.endReplay(x)
}

// restartDurable restarts a durable actor that the control plane has already granted to this node, as part of job j. It reports whether
// it has submitted the actor.
// It calls restoreCode with the session of the replay, once the objects exist that the code may contain.
func (ow *ownerTransfers) restartDurable(
	j *job, a *ownerlessActor, aid id.Actor, incarnation uint32, cause *mobulav1.ErrorValue, restoreCode func(*session),
) bool {
	x := &ownerTransfer{cause: cause, submitter: ow.loop.internalSession(j)}
	x.machine.Claim(aid).Grant(incarnation)
	x.machine.Begin(nil)
	defer ow.endReplay(x)
	for _, oid := range a.borrowed {
		ow.restoreHandle(x, oid, newLink(a.lost, j))
	}
	for _, p := range a.puts {
		ow.restoreValue(x, id.Object(p.GetObjectId()), p.GetValue())
	}
	restoreCode(x.submitter)
	if handle := ow.dir.Lookup(aid.Object(0)); handle != nil {
		handle.SharedAcrossJobs = true
	}
	return x.machine.RestartActor(replayTarget{ow, x}, aid, &a.template, a.submit)
}

// failUnowned sends TransferEnded to the objects of a transfer. It fails those that have found no owner.
func (ow *ownerTransfers) failUnowned(x *ownerTransfer) {
	for _, o := range x.objects {
		b, ok := o.Producer.(*borrowedObject)
		if !ok || b.state.Apply(ownertransfer.TransferEnded) != ownertransfer.Fail {
			continue
		}
		if o.Live() && o.Value() == nil {
			ow.reconstruction.objectLost(o, cmp.Or(b.loss, lostWithNodeError(o, x.link, x.cause)))
		}
	}
	ow.active = without(ow.active, x)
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
		Cause: &mobulav1.Cause{Kind: mobulav1.CauseKind_CAUSE_KIND_NODE_LOST, Message: x.cause.GetMessage(), Node: ow.nodeRef()},
	}}}, nil)
}

// underWay reports whether some objects await an owner.
func (ow *ownerTransfers) underWay() bool { return len(ow.active) > 0 }
