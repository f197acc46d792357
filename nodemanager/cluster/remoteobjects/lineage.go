package remoteobjects

import (
	"slices"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownertransfer"
	"github.com/mobula-dev/mobula/nodemanager/system/recorder"
)

// lineageValueMax is the size of the largest value that gets a record of its own. A value that another record needs,
// such as an argument or code, may be as large as any inline value.
const lineageValueMax = 4 << 10 // limits.md: lineageValue

// handleValueMax is the size of the largest value that the handle of an actor can have.
const handleValueMax = 16

// Lineage lets objects survive this node, which owns what its tasks submit or put. When a peer holds such an
// object, its lineage record goes to the control plane in the background. If this node is lost, one of the holders
// replays the record (see recovery.OwnerTransfers).
//
// Invariants:
//   - A task gets a record only if every value of this node that it refers to has one.
//   - A task that has failed, was cancelled or has no retries left has no record of its spec, so it never runs again.
//   - The records of a job count against the job's budget for records.
//
// Recording is best effort: refs are also sent if their objects have no record. Load, Winners and fetch run without the
// lock.
type Lineage struct {
	*kernel.Shared
	overflow *objects.Overflow
	recorder *recorder.Recorder
	jobs     *kernel.JobTable
	aliases  *Aliases
	remote   *Table
	peers    *peers.Links
	barrier  *peers.Barrier
	store    *recordWriter
}

// jobLineage has the lineage records of a job on this node.
type jobLineage struct {
	records ownertransfer.Records
	wasFull bool // the budget has refused a record
	// postponed has the objects that are held by peers and have no record yet, by the pending object that their specs
	// name.
	postponed map[*ownership.Object]map[*ownership.Object]bool
	// inherited has the records of lost owners from which this node has replayed tasks that may still run again.
	inherited map[id.Object]inheritedRecord
}

// lineageOf returns the lineage records of a job.
func lineageOf(j *kernel.Job) *jobLineage { return kernel.StateOf[jobLineage](&j.Records) }

// postpone notes that an object can get a record only after another one has its value.
func (l *jobLineage) postpone(o, need *ownership.Object) {
	if l.postponed == nil {
		l.postponed = make(map[*ownership.Object]map[*ownership.Object]bool)
	}
	if l.postponed[need] == nil {
		l.postponed[need] = make(map[*ownership.Object]bool)
	}
	l.postponed[need][o] = true
}

// takePostponed returns and forgets the objects whose records have waited for a value.
func (l *jobLineage) takePostponed(need *ownership.Object) map[*ownership.Object]bool {
	waiting := l.postponed[need]
	delete(l.postponed, need)
	return waiting
}

// HasAny reports whether a job has any record on this node.
func (*Lineage) HasAny(j *kernel.Job) bool {
	l := lineageOf(j)
	return l.records.Len() > 0 || len(l.inherited) > 0
}

// persist writes the records of the refs in a result that goes towards the driver's node. If any of them is not
// committed yet, later frames on l wait for that. The record may have been written before, for another peer or result.
func (lg *Lineage) persist(l *kernel.Link, refs []*ownership.Object) {
	var latest uint64
	for _, o := range refs {
		j := l.Job
		if own := kernel.JobOf(o); own != nil && j.IsNodeJob() { // The peer has renewed its hold on the result.
			j = own
		}
		if j.DriverLink != nil && (l == j.DriverLink || l.Node == j.DriverNode.Node) {
			latest = max(latest, lg.Write(o).Change())
		}
	}
	if latest > lg.recorder.Committed() {
		lg.barrier.Hold(l.Session)
	}
}

// awaitActorRecords makes later frames on l wait until the actors have records, if some refs are handles of actors that
// this node hosts for a third node. The peer takes this node for their owner. After the loss of this node, only an
// actor's record can lead it to the node that restarts the actor. If that node has dropped its handle by then, the peer
// needs the lineage record to restart the actor itself.
func (lg *Lineage) awaitActorRecords(l *kernel.Link, refs []*ownership.Object) {
	var latest uint64
	for _, o := range refs {
		if owner := SubmitterOf(o); IsHandleOfLocal(o) && owner != nil && owner.Node != l.Node && l.Session != nil {
			if a := kernel.TaskOfObject(o).Target(); a != nil { // A constructor that is refused at once has no actor.
				latest = max(latest, a.Recorded, lg.Write(o).Change())
			}
		}
	}
	if latest > lg.recorder.Committed() {
		lg.barrier.Hold(l.Session)
	}
}

