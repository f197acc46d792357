package service

import (
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/peerref"
)

// The methods in this file take lasting holds, and tell peers who owns the refs that they get. See holds_lenders.go.

// holdMover is told about holds that must go to another node. holdRenewer implements it.
type holdMover interface {
	// isRenewing reports whether this node is asking for a hold on an object.
	isRenewing(o *ownership.Object) bool
	// onLostNamed reports that the peer of a link has named a borrowed object for which this node has no source.
	onLostNamed(l *link, o *ownership.Object, owner peerref.Ref, lent bool)
	// bypass asks the owner about an object that another upstream has reported as lost.
	bypass(x *remoteObject, loss *mobulav1.ErrorValue)
	// askOwnerInstead is remoteObjects.returnResult for a task whose link has closed.
	askOwnerInstead(l *link, t *task, o *ownership.Object, failure []byte) bool
}

// hasLastingHold reports whether this node has a lasting hold on an object.
func (ro *remoteObjects) hasLastingHold(o *ownership.Object) bool {
	x := ro.byID[o.ID]
	return x != nil && x.object == o && x.lasting || ro.lenders.linkOf(o) != nil
}

func byObjectID(a, b *ownership.Object) int { return slices.Compare(a.ID[:], b.ID[:]) }

// stopReading removes the record of a borrowed object whose value is local or will be computed here. A lasting hold
// stays.
func (ro *remoteObjects) stopReading(o *ownership.Object, b *borrowedObject) {
	x := ro.byID[o.ID]
	if x == nil || x.object != o || !x.lasting || ro.lenders.linkOf(o) != nil {
		ro.release(o.ID)
		return
	}
	ro.forget(o.ID)
	ro.lenders.add(o, x.link, b.owner)
}

// submitterOf returns the link over which the task of an object was forwarded to this node, or nil.
func submitterOf(o *ownership.Object) *link {
	if t := taskOfObject(o); t != nil {
		return t.from.link
	}
	return nil
}

// isHandleOfLocal reports whether an object is the handle of an actor that this node owns or runs.
func isHandleOfLocal(o *ownership.Object) bool {
	t, ok := o.Producer.(*task)
	return ok && t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR
}

// onNamed is called when the peer of a link names an object that this node knows. If lent is set, the object is an
// argument of a task.
func (ro *remoteObjects) onNamed(l *link, o *ownership.Object, lent bool) {
	ro.peering.onNamed(ro, l, o, lent)
}

// holdIfKept takes a lasting hold at the peer that has named an object, if this node needs one and has none.
func (ro *remoteObjects) holdIfKept(l *link, o *ownership.Object, lent bool) {
	b, borrowed := o.Producer.(*borrowedObject)
	if lent && !borrowed {
		return
	}
	owner, x := l.ownerOf(o.ID), ro.byID[o.ID]
	switch submitter := submitterOf(o); {
	case borrowed && x == nil && (o.Value() == nil || mayBeHandle(o)), lostAsBorrowed(o):
		ro.renewer.onLostNamed(l, o, owner, lent)
		return
	case lent, ro.hasLastingHold(o), owner.Node == ro.id, ro.renewer.isRenewing(o):
		return
	case borrowed && (!b.owner.Known() || ro.peers.hasDied(b.owner)): // The peer's hold may lead to this node.
		return
	case !borrowed && (submitter == nil || submitter.session == nil || isHandleOfLocal(o) ||
		ro.lenders.heldByOthers(o, owner, false)):
		return
	case borrowed && x != nil && x.link == l && !x.held:
		x.lasting = true
		ro.hold(o.ID)
		return
	}
	ro.loop.send(l.session, mobulav1.FrameKind_FRAME_KIND_HOLD, &mobulav1.Hold{ObjectIds: o.ID[:]})
	ro.lenders.add(o, l, owner)
	ro.dir.Retain(o) // Dropping this hold checks whether the ref was kept.
	ro.newlyBorrowed = append(ro.newlyBorrowed, o)
}

