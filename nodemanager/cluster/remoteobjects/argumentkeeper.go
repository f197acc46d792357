package remoteobjects

import (
	"context"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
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
// Invariant: the objects are kept for kernel.Limits.Settle. It has no other state.
type argumentKeeper struct{ *kernel.Shared }

// keep takes over those holds of a closed link's session that the restarts may need. It is called without the lock,
// after the peer's death. If the control plane does not answer within kernel.Limits.Settle, it keeps nothing.
func (ak argumentKeeper) keep(s *kernel.Session) {
	ctx, cancel := context.WithTimeout(ak.Ctx, ak.Limits.Settle)
	defer cancel()
	arguments, err := ak.read(ctx, s.Link)
	for pause := backoff.New(kernel.RecordRetry, kernel.RecordRetryMax); err != nil && pause.Wait(ctx); {
		arguments, err = ak.read(ctx, s.Link)
	}
	if len(arguments) == 0 {
		return
	}
	ak.Loop.Locked(func() {
		if ak.Loop.Closing() {
			return
		}
		holder := ak.Loop.InternalSession(s.Job)
		for _, oid := range arguments {
			if o := ak.Dir.Lookup(oid); o != nil && o.HeldBy(s.ID) > 0 {
				ak.Dir.Hold(o, holder.ID)
			}
		}
		ak.Loop.GoBackground(func() {
			peers.Sleep(ak.Ctx, ak.Limits.Settle)
			ak.Loop.Locked(func() { ak.Dir.SessionGone(holder.ID) })
		})
	})
}

// read returns the refs in the stored specs of the actors that were lost with a link's peer.
func (ak argumentKeeper) read(ctx context.Context, l *kernel.Link) (arguments []id.Object, err error) {
	keys, err := kernel.KeysOf(ctx, ak.Shared, keyspace.RestorableActors, false)
	if err != nil {
		return nil, err
	}
	var handles []id.Object
	for _, key := range keys {
		if aid, none := id.Parse[id.Actor](key.GetKey()); none == nil { // The other keys have the specs of new code.
			handles = append(handles, aid.Object(0))
		}
	}
	records, err := kernel.ActorRecords(ctx, ak.Shared, handles)
	if err != nil {
		return nil, err
	}
	for _, handle := range handles {
		if !wasLostWith(records[handle], l) {
			continue
		}
		key, err := kernel.ReadKey(ctx, ak.Shared, keyspace.RestorableActors, handle.Task().String())
		if err != nil {
			return nil, err
		}
		var spec mobulav1.DetachedActor
		if spec.UnmarshalVT(key.GetValue()) != nil {
			continue // No node can restart the actor.
		}
		if refs, malformed := id.Objects(spec.GetBorrowed()); malformed == nil {
			arguments = slices.AppendSeq(arguments, refs)
		}
	}
	return arguments, nil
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
