package remoteobjects

import (
	"maps"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// The methods in this file take lasting holds. See lenders.go.

// HasLastingHold reports whether this node has a lasting hold on an object.
func (rt *Table) HasLastingHold(o *ownership.Object) bool {
	x := rt.byID[o.ID]
	return x != nil && x.Object == o && x.Lasting || rt.lenders.LinkOf(o) != nil
}

// LastingHolds returns the records with a lasting hold on an object that another node than the upstream owns, in the
// order of their ids.
func (rt *Table) LastingHolds() []*Record {
	held := slices.DeleteFunc(slices.Collect(maps.Values(rt.byID)), func(x *Record) bool {
		b, ok := x.Object.Producer.(*Borrowed)
		return !ok || !x.Lasting || b.Owner.Node == x.Link.Node
	})
	slices.SortFunc(held, func(a, b *Record) int { return ByObjectID(a.Object, b.Object) })
	return held
}

// stopReading removes the record of a borrowed object whose value is local or will be computed here. A lasting hold
// stays.
func (rt *Table) stopReading(o *ownership.Object, b *Borrowed) {
	x := rt.byID[o.ID]
	if x == nil || x.Object != o || !x.Lasting || rt.lenders.LinkOf(o) != nil {
		rt.Release(o.ID)
		return
	}
	rt.Forget(o.ID)
	rt.lenders.Add(o, x.Link, b.Owner)
}

// holdIfKept takes a lasting hold at the peer that has named an object, if this node needs one and has none.
func (rt *Table) holdIfKept(l *kernel.Link, o *ownership.Object, lent bool) {
	b, borrowed := o.Producer.(*Borrowed)
	if lent && !borrowed {
		return
	}
	owner, x := announcedOwner(l, o.ID), rt.byID[o.ID]
	switch submitter := SubmitterOf(o); {
	case borrowed && x == nil && (o.Value() == nil || kernel.MayBeHandle(o)), kernel.LostAsBorrowed(o):
		rt.mover.OnLostNamed(l, o, owner, lent)
		return
	case lent, rt.HasLastingHold(o), owner.Node == rt.ID, rt.mover.IsRenewing(o):
		return
	case borrowed && (!b.Owner.Known() || rt.peers.HasDied(b.Owner)): // The peer's hold may lead to this node.
		return
	case !borrowed && (submitter == nil || submitter.Session == nil || IsHandleOfLocal(o) ||
		rt.lenders.heldByOthers(o, owner, false)):
		return
	case borrowed && x != nil && x.Link == l && !x.Held:
		x.Lasting = true
		rt.hold(o.ID)
		return
	}
	rt.Loop.Send(l.Session, mobulav1.FrameKind_FRAME_KIND_HOLD, &mobulav1.Hold{ObjectIds: o.ID[:]})
	rt.lenders.Add(o, l, owner)
	rt.Dir.Retain(o) // Dropping this hold checks whether the ref was kept.
	rt.newlyBorrowed = append(rt.newlyBorrowed, o)
}

// ReleaseAt drops one hold of this node at the peer of a link.
func ReleaseAt(loop *kernel.Loop, l *kernel.Link, oid id.Object) {
	loop.Send(l.Session, mobulav1.FrameKind_FRAME_KIND_RELEASE, &mobulav1.Release{ObjectIds: oid[:]})
}

// SubmitterOf returns the link over which the task of an object was forwarded to this node, or nil.
func SubmitterOf(o *ownership.Object) *kernel.Link {
	if t := kernel.TaskOfObject(o); t != nil {
		return t.From.Link
	}
	return nil
}

// IsHandleOfLocal reports whether an object is the handle of an actor that this node owns or runs.
func IsHandleOfLocal(o *ownership.Object) bool {
	t, ok := o.Producer.(*kernel.Task)
	return ok && t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR
}

// ByObjectID compares objects by their ids, for sorting.
func ByObjectID(a, b *ownership.Object) int { return slices.Compare(a.ID[:], b.ID[:]) }
