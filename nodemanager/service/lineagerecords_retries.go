package service

import (
	"context"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/ownertransfer"
	"github.com/mobula-dev/mobula/nodemanager/peerref"
)

// A new owner runs a task again from its lineage record, so that record counts the task's attempts.

// countedInRecord reports whether the retries of a task have a limit, and the control plane may have the task's spec.
func countedInRecord(t *task) bool {
	recorded := t.extras().recorded
	for o := range t.original().results {
		recorded = recorded || t.tmpl.job.lineage.records.Get(o.ID).Written()
	}
	return recorded && t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION && t.MaxRetries() >= 0
}

// afterCount calls start in a later event, once the counts of all retries are committed. It waits for longer than a
// lease, so a node that is cut off from the servers stops first. Only a cluster without a majority reaches that limit,
// and its tasks then continue.
func (lr *lineageRecords) afterCount(start func()) {
	lr.loop.goBackground(func() {
		ctx, cancel := context.WithTimeout(lr.ctx, lr.limits.answer)
		defer cancel()
		_ = lr.recorder.Flush(ctx) // The retry starts in any case.
		lr.loop.locked(start)
	})
}

// taskRepeated is onRetry for a reconstruction that has not been scheduled. It makes the reconstruction wait until it
// is counted.
func (lr *lineageRecords) taskRepeated(run *task) { lr.peering.recordRepeat(lr, run) }

func (lr *lineageRecords) recordRepeat(run *task) {
	if lr.onRetry(run); countedInRecord(run) {
		lr.awaitCount(run)
	}
}

// awaitCount makes a task that has not been scheduled wait as if for one more argument, until the counts of this event
// are committed.
func (lr *lineageRecords) awaitCount(t *task) {
	t.Await()
	lr.afterCount(func() {
		lr.lifecycle.ArgResolved(&t.Task, false, lr.loop.now())
		lr.loop.applyLifecycleEffects()
	})
}

// onRetry tells a new owner how many retries a task has left. After the last retry it revokes the task's records,
// because a new owner would run the task once more.
func (lr *lineageRecords) onRetry(t *task) {
	if t.actor() != nil || t.MaxRetries() < 0 {
		return
	}
	j := t.tmpl.job
	t.extend().recorded = countedInRecord(t)
	for o := range t.original().results {
		if records := &j.lineage.records; !t.HasRetries() {
			lr.revoke(j, o.ID)
		} else if before := records.Bytes(); records.Get(o.ID) != nil && t.raw != nil {
			records.SetSpec(recordStore{lr, j}, o.ID, lr.specOf(t))
			j.lineage.ChargeRecord(records.Bytes() - before)
		}
	}
}

// countReplay counts the attempt of a task that this node has replayed, in the lost node's record of a result. If this
// node is lost too, a holder that has not heard of it yet finds that record.
func (lr *lineageRecords) countReplay(t *task, lost peerref.Ref, oid id.Object, record *mobulav1.Will) {
	if t.actor() != nil || t.Done() || t.MaxRetries() < 0 {
		return
	}
	if lr.queueDelete(ownertransfer.Key{Owner: lost.Node}, oid, ownertransfer.Encode(record)); t.HasRetries() {
		record.Submit = lr.specOf(t)
		lr.queuePut(t.tmpl.job, lost.Record(), oid, ownertransfer.Encode(record))
	}
}
