package recovery

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/peerref"
)

const (
	// upstreamCheckInterval is the pause between two checks of an upstream from which readers await values.
	upstreamCheckInterval = 300 * time.Millisecond
	// upstreamSilenceMax is how long that upstream may take to answer a check.
	upstreamSilenceMax = time.Second
	// relayWaitMax is how long a reader waits for an upstream that answers, but sends nothing of the value.
	relayWaitMax = 2 * time.Second
)

// upstreamWatcher keeps readers from waiting for a node that has only passed their refs on. That node may be silent, or
// it may be cut off from the owner. While values are awaited from such a node, the watcher checks that it answers. If
// it does not, or if a value does not begin to arrive, the hold moves to the owner, provided that the owner answers.
// The other node keeps its link, and is not declared dead any sooner.
//
// Invariant: a link has an entry in awaited exactly while one goroutine runs watch for it. That method and isReachable
// run without the lock.
type upstreamWatcher struct {
	*kernel.Shared
	peers     *peers.Links
	remote    *remoteobjects.Table
	locations *remoteobjects.Locations
	renewer   *HoldRenewer

	awaited map[*kernel.Link]map[*ownership.Object]int64 // when each wait has begun
}

// add notes that a reader waits for the outcome or the bytes of an object.
func (uw *upstreamWatcher) add(x *remoteobjects.Record) {
	l := x.Link
	if uw.awaited[l] == nil {
		if !uw.Loop.GoBackground(func() { uw.watch(l) }) {
			return
		}
		uw.awaited[l] = make(map[*ownership.Object]int64)
	}
	uw.awaited[l][x.Object] = uw.Loop.Now()
}

// watch returns when nothing is awaited over a link any more.
func (uw *upstreamWatcher) watch(l *kernel.Link) {
	for {
		peers.Sleep(uw.Ctx, upstreamCheckInterval)
		awaited := false
		if uw.Loop.Locked(func() { awaited = uw.prune(l) }); !awaited {
			return
		}
		silent := !uw.peers.Answers(l, upstreamSilenceMax)
		var owners []peerref.Ref
		uw.Loop.Locked(func() { owners = uw.ownersToAsk(l, silent) })
		for _, owner := range owners {
			if uw.isReachable(owner) {
				uw.Loop.Locked(func() { uw.moveHolds(l, owner, silent) })
			}
		}
	}
}

// prune forgets the objects that are no longer awaited over a link, and reports whether some are left. If there are
// none, it removes the link's entry.
func (uw *upstreamWatcher) prune(l *kernel.Link) bool {
	for o := range uw.awaited[l] {
		if _, ok := uw.remote.AwaitedThrough(l, o); !ok || uw.Loop.Closing() {
			delete(uw.awaited[l], o)
		}
	}
	if len(uw.awaited[l]) == 0 {
		delete(uw.awaited, l)
	}
	return uw.awaited[l] != nil
}

// ownerToAsk reports whether the hold on an object should leave a link, and returns the object's owner.
func (uw *upstreamWatcher) ownerToAsk(l *kernel.Link, o *ownership.Object, silent bool) (peerref.Ref, bool) {
	owner, awaited := uw.remote.AwaitedThrough(l, o)
	overdue := uw.Loop.Now()-uw.awaited[l][o] >= int64(relayWaitMax) && !uw.locations.IsArriving(o)
	return owner, awaited && (silent || overdue) && uw.renewer.mayOutlast(o) && !uw.renewer.IsRenewing(o)
}

// ownersToAsk returns the owners to which some holds should move from a link.
func (uw *upstreamWatcher) ownersToAsk(l *kernel.Link, silent bool) (owners []peerref.Ref) {
	for o := range uw.awaited[l] {
		if owner, ok := uw.ownerToAsk(l, o, silent); ok && !slices.Contains(owners, owner) {
			owners = append(owners, owner)
		}
	}
	slices.SortFunc(owners, func(a, b peerref.Ref) int {
		return cmp.Or(slices.Compare(a.Node[:], b.Node[:]), cmp.Compare(a.Epoch, b.Epoch))
	})
	return owners
}

// isReachable reports whether an owner answers. Otherwise the upstream remains the better hope.
func (uw *upstreamWatcher) isReachable(owner peerref.Ref) bool {
	ctx, cancel := context.WithTimeout(uw.Ctx, upstreamSilenceMax)
	defer cancel()
	l, err := uw.peers.LinkForCalls(ctx, uw.peers.NodeLinks(), owner.Node, &owner.Address)
	return err == nil && l.Ref().Epoch == owner.Epoch && uw.peers.Answers(l, upstreamSilenceMax)
}

// moveHolds asks an owner for its objects that are awaited over a link.
func (uw *upstreamWatcher) moveHolds(l *kernel.Link, owner peerref.Ref, silent bool) {
	cause := l.Lost(errors.New("it does not send the value"))
	for _, o := range slices.SortedFunc(maps.Keys(uw.awaited[l]), remoteobjects.ByObjectID) {
		b, _ := o.Producer.(*remoteobjects.Borrowed)
		if current, ok := uw.ownerToAsk(l, o, silent); ok && current == owner {
			b.Leave(l)
			uw.renewer.move(uw.remote.Get(o.ID), b, cause)
		}
	}
	uw.Loop.ApplyLifecycleEffects()
}
