package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/keyspace"
	"github.com/mobula-dev/mobula/nodemanager/cluster/forward"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/peerref"
	"github.com/mobula-dev/mobula/nodemanager/system/recorder"
)

// ActorRestorer restarts the waiting actors that the control plane offers to this node, or declines them. A waiting
// actor is a restorable actor that was lost together with its owner. It restarts from its stored spec, in its own job,
// and this node becomes its owner.
//
// Invariants:
//   - An offer is answered, unless the control plane has withdrawn it or the node closes.
//   - This node restarts an actor only after the control plane has granted that.
//
// The methods that take a context run without the lock.
type ActorRestorer struct {
	*kernel.Shared
	recorder       *recorder.Recorder
	jobs           *kernel.JobTable
	actors         *execution.ActorTable
	follower       *peers.JobFollower
	peers          *peers.Links
	groups         *forward.GroupDirectory
	ownerTransfers *OwnerTransfers
	renewer        *HoldRenewer
	files          *RestorableFiles
	inputs         *largeInputs
	restorable     *RestorableActors
	driverRoutes   *peers.DriverRoutes
	replace        *ReplaceSteps

	offers    offerQueue
	providing chan struct{}     // has an element while files are loaded, so that many actors load a directory once
	retried   map[id.Actor]bool // the declined actors that this node has tried again since retriedAt
	retriedAt int64
}

// retryPause is how long this node waits before it tries an actor again that all nodes have declined.
const retryPause = 5 * time.Second

// offeredActor is what this node has read about a waiting actor.
type offeredActor struct {
	*ownerlessActor
	record *mobulav1.ActorRecord
	job    *mobulav1.JobRecord // nil if an earlier version has closed the job, and has deleted its record
	driver peerref.Ref         // the zero value unless the driver runs on another node
}

// isTrial reports whether the actor is offered with code that is replacing its own.
func (o *offeredActor) isTrial() bool {
	return o.record.GetReplacement().GetPhase() == mobulav1.Replacement_PHASE_TRYING
}

// errCannotRestart means that another node may be able to restart an actor.
var errCannotRestart = errors.New("this node cannot restart the actor")

// OnOffer handles the effect that offers an actor. The same effect may arrive again.
func (ar *ActorRestorer) OnOffer(actor []byte) {
	aid, err := id.FromBytes[id.Actor](actor)
	if err != nil {
		return
	}
	ar.offers.add(aid)
	ar.answerNext()
}

// Hasten implements forward.WaitingActors.
func (ar *ActorRestorer) Hasten(aid id.Actor) (offered bool) {
	offered = ar.offers.hasten(aid)
	ar.answerNext()
	return offered
}

// TryAgain implements forward.WaitingActors.
func (ar *ActorRestorer) TryAgain(aid id.Actor) {
	if now := ar.Loop.Now(); ar.retried == nil || now-ar.retriedAt > int64(retryPause) {
		ar.retried, ar.retriedAt = make(map[id.Actor]bool), now
	}
	if !ar.retried[aid] {
		ar.retried[aid] = true
		ar.offers.add(aid)
		ar.Hasten(aid)
	}
}

// answerNext begins to answer as many offers as it may. It tries each until the control plane has answered.
func (ar *ActorRestorer) answerNext() {
	for aid, ok := ar.offers.take(); ok; aid, ok = ar.offers.take() {
		ar.Loop.GoBackground(func() {
			if kernel.UntilDone(ar.Ctx, func() error { return ar.answer(ar.Ctx, aid) }) == nil {
				ar.Loop.Locked(func() {
					ar.offers.done(aid)
					ar.answerNext()
				})
			}
		})
	}
}