// mayBeHandle reports whether an object with an outcome may be the handle of an actor, which needs a hold.
func mayBeHandle(o *ownership.Object) bool {
	v := o.Value()
	return o.ID.Index() == 0 && v != nil && !v.Stored && !v.Failed
}

// ownerElsewhere returns the node at which the holds on an object end. It returns the zero value if they end on this
// node.
func (ro *remoteObjects) ownerElsewhere(o *ownership.Object) peerref.Ref {
	if x := ro.lenders.entry(o); x.link != nil && !isHandleOfLocal(o) {
		return x.owner
	}
	if b, ok := o.Producer.(*borrowedObject); ok && (ro.upstreamOf(o) != nil || ro.renewer.isRenewing(o)) {
		return b.owner
	}
	return peerref.Ref{}
}

// announceOwners tells a peer who owns the refs in the next frame, except for those that this node or that peer owns.
func (ro *remoteObjects) announceOwners(l *link, refs ...*ownership.Object) {
	announceOmittedRefs(ro.loop, l, refs)
	var groups objectGroups
	for _, o := range refs {
		if owner := ro.ownerElsewhere(o); owner.Known() {
			groups.add(owner, o.ID)
		}
	}
	for _, m := range groups.messages {
		for ids := range slices.Chunk(m.GetObjectIds(), wire.RefsPerFrame*id.ObjectSize) {
			ro.loop.send(l.session, mobulav1.FrameKind_FRAME_KIND_NOTICE,
				&mobulav1.Notice{Owner: &mobulav1.ObjectsAt{Node: m.GetNode(), ObjectIds: ids}})
		}
	}
}

// objectGroups collects objects by node.
type objectGroups struct {
	messages []*mobulav1.ObjectsAt
	byPeer   map[peerref.Ref]*mobulav1.ObjectsAt
}

// add lists a node, and the given objects for it.
func (g *objectGroups) add(p peerref.Ref, objects ...id.Object) {
	m := g.byPeer[p]
	if m == nil {
		if g.byPeer == nil {
			g.byPeer = make(map[peerref.Ref]*mobulav1.ObjectsAt)
		}
		m = &mobulav1.ObjectsAt{Node: p.Encode()}
		g.byPeer[p], g.messages = m, append(g.messages, m)
	}
	for _, oid := range objects {
		m.ObjectIds = append(m.ObjectIds, oid[:]...)
	}
}

// peersByObject reverses objectGroups.
func peersByObject(messages []*mobulav1.ObjectsAt) map[id.Object]peerref.Ref {
	peers := make(map[id.Object]peerref.Ref)
	for _, m := range messages {
		for oid := range idSet(m.GetObjectIds()) {
			peers[oid] = peerref.Decode(m.GetNode())
		}
	}
	return peers
}

// onOwnerNotice remembers the owner of some refs until the peer's next frame with refs has been handled. A notice
// without a node lists refs that the next value omits.
func (l *link) onOwnerNotice(m *mobulav1.ObjectsAt) error {
	ids, err := id.Objects(m.GetObjectIds())
	if err == nil && m.GetNode() == nil && len(l.omittedRefs) < refsMax*id.ObjectSize {
		l.omittedRefs = append(l.omittedRefs, m.GetObjectIds()...)
		return nil
	}
	owner := peerref.Decode(m.GetNode())
	if err != nil || !owner.Known() || len(l.owners) > refsMax {
		return &wire.ProtocolError{Reason: "malformed notice about the owner of refs"}
	}
	if l.owners == nil {
		l.owners = make(map[id.Object]peerref.Ref)
	}
	for oid := range ids {
		l.owners[oid] = owner
	}
	return nil
}

// forgetOwners is called after each frame that is not a notice.
func (l *link) forgetOwners() { l.owners, l.omittedRefs = nil, nil }

// ownerOf returns the owner of an object that the peer names in the current frame.
func (l *link) ownerOf(oid id.Object) peerref.Ref {
	if owner, ok := l.owners[oid]; ok {
		return owner
	}
	return l.ref()
}
