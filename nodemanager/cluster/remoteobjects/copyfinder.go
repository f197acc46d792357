package remoteobjects

import (
	"context"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/peerref"
)

const (
	// copyDialTimeout is how long a search for copies waits for the link to one node.
	copyDialTimeout = 3 * time.Second
	// copyAttempts is how often it asks a node that does not answer. The count starts again if that node renews a hold.
	copyAttempts = 2
)

// RenewalsMax is how many objects one RenewHolds query names.
const RenewalsMax = 10_000

// CopyFinder searches for a copy of a result that is lost and cannot be reconstructed, before its readers get an error.
// It asks the node that stored the result, because only the link may have closed. It then follows the holds: each node
// that has no copy names the peers that hold the object there, and those that have reported a copy.
//
// Invariant: an object is pending during its search, and every search ends with the object's old value or with its
// error.
//
// run and ask run without the lock.
type CopyFinder struct {
	*kernel.Shared
	objects   *objects.Table
	peers     *peers.Links
	locations *Locations
	remote    *Table
	keeper    *HoldKeeper

	unsent   []*lostCopy          // the searches of the current event
	searches map[*kernel.Link]int // the number of unfinished searches, by CopySources.Lost
}

// CopySources says where a search for a lost value begins.
type CopySources struct {
	Lost  *kernel.Link  // the link over which the primary copy was held
	peers []peerref.Ref // the nodes that have reported a copy
}

// lostCopy is the search for one value.
type lostCopy struct {
	CopySources
	object *ownership.Object
	value  *ownership.Value
	fail   func()
}

// Search starts to look for the value of an object, and reports whether it did. The caller must then make the object
// pending. fail is called in a later event if there is no copy.
func (cf *CopyFinder) Search(o *ownership.Object, v *ownership.Value, from CopySources, fail func()) bool {
	x := &lostCopy{CopySources: from, object: o, value: v, fail: fail}
	if from.Lost.Session == nil && !cf.peers.HasDied(from.Lost.Ref()) {
		x.peers = append(x.peers, from.Lost.Ref())
	}
	if cf.Config.Network == nil || cf.Loop.Closing() ||
		len(x.peers)+len(cf.holdersOf(o)) == 0 && !cf.keeper.keeps(o, from.Lost) {
		return false
	}
	for _, r := range v.Refs {
		cf.Dir.Retain(r)
	}
	cf.searches[from.Lost]++
	if cf.unsent = append(cf.unsent, x); len(cf.unsent) == 1 {
		cf.Loop.GoBackground(cf.run)
	}
	return true
}

// holdingLinks returns the open links over which peers hold an object.
func (cf *CopyFinder) holdingLinks(o *ownership.Object) (links []*kernel.Link) {
	holders, _ := o.Holders()
	for _, number := range holders {
		if s := cf.Loop.Session(number); s != nil && s.Link != nil {
			links = append(links, s.Link)
		}
	}
	return links
}

// holdersOf returns the peers that hold an object.
func (cf *CopyFinder) holdersOf(o *ownership.Object) (nodes []peerref.Ref) {
	for _, l := range cf.holdingLinks(o) {
		nodes = append(nodes, l.Ref())
	}
	return nodes
}

// askedPeers is what one search knows about the peers.
type askedPeers struct {
	attempts map[peerref.Ref]int
	heard    map[peerref.Ref]bool // the peers that have answered
	links    map[*kernel.Link]bool
	named    []peerref.Ref // the peers that other peers have named
}

// noteLinks gives new attempts to the silent peers that hold a value over a link which the search has not seen.
func (p *askedPeers) noteLinks(links []*kernel.Link) {
	for _, l := range links {
		if !p.links[l] {
			p.links[l] = true
			delete(p.attempts, l.Ref())
		}
	}
}

// noteAttempt records that a peer was asked, and which other peers it has named.
func (p *askedPeers) noteAttempt(peer peerref.Ref, named []peerref.Ref, answered bool) {
	p.attempts[peer]++
	p.named, p.heard[peer] = append(p.named, named...), answered
}

