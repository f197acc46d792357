package remoteobjects

import (
	"maps"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownertransfer"
	"github.com/mobula-dev/mobula/nodemanager/system/recorder"
)

const (
	// deferredPerEvent is how many deferred records of a job one event writes. It bounds the time under the lock.
	deferredPerEvent = 4096
	// fullTablePause is how long no record is written after the control plane has refused some for lack of room.
	fullTablePause = 5 * time.Second
)

// recordWriter queues the changes of lineage records for the control plane. While the control plane does not answer or
// has no room, new records are deferred, so that those of short-lived objects do not fill the queue.
//
// Invariant: while a job has deferred records, one goroutine runs catchUp. That method runs without the lock.
type recordWriter struct {
	*kernel.Shared
	recorder *recorder.Recorder
	jobs     *kernel.JobTable

	latest     *recordBatch // nil once it is answered
	fullUntil  int64        // the end of the pause after a refusal
	catchingUp bool
}

// recordBatch is a command with entries of one job.
type recordBatch struct {
	command *mobulav1.PutLineage
	job     *kernel.Job
	objects []id.Object // the objects of this node that have a piece of their record in it
}

// recordStore is the ownertransfer.Store of one job.
type recordStore struct {
	writer *recordWriter
	job    *kernel.Job
}

// Available implements ownertransfer.Store.
func (s recordStore) Available() bool { return s.writer.available() }

// Put implements ownertransfer.Store.
func (s recordStore) Put(oid id.Object, encoded []byte) uint64 {
	return s.writer.putOwn(s.job, oid, encoded)
}

// Delete implements ownertransfer.Store.
func (s recordStore) Delete(oid id.Object, encoded []byte) {
	s.writer.delete(ownertransfer.Key{Owner: s.writer.ID}, oid, encoded)
}

// write writes a record of this node, now or as soon as the control plane accepts it.
func (rw *recordWriter) write(j *kernel.Job, r *ownertransfer.Record) {
	lineageOf(j).records.Write(recordStore{rw, j}, r)
	rw.watchDeferred(j)
}

func (rw *recordWriter) watchDeferred(j *kernel.Job) {
	if !rw.catchingUp && lineageOf(j).records.Deferred() > 0 {
		rw.catchingUp = rw.Loop.GoBackground(rw.catchUp)
	}
}

// catchUp returns when no job has deferred records, or when the node closes.
func (rw *recordWriter) catchUp() {
	for more := true; more && rw.recorder.Flush(rw.Ctx) == nil; {
		var pause time.Duration
		rw.Loop.Locked(func() {
			more, pause = false, time.Duration(rw.fullUntil-rw.Loop.Now())
			for _, jid := range kernel.SortedIDs(maps.Collect(rw.jobs.All())) {
				if j := rw.jobs.Get(jid); !j.Ended() && !rw.Loop.Closing() {
					lineageOf(j).records.WriteDeferred(recordStore{rw, j}, deferredPerEvent)
					more = more || lineageOf(j).records.Deferred() > 0
				}
			}
			rw.catchingUp = more
		})
		if more && pause > 0 {
			peers.Sleep(rw.Ctx, pause)
		}
	}
}

func (rw *recordWriter) available() bool {
	return rw.recorder.Available() && rw.Loop.Now() >= rw.fullUntil
}

// putOwn queues the pieces of one of a job's records, and returns the number of the command that has the last piece.
func (rw *recordWriter) putOwn(j *kernel.Job, oid id.Object, encoded []byte) uint64 {
	for key, piece := range (ownertransfer.Key{Owner: rw.ID}).Pieces(oid, encoded) {
		batch := rw.putEntry(j, rw.NodeRef(), key, piece)
		batch.objects = append(batch.objects, oid)
	}
	return rw.recorder.Queued()
}

// put queues the pieces of a record that this node does not keep track of.
func (rw *recordWriter) put(j *kernel.Job, owner *mobulav1.NodeRef, oid id.Object, encoded []byte) {
	for key, piece := range (ownertransfer.Key{Owner: id.Node(owner.GetNodeId())}).Pieces(oid, encoded) {
		rw.putEntry(j, owner, key, piece)
	}
}

// putEntry queues one entry of the lineage table, and returns its batch. That is the last queued command if it has
// room.
func (rw *recordWriter) putEntry(j *kernel.Job, owner *mobulav1.NodeRef, key, value []byte) *recordBatch {
	rw.jobs.RecordRemoteStart(j)
	b := rw.latest
	if b == nil || b.command != rw.recorder.Last().GetPutLineage() || b.job.ID != j.ID ||
		len(b.command.Records) == ownertransfer.BatchPieces {
		b = &recordBatch{command: new(mobulav1.PutLineage), job: j}
		rw.latest = b
		rw.recorder.Record(&mobulav1.Command{Kind: &mobulav1.Command_PutLineage{PutLineage: b.command}},
			func(r *mobulav1.CommandResult, _ *mobulav1.ErrorValue) { rw.onAnswer(b, r.GetCode()) })
	}
	b.command.Records = append(b.command.Records,
		&mobulav1.LineageRecord{TaskId: key, JobId: j.ID[:], Spec: value, Owner: owner})
	return b
}

// onAnswer defers the records of a batch for which the control plane has no room. Any other refusal means that their
// job has ended, or that this node is dead.
func (rw *recordWriter) onAnswer(b *recordBatch, code mobulav1.ResultCode) {
	if rw.latest == b {
		rw.latest = nil
	}
	if code != mobulav1.ResultCode_RESULT_CODE_LIMIT_EXCEEDED || b.job.Ended() {
		return
	}
	rw.fullUntil = rw.Loop.Now() + int64(fullTablePause)
	for _, oid := range b.objects {
		lineageOf(b.job).records.Refused(oid)
	}
	rw.jobs.NoteRecordsRefused(b.job, len(b.command.GetRecords()))
	rw.watchDeferred(b.job)
}

// delete queues the deletion of a record. If this node is closing, the record stays, because other nodes are about to
// read it.
func (rw *recordWriter) delete(k ownertransfer.Key, oid id.Object, encoded []byte) {
	if rw.Loop.Closing() {
		return
	}
	for key := range k.Pieces(oid, encoded) {
		c := rw.recorder.Last().GetDeleteLineage()
		if c == nil || len(c.TaskIds) == ownertransfer.BatchPieces*id.TaskSize {
			c = new(mobulav1.DeleteLineage)
			rw.recorder.Record(&mobulav1.Command{Kind: &mobulav1.Command_DeleteLineage{DeleteLineage: c}}, nil)
		}
		c.TaskIds = append(c.TaskIds, key...)
	}
}