// OnHeld writes the records of the objects whose refs a peer keeps.
func (lg *Lineage) OnHeld(m *mobulav1.Hold) error {
	ids, err := id.Objects(m.GetObjectIds())
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	for oid := range ids {
		if o := lg.Dir.Lookup(oid); o != nil && !m.GetReads() {
			lg.Write(o)
		}
	}
	return nil
}

// Write writes the record of an object that this node owns or has taken over, or of an actor that it runs. It returns
// the record, or nil if the object gets none.
func (lg *Lineage) Write(o *ownership.Object) *ownertransfer.Record {
	if target := lg.aliases.targetHandle(o); target != nil { // The holders of an alias may have to restart its actor.
		lg.Write(target)
	}
	j, t := kernel.JobOf(o), kernel.TaskOfObject(o)
	if j == nil || j.Ended() || !ownedHere(j, o) && !IsHandleOfLocal(o) && !isTakenOver(o) ||
		!mayOutliveNode(j, t) && !isPutOfWorker(o) {
		return nil
	}
	r := lg.recordOf(j, o, lineageValueMax, ownertransfer.DepthMax)
	if r != nil {
		lg.store.write(j, r)
		return r
	}
	// The object that the record waits for may itself get a record before it has a value.
	for depth := 0; t != nil && depth < postponeDepth; depth++ {
		need := pendingNeed(t)
		if need == nil {
			break
		}
		lineageOf(j).postpone(o, need)
		t = kernel.TaskOfObject(need)
	}
	return nil
}

// postponeDepth is for how many pending results in a chain a record waits at once. If the chain is longer, the record
// waits for a value of one of those.
const postponeDepth = 4

// pendingNeed returns an object whose value a record of the task's spec must wait for, or nil. That is a pending result
// of this node that has no record, such as the result of a call.
func pendingNeed(t *kernel.Task) *ownership.Object {
	j, refs := t.Template.Job, t.Refs
	if a := t.Target(); a != nil && t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
		refs = a.Spec.Refs
	} else if !isRepeatable(t) {
		return nil
	}
	for _, o := range refs {
		if o.Value() == nil && ownedHere(j, o) && !IsHandleOfLocal(o) && lineageOf(j).records.Get(o.ID) == nil {
			return o
		}
	}
	return nil
}

// mayOutliveNode reports whether a job may need the result of a task, or a put if t is nil, after the loss of this
// node.
func mayOutliveNode(j *kernel.Job, t *kernel.Task) bool {
	return j.DriverLink != nil || j.Driverless() || t != nil && t.OutlivesDriver
}

// isPutOfWorker reports whether a task or an actor has put an object. A put does not say whether that work outlives the
// driver.
func isPutOfWorker(o *ownership.Object) bool {
	p, ok := o.Producer.(*kernel.Put)
	return ok && p.From != nil && p.From.Worker != nil
}

// isHeldByPeer reports whether another node holds an object.
func (lg *Lineage) isHeldByPeer(o *ownership.Object) bool {
	holders, _ := o.Holders()
	return slices.ContainsFunc(holders, func(number ownership.Session) bool {
		s := lg.Loop.Session(number)
		return s != nil && s.Link != nil
	})
}

