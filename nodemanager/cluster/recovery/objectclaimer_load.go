package recovery

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownertransfer"
	"github.com/mobula-dev/mobula/nodemanager/pure/peerref"
)

// The methods in this file read what the control plane has of the lost owners.

// load reads the lineage records and the records of the actors among them. An owner may have been lost before it had
// written its own records.
func (oc *objectClaimer) load(ctx context.Context, x *ownerSearch, wanted []id.Object) (err error) {
	x.records, x.writers = make(ownertransfer.Loaded), make(map[id.Object]peerref.Ref)
	for _, owner := range x.lost {
		if err := oc.loadFrom(ctx, x, owner, wanted, ownersMax); err != nil {
			return err
		}
	}
	handles := slices.Clone(wanted)
	for aid := range x.records.Actors() {
		handles = append(handles, aid.Object(0))
	}
	x.actors, err = oc.readActors(ctx, handles)
	return err
}

// loadFrom reads the records that one owner has written for some objects, and for all that they depend on. It follows
// up to depth referrals in a row.
func (oc *objectClaimer) loadFrom(
	ctx context.Context, x *ownerSearch, owner peerref.Ref, wanted []id.Object, depth int,
) error {
	full := ownertransfer.FullBudgetID(x.job.ID)
	records, err := oc.lineage.Load(ctx, ownertransfer.Key{Owner: owner.Node}, append(slices.Clip(wanted), full))
	if err != nil {
		return err
	}
	x.wasFull = x.wasFull || records[full] != nil
	delete(records, full)
	var referred remoteobjects.ObjectGroups
	byID := func(a, b id.Object) int { return bytes.Compare(a[:], b[:]) }
	for _, oid := range slices.SortedFunc(maps.Keys(records), byID) {
		for _, former := range remoteobjects.ReferredOwners(records[oid]) {
			if delete(records, oid); x.records[oid] == nil && depth > 0 {
				referred.Add(former, oid)
			}
		}
	}
	for _, m := range referred.Messages {
		ids, _ := id.Objects(m.GetObjectIds()) // Add has encoded them.
		if err := oc.loadFrom(ctx, x, peerref.Decode(m.GetNode()), slices.Collect(ids), depth-1); err != nil {
			return err
		}
	}
	for oid, r := range records {
		if r != nil {
			x.records[oid], x.writers[oid] = r, owner
		}
	}
	return nil
}

// readActors reads the records of the actors whose handles are among some objects. It fails if a shard has not applied
// a death yet.
func (oc *objectClaimer) readActors(
	ctx context.Context, objects []id.Object,
) (map[id.Object]*mobulav1.ActorRecord, error) {
	records, err := kernel.ActorRecords(ctx, oc.Shared, objects)
	for _, r := range records {
		if r.GetStatus() != mobulav1.ActorStatus_ACTOR_STATUS_DEAD && oc.peers.HasDied(peerref.OfRecord(r.GetNode())) {
			return nil, errors.New("the record of an actor still names a dead node")
		}
	}
	return records, err
}