// run searches for the values that one event has lost. While a closed link still holds some of them, it waits for the
// nodes that renew their holds.
func (cf *CopyFinder) run() {
	var lost []*lostCopy
	cf.Loop.Locked(func() { lost, cf.unsent = cf.unsent, nil })
	asked := &askedPeers{attempts: map[peerref.Ref]int{}, heard: map[peerref.Ref]bool{}, links: map[*kernel.Link]bool{}}
	began := time.Now()
	for retry := backoff.New(kernel.RecordRetry, peers.SettlePauseMax); len(lost) > 0 && cf.Ctx.Err() == nil; {
		var next []peerref.Ref
		cf.Loop.Locked(func() {
			late := time.Since(began) > cf.Limits.Answer
			for i := 0; i < len(lost) && !late; i++ {
				asked.noteLinks(cf.holdingLinks(lost[i].object))
			}
			if next = cf.unasked(lost, asked); len(next) == 0 {
				lost = slices.DeleteFunc(lost, func(x *lostCopy) bool {
					except := x.Lost
					if !asked.heard[x.Lost.Ref()] {
						except = nil // The node may be about to be declared dead, and may have passed the ref on.
					}
					return (late || !cf.keeper.keeps(x.object, except)) && cf.end(x, nil)
				})
			}
		})
		if len(next) == 0 && len(lost) > 0 {
			retry.Wait(cf.Ctx)
		}
		for _, peer := range next {
			if len(lost) > 0 {
				left, named, answered := cf.ask(peer, lost)
				asked.noteAttempt(peer, named, answered)
				lost = left
			}
		}
	}
}

// unasked returns the live nodes that a search knows and must still ask.
func (cf *CopyFinder) unasked(lost []*lostCopy, asked *askedPeers) (next []peerref.Ref) {
	seen := make(map[peerref.Ref]bool)
	add := func(nodes []peerref.Ref) {
		for _, p := range nodes {
			if !seen[p] && !asked.heard[p] && asked.attempts[p] < copyAttempts && p.Known() && p.Node != cf.ID &&
				!cf.peers.HasDied(p) {
				seen[p], next = true, append(next, p)
			}
		}
	}
	add(asked.named)
	for _, x := range lost {
		add(cf.holdersOf(x.object))
		add(x.peers)
	}
	return next
}

// ask asks one node for its copies. It returns the searches that continue, and the nodes that the peer has named.
func (cf *CopyFinder) ask(peer peerref.Ref, lost []*lostCopy) (left []*lostCopy, named []peerref.Ref, answered bool) {
	ctx, cancel := context.WithTimeout(cf.Ctx, copyDialTimeout)
	defer cancel()
	for batch := range slices.Chunk(lost, RenewalsMax) {
		m := new(mobulav1.RenewHolds)
		for _, x := range batch {
			m.ObjectIds, m.Stamps = append(m.ObjectIds, x.object.ID[:]...), append(m.Stamps, x.value.Stamp)
		}
		l, reply, err := cf.peers.AskNode(ctx, peer, &mobulav1.Query{Kind: &mobulav1.Query_RenewHolds{RenewHolds: m}})
		answered = err == nil
		found := peers.IDSet(reply.GetObjectIds())
		cf.Loop.Locked(func() {
			for _, x := range batch {
				if !found[x.object.ID] || l.Session == nil || !cf.end(x, l) {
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
func (cf *CopyFinder) end(x *lostCopy, l *kernel.Link) bool {
	o := x.object
	if l != nil && cf.Dir.Lookup(o.ID) == o && o.Value() == nil && cf.remote.Get(o.ID) == nil {
		v := *x.value
		v.AtSender = true
		cf.remote.TrackHeld(l, o)
		cf.objects.Resolve(o, &v)
	} else {
		if l != nil {
			ReleaseAt(cf.Loop, l, o.ID)
		}
		x.fail()
	}
	for _, r := range x.value.Refs {
		cf.Dir.Drop(r)
	}
	if cf.searches[x.Lost]--; cf.searches[x.Lost] == 0 {
		delete(cf.searches, x.Lost)
	}
	return true
}

// SearchesAfter reports whether a search for a value that was held over the link with some id is unfinished.
func (cf *CopyFinder) SearchesAfter(linkID []byte) bool {
	for l := range cf.searches {
		if string(l.ID) == string(linkID) {
			return true
		}
	}
	return false
}

// Answer reports whether this node has the bytes of a value. Otherwise it lists the nodes that may have them.
func (cf *CopyFinder) Answer(o *ownership.Object, stamp uint32, elsewhere *ObjectGroups) bool {
	if hasStamp(o, stamp) && (cf.remote.UpstreamOf(o) == nil || cf.remote.cacheHit(o)) &&
		!cf.locations.damaged(cf.locations.track(o)) {
		return true
	}
	for _, p := range slices.Concat(cf.holdersOf(o), cf.locations.copiesOf(o)) {
		elsewhere.Add(p)
	}
	return false
}
