package service

import (
	"context"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/peerref"
)

const (
	// copyDialTimeout is how long a search for copies waits for the link to one node.
	copyDialTimeout = 3 * time.Second
	// copyAttempts is how often it asks a node that does not answer.
	copyAttempts = 2
)

// copyFinder searches for a copy of a result that is lost and cannot be reconstructed, before its readers get an error.
// It asks the node that stored the result, because only the link may have closed. It then follows the holds: each node
// that has no copy names the peers that hold the object there, and those that have reported a copy.
//
// Invariant: an object is pending during its search, and every search ends with the object's old value or with its
// error.
//
// run and ask run without the lock.
type copyFinder struct {
	*shared
	loop      *eventLoop
	objects   *objectTable
	peers     *peerLinks
	locations *locationTracker
	remote    *remoteObjects
	keeper    *holdKeeper

	unsent   []*lostCopy   // the searches of the current event
	searches map[*link]int // the number of unfinished searches, by copySources.lost
}

// copySources says where a search for a lost value begins.
type copySources struct {
	lost  *link         // the link over which the primary copy was held
	peers []peerref.Ref // the nodes that have reported a copy
}

// lostCopy is the search for one value.
type lostCopy struct {
	copySources
	object *ownership.Object
	value  *ownership.Value
	fail   func()
}

// search starts to look for the value of an object, and reports whether it did. The caller must then make the object
// pending. fail is called in a later event if there is no copy.
func (cf *copyFinder) search(o *ownership.Object, v *ownership.Value, from copySources, fail func()) bool {
	x := &lostCopy{copySources: from, object: o, value: v, fail: fail}
	if from.lost.session == nil && !cf.peers.hasDied(from.lost.ref()) {
		x.peers = append(x.peers, from.lost.ref())
	}
	if cf.cfg.Network == nil || cf.loop.closing() ||
		len(x.peers)+len(cf.holdersOf(o)) == 0 && !cf.keeper.keeps(o, from.lost) {
		return false
	}
	for _, r := range v.Refs {
		cf.dir.Retain(r)
	}
	cf.searches[from.lost]++
	if cf.unsent = append(cf.unsent, x); len(cf.unsent) == 1 {
		cf.loop.goBackground(cf.run)
	}
	return true
}

// holdersOf returns the peers that hold an object.
func (cf *copyFinder) holdersOf(o *ownership.Object) (peers []peerref.Ref) {
	holders, _ := o.Holders()
	for _, number := range holders {
		if s := cf.loop.session(number); s != nil && s.link != nil {
			peers = append(peers, s.link.ref())
		}
	}
	return peers
}

// run searches for the values that one event has lost. While a closed link still holds some of them, it waits for the
// nodes that renew their holds.
func (cf *copyFinder) run() {
	var lost []*lostCopy
	cf.loop.locked(func() { lost, cf.unsent = cf.unsent, nil })
	attempts, began := map[peerref.Ref]int{}, time.Now()
	var named []peerref.Ref
	for retry := backoff.New(recordRetry, settlePauseMax); len(lost) > 0 && cf.ctx.Err() == nil; {
		var next []peerref.Ref
		cf.loop.locked(func() {
			if next = cf.unasked(lost, named, attempts); len(next) == 0 {
				late := time.Since(began) > cf.limits.answer
				lost = slices.DeleteFunc(lost, func(x *lostCopy) bool {
					return (late || !cf.keeper.keeps(x.object, x.lost)) && cf.end(x, nil)
				})
			}
		})
		if len(next) == 0 && len(lost) > 0 {
			retry.Wait(cf.ctx)
		}
		for _, peer := range next {
			if attempts[peer]++; len(lost) > 0 {
				left, more, answered := cf.ask(peer, lost)
				if lost, named = left, append(named, more...); answered {
					attempts[peer] = copyAttempts
				}
			}
		}
	}
}

// unasked returns the live nodes that a search knows and must still ask.
func (cf *copyFinder) unasked(
	lost []*lostCopy, named []peerref.Ref, attempts map[peerref.Ref]int,
) (next []peerref.Ref) {
	seen := make(map[peerref.Ref]bool)
	add := func(peers []peerref.Ref) {
		for _, p := range peers {
			if !seen[p] && attempts[p] < copyAttempts && p.Known() && p.Node != cf.id && !cf.peers.hasDied(p) {
				seen[p], next = true, append(next, p)
			}
		}
	}
	add(named)
	for _, x := range lost {
		add(cf.holdersOf(x.object))
		add(x.peers)
	}
	return next
}

// ask asks one node for its copies. It returns the searches that continue, and the nodes that the peer has named.
func (cf *copyFinder) ask(peer peerref.Ref, lost []*lostCopy) (left []*lostCopy, named []peerref.Ref, answered bool) {
	ctx, cancel := context.WithTimeout(cf.ctx, copyDialTimeout)
	defer cancel()
	for batch := range slices.Chunk(lost, renewalsMax) {
		m := new(mobulav1.RenewHolds)
		for _, x := range batch {
			m.ObjectIds, m.Stamps = append(m.ObjectIds, x.object.ID[:]...), append(m.Stamps, x.value.Stamp)
		}
		l, reply, err := cf.peers.askNode(ctx, peer, &mobulav1.Query{Kind: &mobulav1.Query_RenewHolds{RenewHolds: m}})
		answered = err == nil
		found := idSet(reply.GetObjectIds())
		cf.loop.locked(func() {
			for _, x := range batch {
				if !found[x.object.ID] || l.session == nil || !cf.end(x, l) {
					left = append(left, x)
				}
			}
		})
		for _, m := range reply.GetElsewhere() {
			named = append(named, peerref.Decode(m.GetNode()))
		}
	}
	return left, named, answered
}

// end ends a search, and returns true. l is the link over which this node has got a hold on a copy, or nil.
func (cf *copyFinder) end(x *lostCopy, l *link) bool {
	o := x.object
	if l != nil && cf.dir.Lookup(o.ID) == o && o.Value() == nil && cf.remote.get(o.ID) == nil {
		v := *x.value
		v.AtSender = true
		cf.remote.trackHeld(l, o)
		cf.objects.resolve(o, &v)
	} else {
		if l != nil {
			releaseAt(cf.loop, l, o.ID)
		}
		x.fail()
	}
	for _, r := range x.value.Refs {
		cf.dir.Drop(r)
	}
	if cf.searches[x.lost]--; cf.searches[x.lost] == 0 {
		delete(cf.searches, x.lost)
	}
	return true
}

// searchesAfter reports whether a search for a value that was held over the link with some id is unfinished.
func (cf *copyFinder) searchesAfter(linkID []byte) bool {
	for l := range cf.searches {
		if string(l.id) == string(linkID) {
			return true
		}
	}
	return false
}

// answer reports whether this node has the bytes of a value. Otherwise it lists the nodes that may have them.
func (cf *copyFinder) answer(o *ownership.Object, stamp uint32, elsewhere *objectGroups) bool {
	if hasStamp(o, stamp) && (cf.remote.upstreamOf(o) == nil || cf.remote.cacheHit(o)) &&
		!cf.locations.damaged(cf.locations.track(o)) {
		return true
	}
	for _, p := range slices.Concat(cf.holdersOf(o), cf.locations.copiesOf(o)) {
		elsewhere.add(p)
	}
	return false
}
