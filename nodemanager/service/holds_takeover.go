package service

import (
	"fmt"
	"maps"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/peerref"
)

// The methods in this file connect renewals to objectClaimer.

// ownersMax is how many owners in a row one renewal may lose.
const ownersMax = 8

// onDeath renews the lasting holds on the objects of dead owners that this node has at other nodes. Those nodes may not
// have this node's copies.
func (hr *holdRenewer) onDeath() {
	for _, x := range hr.remote.lastingHolds() {
		if b, ok := x.object.Producer.(*borrowedObject); ok && hr.isStranded(x.object, x.link, b.owner) {
			hr.move(x, b, ownerDied(b.owner))
		}
	}
	for _, o := range slices.SortedFunc(hr.lenders.objects(), byObjectID) {
		if x := hr.lenders.entry(o); hr.isStranded(o, x.link, x.owner) {
			hr.lenders.take(o)
			hr.start(&renewal{object: o, owner: x.owner, from: x.link, cause: ownerDied(x.owner), lasting: true})
		}
	}
	hr.loop.applyLifecycleEffects()
}

// isStranded reports whether an object is held at a live node, although its owner is dead.
func (hr *holdRenewer) isStranded(o *ownership.Object, l *link, owner peerref.Ref) bool {
	return owner.Known() && hr.peers.hasDied(owner) && !hr.peers.isDead(l) && hr.byObject[o] == nil && hr.mayOutlast(o)
}

// lastingHolds returns the records with a lasting hold on an object that another node than the upstream owns, in the
// order of their ids.
func (ro *remoteObjects) lastingHolds() []*remoteObject {
	held := slices.DeleteFunc(slices.Collect(maps.Values(ro.byID)), func(x *remoteObject) bool {
		b, ok := x.object.Producer.(*borrowedObject)
		return !ok || !x.lasting || b.owner.Node == x.link.node
	})
	slices.SortFunc(held, func(a, b *remoteObject) int { return byObjectID(a.object, b.object) })
	return held
}

func ownerDied(owner peerref.Ref) *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_NODE_LOST,
		Message:   fmt.Sprintf("node %v was declared dead", owner.Node),
		Node:      owner.Node.String(),
		Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
	}
}

// onOwnerGone starts takeovers for renewals whose owner is dead, or does not have their objects.
func (hr *holdRenewer) onOwnerGone(all []*renewal) {
	var takeovers []*ownerSearch
	for _, x := range all {
		hr.suspend(x)
		if !hr.isNeeded(x.object) || hr.remote.upstreamOf(x.object) != nil || !x.lasting && !ownerLost(x.object) {
			hr.finish(x)
			continue
		}
		if x.phase, x.lost = takingOver, append(x.lost, x.owner); len(x.lost) > ownersMax || !x.owner.Known() {
			hr.askNext(x)
			continue
		}
		j := jobOf(x.object)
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
func (hr *holdRenewer) borrow(o *ownership.Object, cause *mobulav1.ErrorValue, owners ...peerref.Ref) {
	if last := len(owners) - 1; hr.byObject[o] == nil {
		owner, lost := owners[last], slices.Clone(owners[:last])
		hr.start(&renewal{
			object: o, owner: owner, lost: lost, from: newLink(owner.Node, jobOf(o)), cause: cause, lasting: true,
		})
	}
}

// mayClaim reports whether an object has a renewal that has not made its claims yet.
func (hr *holdRenewer) mayClaim(o *ownership.Object) bool {
	x := hr.byObject[o]
	return x != nil && x.counted && x.phase != askingOthers
}

// awaitSettlement implements takeoverHolder.
func (hr *holdRenewer) awaitSettlement(o *ownership.Object) { hr.count(hr.byObject[o], false) }

// decided implements takeoverHolder.
func (hr *holdRenewer) decided(o *ownership.Object, owner peerref.Ref) {
	x := hr.byObject[o]
	switch {
	case owner.Known() && ownerLost(o):
		x.owner = owner
		hr.count(x, true)
		hr.enter(x, askingOwner, owner)
	case o.Value() != nil:
		hr.finish(x)
	default:
		hr.askNext(x)
	}
}
