package remoteobjects

import (
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownertransfer"
	"github.com/mobula-dev/mobula/nodemanager/pure/peerref"
)

// Borrowed is the producer of an object that a peer owns.
type Borrowed struct {
	Object     ownership.Object // the object itself, unless it had another producer before
	job        *kernel.Job
	requested  bool                 // the peer will send the outcome as soon as it is known
	State      ownertransfer.Object // whether its owner is lost, and whether a client of this node has stopped it
	requests   int                  // how often the outcome was requested again
	returnedBy string               // the function whose result contained a ref to the object, if any
	found      *mobulav1.ActorFound // set if the object is the handle of an actor that was found by name
	Name       *mobulav1.GetActor   // the lookup that found the actor, if the actor is detached
	pulled     bool                 // the bytes are local, and may be cached when the object is freed
	takenOver  bool                 // the owner is gone, and this node serves its own copy of the value
	Renewing   bool                 // readers wait for recovery.HoldRenewer
	Loss       *mobulav1.ErrorValue // the object's error if that renewal fails
	left       *kernel.Link         // a silent upstream from which the hold has moved, or nil
	Owner      peerref.Ref          // where a hold is renewed; the zero value if the holds end on this node

	formerOwners []peerref.Ref // the owners that were lost before Owner, the latest last
}

// NewBorrowed returns the producer of an object that is not in the directory yet. requested says that the outcome needs
// no request.
func NewBorrowed(j *kernel.Job, requested bool) *Borrowed {
	b := &Borrowed{job: j, requested: requested}
	b.Object.Producer = b
	return b
}

// BorrowState returns the state of a borrowed object, or nil if the object is not borrowed.
func BorrowState(o *ownership.Object) *ownertransfer.Object {
	if b, ok := o.Producer.(*Borrowed); ok {
		return &b.State
	}
	return nil
}

// Job implements kernel.Borrowed.
func (b *Borrowed) Job() *kernel.Job { return b.job }

// OwnerLost implements kernel.Borrowed.
func (b *Borrowed) OwnerLost() bool { return b.State.AwaitsOwner() }

// Stopped implements kernel.Borrowed.
func (b *Borrowed) Stopped() bool { return b.State.Stopped() }

// Found implements kernel.Borrowed.
func (b *Borrowed) Found() *mobulav1.ActorFound { return b.found }

// Detached implements kernel.Borrowed.
func (b *Borrowed) Detached() bool { return b.Name != nil }

// TakenOver implements kernel.Borrowed.
func (b *Borrowed) TakenOver() bool { return b.takenOver }

// NoteFound records what a lookup has said about the actor whose handle the object is.
func (b *Borrowed) NoteFound(found *mobulav1.ActorFound) { b.found = found }

// SuppressRequests prevents requests for the outcome, because one was sent or because there is no node to ask.
func (b *Borrowed) SuppressRequests() { b.requested = true }

// SetOwner records where a hold on the object is renewed.
func (b *Borrowed) SetOwner(owner peerref.Ref) { b.Owner = owner }

// NoteFormerOwners records the lost owners whose place the current owner has taken.
func (b *Borrowed) NoteFormerOwners(lost []peerref.Ref) { b.formerOwners = lost }

// FormerOwners returns what NoteFormerOwners has recorded.
func (b *Borrowed) FormerOwners() []peerref.Ref { return slices.Clone(b.formerOwners) }

// TakeOver notes that some owners are gone, and that this node serves its own copy of a value that is no handle.
func (b *Borrowed) TakeOver(lost []peerref.Ref) { b.takenOver, b.formerOwners = true, lost }

// isTakenOver reports whether TakeOver was called for an object.
func isTakenOver(o *ownership.Object) bool {
	b, ok := o.Producer.(*Borrowed)
	return ok && b.takenOver
}

// Leave notes that the hold moves away from an upstream whose link stays open. That peer may still send the outcome,
// although it no longer holds the refs in it for this node.
func (b *Borrowed) Leave(l *kernel.Link) { b.left = l }

// MoveTo makes the object part of another job.
func (b *Borrowed) MoveTo(j *kernel.Job) { b.job = j }

// allowRetry allows one more request for the outcome, and counts it.
func (b *Borrowed) allowRetry() {
	b.requested = false
	b.requests++
}

// UpstreamFound notes that the object has a new upstream, at which its holds end. That node has not been asked for the
// outcome yet.
func (b *Borrowed) UpstreamFound(owner peerref.Ref) ownertransfer.Action {
	b.requested, b.Owner = false, owner
	return b.State.Apply(ownertransfer.ActorFound)
}
