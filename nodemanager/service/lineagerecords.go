package service

import (
	"cmp"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/ownertransfer"
	"github.com/mobula-dev/mobula/nodemanager/recorder"
)

// lineageValueMax is the size of the largest value that gets a record of its own. A value that another record needs, such as an argument
// or code, may be as large as any inline value.
const lineageValueMax = 4 << 10

// lineageRecords lets the objects of a remote job survive this node. This node owns the objects that the job's tasks submit or put here.
// Before refs to them go towards the driver's node, their lineage records go to the control plane. If this node is lost, the node that
// has received the refs replays the records (see ownerTransfers).
//
// Invariants:
//   - An object gets a record only if every object of this node that the record refers to has one.
//   - A task that has failed, was cancelled or has no retries left has no record of its spec, so it never runs again.
//   - The records of a job count against the job's lineage budget.
//
// Recording is best effort: refs are also sent if their objects have no record. load and fetch run without the lock.
type lineageRecords struct {
	*shared
	overflow *overflowStore
	recorder *recorder.Recorder
	jobs     *jobTable
	barrier  *commitBarrier
}

// persist writes the records of those refs that this node owns, if the peer of l would be their new owner. If any record is new, later
// frames on l wait until the control plane has committed it.
func (lr *lineageRecords) persist(l *link, refs []*ownership.Object) {
	j := l.job
	if j.driverLink == nil {
		return
	}
	if l != j.newOwnerLink() {
		if l.node != j.driverNode.node {
			return
		}
		j.sendRefsDirectly(l)
	}
	written := false
	for _, o := range refs {
		if !ownedHere(j, o) {
			continue
		}
		if r := lr.recordOf(j, o, lineageValueMax, ownertransfer.DepthMax); r != nil && j.lineage.records.Write(recordStore{lr, j}, r) {
			written = true
		}
	}
	if written {
		lr.barrier.hold(l.session)
	}
}

// newOwnerLink returns the link to the node for which a remote job's records are written. That is the driver link, which may lead to an
// intermediate node, until this node sends refs straight to the driver's node.
func (j *job) newOwnerLink() *link { return cmp.Or(j.lineage.direct, j.driverLink) }

// taskFinished creates the records of a task's large results while the task still has its spec. It revokes the records of results that
// are errors, because a task that has failed or was cancelled must not run again.
func (lr *lineageRecords) taskFinished(t *task) { lr.peering.recordTask(lr, t) }

func (lr *lineageRecords) recordTask(t *task) {
	for o := range t.results {
		switch v := o.Value(); {
		case v == nil || !o.Live():
		case v.Failed:
			lr.revoke(t.tmpl.job, o.ID)
		case v.Size > lineageValueMax:
			lr.recordOf(t.tmpl.job, o, 0, ownertransfer.DepthMax)
		}
	}
}

// onRetry revokes the records of a task that has used its last retry, because a new owner would run the task once more.
func (lr *lineageRecords) onRetry(t *task) {
	if j := t.tmpl.job; t.actor() == nil && !t.HasRetries() {
		for o := range t.results {
			lr.revoke(j, o.ID)
		}
	}
}

// objectFreed drops a freed object's reference to its record.
func (lr *lineageRecords) objectFreed(j *job, oid id.Object) { lr.release(j, oid) }

// revoke removes the record of an object, even if other records depend on it.
func (lr *lineageRecords) revoke(j *job, oid id.Object) {
	if records := &j.lineage.records; records.Get(oid) != nil {
		before := records.Bytes()
		records.Revoke(recordStore{lr, j}, oid)
		j.lineage.RefundRecord(before - records.Bytes())
	}
}

// release drops the reference with which a record was created.
func (lr *lineageRecords) release(j *job, oid id.Object) {
	if records := &j.lineage.records; records.Get(oid) != nil {
		before := records.Bytes()
		records.Release(recordStore{lr, j}, oid)
		j.lineage.RefundRecord(before - records.Bytes())
	}
}

// recordOf returns the record of an object, and creates it if necessary. It returns nil if the object cannot have a record. An inline
// value of at most valueMax bytes is recorded directly. depth limits the chain of new records.
func (lr *lineageRecords) recordOf(j *job, o *ownership.Object, valueMax uint64, depth int) *ownertransfer.Record {
	r := j.lineage.records.Get(o.ID)
	if r != nil || depth == 0 || jobOf(o) != j {
		return r
	}
	t, _ := o.Producer.(*task)
	switch v := o.Value(); {
	case t != nil && t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR:
		// A detached actor gets no record, because it may outlive the driver link. An actor with a checkpoint gets none, because the new
		// owner would not have the checkpoint.
		if a := t.actor(); a != nil && !t.forwardedHere() && a.State() != lifecycle.Dead && a.MayRestart() && !a.detached() && a.checkpoint.saved == nil {
			r = lr.addTaskRecord(o.ID, t.tmpl, withLifetime(a.spec.raw, t), a.spec.refs, depth)
			a.lineage.recordAttempted(r)
		}
	case v != nil && !v.Stored && v.Size <= valueMax && !lr.overflow.onDisk(v):
		r = lr.addRecord(j, o.ID, &mobulav1.Will{Value: lr.overflow.encoded(o)}, nil, v.Refs, depth)
	case t != nil && t.repeatable():
		r = lr.addTaskRecord(o.ID, t.tmpl, withLifetime(t.raw, t), t.refs, depth)
	}
	return r
}

// withLifetime adds to the spec of a task whether the task outlives the driver.
func withLifetime(spec []byte, t *task) []byte {
	if !t.OutlivesDriver {
		return spec
	}
	return appendToSpec(spec, &mobulav1.Submit{OutlivesDriver: true})
}

// addTaskRecord creates the record of a task's result or an actor's handle, and the record of the template if there is none.
func (lr *lineageRecords) addTaskRecord(oid id.Object, t *template, spec []byte, refs []*ownership.Object, depth int) *ownertransfer.Record {
	j, templateID := t.job, ownertransfer.TemplateID(t.key)
	templateRecord := j.lineage.records.Get(templateID)
	if templateRecord == nil {
		var code []*ownership.Object
		if t.code != nil {
			code = append(code, t.code)
		}
		m := proto.CloneOf(t.frame)
		m.Id = 0
		if templateRecord = lr.addRecord(j, templateID, &mobulav1.Will{Template: mustEncode(m)}, nil, code, depth); templateRecord == nil {
			return nil
		}
		defer lr.release(j, templateID)
	}
	return lr.addRecord(j, oid, &mobulav1.Will{Submit: spec, Needs: templateID[:]}, []*ownertransfer.Record{templateRecord}, refs, depth)
}

// addRecord creates a record that depends on needs, and the records of the objects that it refers to. It returns nil if one of those
// objects would be lost with this node, or if the record exceeds a limit.
func (lr *lineageRecords) addRecord(j *job, oid id.Object, m *mobulav1.Will, needs []*ownertransfer.Record, refs []*ownership.Object, depth int) *ownertransfer.Record {
	for _, o := range refs {
		m.Needs = append(m.Needs, o.ID[:]...)
		if r := lr.recordOf(j, o, inlineMax, depth-1); r != nil {
			needs = append(needs, r)
		} else if depth == 1 || ownedHere(j, o) || o.Value() != nil && !o.Value().Stored && len(o.Value().Refs) > 0 {
			return nil // Any other object needs no record, because the new owner may have the original.
		}
	}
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
	return t.raw != nil && t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION && !t.forwardedHere() && t.HasRetries() && t.Stream() == nil &&
		t.Stopped() == nil && t.extras().Deadline == 0
}
