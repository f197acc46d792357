package service

import (
	"slices"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/ownertransfer"
	"github.com/mobula-dev/mobula/nodemanager/recorder"
)

// lineageValueMax is the size of the largest value that gets a record of its own. A value that another record needs,
// such as an argument or code, may be as large as any inline value.
const lineageValueMax = 4 << 10 // limits.md: lineageValue

// handleValueMax is the size of the largest value that the handle of an actor can have.
const handleValueMax = 16

// lineageRecords lets objects survive this node, which owns what its tasks submit or put. When a peer holds such an
// object, its lineage record goes to the control plane in the background. If this node is lost, one of the holders
// replays the record (see ownerTransfers).
//
// Invariants:
//   - A task gets a record only if every value of this node that it refers to has one.
//   - A task that has failed, was cancelled or has no retries left has no record of its spec, so it never runs again.
//   - The records of a job count against the job's lineage budget.
//
// Recording is best effort: refs are also sent if their objects have no record. load and fetch run without the lock.
type lineageRecords struct {
	*shared
	loop     *eventLoop
	overflow *overflowStore
	recorder *recorder.Recorder
	jobs     *jobTable
	remote   *remoteObjects
	barrier  *commitBarrier
}

// persist writes the records of the refs in a result that goes towards the driver's node. If any of them is not
// committed yet, later frames on l wait for that. The record may have been written before, for another peer or result.
func (lr *lineageRecords) persist(l *link, refs []*ownership.Object) {
	if j := l.job; j.driverLink == nil || l != j.driverLink && l.node != j.driverNode.node {
		return
	}
	var latest uint64
	for _, o := range refs {
		latest = max(latest, lr.write(o).Change())
	}
	if latest > lr.recorder.Committed() {
		lr.barrier.hold(l.session)
	}
}

// onHeld writes the records of the objects whose refs a peer keeps.
func (lr *lineageRecords) onHeld(m *mobulav1.Hold) error {
	ids, err := id.Objects(m.GetObjectIds())
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	for oid := range ids {
		if o := lr.dir.Lookup(oid); o != nil && !m.GetReads() {
			lr.write(o)
		}
	}
	return nil
}

// write writes the record of an object that this node owns, or of an actor that it runs. It returns the record, or nil
// if the object gets none.
func (lr *lineageRecords) write(o *ownership.Object) *ownertransfer.Record {
	j, t := jobOf(o), taskOfObject(o)
	if j == nil || j.Ended() || !ownedHere(j, o) && !isHandleOfLocal(o) || !j.mayOutliveNode(t) && !isPutOfWorker(o) {
		return nil
	}
	r := lr.recordOf(j, o, lineageValueMax, ownertransfer.DepthMax)
	if r != nil {
		j.lineage.records.Write(recordStore{lr, j}, r)
	} else if t != nil {
		if need := t.pendingNeed(); need != nil {
			j.lineage.postpone(o, need)
		}
	}
	return r
}

// pendingNeed returns an object whose value a record of the task's spec must wait for, or nil. That is a pending result
// of this node that has no record, such as the result of a call.
func (t *task) pendingNeed() *ownership.Object {
	j, refs := t.tmpl.job, t.refs
	if a := t.actor(); a != nil && t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
		refs = a.spec.refs
	} else if !t.repeatable() {
		return nil
	}
	for _, o := range refs {
		if o.Value() == nil && ownedHere(j, o) && !isHandleOfLocal(o) && j.lineage.records.Get(o.ID) == nil {
			return o
		}
	}
	return nil
}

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

// mayOutliveNode reports whether a job may need the result of a task, or a put if t is nil, after the loss of this
// node.
func (j *job) mayOutliveNode(t *task) bool {
	return j.driverLink != nil || j.Driverless() || t != nil && t.OutlivesDriver
}

