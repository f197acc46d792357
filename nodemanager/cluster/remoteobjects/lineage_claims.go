package remoteobjects

import (
	"context"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownertransfer"
	"github.com/mobula-dev/mobula/nodemanager/pure/peerref"
)

// The methods in this file claim and read the records of lost nodes.

// Claim asks to become the owner of an object of a lost node. The claim lasts as long as job j, and at most ten
// minutes after that node's death.
func (lg *Lineage) Claim(j *kernel.Job, lost peerref.Ref, oid id.Object) {
	self := peerref.Ref{Node: lg.ID, Address: lg.Config.NetworkAddress, Epoch: lg.Config.Epoch}
	lg.store.putEntry(
		j,
		lost.Record(),
		ownertransfer.Key{Owner: lost.Node}.Claim(oid),
		kernel.MustEncode(self.Encode()),
	)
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
