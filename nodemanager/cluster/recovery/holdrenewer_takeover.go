package recovery

import (
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/peerref"
)

// The methods in this file connect renewals to objectClaimer.

// ownersMax is how many owners in a row one renewal may lose.
const ownersMax = 8

// onDeath renews the lasting holds on the objects of dead owners that this node has at other nodes. Those nodes may not
// have this node's copies.
func (hr *HoldRenewer) onDeath() {
	for _, x := range hr.byObject {
		if x.phase == askingOwner && hr.peers.HasDied(x.owner) {
			hr.count(x, true)
			hr.settler.Prolong(x.from) // The link may have closed long ago, and the claims are still to be made.
		}
	}
	for _, x := range hr.remote.LastingHolds() {
		if b, ok := x.Object.Producer.(*remoteobjects.Borrowed); ok && hr.isStranded(x.Object, x.Link, b.Owner) {
			hr.move(x, b, ownerDied(b.Owner))
		}
	}
	for _, o := range slices.SortedFunc(hr.lenders.Objects(), remoteobjects.ByObjectID) {
		if x := hr.lenders.Entry(o); hr.isStranded(o, x.Link, x.Owner) {
			hr.lenders.Take(o)
			hr.start(&renewal{object: o, owner: x.Owner, from: x.Link, cause: ownerDied(x.Owner), lasting: true})
		}
	}
	hr.Loop.ApplyLifecycleEffects()
}

// isStranded reports whether an object is held at a live node, although its owner is dead.
func (hr *HoldRenewer) isStranded(o *ownership.Object, l *kernel.Link, owner peerref.Ref) bool {
	return owner.Known() && hr.peers.HasDied(owner) && !hr.peers.IsDead(l) && hr.byObject[o] == nil && hr.mayOutlast(o)
}

// onOwnerGone starts takeovers for renewals whose owner is dead, or does not have their objects.
func (hr *HoldRenewer) onOwnerGone(all []*renewal) {
	var takeovers []*ownerSearch
	for _, x := range all {
		hr.suspend(x)
		if hr.isNeeded(x.object) && hr.peers.HasDied(x.owner) {
			if target := hr.aliases.KeepTarget(x.object); target != nil {
				hr.borrow(target, x.cause, append(slices.Clone(x.lost), x.owner)...)
			}
		}
		if !hr.isNeeded(x.object) || hr.remote.UpstreamOf(x.object) != nil ||
			!x.lasting && !kernel.OwnerLost(x.object) {
			hr.finish(x)
			continue
		}
		if x.phase, x.lost = takingOver, append(x.lost, x.owner); len(x.lost) > ownersMax || !x.owner.Known() {
			hr.askNext(x)
			continue
		}
		j := kernel.JobOf(x.object)
		i := slices.IndexFunc(takeovers, func(t *ownerSearch) bool {
			return t.job == j && slices.Equal(t.lost, x.lost)
		})
		if i < 0 {
			i, takeovers = len(takeovers),
				append(takeovers, &ownerSearch{job: j, lost: slices.Clone(x.lost), cause: x.cause, holder: hr})
		}
		takeovers[i].add(x.object)
	}
	for _, t := range takeovers {
		hr.claimer.begin(t)
	}
}

// borrow implements takeoverHolder.
func (hr *HoldRenewer) borrow(o *ownership.Object, cause *mobulav1.ErrorValue, owners ...peerref.Ref) {
	if last := len(owners) - 1; hr.byObject[o] == nil {
		owner, lost := owners[last], slices.Clone(owners[:last])
		if b, ok := o.Producer.(*remoteobjects.Borrowed); ok && !b.Owner.Known() {
			b.SetOwner(owners[0]) // This node's records name it. Its claims lead to all later owners.
		}
		hr.start(&renewal{
			object:  o,
			owner:   owner,
			lost:    lost,
			from:    peers.NewLink(owner.Node, kernel.JobOf(o)),
			cause:   cause,
			lasting: true,
		})
	}
}

// mayClaim reports whether an object has a renewal that has not made its claims yet.
func (hr *HoldRenewer) mayClaim(o *ownership.Object) bool {
	x := hr.byObject[o]
	return x != nil && x.counted && x.phase != askingOthers
}

// awaitSettlement implements takeoverHolder.
func (hr *HoldRenewer) awaitSettlement(o *ownership.Object) { hr.count(hr.byObject[o], false) }

// explainLoss implements takeoverHolder.
func (*HoldRenewer) explainLoss(b *remoteobjects.Borrowed, loss *mobulav1.ErrorValue) { b.Loss = loss }

// decided implements takeoverHolder.
func (hr *HoldRenewer) decided(o *ownership.Object, owner peerref.Ref) {
	x := hr.byObject[o]
	switch {
	case owner.Known() && kernel.OwnerLost(o):
		x.owner = owner
		hr.count(x, true)
		hr.enter(x, askingOwner, owner)
	case owner.Known() && x.lasting && isUnrecordedCopy(o):
		x.owner = owner
		hr.count(x, false) // This node has its own copy, so nothing must wait for that hold.
		hr.enter(x, askingOwner, owner)
	case o.Value() != nil:
		hr.finish(x)
	default:
		hr.askNext(x)
	}
}
