package service

import (
	"context"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/ownertransfer"
)

// reborrowMax is how many objects one Reborrow query names.
const reborrowMax = 10_000

// reborrower borrows objects from another peer after the link over which this node borrowed them has closed. Such an object may still
// exist: another node may have become its owner, or only this node may have been cut off from the owner.
//
// It asks the driver's node when the link closes, and any peer that names the object later. It also answers such queries
// (reborrower_answer.go).
//
// Invariants:
//   - An object for which this node is asking awaits an owner, so its readers wait.
//   - Holds form no cycle, because a peer lends an object only if its own route to the owner avoids this node.
//
// ask, linkTowardsDriver and answer run without the lock.
type reborrower struct {
	*shared
	loop           *eventLoop
	objects        *objectTable
	actors         *actorTable
	peers          *peerLinks
	remote         *remoteObjects
	remoteActors   *remoteActors
	ownerTransfers *ownerTransfers

	unsent map[*link]*reborrowing // the objects that each peer has named during the current event
}

// reborrowing is the request for some objects at one peer.
type reborrowing struct {
	transfer *ownerTransfer // has the objects, and fails those that the peer does not lend
	asked    []*borrowedObject
}

// linkEnded asks the driver's node for the objects that were borrowed over a closed link.
func (rb *reborrower) linkEnded(l *link, cause *mobulav1.ErrorValue) {
	var objects []*ownership.Object
	for _, oid := range rb.remote.objectsAt(l) {
		objects = append(objects, rb.remote.get(oid).object)
	}
	rb.ownerLost(l, cause, objects)
}

// ownerLost asks the driver's node for those of the objects that need a new route after link l has closed. It does nothing on the
// driver's node, or if l led there.
func (rb *reborrower) ownerLost(l *link, cause *mobulav1.ErrorValue, objects []*ownership.Object) {
	j := l.job
	if !j.driverNode.known() || j.driverNode.node == l.node || j.Ended() || rb.loop.closing() {
		return
	}
	var r *reborrowing
	for _, o := range objects {
		b, ok := o.Producer.(*borrowedObject)
		if !ok || !o.Live() || b.state.Stopped() || !b.state.AwaitsOwner() && rb.remote.upstreamOf(o) != l {
			continue
		}
		if v := o.Value(); v == nil || v.Stored || mayBeHandle(o) {
			if r == nil {
				r = &reborrowing{transfer: rb.ownerTransfers.activate(l, cause)}
			}
			b.loss = lostWithNodeError(o, l, cause)
			rb.add(r, o, b)
		}
	}
	if r == nil {
		return
	}
	rb.loop.applyLifecycleEffects()
	rb.loop.goBackground(func() { rb.ask(r, rb.linkTowardsDriver(j), false) })
}

// onNamed is called when the peer of a link names an object that this node knows. If this node has lost the object, it asks that peer.
func (rb *reborrower) onNamed(l *link, o *ownership.Object) {
	b, ok := o.Producer.(*borrowedObject)
	if !ok || b.state.Stopped() || l.job.Ended() || rb.loop.closing() {
		return
	}
	rb.peering.askNamer(rb, l, o, b)
}

// askNamer asks the peer that has named a borrowed object, if this node has lost the object.
func (rb *reborrower) askNamer(l *link, o *ownership.Object, b *borrowedObject) {
	switch {
	case b.state.AwaitsOwner():
		if b.reborrows == 0 { // This node may become the owner itself.
			return
		}
	case isLossError(o.Value()):
		b.loss = rb.remote.clearLoss(o)
	case !mayBeHandle(o) || rb.remote.get(o.ID) != nil:
		return
	}
	r := rb.unsent[l]
	if r == nil {
		r = &reborrowing{transfer: rb.ownerTransfers.activate(l, holdLost())}
		rb.unsent[l] = r
		rb.loop.goBackground(func() {
			rb.loop.locked(func() { delete(rb.unsent, l) })
			rb.ask(r, l, true)
		})
	}
	rb.add(r, o, b)
	// The peer holds the object only until this node has handled the current frame.
	rb.loop.send(l.session, mobulav1.FrameKind_FRAME_KIND_HOLD, &mobulav1.Hold{ObjectIds: o.ID[:]})
}

