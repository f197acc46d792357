package service

import (
	"context"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/ownertransfer"
)

// recordStore is the ownertransfer.Store of one remote job. It keeps the records in the control plane's lineage table.
type recordStore struct {
	records *lineageRecords
	job     *job
}

// Available implements ownertransfer.Store.
func (s recordStore) Available() bool { return s.records.storeAvailable() }

// Put implements ownertransfer.Store.
func (s recordStore) Put(oid id.Object, encoded []byte) { s.records.queuePut(s.job, oid, encoded) }

// Delete implements ownertransfer.Store.
func (s recordStore) Delete(oid id.Object, encoded []byte) {
	s.records.queueDelete(s.job, oid, encoded)
}

func (lr *lineageRecords) storeAvailable() bool { return lr.recorder.Available() }

// key names the records that this node writes for their new owner.
func (lr *lineageRecords) key(j *job) ownertransfer.Key {
	return ownertransfer.Key{Job: j.id, Owner: lr.id, NewOwner: j.newOwnerLink().node}
}

// queuePut queues the pieces of a record for the control plane. It adds them to the last queued command if that has room.
func (lr *lineageRecords) queuePut(j *job, oid id.Object, encoded []byte) {
	lr.jobs.recordRemoteStart(j)
	for key, piece := range lr.key(j).Pieces(oid, encoded) {
		c := lr.recorder.Last().GetPutLineage()
		if c == nil || len(c.Records) == ownertransfer.BatchPieces || id.Job(c.Records[0].GetJobId()) != j.id {
			c = new(mobulav1.PutLineage)
			lr.recorder.Record(&mobulav1.Command{Kind: &mobulav1.Command_PutLineage{PutLineage: c}}, nil)
		}
		c.Records = append(c.Records, &mobulav1.LineageRecord{TaskId: key, JobId: j.id[:], Spec: piece})
	}
}

// queueDelete queues the deletion of a record. If the new owner may consider this node dead, the record stays until the job ends. In that
// case this node frees all of the job's objects, just when the new owner is about to read their records.
func (lr *lineageRecords) queueDelete(j *job, oid id.Object, encoded []byte) {
	if lr.jobs.presumedDead(j) {
		return
	}
	for key := range lr.key(j).Pieces(oid, encoded) {
		c := lr.recorder.Last().GetDeleteLineage()
		if c == nil || len(c.TaskIds) == ownertransfer.BatchPieces*id.TaskSize {
			c = new(mobulav1.DeleteLineage)
			lr.recorder.Record(&mobulav1.Command{Kind: &mobulav1.Command_DeleteLineage{DeleteLineage: c}}, nil)
		}
		c.TaskIds = append(c.TaskIds, key...)
	}
}

// load reads the records of objects from the control plane, with all records that they depend on.
func (lr *lineageRecords) load(ctx context.Context, k ownertransfer.Key, wanted []id.Object) (ownertransfer.Loaded, error) {
	return ownertransfer.Load(k, wanted, func(keys [][]byte) ([][]byte, error) { return lr.fetch(ctx, keys) })
}

// fetch reads pieces from the lineage table, in batches. A piece that does not exist is empty.
func (lr *lineageRecords) fetch(ctx context.Context, keys [][]byte) ([][]byte, error) {
	pieces := make([][]byte, len(keys))
	for at := 0; at < len(keys); at += ownertransfer.BatchPieces {
		q := new(mobulav1.GetRecordsRequest)
		for _, key := range keys[at:min(at+ownertransfer.BatchPieces, len(keys))] {
			q.Keys = append(q.Keys, &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_LINEAGE, Id: key})
		}
		resp, err := lr.cfg.ControlPlane.GetRecords(ctx, q)
		if err != nil {
			return nil, err
		}
		for i, r := range resp.GetRecords()[:min(len(resp.GetRecords()), len(q.Keys))] {
			pieces[at+i] = r.GetLineage().GetSpec()
		}
	}
	return pieces, nil
}
