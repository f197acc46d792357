package remoteobjects

import (
	"context"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownertransfer"
	"github.com/mobula-dev/mobula/nodemanager/pure/peerref"
)

// A new owner runs a task again from its lineage record, so that record counts the task's attempts.

// inheritedRecord is the record of a lost owner, which stays in the control plane after the replay of its task. The
// holders use it if this node is lost without a record of its own. So it counts the attempts like this node's record,
// and is deleted when the task has failed or has no retries left.
type inheritedRecord struct {
	writer  peerref.Ref
	encoded []byte
}

// CountedInRecord reports whether the retries of a task have a limit, and the control plane may have the task's spec.
func CountedInRecord(t *kernel.Task) bool {
	recorded, l := t.Extras().Recorded, lineageOf(t.Template.Job)
	for o := range t.Original().Results {
		_, inherited := l.inherited[o.ID]
		recorded = recorded || inherited || l.records.Get(o.ID).Written()
	}
	return recorded && t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION && t.MaxRetries() >= 0
}

// AfterCount calls start in a later event, once the counts of all retries are committed. It waits for longer than a
// lease, so a node that is cut off from the servers stops first. Only a cluster without a majority reaches that limit,
// and its tasks then continue.
func (lg *Lineage) AfterCount(start func()) {
	lg.Loop.GoBackground(func() {
		ctx, cancel := context.WithTimeout(lg.Ctx, lg.Limits.Answer)
		defer cancel()
		_ = lg.recorder.Flush(ctx) // The retry starts in any case.
		lg.Loop.Locked(start)
	})
}

// TaskRepeated is OnRetry for a reconstruction that has not been scheduled. It makes the reconstruction wait until it
// is counted.
func (lg *Lineage) TaskRepeated(run *kernel.Task) {
	if !lg.HasAny(run.Template.Job) {
		return
	}
	if lg.OnRetry(run); CountedInRecord(run) {
		lg.AwaitCount(run)
	}
}

// AwaitCount makes a task that has not been scheduled wait as if for one more argument, until the counts of this event
// are committed.
func (lg *Lineage) AwaitCount(t *kernel.Task) {
	t.Await()
	lg.AfterCount(func() {
		lg.Lifecycle.ArgResolved(&t.Task, false, lg.Loop.Now())
		lg.Loop.ApplyLifecycleEffects()
	})
}

// OnRetry tells a new owner how many retries a task has left. After the last retry it revokes the task's records,
// because a new owner would run the task once more.
func (lg *Lineage) OnRetry(t *kernel.Task) {
	if t.Target() != nil || t.MaxRetries() < 0 {
		return
	}
	j := t.Template.Job
	t.Extend().Recorded = CountedInRecord(t)
	for o := range t.Original().Results {
		if records := &lineageOf(j).records; !t.HasRetries() {
			lg.Revoke(j, o.ID)
		} else if before := records.Bytes(); records.Get(o.ID) != nil && t.Raw != nil {
			records.SetSpec(recordStore{lg.store, j}, o.ID, lg.specOf(t))
			j.Lineage.ChargeRecord(records.Bytes() - before)
		}
		lg.countInInherited(t, o.ID)
	}
}

// CountReplay counts the attempt of a task that this node has replayed, in the lost node's record of a result.
func (lg *Lineage) CountReplay(t *kernel.Task, lost peerref.Ref, oid id.Object, record *mobulav1.Will) {
	if t.Target() != nil || t.Done() {
		return
	}
	l := lineageOf(t.Template.Job)
	if l.inherited == nil {
		l.inherited = make(map[id.Object]inheritedRecord)
	}
	if l.inherited[oid] = (inheritedRecord{lost, ownertransfer.Encode(record)}); t.MaxRetries() >= 0 {
		lg.countInInherited(t, oid)
	}
}

// countInInherited writes the attempts of a task into the inherited record of a result, if there is one. After the last
// retry it deletes that record.
func (lg *Lineage) countInInherited(t *kernel.Task, oid id.Object) {
	j := t.Template.Job
	old, ok := lg.deleteInherited(j, oid)
	if !ok || !t.HasRetries() || t.Raw == nil {
		return
	}
	record := ownertransfer.Decode(old.encoded)
	record.Submit = lg.specOf(t)
	counted := inheritedRecord{old.writer, ownertransfer.Encode(record)}
	lineageOf(j).inherited[oid] = counted
	lg.store.put(j, counted.writer.Record(), oid, counted.encoded)
}

// deleteInherited deletes the inherited record of an object from the control plane, and returns it.
func (lg *Lineage) deleteInherited(j *kernel.Job, oid id.Object) (r inheritedRecord, ok bool) {
	if r, ok = lineageOf(j).inherited[oid]; ok {
		lg.store.delete(ownertransfer.Key{Owner: r.writer.Node}, oid, r.encoded)
		delete(lineageOf(j).inherited, oid)
	}
	return r, ok
}