// isPutOfWorker reports whether a task or an actor has put an object. A put does not say whether that work outlives the
// driver.
func isPutOfWorker(o *ownership.Object) bool {
	p, ok := o.Producer.(*put)
	return ok && p.from != nil && p.from.worker != nil
}

// isHeldByPeer reports whether another node holds an object.
func (lr *lineageRecords) isHeldByPeer(o *ownership.Object) bool {
	holders, _ := o.Holders()
	return slices.ContainsFunc(holders, func(number ownership.Session) bool {
		s := lr.loop.session(number)
		return s != nil && s.link != nil
	})
}

// taskFinished creates the records of a task's large results while the task still has its spec. It revokes the records
// of results that are errors, because a task that has failed or was cancelled must not run again. A small result that a
// peer holds replaces the spec.
func (lr *lineageRecords) taskFinished(t *task) { lr.peering.recordTask(lr, t) }

func (lr *lineageRecords) recordTask(t *task) {
	for o := range t.results {
		switch v := o.Value(); {
		case v == nil || !o.Live():
		case v.Failed:
			lr.revoke(t.tmpl.job, o.ID)
		case v.Stored || v.Size > lineageValueMax:
			lr.recordOf(t.tmpl.job, o, 0, ownertransfer.DepthMax)
		case !isHandleOfLocal(o) && lr.isHeldByPeer(o):
			if r := t.tmpl.job.lineage.records.Get(o.ID); r != nil && r.Replaceable() {
				lr.revoke(t.tmpl.job, o.ID)
			}
			lr.write(o)
		}
		for waiting := range t.tmpl.job.lineage.takePostponed(o) {
			if lr.dir.Lookup(waiting.ID) == waiting {
				lr.write(waiting)
			}
		}
	}
}

// objectFreed drops a freed object's reference to its record.
func (lr *lineageRecords) objectFreed(j *job, oid id.Object) { lr.release(j, oid) }

// revoke removes the record of an object, even if other records depend on it.
func (lr *lineageRecords) revoke(j *job, oid id.Object) {
	if j.lineage.records.Get(oid) != nil {
		lr.peering.revokeRecord(lr, j, oid)
	}
}

func (lr *lineageRecords) revokeRecord(j *job, oid id.Object) {
	records := &j.lineage.records
	before := records.Bytes()
	records.Revoke(recordStore{lr, j}, oid)
	j.lineage.RefundRecord(before - records.Bytes())
}

// release drops the reference with which a record was created.
func (lr *lineageRecords) release(j *job, oid id.Object) {
	if records := &j.lineage.records; records.Get(oid) != nil {
		before := records.Bytes()
		records.Release(recordStore{lr, j}, oid)
		j.lineage.RefundRecord(before - records.Bytes())
	}
}

// recordOf returns the record of an object, and creates it if necessary. It returns nil if the object cannot have a
// record. An inline value of at most valueMax bytes is recorded directly. depth limits the chain of new records.
func (lr *lineageRecords) recordOf(j *job, o *ownership.Object, valueMax uint64, depth int) *ownertransfer.Record {
	r := j.lineage.records.Get(o.ID)
	if r != nil || depth == 0 || jobOf(o) != j {
		return r
	}
	t, _ := o.Producer.(*task)
	switch v := o.Value(); {
	case t != nil && t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR:
		// A detached actor gets no record, because durableActors stores its spec. An actor with a checkpoint gets none,
		// because the new owner would not have the checkpoint.
		if a := t.actor(); a != nil && a.State() != lifecycle.Dead && a.Movable() && !a.detached() &&
			a.checkpoint.saved == nil {
			r = lr.addTaskRecord(o.ID, t.tmpl, withLifetime(a.spec.raw, t), a.spec.refs, depth)
			a.lineage.recordAttempted(r)
		}
	case isBorrowed(o) && mayBeHandle(o) && v.Size <= handleValueMax: // A handle needs a hold, and not just its value.
	case v != nil && !v.Stored && v.Size <= valueMax && !lr.overflow.onDisk(v):
		r = lr.addRecord(j, o.ID, &mobulav1.Will{Value: lr.overflow.encoded(o)}, nil, v.Refs, depth)
	case t != nil && t.repeatable():
		r = lr.addTaskRecord(o.ID, t.tmpl, lr.specOf(t), t.refs, depth)
	}
	return r
}

