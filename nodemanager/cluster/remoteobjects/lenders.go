package remoteobjects

import (
	"iter"
	"maps"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/peerref"
)

// A node that keeps a ref has a lasting hold at the peer that has first named the object, its lender. That peer has a
// lasting hold too, unless it is the owner. So the holds on an object form a tree, and the owner keeps the object for
// as long as any node keeps the ref. Every ref travels with the name of its owner, at which recovery.HoldRenewer renews
// a hold whose link has closed.
//
// Usually the lasting hold is Record.Held. It is in Lenders if the bytes are local, if another peer has lent
// the value as an argument, or if this node runs the object's task for the owner. The owner may then hold this node's
// bytes in turn. To avoid that cycle, the lasting hold is released once only the owner holds the object here.

// Lender is a lasting hold that is not part of a Record.
type Lender struct {
	Link  *kernel.Link
	Owner peerref.Ref
}

// Lenders has the lasting holds that are not part of a Record. Each object has at most one entry.
type Lenders struct {
	*kernel.Shared

	byObject map[*ownership.Object]Lender
}

// Entry returns the lasting hold on an object. Its link is nil if there is none.
func (ln *Lenders) Entry(o *ownership.Object) Lender { return ln.byObject[o] }

// LinkOf returns the link of an object's entry, or nil.
func (ln *Lenders) LinkOf(o *ownership.Object) *kernel.Link { return ln.byObject[o].Link }

// Objects yields the objects that have an entry, in no particular order.
func (ln *Lenders) Objects() iter.Seq[*ownership.Object] { return maps.Keys(ln.byObject) }

// Add records a lasting hold that this node has got.
func (ln *Lenders) Add(o *ownership.Object, l *kernel.Link, owner peerref.Ref) {
	ln.byObject[o] = Lender{l, owner}
	ln.Dir.Watch(o)
}

// Take forgets an object's entry without telling the peer, and returns the entry.
func (ln *Lenders) Take(o *ownership.Object) Lender {
	x := ln.byObject[o]
	delete(ln.byObject, o)
	return x
}

// Release drops the hold of an object's entry, if it has one.
func (ln *Lenders) Release(o *ownership.Object) {
	if l := ln.Take(o).Link; l != nil {
		ReleaseAt(ln.Loop, l, o.ID)
	}
}

// OnReplaced takes a lasting hold on the result of a forwarded task, if this node keeps the ref of the earlier object
// with that id. That happens when an owner has this node run a task again. The earlier object's hold ends with it.
// renewing says that this node is renewing that hold.
func (ln *Lenders) OnReplaced(old, successor *ownership.Object, renewing bool) {
	l := SubmitterOf(successor)
	if l == nil || IsHandleOfLocal(successor) || ln.LinkOf(old) == nil && !renewing && !ln.isHeldByWorker(successor) {
		return
	}
	ln.Loop.Send(l.Session, mobulav1.FrameKind_FRAME_KIND_HOLD, &mobulav1.Hold{ObjectIds: successor.ID[:]})
	ln.Add(successor, l, l.Ref())
}

func (ln *Lenders) isHeldByWorker(o *ownership.Object) bool {
	holders, _ := o.Holders()
	return slices.ContainsFunc(holders, func(number ownership.Session) bool {
		s := ln.Loop.Session(number)
		return s != nil && s.Worker != nil
	})
}

// LentOver returns the objects whose entries have a link, in the order of their ids.
func (ln *Lenders) LentOver(l *kernel.Link) (objects []*ownership.Object) {
	for o, x := range ln.byObject {
		if x.Link == l {
			objects = append(objects, o)
		}
	}
	slices.SortFunc(objects, ByObjectID)
	return objects
}

// OnReleased releases the hold at a lender once only the owner and the submitter of its task hold an object. The hold
// on an actor's handle stays at most until the owner has the outcome of the constructor.
func (ln *Lenders) OnReleased(o *ownership.Object) {
	x, ok := ln.byObject[o]
	if !ok {
		return
	}
	if _, internal := o.Holders(); internal == 0 && !ln.heldByOthers(o, x.Owner, true) {
		ln.Release(o)
	}
}

// heldByOthers reports whether any peer holds an object, except for its owner and the submitter of its task. The holds
// of closed links count, and so do those of clients if clients is set.
func (ln *Lenders) heldByOthers(o *ownership.Object, owner peerref.Ref, clients bool) bool {
	submitter := SubmitterOf(o)
	holders, _ := o.Holders()
	return slices.ContainsFunc(holders, func(number ownership.Session) bool {
		switch s := ln.Loop.Session(number); {
		case s == nil:
			return true
		case s.Link == nil:
			return clients
		default:
			return s.Link.Node != owner.Node && (submitter == nil || s.Link.Node != submitter.Node)
		}
	})
}

// Leftovers returns the number of entries.
func (ln *Lenders) Leftovers() int { return len(ln.byObject) }