// mayBeHandle reports whether an object with an outcome may be the handle of an actor, which needs a hold.
func mayBeHandle(o *ownership.Object) bool {
	v := o.Value()
	return o.ID.Index() == 0 && v != nil && !v.Stored && !v.Failed
}

// add makes an object wait for the answer to a request.
func (rb *reborrower) add(r *reborrowing, o *ownership.Object, b *borrowedObject) {
	b.state.Apply(ownertransfer.OwnerLost)
	b.reborrows++
	rb.ownerTransfers.include(r.transfer, o, b)
	r.asked = append(r.asked, b)
}

// linkTowardsDriver returns a job's link to the driver's node once it has opened, or else the driver link. It opens no link.
func (rb *reborrower) linkTowardsDriver(j *job) (l *link) {
	rb.loop.locked(func() {
		l = j.driverLink
		if i := slices.IndexFunc(j.links, func(l *link) bool { return l.node == j.driverNode.node }); i >= 0 {
			l = j.links[i]
		}
	})
	<-l.opened
	return l
}

// ask sends a request to the peer of a link, and then ends the request. held says that this node holds the objects there until then.
// The peer's answer has a time limit.
func (rb *reborrower) ask(r *reborrowing, l *link, held bool) {
	for objects := range slices.Chunk(r.transfer.objects, reborrowMax) {
		lent := rb.query(rb.ctx, l, objects, nil)
		rb.loop.locked(func() {
			for _, o := range objects {
				if lent[o.ID] && !rb.attach(o, l) {
					rb.release(l, o)
				}
				delete(lent, o.ID) // An object that was named twice is lent once.
				if held {
					rb.release(l, o)
				}
			}
		})
	}
	rb.loop.locked(func() { rb.end(r) })
}

// query returns the objects that the peer of a link lends. path lists the nodes on whose behalf this node asks.
// The caller must not hold the lock.
func (rb *reborrower) query(ctx context.Context, l *link, objects []*ownership.Object, path []byte) map[id.Object]bool {
	m := &mobulav1.Reborrow{Path: path}
	for _, o := range objects {
		m.ObjectIds = append(m.ObjectIds, o.ID[:]...)
	}
	reply, _ := rb.peers.ask(ctx, l, &mobulav1.Query{Kind: &mobulav1.Query_Reborrow{Reborrow: m}}) // Without a reply, nothing is lent.
	lent := make(map[id.Object]bool)
	if ids, err := id.Objects(reply.GetObjectIds()); err == nil {
		for oid := range ids {
			lent[oid] = true
		}
	}
	return lent
}

// attach makes the peer of a link the upstream of an object that the peer has lent. It returns false if the object no longer needs one.
func (rb *reborrower) attach(o *ownership.Object, l *link) bool {
	b, ok := o.Producer.(*borrowedObject)
	if !ok || !b.state.AwaitsOwner() || l.session == nil || rb.dir.Lookup(o.ID) != o || rb.remote.get(o.ID) != nil {
		return false
	}
	action := b.upstreamFound()
	rb.remote.trackHeld(l, o)
	rb.remote.requestFromOwner(o)
	if action == ownertransfer.KillActor { // A client has stopped the task or the actor meanwhile. The peer ignores the frame that does not apply.
		rb.remoteActors.killAt(l, o.ID.Task())
		rb.loop.send(l.session, mobulav1.FrameKind_FRAME_KIND_CANCEL, &mobulav1.Cancel{ObjectId: o.ID[:], Recursive: true})
	}
	return true
}

// release drops one hold of this node at the peer of a link.
func (rb *reborrower) release(l *link, o *ownership.Object) {
	rb.loop.send(l.session, mobulav1.FrameKind_FRAME_KIND_RELEASE, &mobulav1.Release{ObjectIds: o.ID[:]})
}

// end fails the objects of a request that have found no upstream.
func (rb *reborrower) end(r *reborrowing) {
	rb.ownerTransfers.failUnowned(r.transfer)
	for _, b := range r.asked {
		if b.reborrows--; b.reborrows == 0 {
			b.loss = nil
		}
	}
}
