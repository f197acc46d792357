package recovery

import (
	"cmp"
	"context"
	"maps"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/keyspace"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/peerref"
	"github.com/mobula-dev/mobula/nodemanager/system/recorder"
)

// specOwners keeps the owners up to date that the stored specs of restorable actors name for their refs. The control
// plane deletes the claims and the records of a dead node after a while, so a restart could then not find the new
// owners.
//
// Its state is the number of deaths since the last update. Only onDeath is called under the lock.
type specOwners struct {
	*kernel.Shared
	recorder *recorder.Recorder
	actors   *execution.ActorTable
	peers    *peers.Links
	remote   *remoteobjects.Table
	lineage  *remoteobjects.Lineage

	deaths int
}

// onDeath has the specs updated once the objects of a dead node have their new owners.
func (so *specOwners) onDeath() {
	if so.deaths++; so.deaths == 1 {
		so.Loop.GoBackground(so.run)
	}
}

// run returns when no death has happened since its last update began to wait.
func (so *specOwners) run() {
	for handled := 1; handled > 0 && so.Ctx.Err() == nil; {
		peers.Sleep(so.Ctx, so.Limits.Settle+so.Limits.Transfer)
		for _, aid := range so.ownedActors() {
			// The attempts end with the node.
			_ = kernel.UntilDone(so.Ctx, func() error { return so.update(aid) })
		}
		so.Loop.Locked(func() {
			so.deaths -= handled
			handled = so.deaths
		})
	}
}

// ownedActors returns the live restorable actors that this node owns, and whose constructors got refs.
func (so *specOwners) ownedActors() (owned []id.Actor) {
	so.Loop.Locked(func() {
		for _, aid := range so.actors.SortedIDs() {
			if a := so.actors.Get(aid); a.ID == aid && !a.Remote() && so.actors.IsRestorable(a) &&
				a.State() != lifecycle.Dead && !a.Creation.ForwardedHere() && len(a.Spec.Refs) > 0 {
				owned = append(owned, aid)
			}
		}
	})
	return owned
}

// update rewrites the spec of an actor if it names a dead owner. If the key changes meanwhile, its writer has named the
// current owners.
func (so *specOwners) update(aid id.Actor) error {
	ctx, cancel := context.WithTimeout(so.Ctx, so.Limits.Answer)
	defer cancel()
	key, err := kernel.ReadKey(ctx, so.Shared, keyspace.RestorableActors, aid.String())
	if m := new(mobulav1.DetachedActor); key != nil && m.UnmarshalVT(key.GetValue()) == nil {
		so.Loop.Locked(func() {
			if so.replaceDeadOwners(m) {
				so.recorder.Record(kernel.PutKeyCommand(keyspace.RestorableActors, aid.String(), kernel.MustEncode(m),
					key.GetVersion()), nil)
			}
		})
	}
	return err
}

// replaceDeadOwners names the current owner of each object whose owner has died, and reports whether there was any.
func (so *specOwners) replaceDeadOwners(m *mobulav1.DetachedActor) (changed bool) {
	var current remoteobjects.ObjectGroups
	self := peerref.Ref{Node: so.ID, Address: so.Config.NetworkAddress, Epoch: so.Config.Epoch}
	owners := remoteobjects.PeersByObject(m.GetOwners())
	for _, oid := range slices.SortedFunc(maps.Keys(owners), func(a, b id.Object) int {
		return slices.Compare(a[:], b[:])
	}) {
		owner := owners[oid]
		if o := so.Dir.Lookup(oid); o != nil && so.peers.HasDied(owner) && !kernel.LostAsBorrowed(o) {
			owner, changed = cmp.Or(so.remote.OwnerElsewhere(o), self), true
			so.lineage.Write(o)
		}
		current.Add(owner, oid)
	}
	m.Owners = current.Messages
	return changed
}