// TaskFinished creates the records of a task's large results while the task still has its spec. It revokes the records
// of results that are errors, because a task that has failed or was cancelled must not run again. A small result that a
// peer holds replaces the spec.
func (lg *Lineage) TaskFinished(t *kernel.Task) {
	j := t.Template.Job
	if lg.Config.Network == nil || t.ForwardedHere() || !mayOutliveNode(j, t) {
		return
	}
	for o := range t.Results {
		switch v := o.Value(); {
		case v == nil || !o.Live():
		case v.Failed:
			lg.Revoke(j, o.ID)
			lg.deleteInherited(j, o.ID)
		case v.Stored || v.Size > lineageValueMax:
			lg.recordOf(j, o, 0, ownertransfer.DepthMax)
		case !IsHandleOfLocal(o) && lg.isHeldByPeer(o):
			if r := lineageOf(j).records.Get(o.ID); r != nil && r.Replaceable() {
				lg.Revoke(j, o.ID)
			}
			lg.Write(o)
		}
		for waiting := range lineageOf(j).takePostponed(o) {
			if lg.Dir.Lookup(waiting.ID) == waiting {
				lg.Write(waiting)
			}
		}
	}
}

// ObjectFreed drops a freed object's reference to its record.
func (lg *Lineage) ObjectFreed(o *ownership.Object) {
	if j := kernel.JobOf(o); j != nil && lg.HasAny(j) {
		delete(lineageOf(j).inherited, o.ID)
		lg.release(j, o.ID)
	}
}

// Revoke removes the record of an object, even if other records depend on it.
func (lg *Lineage) Revoke(j *kernel.Job, oid id.Object) {
	if records := &lineageOf(j).records; records.Get(oid) != nil {
		before := records.Bytes()
		records.Revoke(recordStore{lg.store, j}, oid)
		j.Lineage.RefundRecord(before - records.Bytes())
	}
}

// release drops the reference with which a record was created.
func (lg *Lineage) release(j *kernel.Job, oid id.Object) {
	if records := &lineageOf(j).records; records.Get(oid) != nil {
		before := records.Bytes()
		records.Release(recordStore{lg.store, j}, oid)
		j.Lineage.RefundRecord(before - records.Bytes())
	}
}

// recordOf returns the record of an object, and creates it if necessary. It returns nil if the object cannot have a
// record. An inline value of at most valueMax bytes is recorded directly. depth limits the chain of new records.
func (lg *Lineage) recordOf(j *kernel.Job, o *ownership.Object, valueMax uint64, depth int) *ownertransfer.Record {
	r := lineageOf(j).records.Get(o.ID)
	if r != nil || depth == 0 || kernel.JobOf(o) != j {
		return r
	}
	t, _ := o.Producer.(*kernel.Task)
	switch v := o.Value(); {
	case t != nil && t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR:
		// A detached actor gets no record, because recovery.RestorableActors stores its spec.
		if a := t.Target(); a != nil && a.State() != lifecycle.Dead && a.Movable() && !a.Detached() {
			r = lg.addTaskRecord(o.ID, t.Template, withLifetime(a.Spec.Raw, t), a.Spec.Refs, depth)
			a.Lineage.RecordAttempted(r != nil)
		}
	case kernel.IsBorrowed(o) && kernel.MayBeHandle(o) && v.Size <= handleValueMax && !isTakenOver(o):
		// A handle needs a hold, and not just its value.
	case v != nil && !v.Stored && v.Size <= valueMax && !lg.overflow.OnDisk(v):
		r = lg.addRecord(j, o.ID, &mobulav1.Will{Value: lg.overflow.Encoded(o)}, nil, v.Refs, depth)
	case t != nil && isRepeatable(t):
		r = lg.addTaskRecord(o.ID, t.Template, lg.specOf(t), t.Refs, depth)
	case v != nil && isTakenOver(o):
		r = lg.addRecord(j, o.ID, referral(o), nil, nil, depth)
	}
	return r
}

// specOf returns the spec from which a new owner would run a function task. It counts the attempts so far.
func (lg *Lineage) specOf(t *kernel.Task) []byte {
	if t.Attempt() == 1 {
		return withLifetime(t.Raw, t)
	}
	attempts := lg.Lifecycle.Routing().Attempts(&t.Task)
	return kernel.AppendToSpec(withLifetime(t.Raw, t), &mobulav1.Submit{Attempts: attempts})
}

// withLifetime adds to the spec of a task whether the task outlives the driver.
func withLifetime(spec []byte, t *kernel.Task) []byte {
	if !t.OutlivesDriver {
		return spec
	}
	return kernel.AppendToSpec(spec, &mobulav1.Submit{OutlivesDriver: true})
}

