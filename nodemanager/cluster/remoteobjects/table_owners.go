package remoteobjects

import (
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/peerref"
)

// Every ref travels with the name of its owner, in a notice before the frame that has the ref. See lenders.go.

// announcedOwners has the owners of the refs in the next frame of a link.
type announcedOwners struct{ byID map[id.Object]peerref.Ref }

// ownersOf returns the owners that the peer of a link has announced.
func ownersOf(l *kernel.Link) *announcedOwners { return kernel.StateOf[announcedOwners](&l.Owners) }

// announcedOwner returns the owner of an object that the peer of a link names in the current frame.
func announcedOwner(l *kernel.Link, oid id.Object) peerref.Ref {
	if owner, ok := ownersOf(l).byID[oid]; ok {
		return owner
	}
	return l.Ref()
}

// OnOwnerNotice remembers the owner of some refs until the peer's next frame with refs has been handled. A notice
// without a node lists refs that the next value omits.
func (*Table) OnOwnerNotice(l *kernel.Link, m *mobulav1.ObjectsAt) error {
	ids, err := id.Objects(m.GetObjectIds())
	if err == nil && m.GetNode() == nil && len(l.OmittedRefs) < objects.RefsMax*id.ObjectSize {
		l.AddOmittedRefs(m.GetObjectIds())
		return nil
	}
	owner, announced := peerref.Decode(m.GetNode()), ownersOf(l)
	if err != nil || !owner.Known() || len(announced.byID) > objects.RefsMax {
		return &wire.ProtocolError{Reason: "malformed notice about the owner of refs"}
	}
	if announced.byID == nil {
		announced.byID = make(map[id.Object]peerref.Ref)
	}
	for oid := range ids {
		announced.byID[oid] = owner
	}
	return nil
}

// AfterFrame is called after each frame of a peer. Announcements last until a frame that is not a notice.
func (rt *Table) AfterFrame(l *kernel.Link, kind mobulav1.FrameKind) {
	if kind != mobulav1.FrameKind_FRAME_KIND_NOTICE {
		ownersOf(l).byID = nil
		l.ForgetOmittedRefs()
	}
	rt.DropTemporaryHolds()
}

// OwnerElsewhere returns the node at which the holds on an object end. It returns the zero value if they end on this
// node.
func (rt *Table) OwnerElsewhere(o *ownership.Object) peerref.Ref {
	if x := rt.lenders.Entry(o); x.Link != nil && !IsHandleOfLocal(o) {
		return x.Owner
	}
	if b, ok := o.Producer.(*Borrowed); ok && (rt.UpstreamOf(o) != nil || rt.mover.IsRenewing(o)) {
		return b.Owner
	}
	return peerref.Ref{}
}

// AnnounceOwners tells a peer who owns the refs in the next frame, except for those that this node or that peer owns.
func (rt *Table) AnnounceOwners(l *kernel.Link, refs ...*ownership.Object) {
	rt.lineage.awaitActorRecords(l, refs)
	announceOmittedRefs(rt.Loop, l, refs)
	var groups ObjectGroups
	for _, o := range refs {
		if owner := rt.OwnerElsewhere(o); owner.Known() {
			groups.Add(owner, o.ID)
		}
	}
	for _, m := range groups.Messages {
		for ids := range slices.Chunk(m.GetObjectIds(), wire.RefsPerFrame*id.ObjectSize) {
			rt.Loop.Send(l.Session, mobulav1.FrameKind_FRAME_KIND_NOTICE,
				&mobulav1.Notice{Owner: &mobulav1.ObjectsAt{Node: m.GetNode(), ObjectIds: ids}})
		}
	}
}

// announceOmittedRefs tells a peer the refs of the value in the next frame, if they are too many for that frame.
func announceOmittedRefs(loop *kernel.Loop, l *kernel.Link, refs []*ownership.Object) {
	if len(refs) <= wire.RefsPerFrame {
		return
	}
	for part := range slices.Chunk(refs, wire.RefsPerFrame) {
		m := &mobulav1.ObjectsAt{ObjectIds: make([]byte, 0, len(part)*id.ObjectSize)}
		for _, o := range part {
			m.ObjectIds = append(m.ObjectIds, o.ID[:]...)
		}
		loop.Send(l.Session, mobulav1.FrameKind_FRAME_KIND_NOTICE, &mobulav1.Notice{Owner: m})
	}
}

// AwaitedThrough reports whether the outcome or the bytes of an object are awaited from the peer of an open link, which
// is not the object's owner. It also returns the owner.
func (rt *Table) AwaitedThrough(l *kernel.Link, o *ownership.Object) (owner peerref.Ref, awaited bool) {
	b, borrowed := o.Producer.(*Borrowed)
	if !borrowed || !o.Live() || l.Session == nil || rt.UpstreamOf(o) != l || !rt.byID[o.ID].Held {
		return owner, false
	}
	return b.Owner, b.Owner.Known() && b.Owner.Node != l.Node && (o.Value() == nil || rt.locations.pulling(o))
}

// noteAwaited is called when a request for the outcome or the bytes of a remote object has begun.
func (rt *Table) noteAwaited(o *ownership.Object) {
	if x := rt.byID[o.ID]; x != nil {
		if _, awaited := rt.AwaitedThrough(x.Link, o); awaited {
			rt.mover.OnAwaited(x)
		}
	}
}
