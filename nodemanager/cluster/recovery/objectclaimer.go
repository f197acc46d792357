package recovery

import (
	"context"
	"errors"
	"maps"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownertransfer"
	"github.com/mobula-dev/mobula/nodemanager/pure/peerref"
	"github.com/mobula-dev/mobula/nodemanager/system/recorder"
)

// objectClaimer finds new owners for the objects that this node holds and whose owner is gone (ADR 15). Every holder
// does the same:
//
//   - If it has the value, it claims the object, so that the other holders find it. If another node wins a large value,
//     this node holds it there, so that it makes its claim again after the loss of that node.
//   - If the object has the record of a small value, it restores the value.
//   - If the object has the record of a task, or of an actor that is lost, it claims the task or the actor. The winner
//     replays the record. If it lacks the record's job, it asks a node of that job to do so.
//   - If the object is the handle of a live actor, the actor's record names the node to ask. For a waiting actor, it
//     does so after the restart.
//   - Otherwise it waits until the death is settled. By then every other holder has made its claim.
//
// Invariant: the control plane grants each task and each actor of a lost owner to one node.
//
// The methods that take a context run without the lock.
type objectClaimer struct {
	*kernel.Shared
	recorder       *recorder.Recorder
	jobs           *kernel.JobTable
	peers          *peers.Links
	settler        *peers.DeathSettler
	lineage        *remoteobjects.Lineage
	ownerTransfers *OwnerTransfers
	sender         *takeOverSender
}

// ownerSearch is the search for new owners of some objects of one job.
type ownerSearch struct {
	job     *kernel.Job
	lost    []peerref.Ref // the owners that are gone, the latest last
	cause   *mobulav1.ErrorValue
	objects []*ownership.Object
	holder  takeoverHolder

	transfer *ownerTransfer
	records  ownertransfer.Loaded
	writers  map[id.Object]peerref.Ref // the lost owner that has written each record
	actors   map[id.Object]*mobulav1.ActorRecord
	owners   map[id.Object]peerref.Ref // the new owners, as far as they are known
	wasFull  bool                      // the job's budget on a lost owner has refused some records
	needed   []*ownership.Object       // the objects that only records need, and that have records of their own
}

// takeoverHolder is told how a takeover proceeds. Its methods are called under the lock.
type takeoverHolder interface {
	// borrow asks the last of the owners for a pending object. If that node lacks the object, the records of all owners
	// are read.
	borrow(o *ownership.Object, cause *mobulav1.ErrorValue, owners ...peerref.Ref)
	// awaitSettlement reports that this node has made all its claims, and waits for those of other nodes.
	awaitSettlement(o *ownership.Object)
	// explainLoss sets the error that an object gets if it finds no new owner.
	explainLoss(b *remoteobjects.Borrowed, loss *mobulav1.ErrorValue)
	// decided is called once for each object. owner is the zero value if this node has the object now, or if no new
	// owner is known.
	decided(o *ownership.Object, owner peerref.Ref)
}

func (x *ownerSearch) add(o *ownership.Object) { x.objects = append(x.objects, o) }

// keepOnly removes the objects that fail a test.
func (x *ownerSearch) keepOnly(test func(*ownership.Object) bool) {
	x.objects = slices.DeleteFunc(x.objects, func(o *ownership.Object) bool { return !test(o) })
}

func (x *ownerSearch) latest() peerref.Ref { return x.lost[len(x.lost)-1] }

// begin starts a takeover.
func (oc *objectClaimer) begin(x *ownerSearch) {
	x.transfer = oc.ownerTransfers.activate(peers.NewLink(x.latest().Node, x.job), x.cause)
	var awaiting []id.Object
	for _, o := range x.objects {
		// A task that runs here for the lost owner may be interrupted while the records are read.
		if kernel.OwnerLost(o) || o.Value() == nil && !kernel.IsBorrowed(o) {
			awaiting = append(awaiting, o.ID)
		}
	}
	oc.Loop.GoBackground(func() {
		ctx, cancel := context.WithTimeout(backoff.UntilDeadline(oc.Ctx), oc.Limits.Transfer)
		defer cancel()
		err := kernel.UntilDone(ctx, func() error { return oc.load(ctx, x, awaiting) })
		if err == nil && oc.peers.HasDied(x.latest()) {
			oc.delegate(ctx, x)
		}
		oc.Loop.Locked(func() { awaiting = oc.claim(x, err == nil) })
		if err == nil {
			err = kernel.UntilDone(ctx, func() error { return oc.findOwners(ctx, x, awaiting) })
		}
		if err != nil && oc.Ctx.Err() == nil {
			oc.Log.Warn("cannot take over the objects of a lost node: the control plane does not answer", "node",
				x.latest().Node, "error", err)
		}
		if oc.Loop.Locked(func() {
			awaiting = oc.replay(x, err == nil && oc.peers.HasDied(x.latest()))
		}); len(awaiting) > 0 {
			oc.findAfterSettlement(x, awaiting)
		}
	})
}

