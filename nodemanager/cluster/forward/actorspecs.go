package forward

import (
	"context"
	"maps"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
)

// SpecKeeper lets a node repeat the calls that it has made on a route, after the route's handle has been freed. Only
// the actor's creator has the constructor's spec, so the caller's node asks the creator to keep it (ADR 52). The
// reconstructor uses what is kept.
//
// Invariants:
//   - A route's record is in asked from the first lineage of one of its calls, until it has neither lineage nor a
//     route.
//   - The route's handle is held until the creator has answered, so the actor does not stop before that.
//   - A closed link keeps no spec.
type SpecKeeper struct {
	*kernel.Shared
	actors *execution.ActorTable
	peers  *peers.Links

	asked map[*kernel.Actor]*keptSpec // by the record of a route
	kept  map[specKey][]*kernel.Actor // this node's actors, once for each request of a peer
}

// keptSpec says where the spec of a route's actor is kept. No field is set if it is not kept, or not yet.
type keptSpec struct {
	link *kernel.Link  // leads to the creator
	own  *kernel.Actor // this node is the creator
	// restorable says that the actor is detached and has restarts. It needs neither a handle nor its creator.
	restorable bool
}

// specKey identifies the requests of one peer for one actor.
type specKey struct {
	link  *kernel.Link
	actor id.Actor
}

// keep is called when a call on a route retains its lineage. It asks the actor's creator to keep the spec, once for
// each route.
func (sk *SpecKeeper) keep(a *kernel.Actor) {
	if sk.asked[a] != nil || !a.Callable() {
		return
	}
	k, aid := new(keptSpec), a.ID
	if sk.asked[a], k.own = k, sk.pin(aid); k.own != nil {
		return
	}
	sk.Dir.Retain(a.Handle)
	sk.Loop.GoBackground(func() {
		answer := sk.askCreator(a.Job, aid)
		sk.Loop.Locked(func() {
			if *k = answer; sk.asked[a] != k {
				sk.giveBack(aid, k)
			}
			sk.Dir.Drop(a.Handle)
		})
	})
}

// askCreator returns where the spec of an actor is kept from now on. It runs without the lock.
func (sk *SpecKeeper) askCreator(j *kernel.Job, aid id.Actor) keptSpec {
	ctx, cancel := context.WithTimeout(backoff.UntilDeadline(sk.Ctx), sk.Limits.Answer)
	defer cancel()
	record := sk.awaitRecord(ctx, aid)
	creator, err := id.FromBytes[id.Node](record.GetHome().GetNodeId())
	if err != nil || creator == sk.ID || record.GetMaxRestarts() == 0 {
		return keptSpec{}
	}
	if record.GetDetached() {
		return keptSpec{restorable: true}
	}
	l, err := sk.peers.LinkForCalls(ctx, j, creator, nil)
	if err != nil {
		return keptSpec{}
	}
	// A request that was sent must get its answer, or nobody would release the spec. The link closes if the creator is
	// lost.
	keep := &mobulav1.PeerRequest{Kind: &mobulav1.PeerRequest_KeepActorSpec{KeepActorSpec: aid[:]}}
	if reply, err := sk.peers.Ask(sk.Ctx, l, kernel.PeerQuery(keep)); err != nil ||
		len(reply.GetPeer().GetActorId()) == 0 {
		return keptSpec{}
	}
	return keptSpec{link: l}
}

// awaitRecord returns the record of an actor. It returns nil if the record is still missing after recordGrace, or if
// ctx ends. It runs without the lock.
func (sk *SpecKeeper) awaitRecord(ctx context.Context, aid id.Actor) *mobulav1.ActorRecord {
	for pause, began := backoff.New(execution.NameRetry, execution.LookupPause), time.Now(); ; {
		record, err := kernel.ReadActor(ctx, sk.Shared, aid)
		if record != nil || err == nil && time.Since(began) > recordGrace || !pause.Wait(ctx) {
			return record
		}
	}
}

// where returns where the spec of a route's actor is kept now.
func (sk *SpecKeeper) where(a *kernel.Actor) keptSpec {
	if k := sk.asked[a]; k != nil && (k.link == nil || k.link.Session != nil) {
		return *k
	}
	return keptSpec{}
}

// releaseIfUnused is called when a route is removed, and when one of its calls loses its lineage.
func (sk *SpecKeeper) releaseIfUnused(a *kernel.Actor) {
	if k := sk.asked[a]; k != nil && a.State() == lifecycle.Dead && !a.Lineage.Needed() {
		delete(sk.asked, a)
		sk.giveBack(a.ID, k)
	}
}

func (sk *SpecKeeper) giveBack(aid id.Actor, k *keptSpec) {
	if k.own != nil {
		sk.unpin(k.own)
	} else if k.link != nil {
		release := &mobulav1.PeerRequest{Kind: &mobulav1.PeerRequest_ReleaseActorSpec{ReleaseActorSpec: aid[:]}}
		sk.Loop.Send(k.link.Session, mobulav1.FrameKind_FRAME_KIND_QUERY, kernel.PeerQuery(release))
	}
}

// pin keeps the spec of a live actor that this node has created, and returns the actor. It returns nil for any other
// actor.
func (sk *SpecKeeper) pin(aid id.Actor) *kernel.Actor {
	a := sk.actors.Get(aid)
	if a == nil || a.Remote() || a.Creation.ForwardedHere() || a.Spec.Raw == nil || a.State() == lifecycle.Dead {
		return nil
	}
	a.Lineage.AddRoute()
	return a
}

func (sk *SpecKeeper) unpin(a *kernel.Actor) {
	if a.Lineage.RemoveRoute(); a.Lineage.SpecRetained() {
		sk.actors.DropSpec(a)
	}
}

// keptFor returns the actor whose spec this node keeps for a peer, or nil.
func (sk *SpecKeeper) keptFor(l *kernel.Link, request []byte) *kernel.Actor {
	if aid, err := id.FromBytes[id.Actor](request); err == nil && len(sk.kept[specKey{l, aid}]) > 0 {
		return sk.kept[specKey{l, aid}][0]
	}
	return nil
}

// OnKeep keeps the spec of an actor for the peer of a link, and reports whether this node has that spec.
func (sk *SpecKeeper) OnKeep(l *kernel.Link, aid id.Actor) bool {
	a, key := sk.pin(aid), specKey{l, aid}
	if a != nil {
		sk.kept[key] = append(sk.kept[key], a)
	}
	return a != nil
}

// OnRelease reverses one call of OnKeep.
func (sk *SpecKeeper) OnRelease(l *kernel.Link, aid id.Actor) {
	key := specKey{l, aid}
	if len(sk.kept[key]) == 0 {
		return
	}
	sk.unpin(sk.kept[key][0])
	if sk.kept[key] = sk.kept[key][1:]; len(sk.kept[key]) == 0 {
		delete(sk.kept, key)
	}
}

// LinkEnded releases the specs that this node has kept for the peer of a closed link.
func (sk *SpecKeeper) LinkEnded(l *kernel.Link) {
	keys := slices.DeleteFunc(slices.Collect(maps.Keys(sk.kept)), func(key specKey) bool { return key.link != l })
	slices.SortFunc(keys, func(a, b specKey) int { return slices.Compare(a.actor[:], b.actor[:]) })
	for _, key := range keys {
		for _, a := range sk.kept[key] {
			sk.unpin(a)
		}
		delete(sk.kept, key)
	}
}

// Leftovers returns the number of specs that this node has asked for or keeps.
func (sk *SpecKeeper) Leftovers() int { return len(sk.asked) + len(sk.kept) }
