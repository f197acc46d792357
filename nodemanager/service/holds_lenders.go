package service

import (
	"iter"
	"maps"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/peerref"
)

// A node that keeps a ref has a lasting hold at the peer that has first named the object, its lender. That peer has a
// lasting hold too, unless it is the owner. So the holds on an object form a tree, and the owner keeps the object for
// as long as any node keeps the ref. Every ref travels with the name of its owner, at which holdRenewer renews a hold
// whose link has closed.
//
// Usually the lasting hold is remoteObject.held. It is in lenderTable if the bytes are local, if another peer has lent
// the value as an argument, or if this node runs the object's task for the owner. The owner may then hold this node's
// bytes in turn. To avoid that cycle, the lasting hold is released once only the owner holds the object here.

// lender is a lasting hold that is not part of a remoteObject.
type lender struct {
	link  *link
	owner peerref.Ref
}

// lenderTable has those lasting holds.
type lenderTable struct {
	*shared
	loop *eventLoop

	byObject map[*ownership.Object]lender
}

// linkOf returns the link of an object's entry, or nil.
func (ln *lenderTable) linkOf(o *ownership.Object) *link { return ln.byObject[o].link }

// add records a lasting hold that this node has got.
func (ln *lenderTable) add(o *ownership.Object, l *link, owner peerref.Ref) {
	ln.byObject[o] = lender{l, owner}
	ln.dir.Watch(o)
}

// take forgets an object's entry without telling the peer, and returns the entry.
func (ln *lenderTable) take(o *ownership.Object) lender {
	x := ln.byObject[o]
	delete(ln.byObject, o)
	return x
}

// release drops the hold of an object's entry, if it has one.
func (ln *lenderTable) release(o *ownership.Object) {
	if l := ln.take(o).link; l != nil {
		releaseAt(ln.loop, l, o.ID)
	}
}

// releaseIfUnused releases the lender of an actor's handle, unless a peer owns the actor and the constructor has not
// finished. That peer holds the handle on the actor's node, so the holds would otherwise form a cycle, and the actor
// would never stop.
func (ln *lenderTable) releaseIfUnused(o *ownership.Object) {
	if t, ok := o.Producer.(*task); !ok || t.from.link == nil || o.Value() != nil {
		ln.release(o)
	}
}

// lentOver returns the objects whose entries have a link, in the order of their ids.
func (ln *lenderTable) lentOver(l *link) (objects []*ownership.Object) {
	for o, x := range ln.byObject {
		if x.link == l {
			objects = append(objects, o)
		}
	}
	slices.SortFunc(objects, byObjectID)
	return objects
}

// onReleased releases the hold at a lender once only the owner and the submitter of its task hold an object. The hold
// on an actor's handle stays at most until the owner has the outcome of the constructor.
func (ln *lenderTable) onReleased(o *ownership.Object) {
	x, ok := ln.byObject[o]
	if !ok {
		return
	}
	if _, internal := o.Holders(); internal == 0 && !ln.heldByOthers(o, x.owner, true) {
		ln.release(o)
	}
}

// heldByOthers reports whether any peer holds an object, except for its owner and the submitter of its task. The holds
// of closed links count, and so do those of clients if clients is set.
func (ln *lenderTable) heldByOthers(o *ownership.Object, owner peerref.Ref, clients bool) bool {
	submitter := submitterOf(o)
	holders, _ := o.Holders()
	return slices.ContainsFunc(holders, func(number ownership.Session) bool {
		switch s := ln.loop.session(number); {
		case s == nil:
			return true
		case s.link == nil:
			return clients
		default:
			return s.link.node != owner.Node && (submitter == nil || s.link.node != submitter.node)
		}
	})
}

// releaseAt drops one hold of this node at the peer of a link.
func releaseAt(loop *eventLoop, l *link, oid id.Object) {
	loop.send(l.session, mobulav1.FrameKind_FRAME_KIND_RELEASE, &mobulav1.Release{ObjectIds: oid[:]})
}

// entry returns the lasting hold on an object. Its link is nil if there is none.
func (ln *lenderTable) entry(o *ownership.Object) lender { return ln.byObject[o] }

// objects yields the objects that have an entry, in no particular order.
func (ln *lenderTable) objects() iter.Seq[*ownership.Object] { return maps.Keys(ln.byObject) }

func (ln *lenderTable) leftovers() int { return len(ln.byObject) }