// answer is one attempt to answer an offer. It returns only errors of the control plane.
func (ar *ActorRestorer) answer(ctx context.Context, aid id.Actor) error {
	ctx, cancel := context.WithTimeout(ctx, kernel.TransferTimeout+ar.Config.ExtraLease)
	defer cancel()
	found, err := ar.Config.ControlPlane.GetRecords(ctx, &mobulav1.GetRecordsRequest{Keys: []*mobulav1.RecordKey{
		{Table: mobulav1.Table_TABLE_ACTORS, Id: aid[:]}, {
			Table: mobulav1.Table_TABLE_KEYS, Namespace: keyspace.RestorableActors, Name: aid.String(),
		},
		{
			Table: mobulav1.Table_TABLE_KEYS, Namespace: keyspace.RestorableActors,
			Name: aid.String() + keyspace.NextSpec,
		},
	}})
	if err != nil {
		return err
	}
	o, spec := &offeredActor{record: found.GetRecords()[0].GetActor()}, found.GetRecords()[1].GetKey()
	if o.isTrial() {
		spec = found.GetRecords()[2].GetKey()
	}
	if !o.record.GetWaiting() || spec == nil {
		return nil
	}
	possible, err := ar.prepare(ctx, o, spec.GetValue())
	if err != nil && !errors.Is(err, errCannotRestart) && !errors.Is(err, errLacksFile) {
		return err
	}
	ar.replace.awaitReport(o.record)
	var claimed <-chan struct{}
	ar.Loop.Locked(func() {
		switch {
		case err != nil:
			ar.decline(o.record, err)
		case possible:
			claimed = ar.claim(o)
		case o.isTrial():
			ar.decline(o.record, errors.New("the placement group of its new code is gone"))
		default:
			ar.restorable.forget(aid)
		}
	})
	if claimed != nil { // Otherwise thousands of claims would queue up before that of an urgent actor.
		select {
		case <-claimed:
		case <-ctx.Done():
		}
	}
	return nil
}

// prepare reads all that the restart of an actor needs. It returns false without an error if no node can restart the
// actor.
func (ar *ActorRestorer) prepare(ctx context.Context, o *offeredActor, spec []byte) (possible bool, err error) {
	if o.ownerlessActor, err = decodeOwnerless(spec); err != nil {
		return false, fmt.Errorf("%w: %w", errCannotRestart, err)
	}
	// An actor with a durable state waits on this node for new code, and says that its group is gone.
	waits := o.record.GetDurable() && !o.isTrial()
	if gone, err := ar.groups.IsGone(ctx, o.group()); gone && !waits || o.incomplete || err != nil {
		return false, err
	}
	handles, err := kernel.ActorRecords(ctx, ar.Shared, o.borrowed)
	if err != nil {
		return false, err
	}
	o.separate(handles)
	if err := ar.readJob(ctx, o); err != nil {
		return false, err
	}
	if err := ar.inputs.check(ctx, o.largeInputs()); err != nil {
		return false, err
	}
	select {
	case ar.providing <- struct{}{}:
		defer func() { <-ar.providing }()
	case <-ctx.Done():
		return false, ctx.Err()
	}
	if err := ar.files.provide(ctx, o.ownerlessActor); err != nil {
		return false, err
	}
	return true, nil
}

// readJob reads the record of an actor's job, and the address of its driver's node.
func (ar *ActorRestorer) readJob(ctx context.Context, o *offeredActor) error {
	found, err := kernel.ReadRecord(ctx, ar.Shared,
		&mobulav1.RecordKey{Table: mobulav1.Table_TABLE_JOBS, Id: o.record.GetJobId()})
	o.job = found.GetJob()
	at := peerref.OfRecord(o.job.GetNode())
	if err != nil || o.job.GetStatus() != mobulav1.JobStatus_JOB_STATUS_RUNNING || at.Node == ar.ID {
		return err
	}
	// If that node has died, the next attempt finds that the job has ended.
	o.driver, err = ar.peers.WithAddress(ctx, at)
	return err
}

// decline asks the control plane to offer an actor to another node.
func (ar *ActorRestorer) decline(record *mobulav1.ActorRecord, why error) {
	ar.Log.Warn("a detached actor was lost with its node, and this node cannot restart it", "name",
		record.GetName(), "reason", why)
	m := &mobulav1.ClaimActor{ActorId: record.GetActorId(), Kind: mobulav1.ClaimActor_KIND_DECLINE, Node: ar.NodeRef()}
	ar.recorder.Record(&mobulav1.Command{Kind: &mobulav1.Command_ClaimActor{ClaimActor: m}}, nil)
}