// isLost reports whether an actor, whose record may be nil, has died with its node and its owner.
func isLost(r *mobulav1.ActorRecord) bool {
	return r.GetStatus() == mobulav1.ActorStatus_ACTOR_STATUS_DEAD &&
		r.GetCause().GetKind() == mobulav1.CauseKind_CAUSE_KIND_NODE_LOST && r.GetMaxRestarts() != 0
}

// claim keeps the records that this node can replay, and makes its claims. It returns the objects whose new owners must
// be looked up.
func (oc *objectClaimer) claim(x *ownerSearch, loaded bool) (unknown []id.Object) {
	if loaded {
		oc.chooseJob(x)
	}
	oc.ownerTransfers.prepareReplay(x.transfer, x.job)
	if !loaded {
		x.records = nil
		return nil
	}
	all := x.records
	x.records = make(ownertransfer.Loaded)
	var copies []*ownership.Object // The other holders will ask only the winner for these, even if they have a copy too.
	for _, o := range x.objects {
		switch v := o.Value(); {
		case oc.Dir.Lookup(o.ID) != o:
		case x.actors[o.ID] == nil && (v != nil && !kernel.IsLossError(v) || !kernel.IsBorrowed(o)):
			if !x.job.Ended() && !x.job.IsNodeJob() {
				oc.lineage.Claim(x.job, x.latest(), o.ID)
				if v != nil && v.Stored {
					copies = append(copies, o)
				}
				if isUnrecordedCopy(o) {
					unknown = append(unknown, o.ID)
				}
			}
		case kernel.OwnerLost(o):
			unknown = append(unknown, o.ID)
			if !remoteobjects.BorrowState(o).Stopped() && oc.mayReplay(x, all, o.ID) {
				oc.claimRecord(x, all, o.ID)
			}
		}
	}
	oc.holdUntilSettled(x, copies)
	for _, o := range x.needed {
		unknown = append(unknown, o.ID)
	}
	return unknown
}

// isUnrecordedCopy reports whether this node has a large value, or is computing a value for a lost owner. The record of
// another new owner cannot replace either of them.
func isUnrecordedCopy(o *ownership.Object) bool {
	if v := o.Value(); v != nil {
		return v.Stored
	}
	return !kernel.IsBorrowed(o)
}

// byRecordedJob returns the objects whose tasks or actors must run again, by the job of their records.
func (x *ownerSearch) byRecordedJob() map[id.Job][]*ownership.Object {
	found := make(map[id.Job][]*ownership.Object)
	for _, o := range x.objects {
		jid, err := id.FromBytes[id.Job](x.records[o.ID].GetJobId())
		if actor := x.actors[o.ID]; err == nil && o.Live() && kernel.OwnerLost(o) &&
			!remoteobjects.BorrowState(o).Stopped() && (isLost(actor) || actor == nil && o.Value() == nil) {
			found[jid] = append(found[jid], o)
		}
	}
	return found
}

// delegate has other nodes claim the records of the jobs that this node lacks.
func (oc *objectClaimer) delegate(ctx context.Context, x *ownerSearch) {
	var requests []takeOverRequest
	oc.Loop.Locked(func() {
		byJob := x.byRecordedJob()
		for _, jid := range kernel.SortedIDs(byJob) {
			r := takeOverRequest{Job: jid, Lost: x.lost}
			for _, o := range byJob[jid] {
				r.Objects = append(r.Objects, o.ID)
			}
			requests = append(requests, r)
		}
	})
	// That is long enough for a silent node to be declared dead.
	ctx, cancel := context.WithTimeout(ctx, oc.Limits.Answer)
	defer cancel()
	for _, r := range requests {
		err := kernel.UntilDone(ctx, func() error { return oc.sender.send(ctx, r) })
		if err != nil && oc.Ctx.Err() == nil {
			oc.Log.Warn("no node of their job has taken over the objects of a lost node", "node", x.latest().Node,
				"job", r.Job, "error", err)
		}
	}
}

