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

// inheritedRecord is the record of a lost owner, which stays in the control plane after the replay of its task.
type inheritedRecord struct {
	key     ownertransfer.Key
	encoded []byte
}

// CountedInRecord reports whether the retries of a task have a limit, and the control plane may have the task's spec.
func CountedInRecord(t *kernel.Task) bool {
	recorded := t.Extras().Recorded
	for o := range t.Original().Results {
		recorded = recorded || lineageOf(t.Template.Job).records.Get(o.ID).Written()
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
			if r, ok := lineageOf(j).inherited[o.ID]; ok {
				lg.store.delete(r.key, o.ID, r.encoded)
				delete(lineageOf(j).inherited, o.ID)
			}
		} else if before := records.Bytes(); records.Get(o.ID) != nil && t.Raw != nil {
			records.SetSpec(recordStore{lg.store, j}, o.ID, lg.specOf(t))
			j.Lineage.ChargeRecord(records.Bytes() - before)
		}
	}
}

// CountReplay counts the attempt of a task that this node has replayed, in the lost node's record of a result. If this
// node is lost too, a holder that has not heard of it yet finds that record.
func (lg *Lineage) CountReplay(t *kernel.Task, lost peerref.Ref, oid id.Object, record *mobulav1.Will) {
	if t.Target() != nil || t.Done() || t.MaxRetries() < 0 {
		return
	}
	key, l := ownertransfer.Key{Owner: lost.Node}, lineageOf(t.Template.Job)
	if lg.store.delete(key, oid, ownertransfer.Encode(record)); !t.HasRetries() {
		return
	}
	record.Submit = lg.specOf(t)
	if l.inherited == nil {
		l.inherited = make(map[id.Object]inheritedRecord)
	}
	l.inherited[oid] = inheritedRecord{key, ownertransfer.Encode(record)}
	lg.store.put(t.Template.Job, lost.Record(), oid, l.inherited[oid].encoded)
}