// claim asks the control plane for an actor, and restarts the actor if that is granted. It returns a channel that is
// closed after the answer, or nil if it has declined the actor.
func (ar *ActorRestorer) claim(o *offeredActor) <-chan struct{} {
	jid := id.Job(o.record.GetJobId())
	j, err := ar.jobs.CreateRemote(&o.hello, o.executable) // It is used only if the job is not on this node by then.
	if err == nil && o.hello.GetSendsExecutable() && o.executable == nil && !ar.jobs.Get(jid).HasProgram() {
		err = errors.New("this node has not received the actor's executable")
	}
	if err != nil {
		_ = o.executable.Close() // The file is read-only, and may be nil.
		ar.decline(o.record, err)
		return nil
	}
	answered := make(chan struct{})
	c := &mobulav1.InheritActor{
		ActorId: o.record.GetActorId(), From: o.record.GetNode().GetNodeId(), Node: ar.NodeRef(), SpareShutdown: true,
		ReadRevision: o.record.GetEndedRevision(),
	}
	ar.recorder.Record(&mobulav1.Command{
		Kind: &mobulav1.Command_InheritActor{InheritActor: c},
	}, func(r *mobulav1.CommandResult, _ *mobulav1.ErrorValue) {
		defer close(answered)
		if r.GetCode() != mobulav1.ResultCode_RESULT_CODE_OK || ar.Loop.Closing() {
			_ = o.executable.Close() // The file is read-only, and may be nil.
			return
		}
		o.grant(r, o.isTrial())
		ar.replace.makeWay(o.record)
		if present := ar.jobs.Get(jid); present != nil {
			ar.restartInPresent(o, present, r.GetIncarnation())
		} else {
			ar.restartInNew(o, j, r.GetIncarnation())
		}
	})
	return answered
}

// restartInPresent restarts an actor whose job is on this node.
func (ar *ActorRestorer) restartInPresent(o *offeredActor, j *kernel.Job, incarnation uint32) {
	j.ReceiveProgram(o.executable)
	if j.OnlyCalls {
		j.ExpectWorkOver(j.DriverLink)
	}
	if ar.restart(o, j, incarnation); j.Driverless() {
		ar.follower.Follow(j)
	}
}

// restartInNew brings an actor's job to this node, and restarts the actor in it. The job's record then decides when the
// job ends.
func (ar *ActorRestorer) restartInNew(o *offeredActor, j *kernel.Job, incarnation uint32) {
	j.Rejoin(id.Job(o.record.GetJobId()), o.driver, o.job.GetPid(), peers.NewLink(o.driver.Node, j))
	ar.jobs.Add(j)
	j.Share()
	if o.job == nil {
		ar.jobs.RecordStart(j, &o.hello)
		ar.jobs.RecordEnd(j, nil)
	}
	if ar.restart(o, j, incarnation); o.driver.Known() {
		ar.driverRoutes.OnLinkClosed(j, nil)
		return
	}
	ar.jobs.StopDriversWork(j)
	ar.follower.Follow(j)
}

// restart submits the incarnation of an actor that this node was granted.
func (ar *ActorRestorer) restart(o *offeredActor, j *kernel.Job, incarnation uint32) {
	aid, cause := id.Actor(o.record.GetActorId()), &mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_NODE_LOST,
		Message:   o.record.GetCause().GetMessage(),
		Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
	}
	provide := func(s *kernel.Session) {
		for _, oid := range o.borrowed {
			if x := ar.ownerTransfers.restoreRef(s, oid); x != nil {
				ar.renewer.borrow(x, cause, cmp.Or(o.owners[oid], peerref.OfRecord(o.record.GetHome())))
			}
		}
		for _, p := range o.puts {
			ar.ownerTransfers.restoreValue(s, id.Object(p.GetObjectId()), p.GetValue())
		}
		if o.code != nil {
			oid := ar.inputs.restore(s, o.code)
			o.template.Definition = oid[:]
		}
		renamed := make(map[id.Object]id.Object)
		for _, argument := range o.arguments {
			renamed[id.Object(argument.GetObjectId())] = ar.inputs.restore(s, argument)
		}
		o.renameArguments(renamed)
	}
	if !ar.ownerTransfers.restartRestorable(j, o.ownerlessActor, aid, incarnation, cause, provide) {
		if !o.isTrial() {
			ar.restorable.forget(aid)
		}
	} else if a := ar.actors.Get(aid); a != nil {
		ar.restorable.onRestored(a)
	}
}