// chooseJob sets the job in which records are replayed, because the refs may have come through another job. If the
// records belong to several jobs on this node, each further job gets a search of its own.
func (oc *objectClaimer) chooseJob(x *ownerSearch) {
	byJob := x.byRecordedJob()
	present := slices.DeleteFunc(kernel.SortedIDs(byJob), func(jid id.Job) bool { return !runsHere(oc.jobs.Get(jid)) })
	if len(present) == 0 {
		x.job = oc.jobForValues(x)
		return
	}
	x.job = oc.jobs.Get(present[0])
	moved := make(map[*ownership.Object]bool)
	for _, jid := range present[1:] {
		for _, o := range byJob[jid] {
			moved[o] = true
		}
		oc.begin(&ownerSearch{
			job: oc.jobs.Get(jid), lost: x.lost, cause: x.cause, objects: byJob[jid], holder: x.holder,
		})
	}
	x.keepOnly(func(o *ownership.Object) bool { return !moved[o] })
}

// jobForValues returns the job to which restored values and claims are charged. The job that has brought the refs may
// have ended on this node. It then prefers a job that holds one of them.
func (oc *objectClaimer) jobForValues(x *ownerSearch) *kernel.Job {
	if !x.job.Ended() && !x.job.IsNodeJob() {
		return x.job
	}
	for _, o := range x.objects {
		if j := oc.ownerTransfers.otherJobOf(o, x.job); j != nil {
			return j
		}
	}
	for _, j := range oc.jobs.All() {
		if !j.Ended() {
			return j
		}
	}
	return x.job
}

// mayReplay reports whether an object has a record that this node can replay. A task or an actor needs its job and its
// program.
func (oc *objectClaimer) mayReplay(x *ownerSearch, all ownertransfer.Loaded, oid id.Object) bool {
	r, j := all[oid], x.job
	if r == nil || j.Ended() || j.IsNodeJob() || oc.Loop.Closing() {
		return false
	}
	return len(r.GetSubmit()) == 0 || string(r.GetJobId()) == string(j.ID[:]) && !j.OnlyCalls &&
		(!all.IsActor(oid) || isLost(x.actors[oid]))
}

// claimRecord keeps and claims one record. It creates the objects that the record needs and this node lacks.
func (oc *objectClaimer) claimRecord(x *ownerSearch, all ownertransfer.Loaded, oid id.Object) {
	r := all[oid]
	if x.records[oid] != nil {
		return
	}
	x.records[oid] = r
	if all.IsActor(oid) {
		oc.claimActor(x.transfer, x.actors[oid], r)
	} else if len(r.GetSubmit()) > 0 {
		oc.lineage.Claim(x.job, x.latest(), oid.Task().Object(0))
	}
	owners := remoteobjects.PeersByObject(r.GetOwners())
	// What a record needs has belonged to its writer. Other holders claim those tasks from the writer, and not from a
	// later owner of this object.
	writer := x.writers[oid]
	for encoded := range slices.Chunk(r.GetNeeds(), id.ObjectSize) {
		need := id.Object(encoded)
		if len(all[need].GetTemplate()) > 0 {
			oc.claimRecord(x, all, need)
			continue
		}
		o, created := oc.provide(x, need)
		switch owner, foreign := owners[need]; {
		case !created:
		case oc.mayReplay(x, all, need) && (writer == x.latest() || len(all[need].GetSubmit()) == 0):
			x.needed = append(x.needed, o)
			oc.claimRecord(x, all, need)
		case foreign:
			x.holder.borrow(o, x.cause, owner)
		default:
			earlier := x.lost[:max(0, slices.Index(x.lost, writer))] // A referral may have led to the writer.
			x.holder.borrow(o, x.cause, append(slices.Clip(earlier), writer)...)
		}
	}
}