// specOf returns the spec from which a new owner would run a function task. It counts the attempts so far.
func (lr *lineageRecords) specOf(t *task) []byte {
	if t.Attempt() == 1 {
		return withLifetime(t.raw, t)
	}
	return appendToSpec(withLifetime(t.raw, t), &mobulav1.Submit{Attempts: lr.lifecycle.Routing().Attempts(&t.Task)})
}

// withLifetime adds to the spec of a task whether the task outlives the driver.
func withLifetime(spec []byte, t *task) []byte {
	if !t.OutlivesDriver {
		return spec
	}
	return appendToSpec(spec, &mobulav1.Submit{OutlivesDriver: true})
}

// addTaskRecord creates the record of a task's result or an actor's handle, and the record of the template if there is
// none.
func (lr *lineageRecords) addTaskRecord(
	oid id.Object, t *template, spec []byte, refs []*ownership.Object, depth int,
) *ownertransfer.Record {
	j, templateID := t.job, ownertransfer.TemplateID(t.job.id, t.key)
	templateRecord := j.lineage.records.Get(templateID)
	if templateRecord == nil {
		var code []*ownership.Object
		if t.code != nil {
			code = append(code, t.code)
		}
		m := proto.CloneOf(t.frame)
		m.Id = 0
		if templateRecord = lr.addRecord(j, templateID, &mobulav1.Will{Template: mustEncode(m)}, nil, code,
			depth); templateRecord == nil {
			return nil
		}
		defer lr.release(j, templateID)
	}
	return lr.addRecord(j, oid, &mobulav1.Will{Submit: spec, Needs: templateID[:], JobId: j.id[:]},
		[]*ownertransfer.Record{templateRecord}, refs, depth)
}

// addRecord creates a record that depends on needs, and the records of the objects that it refers to. It names the
// owners of those that other nodes own. It returns nil if the record exceeds a limit, or if a task would lack an object
// that is lost with this node.
func (lr *lineageRecords) addRecord(
	j *job, oid id.Object, m *mobulav1.Will, needs []*ownertransfer.Record, refs []*ownership.Object, depth int,
) *ownertransfer.Record {
	var owners objectGroups
	for _, o := range refs {
		m.Needs = append(m.Needs, o.ID[:]...)
		if r := lr.recordOf(j, o, inlineMax, depth-1); r != nil {
			needs = append(needs, r)
		} else if owner := lr.remote.ownerElsewhere(o); owner.Known() {
			owners.add(owner, o.ID)
		} else if depth == 1 || ownedHere(j, o) && len(m.GetValue()) == 0 && !isHandleOfLocal(o) {
			return nil
		}
	}
	m.Owners = owners.messages
	before := j.lineage.records.Bytes()
	r := j.lineage.records.Add(oid, m, needs, func(cost int) bool { return j.lineage.HasRoom(cost, j.MaxBytes) })
	j.lineage.ChargeRecord(j.lineage.records.Bytes() - before)
	return r
}

// ownedHere reports whether an object belongs to a job and would be lost with this node.
func ownedHere(j *job, o *ownership.Object) bool {
	switch p := o.Producer.(type) {
	case *task:
		return p.tmpl.job == j && !p.forwardedHere()
	case *put:
		return p.job == j
	default:
		return false
	}
}

// repeatable reports whether a new owner could run a task again from its spec.
func (t *task) repeatable() bool {
	return t.raw != nil && t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION && !t.forwardedHere() &&
		t.HasRetries() && t.Stream() == nil &&
		t.Stopped() == nil && t.extras().Deadline == 0
}
