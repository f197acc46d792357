package recovery

import (
	"context"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/peerref"
	"github.com/mobula-dev/mobula/nodemanager/system/recorder"
)

// droppedMax limits the list of dropped actors. If the host of a further actor is lost early, its record stays pending.
const droppedMax = 100_000 // limits.md: droppedActors

// droppedActors ends the records of the actors without restarts that this node has left to their hosts. If a host is
// lost before it has recorded such an actor as alive, the record waits for this node, which has forgotten the actor.
//
// This node cannot release the actor when it drops the handle. The release could overtake the host's claim, and would
// then end an actor whose handle the host has passed on.
//
// Invariant: check runs exactly while list has an entry, unless the node closes. It runs without the lock.
type droppedActors struct {
	*kernel.Shared
	recorder *recorder.Recorder
	peers    *peers.Links
	handover *ActorHandover

	list []droppedActor // the actors whose records may still be pending
}

type droppedActor struct {
	handle id.Object
	host   peerref.Ref
}

// add remembers an actor whose last handle on this node is gone.
func (da *droppedActors) add(a *kernel.Actor) {
	if !a.IsRecorded() || len(da.list) == droppedMax {
		return
	}
	if len(da.list) > 0 || da.Loop.GoBackground(da.check) {
		da.list = append(da.list, droppedActor{a.Handle.ID, a.Placement.Away})
	}
	if len(da.list) == droppedMax {
		da.Log.Warn("too many dropped actors wait for their records, so further ones may stay listed as pending",
			"limit", droppedMax)
	}
}

func (da *droppedActors) count() int { return len(da.list) }

// check reads the records in batches, until none of them is pending.
func (da *droppedActors) check() {
	for left := true; left && da.Ctx.Err() == nil; {
		peers.Sleep(da.Ctx, da.Limits.Settle)
		var batch []droppedActor
		da.Loop.Locked(func() { batch = slices.Clone(da.list) })
		records, err := da.read(batch)
		if err != nil {
			continue
		}
		da.Loop.Locked(func() {
			later := da.list[len(batch):]
			batch = slices.DeleteFunc(batch, func(d droppedActor) bool { return da.finish(d, records[d.handle]) })
			da.list = slices.Concat(batch, later)
			left = len(da.list) > 0
		})
	}
}

// read returns the records of actors, once this node's own commands for them are committed.
func (da *droppedActors) read(batch []droppedActor) (map[id.Object]*mobulav1.ActorRecord, error) {
	ctx, cancel := context.WithTimeout(da.Ctx, da.Limits.Answer)
	defer cancel()
	if err := da.recorder.Flush(ctx); err != nil {
		return nil, err
	}
	handles := make([]id.Object, len(batch))
	for i, d := range batch {
		handles[i] = d.handle
	}
	return kernel.ActorRecords(ctx, da.Shared, handles)
}

// finish releases an actor whose host has died while its record is pending. It returns false if the host may still
// record the actor as alive. The record is nil if it does not exist.
func (da *droppedActors) finish(d droppedActor, record *mobulav1.ActorRecord) bool {
	if record.GetStatus() != mobulav1.ActorStatus_ACTOR_STATUS_PENDING || da.Loop.Closing() {
		return true
	}
	if !da.peers.HasDied(d.host) {
		return false
	}
	da.handover.recordRelease(d.handle)
	return true
}
