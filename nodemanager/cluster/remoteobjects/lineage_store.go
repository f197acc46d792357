package remoteobjects

import (
	"context"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/kernel"
	"github.com/mobula-dev/mobula/nodemanager/ownertransfer"
	"github.com/mobula-dev/mobula/nodemanager/peerref"
)

// recordStore is the ownertransfer.Store of one job. It keeps the records in the control plane's lineage table.
type recordStore struct {
	records *Lineage
	job     *kernel.Job
}

// Available implements ownertransfer.Store.
func (s recordStore) Available() bool { return s.records.storeAvailable() }

// Put implements ownertransfer.Store.
func (s recordStore) Put(oid id.Object, encoded []byte) uint64 {
	s.records.queuePut(s.job, s.records.NodeRef(), oid, encoded)
	return s.records.lastChange()
}

// Delete implements ownertransfer.Store.
func (s recordStore) Delete(oid id.Object, encoded []byte) {
	s.records.queueDelete(s.records.key(), oid, encoded)
}

func (lg *Lineage) storeAvailable() bool { return lg.recorder.Available() }

// lastChange returns the number of the command that has the last queued entry.
func (lg *Lineage) lastChange() uint64 { return lg.recorder.Queued() }

// key names the records of this node.
func (lg *Lineage) key() ownertransfer.Key { return ownertransfer.Key{Owner: lg.ID} }

// queuePut queues the pieces of a record for the control plane.
func (lg *Lineage) queuePut(j *kernel.Job, owner *mobulav1.NodeRef, oid id.Object, encoded []byte) {
	for key, piece := range (ownertransfer.Key{Owner: id.Node(owner.GetNodeId())}).Pieces(oid, encoded) {
		lg.queueEntry(j, owner, key, piece)
	}
}

// queueEntry queues one entry of the lineage table. It adds the entry to the last queued command if that has room.
func (lg *Lineage) queueEntry(j *kernel.Job, owner *mobulav1.NodeRef, key, value []byte) {
	lg.jobs.RecordRemoteStart(j)
	c := lg.recorder.Last().GetPutLineage()
	if c == nil || len(c.Records) == ownertransfer.BatchPieces || id.Job(c.Records[0].GetJobId()) != j.ID {
		c = new(mobulav1.PutLineage)
		lg.recorder.Record(&mobulav1.Command{Kind: &mobulav1.Command_PutLineage{PutLineage: c}}, nil)
	}
	c.Records = append(c.Records, &mobulav1.LineageRecord{TaskId: key, JobId: j.ID[:], Spec: value, Owner: owner})
}

// Claim asks to become the owner of an object of a lost node. The claim lasts as long as job j, unless a full table
// evicts it.
func (lg *Lineage) Claim(j *kernel.Job, lost peerref.Ref, oid id.Object) {
	self := peerref.Ref{Node: lg.ID, Address: lg.Config.NetworkAddress, Epoch: lg.Config.Epoch}
	lg.queueEntry(j, lost.Record(), ownertransfer.Key{Owner: lost.Node}.Claim(oid), kernel.MustEncode(self.Encode()))
}

// Winners returns the new owners of some objects of a lost node, once this node's claims are committed. A claim for an
// object comes before one for its task. The caller must not hold the lock.
func (lg *Lineage) Winners(
	ctx context.Context, lost id.Node, ids []id.Object,
) (map[id.Object]peerref.Ref, error) {
	var keys [][]byte
	var of []id.Object
	for _, oid := range ids {
		if oid.Index() != 0 {
			keys, of = append(keys, ownertransfer.Key{Owner: lost}.Claim(oid.Task().Object(0))), append(of, oid)
		}
		keys, of = append(keys, ownertransfer.Key{Owner: lost}.Claim(oid)), append(of, oid)
	}
	if err := lg.recorder.Flush(ctx); err != nil {
		return nil, err
	}
	entries, err := lg.fetch(ctx, keys)
	winners := make(map[id.Object]peerref.Ref)
	for i, entry := range entries {
		if m := new(mobulav1.PeerAddress); len(entry) > 0 && m.UnmarshalVT(entry) == nil {
			winners[of[i]] = peerref.Decode(m)
		}
	}
	return winners, err
}

// queueDelete queues the deletion of a record. If this node is closing, the record stays until the job ends, because
// other nodes are about to read it.
func (lg *Lineage) queueDelete(k ownertransfer.Key, oid id.Object, encoded []byte) {
	if lg.Loop.Closing() {
		return
	}
	for key := range k.Pieces(oid, encoded) {
		c := lg.recorder.Last().GetDeleteLineage()
		if c == nil || len(c.TaskIds) == ownertransfer.BatchPieces*id.TaskSize {
			c = new(mobulav1.DeleteLineage)
			lg.recorder.Record(&mobulav1.Command{Kind: &mobulav1.Command_DeleteLineage{DeleteLineage: c}}, nil)
		}
		c.TaskIds = append(c.TaskIds, key...)
	}
}

// Load reads the records of objects from the control plane, with all records that they depend on.
func (lg *Lineage) Load(
	ctx context.Context, k ownertransfer.Key, wanted []id.Object,
) (ownertransfer.Loaded, error) {
	return ownertransfer.Load(k, wanted, func(keys [][]byte) ([][]byte, error) { return lg.fetch(ctx, keys) })
}

// fetch reads pieces from the lineage table, in batches. A piece that does not exist is empty.
func (lg *Lineage) fetch(ctx context.Context, keys [][]byte) ([][]byte, error) {
	pieces := make([][]byte, len(keys))
	for at := 0; at < len(keys); at += ownertransfer.BatchPieces {
		q := new(mobulav1.GetRecordsRequest)
		for _, key := range keys[at:min(at+ownertransfer.BatchPieces, len(keys))] {
			q.Keys = append(q.Keys, &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_LINEAGE, Id: key})
		}
		resp, err := lg.Config.ControlPlane.GetRecords(ctx, q)
		if err != nil {
			return nil, err
		}
		for i, r := range resp.GetRecords()[:min(len(resp.GetRecords()), len(q.Keys))] {
			pieces[at+i] = r.GetLineage().GetSpec()
		}
	}
	return pieces, nil
}
