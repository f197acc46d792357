package recovery

import (
	"context"
	"time"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/peerref"
)

const (
	StoredSnapshotMax = storedSnapshotMax
	StoredPartsMax    = storedPartsMax
	ArgumentPartsMax  = argumentPartsMax
	SpecVersion       = specVersion
)

var (
	IsLost          = isLost
	DecodeOwnerless = decodeOwnerless
)

func (o *ownerlessActor) Owners() map[id.Object]peerref.Ref { return o.owners }

func (rf *RestorableFiles) Collect(ctx context.Context, before time.Time) error {
	return rf.collect(ctx, before)
}

func (rf *RestorableFiles) StoreSnapshot(ctx context.Context, name string) error {
	return rf.storeSnapshot(ctx, name)
}

func (ra *RestorableActors) ReadInput(ctx context.Context, oid id.Object) ([]byte, error) {
	return ra.inputs.read(ctx, oid)
}

func (hr *HoldRenewer) OnDeath() { hr.onDeath() }

// BeginTransferOf begins a takeover from a lost node in which an object awaits an owner. It lasts until end is called.
func (hr *HoldRenewer) BeginTransferOf(oid id.Object, j *kernel.Job, lost id.Node) (end func()) {
	x := &ownerSearch{job: j, transfer: hr.ownerTransfers.activate(peers.NewLink(lost, j), nil)}
	hr.ownerTransfers.prepareReplay(x.transfer, j)
	hr.claimer.provide(x, oid)
	return func() { hr.ownerTransfers.replay(x.transfer, nil, nil) }
}