// provide holds an object for the replay. If this node does not know the object, it creates one that awaits an owner.
func (oc *objectClaimer) provide(x *ownerSearch, oid id.Object) (o *ownership.Object, created bool) {
	if o = oc.Dir.Lookup(oid); o == nil || isStoppedOrphan(o) {
		old := o
		if old != nil {
			oc.Dir.Supersede(old)
		}
		o, created = oc.ownerTransfers.addPlaceholder(x.transfer, x.job, oid), true
		defer oc.Dir.Drop(o) // Create has added a hold for a producer, and this node has none.
		if old != nil {
			oc.Dir.MoveHolds(old, o)
		}
	}
	oc.Dir.Hold(o, x.transfer.submitter.ID)
	kernel.MarkShared(nil, x.job, []*ownership.Object{o})
	return o, created
}

// isStoppedOrphan reports whether an object is the result of an attempt for a lost peer, which this node has stopped
// because nobody needed it. Its error says nothing about the task.
func isStoppedOrphan(o *ownership.Object) bool {
	t, v := kernel.TaskOfObject(o), o.Value()
	return t != nil && t.Target() == nil && t.ForwardedHere() && t.Mark() != nil && t.Stopped() != nil &&
		(v == nil || v.Failed)
}

// claimActor asks the control plane whether this node may start the next incarnation of an actor. If so, it adds the
// restarts that have not counted to the spec in the actor's lineage record.
func (oc *objectClaimer) claimActor(x *ownerTransfer, record *mobulav1.ActorRecord, lineage *mobulav1.Will) {
	claim := x.machine.Claim(id.Actor(record.GetActorId()))
	c := &mobulav1.InheritActor{
		ActorId: record.GetActorId(), From: record.GetNode().GetNodeId(), Node: oc.NodeRef(),
		SpareShutdown: true, // A drain ends with an orderly shutdown, and uses no restart.
	}
	oc.recorder.Record(&mobulav1.Command{
		Kind: &mobulav1.Command_InheritActor{InheritActor: c},
	}, func(r *mobulav1.CommandResult, _ *mobulav1.ErrorValue) {
		switch {
		case r.GetCode() != mobulav1.ResultCode_RESULT_CODE_OK:
			claim.Refuse()
			oc.Log.Info("cannot take over an actor of a lost node", "class", record.GetClass(), "actor", claim.Actor,
				"reason", r.GetMessage())
		case claim.Grant(r.GetIncarnation()) == ownertransfer.RecordDeath:
			oc.ownerTransfers.recordDeath(x, claim)
		default:
			lineage.Submit = kernel.AppendToSpec(lineage.GetSubmit(), grantedRestart(r))
		}
	})
}

// findOwners reads who has won the claims for some objects, and which nodes have the actors among them. The latest
// owner is not asked again.
func (oc *objectClaimer) findOwners(ctx context.Context, x *ownerSearch, objects []id.Object) error {
	owners, err := oc.lineage.Winners(ctx, x.latest().Node, objects)
	if err != nil {
		return err
	}
	actors, err := oc.readActors(ctx,
		slices.DeleteFunc(slices.Clone(objects), func(oid id.Object) bool { return x.actors[oid] == nil }))
	if err != nil {
		return err
	}
	self := peerref.OfRecord(oc.NodeRef())
	addresses := map[peerref.Ref]peerref.Ref{self: self}
	for _, oid := range objects {
		r, before := actors[oid], x.actors[oid]
		if isLost(r) && !r.GetDetached() && (before.GetStatus() != mobulav1.ActorStatus_ACTOR_STATUS_DEAD ||
			before.GetIncarnation() != r.GetIncarnation()) {
			// The actor was lost after the claims. Its last node counts as another lost owner, which repeats them.
			owners[oid] = peerref.OfRecord(r.GetNode())
		}
		if r == nil || r.GetStatus() == mobulav1.ActorStatus_ACTOR_STATUS_DEAD {
			continue
		}
		// The owner comes last, and is preferred.
		for _, at := range []peerref.Ref{peerref.OfRecord(r.GetNode()), peerref.OfRecord(r.GetHome())} {
			if oc.peers.HasDied(at) || slices.ContainsFunc(x.lost, func(p peerref.Ref) bool {
				return p.Node == at.Node && p.Epoch == at.Epoch
			}) {
				continue
			}
			if _, known := addresses[at]; !known {
				if addresses[at], err = oc.peers.WithAddress(ctx, at); err != nil {
					return err
				}
			}
			owners[oid] = addresses[at]
		}
	}
	x.owners = owners
	maps.Copy(x.actors, actors)
	return nil
}

// isSelf reports whether a new owner is this epoch of this node.
func (oc *objectClaimer) isSelf(p peerref.Ref) bool {
	return p.Node == oc.ID && p.Epoch == oc.Config.Epoch
}