// addTaskRecord creates the record of a task's result or an actor's handle, and the record of the template if there is
// none.
func (lg *Lineage) addTaskRecord(
	oid id.Object, t *kernel.Template, spec []byte, refs []*ownership.Object, depth int,
) *ownertransfer.Record {
	j, templateID := t.Job, ownertransfer.TemplateID(t.Job.ID, t.Key)
	templateRecord := lineageOf(j).records.Get(templateID)
	if templateRecord == nil {
		var code []*ownership.Object
		if t.Code != nil {
			code = append(code, t.Code)
		}
		m := proto.CloneOf(t.Frame)
		m.Id = 0
		if templateRecord = lg.addRecord(j, templateID, &mobulav1.Will{Template: kernel.MustEncode(m)}, nil, code,
			depth); templateRecord == nil {
			return nil
		}
		defer lg.release(j, templateID)
	}
	return lg.addRecord(j, oid, &mobulav1.Will{Submit: spec, Needs: templateID[:], JobId: j.ID[:]},
		[]*ownertransfer.Record{templateRecord}, refs, depth)
}

// addRecord creates a record that depends on needs, and the records of the objects that it refers to. It names the
// owners of those that other nodes own. It returns nil if the record exceeds a limit, or if a task would lack an object
// that is lost with this node.
func (lg *Lineage) addRecord(
	j *kernel.Job, oid id.Object, m *mobulav1.Will, needs []*ownertransfer.Record, refs []*ownership.Object, depth int,
) *ownertransfer.Record {
	var owners ObjectGroups
	for _, o := range refs {
		m.Needs = append(m.Needs, o.ID[:]...)
		if r := lg.recordOf(j, o, objects.InlineMax, depth-1); r != nil {
			needs = append(needs, r)
		} else if owner := lg.remote.OwnerElsewhere(o); owner.Known() {
			owners.Add(owner, o.ID)
		} else if submitter := SubmitterOf(o); submitter != nil && lg.peers.HasDied(submitter.Ref()) {
			owners.Add(submitter.Ref(), o.ID) // This node has taken the object over, and that owner has its record.
		} else if depth == 1 || ownedHere(j, o) && len(m.GetValue()) == 0 && !IsHandleOfLocal(o) {
			return nil
		}
	}
	m.Owners = append(m.Owners, owners.Messages...)
	records := &lineageOf(j).records
	before := records.Bytes()
	r := records.Add(oid, m, needs, func(cost int) bool { return lg.hasRoom(j, cost) })
	j.Lineage.ChargeRecord(records.Bytes() - before)
	return r
}

// hasRoom reports whether a record fits into its job's budget. If not, the driver is warned. The holders of this node's
// objects can read that too, so that their errors can name the cause.
func (lg *Lineage) hasRoom(j *kernel.Job, cost int) bool {
	if j.Lineage.HasRoomForRecord(cost, j.MaxBytes) {
		return true
	}
	lg.jobs.NoteRecordOverBudget(j)
	if l := lineageOf(j); !l.wasFull {
		l.wasFull = true
		lg.store.put(j, lg.NodeRef(), ownertransfer.FullBudgetID(j.ID), ownertransfer.Encode(new(mobulav1.Will)))
	}
	return false
}

// IsCommitted reports whether the control plane has the record of an object.
func (lg *Lineage) IsCommitted(o *ownership.Object) bool {
	j := kernel.JobOf(o)
	return j != nil && lineageOf(j).records.IsStored(o.ID, lg.recorder.Committed())
}

// ownedHere reports whether an object belongs to a job and would be lost with this node.
func ownedHere(j *kernel.Job, o *ownership.Object) bool {
	switch p := o.Producer.(type) {
	case *kernel.Task:
		return p.Template.Job == j && !p.ForwardedHere()
	case *kernel.Put:
		return p.Job == j
	default:
		return false
	}
}

// isRepeatable reports whether a new owner could run a task again from its spec.
func isRepeatable(t *kernel.Task) bool {
	return t.Raw != nil && t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION && !t.ForwardedHere() &&
		t.HasRetries() && t.Stream() == nil &&
		t.Stopped() == nil && t.Extras().Deadline == 0
}
