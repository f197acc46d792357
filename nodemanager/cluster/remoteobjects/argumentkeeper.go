package remoteobjects

import (
	"context"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/keyspace"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/peerref"
)

// argumentKeeper keeps the objects that a dead peer has held for the arguments of its detached actors. Another node
// restarts such an actor from its stored spec, and only then learns of those refs. So the settlement of the death does
// not wait for that node's holds.
//
// Invariant: the objects are kept while one of those actors waits for a new owner, and then for kernel.Limits.Settle.
// It has no other state.
type argumentKeeper struct{ *kernel.Shared }

// lostActors has the handles of the actors that were lost with a peer, and the refs in their stored specs.
type lostActors struct{ handles, arguments []id.Object }

// keep takes over those holds of a closed link's session that the restarts may need. It is called without the lock,
// after the peer's death. Like those restarts, it waits for the control plane until the node stops.
func (ak argumentKeeper) keep(s *kernel.Session) {
	var lost lostActors
	if kernel.UntilDone(ak.Ctx, func() (err error) { lost, err = ak.read(s.Link); return err }) != nil {
		return
	}
	ak.Loop.Locked(func() {
		held := slices.DeleteFunc(lost.arguments, func(oid id.Object) bool {
			o := ak.Dir.Lookup(oid)
			return o == nil || o.HeldBy(s.ID) == 0
		})
		if len(held) == 0 || ak.Loop.Closing() {
			return
		}
		holder := ak.Loop.InternalSession(s.Job)
		for _, oid := range held {
			ak.Dir.Hold(ak.Dir.Lookup(oid), holder.ID)
		}
		ak.Loop.GoBackground(func() {
			for ak.Ctx.Err() == nil && ak.mayWait(lost.handles) {
				peers.Sleep(ak.Ctx, ak.Limits.Settle)
			}
			peers.Sleep(ak.Ctx, ak.Limits.Settle)
			ak.Loop.Locked(func() { ak.Dir.SessionGone(holder.ID) })
		})
	})
}

// mayWait reports whether one of the actors still waits for a new owner, or the control plane does not answer.
func (ak argumentKeeper) mayWait(handles []id.Object) bool {
	ctx, cancel := context.WithTimeout(ak.Ctx, ak.Limits.Answer)
	defer cancel()
	records, err := kernel.ActorRecords(ctx, ak.Shared, handles)
	return err != nil || slices.ContainsFunc(handles, func(h id.Object) bool { return records[h].GetWaiting() })
}

// read returns the actors with stored specs that were lost with a link's peer.
func (ak argumentKeeper) read(l *kernel.Link) (lost lostActors, err error) {
	ctx, cancel := context.WithTimeout(ak.Ctx, ak.Limits.Transfer)
	defer cancel()
	keys, err := kernel.KeysOf(ctx, ak.Shared, keyspace.RestorableActors, false)
	if err != nil {
		return lostActors{}, err
	}
	var handles []id.Object
	for _, key := range keys {
		if aid, none := id.Parse[id.Actor](key.GetKey()); none == nil { // The other keys have the specs of new code.
			handles = append(handles, aid.Object(0))
		}
	}
	records, err := kernel.ActorRecords(ctx, ak.Shared, handles)
	if err != nil {
		return lostActors{}, err
	}
	for _, handle := range handles {
		if !wasLostWith(records[handle], l) {
			continue
		}
		key, err := kernel.ReadKey(ctx, ak.Shared, keyspace.RestorableActors, handle.Task().String())
		if err != nil {
			return lostActors{}, err
		}
		var spec mobulav1.DetachedActor
		if spec.UnmarshalVT(key.GetValue()) != nil {
			continue // No node can restart the actor.
		}
		if refs, malformed := id.Objects(spec.GetBorrowed()); malformed == nil {
			lost.handles, lost.arguments = append(lost.handles, handle), slices.AppendSeq(lost.arguments, refs)
		}
	}
	return lost, nil
}

// wasLostWith reports whether a record, which may be nil, is that of an actor of a link's job that ran on the link's
// dead peer. The actor may have restarted already, while its new holds are still on their way.
func wasLostWith(record *mobulav1.ActorRecord, l *kernel.Link) bool {
	isPeer := func(m *mobulav1.NodeRef) bool {
		ref := peerref.OfRecord(m)
		return ref.Node == l.Node && ref.Epoch == l.Ref().Epoch
	}
	return string(record.GetJobId()) == string(l.Job.ID[:]) &&
		(isPeer(record.GetNode()) || isPeer(record.GetCause().GetNode()))
}