// replay replays the records that this node has won, and decides about the objects. If mayWait is set, it returns those
// for which another node may still make a claim.
func (oc *objectClaimer) replay(x *ownerSearch, mayWait bool) (undecided []id.Object) {
	claimed := len(x.records)
	for oid, r := range x.records {
		if len(r.GetSubmit()) > 0 && !oc.isSelf(x.owners[oid]) {
			delete(x.records, oid)
		}
	}
	granted := x.renewNeeded()
	if len(granted) > 0 && len(x.records) < claimed {
		holder := oc.ownerTransfers.temporaryHolder(x.job)
		for _, handle := range granted {
			oc.Dir.Hold(handle, holder.ID)
		}
	}
	oc.ownerTransfers.replay(x.transfer, maps.Clone(x.records), slices.Concat(x.objects, granted))
	oc.countReplays(x)
	oc.holdReplayed(x)
	x.keepOnly(func(o *ownership.Object) bool {
		record := x.actors[o.ID]
		if mayWait && o.Live() && kernel.OwnerLost(o) && !x.owners[o.ID].Known() &&
			(record == nil && o.Value() == nil || isLost(record) && !record.GetDetached() || record.GetWaiting()) {
			undecided = append(undecided, o.ID)
			x.holder.awaitSettlement(o)
			return true
		}
		oc.decide(x, o)
		return false
	})
	return undecided
}

// renewNeeded starts renewals for the objects that the records need. The replay skips such an object if another node
// has won the task that needs it, but the object may have got other readers meanwhile. A renewal ends without a query
// if its object was replayed or freed.
//
// It returns the handles of the actors that this node has won. They must restart in any case, because no other node can
// claim them again.
func (x *ownerSearch) renewNeeded() (granted []*ownership.Object) {
	for _, o := range x.needed {
		switch winner := x.owners[o.ID]; {
		case x.records.IsActor(o.ID):
			granted = append(granted, o)
		case x.records[o.ID] == nil && winner.Known():
			x.holder.borrow(o, x.cause, append(slices.Clone(x.lost), winner)...)
		case kernel.AwaitingOwner(o):
			x.holder.borrow(o, x.cause, x.lost...)
		}
	}
	return granted
}

// countReplays records the attempts that a replay has begun.
func (oc *objectClaimer) countReplays(x *ownerSearch) {
	for _, o := range slices.Concat(x.objects, x.needed) {
		if t, r := kernel.TaskOfObject(o), x.records[o.ID]; t != nil && t.From == x.transfer.submitter &&
			len(r.GetSubmit()) > 0 {
			oc.lineage.CountReplay(t, x.writers[o.ID], o.ID, r)
		}
	}
}

// findAfterSettlement decides about the remaining objects once all nodes have made their claims. The caller must not
// hold the lock.
func (oc *objectClaimer) findAfterSettlement(x *ownerSearch, objects []id.Object) {
	oc.settler.Await(x.transfer.link)
	ctx, cancel := context.WithTimeout(backoff.UntilDeadline(oc.Ctx), oc.Limits.Transfer)
	defer cancel()
	_ = kernel.UntilDone(ctx, func() error { // Without an answer, the objects are lost.
		err := oc.findOwners(ctx, x, objects)
		if err == nil && slices.ContainsFunc(objects, func(oid id.Object) bool {
			return x.actors[oid].GetOfferedTo() != nil
		}) {
			return errors.New("a node has not answered the offer of a waiting actor")
		}
		return err
	})
	oc.Loop.Locked(func() {
		for _, o := range x.objects {
			oc.decide(x, o)
		}
	})
}

// decide tells the holder about one object.
func (oc *objectClaimer) decide(x *ownerSearch, o *ownership.Object) {
	owner := x.owners[o.ID]
	if oc.isSelf(owner) {
		owner = peerref.Ref{}
	}
	switch b, borrowed := o.Producer.(*remoteobjects.Borrowed); {
	case !borrowed || owner.Known():
	case o.Value() != nil && !kernel.IsLossError(o.Value()) && x.actors != nil && x.actors[o.ID] == nil:
		b.TakeOver(x.lost)
	case x.wasFull && !x.writers[o.ID].Known():
		x.holder.explainLoss(b, remoteobjects.UnrecordedError(o, b, x.latest().Node, x.cause))
	}
	x.holder.decided(o, owner)
}
