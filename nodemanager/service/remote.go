package service

import (
	"bytes"
	"cmp"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/ownertransfer"
	"github.com/mobula-dev/mobula/nodemanager/peerref"
)

// remoteObjects tracks the objects that depend on a peer. A borrowed object is owned by a peer. A remote result is
// owned by this node, but its bytes are on the peer that computed it. remoteObjects requests the outcomes of borrowed
// objects, has locationTracker pull bytes when they are needed (remote_pull.go), and caches pulled copies
// (remote_cache.go).
//
// Nodes hold each other's objects in the same way as clients do. If a frame contains a ref, the sender holds the object
// until the receiver has handled the frame. From then on the receiver has one hold at the sender, for as long as the
// object is held on the receiver. No reference count spans nodes. holds_lenders.go describes these lasting holds.
//
// Invariants:
//   - This node has at most two holds on an object at peers: one if remoteObject.held is set, and one if lenders has an
//     entry.
//   - If a stored value has a record in byID, its bytes are not in the local store.
//   - locationTracker is told whenever a record is removed or replaced.
//   - newlyBorrowed is empty between frames.
type remoteObjects struct {
	*shared
	loop      *eventLoop
	overflow  *overflowStore
	answers   *answerPacer
	storage   *storeDriver
	objects   *objectTable
	actors    *actorTable
	peers     *peerLinks
	locations *locationTracker
	lenders   *lenderTable

	reconstruction lossHandler
	spillback      capacityReporter
	lineageRecords lineagePersister
	renewer        holdMover

	byID          map[id.Object]*remoteObject // borrowed objects, and results whose bytes are on a peer
	newlyBorrowed []*ownership.Object         // objects that the current frame has named first; see dropTemporaryHolds
	cache         copyCache

	// Scratch messages are reused, so that frequent frames need no allocation.
	scratchResult mobulav1.Result
	scratchSubmit mobulav1.Submit
}

// lossHandler is told when a remote object becomes local or is lost. The reconstructor implements it.
type lossHandler interface {
	// becameLocal reports that an object is no longer remote.
	becameLocal(o *ownership.Object)
	// objectLost reports that the bytes of an object are lost. If it returns true, the object must be passed to
	// reconstruct during the same event. A result that cannot be reconstructed is searched for, unless from is the zero
	// value.
	objectLost(o *ownership.Object, e *mobulav1.ErrorValue, from copySources) (due bool)
	// reconstruct resubmits the tasks of objects that were lost together.
	reconstruct(lost []*ownership.Object)
}

// capacityReporter tells a peer how many more tasks of a template it may forward. It is called after each result of a
// forwarded task.
type capacityReporter interface {
	reportCapacity(s *session, t *template, asked bool)
}

// lineagePersister writes lineage records for the objects that a value refers to. It is called before the value is sent
// on a link.
type lineagePersister interface {
	persist(l *link, refs []*ownership.Object)
}

// count returns the number of remote objects. It is zero on a node that works alone, where callers use it to skip work.
func (ro *remoteObjects) count() int { return len(ro.byID) }

// get returns the record of a remote object, or nil if the object is local.
func (ro *remoteObjects) get(oid id.Object) *remoteObject { return ro.byID[oid] }

// track records that the peer of a link is the source of an object. This node has no hold there yet.
func (ro *remoteObjects) track(l *link, o *ownership.Object) {
	ro.locations.forget(o.ID)
	ro.byID[o.ID] = &remoteObject{link: l, object: o}
}

// trackHeld is like track, for an object on which the peer has already given this node a hold.
func (ro *remoteObjects) trackHeld(l *link, o *ownership.Object) {
	// It was freed during this event, and its effect will not find the record.
	if x := ro.byID[o.ID]; x != nil && !x.object.Live() {
		ro.release(o.ID)
		ro.reconstruction.becameLocal(x.object)
	}
	ro.locations.forget(o.ID)
	ro.byID[o.ID] = &remoteObject{link: l, object: o, held: true}
}

// trackLent is trackHeld for a borrowed object. lasting says that this node keeps the ref.
func (ro *remoteObjects) trackLent(l *link, o *ownership.Object, lasting bool) {
	ro.trackHeld(l, o)
	ro.byID[o.ID].lasting = lasting
}

// forget removes the record of a remote object without telling the peer, which is lost.
func (ro *remoteObjects) forget(oid id.Object) {
	ro.locations.holdReleased(oid)
	delete(ro.byID, oid)
}

// borrowedObject is the producer of an object that a peer owns.
type borrowedObject struct {
	object     ownership.Object
	job        *job
	requested  bool                 // the peer will send the outcome as soon as it is known
	state      ownertransfer.Object // whether its owner is lost, and whether a client of this node has stopped it
	requests   int                  // how often the outcome was requested again
	returnedBy string               // the function whose result contained a ref to the object, if any
	found      *mobulav1.ActorFound // set if the object is the handle of an actor that was found by name
	name       *mobulav1.GetActor   // the lookup that found the actor, if the actor is detached
	pulled     bool                 // the bytes are local, and may be cached when the object is freed
	renewing   bool                 // readers wait for holdRenewer
	loss       *mobulav1.ErrorValue // the object's error if that renewal fails
	owner      peerref.Ref          // where a hold is renewed; the zero value if the holds end on this node
}

// isBorrowed reports whether a peer owns an object.
func isBorrowed(o *ownership.Object) bool {
	_, ok := o.Producer.(*borrowedObject)
	return ok
}

// remoteObject is the record of a borrowed object, or of a result whose bytes are on a peer.
type remoteObject struct {
	link        *link
	object      *ownership.Object    // the object that the record describes; an earlier object may have had the same id
	held        bool                 // this node has a hold on the object at the peer
	lasting     bool                 // that hold stays after the bytes have arrived, because this node keeps the ref
	unreachable bool                 // the latest pull could not reach any copy
	primaryLost *mobulav1.ErrorValue // how the primary copy was lost; set until another node has kept its copy
	failure     *mobulav1.ErrorValue // why the pull failed; set only while the waiters are called
}

// newBorrowedObject returns the record of an object that is not in the directory yet.
func newBorrowedObject(j *job, requested bool) *borrowedObject {
	b := &borrowedObject{job: j, requested: requested}
	b.object.Producer = b
	return b
}

// suppressRequests prevents requests for the outcome, because one was sent or because there is no node to ask.
func (b *borrowedObject) suppressRequests() { b.requested = true }

// setOwner records where a hold on the object is renewed.
func (b *borrowedObject) setOwner(owner peerref.Ref) { b.owner = owner }

// moveTo makes the object part of another job.
func (b *borrowedObject) moveTo(j *job) { b.job = j }

// allowRetry allows one more request for the outcome, and counts it.
func (b *borrowedObject) allowRetry() {
	b.requested = false
	b.requests++
}

// upstreamFound notes that the object has a new upstream, at which its holds end. That node has not been asked for the
// outcome yet.
func (b *borrowedObject) upstreamFound(owner peerref.Ref) ownertransfer.Action {
	b.requested, b.owner = false, owner
	return b.state.Apply(ownertransfer.ActorFound)
}

// borrow adds an object that a peer has named to the directory. If lent is set, the object is an argument of a
// forwarded task. The peer then holds the object until it has that task's outcome, and sends the value without a
// request.
func (ro *remoteObjects) borrow(s *session, oid id.Object, lent bool) *ownership.Object {
	f := newBorrowedObject(s.job, lent)
	// This node has freed the object, and the peer has a copy.
	if f.setOwner(s.link.ownerOf(oid)); f.owner.Node == ro.id {
		f.setOwner(s.link.ref())
	}
	if err := ro.dir.Create(&f.object, oid); err != nil {
		panic("invariant: " + err.Error())
	}
	ro.locations.forget(oid) // the record of an object that was just freed
	x := ro.byID[oid]
	if x != nil && !x.object.Live() { // The effect of the freed object will not find the record.
		ro.reconstruction.becameLocal(x.object)
	}
	// Otherwise the object was just freed and the peer does not know yet, so the hold is reused.
	if x == nil || !x.held {
		x = &remoteObject{link: s.link}
		ro.byID[oid] = x
	}
	if x.object, x.lasting = &f.object, !lent; !lent {
		ro.hold(oid)
	}
	ro.newlyBorrowed = append(ro.newlyBorrowed, &f.object)
	return &f.object
}

// adoptResult turns an object that this node already knows into a result of a forwarded or replayed task, so that local
// waiters get the task's outcome. It reports whether it did. An object whose value is local usually stays as it is.
func (ro *remoteObjects) adoptResult(t *task, index uint32, o *ownership.Object) bool {
	creation := t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR
	// The owner reconstructs another result of the task, and relies on the bytes that this node already has.
	kept := t.from.link != nil && t.tmpl.returns > 1 && o.HeldBy(t.from.id) > 0 && o.Value() != nil &&
		o.Value().Stored && ro.byID[o.ID] == nil
	switch m := o.Producer.(type) {
	case *borrowedObject:
		switch v := o.Value(); {
		case kept:
		case v == nil:
			ro.dir.Retain(o)
		case creation, v.Stored && ro.byID[o.ID] != nil: // the object was lost, and is being reconstructed
			if !v.Stored {
				ro.overflow.remove(m.job, v)
			}
			ro.dir.MarkLost(o)
		case t.from.conn == nil: // a new owner replays the task for another of its results
		default:
			return false
		}
		if t.from.link != nil || creation {
			ro.stopReading(o, m)
		} else {
			ro.release(o.ID)
			ro.lenders.release(o)
		}
	case *put: // a new owner has restored the value, and replays the task for another of its results
		if t.from.conn != nil {
			return false
		}
	case *task:
		if !kept {
			return false
		}
	default:
		return false
	}
	x := t.extend()
	if x.adopted == nil {
		x.adopted = make(map[uint32]*ownership.Object)
	}
	// A durable actor returns in another job than that of its callers.
	markShared(nil, t.tmpl.job, []*ownership.Object{o})
	if v := o.Value(); v != nil {
		ro.overflow.reassign(v, jobOf(o), t.tmpl.job)
	}
	x.adopted[index], o.Producer = o, t
	return true
}

// dropTemporaryHolds drops the producer's holds on the objects that the current frame has borrowed. The objects that
// are needed have other holds by now.
func (ro *remoteObjects) dropTemporaryHolds() {
	for _, o := range ro.newlyBorrowed {
		ro.dir.Drop(o)
	}
	clear(ro.newlyBorrowed)
	ro.newlyBorrowed = ro.newlyBorrowed[:0]
}

// hold takes this node's hold on a remote object at its peer, unless the node has one.
func (ro *remoteObjects) hold(oid id.Object) {
	if x := ro.byID[oid]; !x.held {
		x.held = true
		ro.loop.send(x.link.session, mobulav1.FrameKind_FRAME_KIND_HOLD,
			&mobulav1.Hold{ObjectIds: oid[:], Reads: !x.lasting})
	}
}

// release removes the record of an object that is no longer needed or has become local, and drops this node's hold at
// the peer.
func (ro *remoteObjects) release(oid id.Object) {
	x := ro.byID[oid]
	if x == nil {
		return
	}
	ro.forget(oid)
	if x.held {
		ro.loop.send(x.link.session, mobulav1.FrameKind_FRAME_KIND_RELEASE, &mobulav1.Release{ObjectIds: oid[:]})
	}
}

// requestFromOwner requests the outcome of a borrowed object from its owner. It does nothing for other objects.
func (ro *remoteObjects) requestFromOwner(o *ownership.Object) {
	f, ok := o.Producer.(*borrowedObject)
	if !ok || f.requested || o.Value() != nil {
		return
	}
	f.suppressRequests()
	ro.loop.send(ro.byID[o.ID].link.session, mobulav1.FrameKind_FRAME_KIND_GET, &mobulav1.Get{ObjectIds: o.ID[:]})
}

// requestAgainMax limits how often an outcome is requested again. Each time, the value may have been lost with yet
// another node.
const requestAgainMax = 10

// requestAgain requests the outcome of a borrowed object again after no source has had its bytes, and reports whether
// it did. The owner no longer has the bytes if gone is set, but it may reconstruct them. Otherwise the link may be
// about to close, which gets one more attempt.
func (ro *remoteObjects) requestAgain(o *ownership.Object, x *remoteObject, gone bool) bool {
	f, ok := o.Producer.(*borrowedObject)
	if !ok || f.requests == requestAgainMax || x.link.session == nil || !gone && x.unreachable {
		return false
	}
	x.unreachable = !gone
	ro.dir.MarkLost(o)
	ro.dir.Drop(o) // the object has no producer on this node
	f.allowRetry()
	ro.requestFromOwner(o)
	return true
}

// onOwnerResult handles the outcome of a borrowed object.
func (ro *remoteObjects) onOwnerResult(s *session, m *mobulav1.Result) error {
	return ro.peering.acceptOutcome(ro, s, m)
}

func (ro *remoteObjects) acceptOutcome(s *session, m *mobulav1.Result) error {
	oid, err := id.ObjectFromBytes(m.GetObjectId())
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	o := ro.dir.Lookup(oid)
	if o == nil || o.Value() != nil {
		return nil // the object was freed, or already has its outcome
	}
	f, ok := o.Producer.(*borrowedObject)
	if !ok {
		return nil
	}
	v, err := ro.objects.decode(s, oid, m.GetValue())
	if err != nil {
		return err
	}
	for _, r := range v.Refs {
		if inner, ok := r.Producer.(*borrowedObject); ok && inner.job.isNodeJob() && r.Value() == nil {
			inner.moveTo(f.job)
		}
	}
	if x := ro.byID[oid]; x != nil && x.lasting && x.link == s.link && f.owner.Known() &&
		f.owner.Node != s.link.node && isLossError(v) {
		ro.renewer.bypass(x, errorvalue.Decode(v.Encoded))
		return nil
	}
	if v.Stored {
		if f.renewing && !v.AtSender {
			// The peer may expect the bytes to be on this node. The outcome is requested again once the hold is
			// renewed.
			return nil
		}
		if f.state.Apply(ownertransfer.CopyFound) == ownertransfer.UseCopy {
			ro.track(s.link, o)
		}
		ro.hold(oid) // until the bytes are pulled
	}
	ro.resolveBorrowed(o, v)
	return nil
}

// isLossError reports whether an outcome, which may be nil, says that an object is lost.
func isLossError(v *ownership.Value) bool {
	return v != nil && v.Failed && errorvalue.Decode(v.Encoded).GetKind() == mobulav1.ErrorKind_ERROR_KIND_OBJECT_LOST
}

// lostAsBorrowed reports whether a borrowed object is lost for this node. It may still exist on other nodes.
func lostAsBorrowed(o *ownership.Object) bool { return isBorrowed(o) && isLossError(o.Value()) }

// clearLoss makes an object that is lostAsBorrowed pending again, without an upstream, and returns the error that it
// had.
func (ro *remoteObjects) clearLoss(o *ownership.Object) *mobulav1.ErrorValue {
	encoded := o.Value().Encoded
	ro.overflow.remove(jobOf(o), o.Value())
	ro.release(o.ID)
	ro.dir.MarkLost(o)
	ro.dir.Drop(o) // the object has no producer on this node
	return errorvalue.Decode(encoded)
}

// resolveBorrowed gives a borrowed object its outcome. Resolving drops the producer's hold, which a borrowed object
// does not have, so one is added first.
func (ro *remoteObjects) resolveBorrowed(o *ownership.Object, v *ownership.Value) {
	ro.dir.Retain(o)
	ro.objects.resolve(o, v)
}

// trackResult records a result of a task that the peer of a link has run. The result stays remote if its bytes are on
// the peer, or if it is the handle of an actor that lives there. An inline result is released at once, because this
// node has its own holds on the refs in it.
func (ro *remoteObjects) trackResult(l *link, o *ownership.Object, v *ownership.Value, handle bool) {
	if t, ok := o.Producer.(*task); ok {
		for _, r := range v.Refs {
			if f, ok := r.Producer.(*borrowedObject); ok {
				f.returnedBy = t.tmpl.name
			}
		}
	}
	held, x := v.Stored || len(v.Refs) > 0 || handle, ro.byID[o.ID]
	// A later task with the same id has finished first, and its result must keep the record.
	superseded := !handle && x != nil && x.object != o && x.object == ro.dir.Lookup(o.ID)
	// If the handle was freed while the actor restarted, no later event would release the hold.
	if superseded || handle && !o.Live() {
		if held {
			ro.loop.send(l.session, mobulav1.FrameKind_FRAME_KIND_RELEASE, &mobulav1.Release{ObjectIds: o.ID[:]})
		}
		return
	}
	if held {
		ro.trackHeld(l, o)
	}
	if !v.Stored && !handle {
		ro.release(o.ID)
	}
}

// objectsAt returns the sorted ids of the objects that the peer of a link owns or stores.
func (ro *remoteObjects) objectsAt(l *link) []id.Object {
	var ids []id.Object
	for oid, x := range ro.byID {
		if x.link == l {
			ids = append(ids, oid)
		}
	}
	slices.SortFunc(ids, func(a, b id.Object) int { return bytes.Compare(a[:], b[:]) })
	return ids
}

// nodeLost handles the objects that a lost peer owned or stored. Each is kept by another node that has a copy, is
// reconstructed, or fails.
func (ro *remoteObjects) nodeLost(l *link, cause *mobulav1.ErrorValue) {
	ro.locations.linkClosed(l)
	var due []*ownership.Object
	for _, oid := range ro.objectsAt(l) {
		o, x := ro.dir.Lookup(oid), ro.byID[oid]
		from := copySources{lost: l, peers: ro.locations.copiesOf(x.object)}
		if o == x.object && ro.locations.replaceUpstream(o) {
			x.primaryLost = cmp.Or(x.primaryLost, lostWithNodeError(o, l, cause))
			continue
		}
		ro.forget(oid)
		if !x.object.Live() { // It was freed during this event, and its effect will not find the record.
			ro.reconstruction.becameLocal(x.object)
		}
		// An inline value is local, and the loss of an actor is handled separately.
		if o == nil || o.Value() != nil && !o.Value().Stored {
			continue
		}
		if ro.reconstruction.objectLost(o, cmp.Or(x.primaryLost, lostWithNodeError(o, l, cause)), from) {
			due = append(due, o)
		}
	}
	ro.reconstruction.reconstruct(due)
}

// onCollect tells the job's local clients that a peer is short of memory, because their refs may keep objects alive
// there.
func (ro *remoteObjects) onCollect(s *session, m *mobulav1.Collect) error {
	for _, client := range ro.loop.allSessions() {
		if client.job == s.job && client.link == nil {
			ro.loop.send(client, mobulav1.FrameKind_FRAME_KIND_COLLECT, m)
		}
	}
	return nil
}

// sendResult sends an outcome to a peer. sequence identifies the task that the peer has forwarded, or is 0 for an
// object that the peer borrows. The bytes of a stored value are not sent.
func (ro *remoteObjects) sendResult(s *session, o *ownership.Object, sequence uint64) {
	ro.peering.sendResult(ro, s, o, sequence)
}

func (ro *remoteObjects) sendResultNow(s *session, o *ownership.Object, sequence uint64) {
	v := o.Value()
	r := &ro.scratchResult
	*r = mobulav1.Result{Sequence: sequence, Value: ro.encodeFor(s.link, o)}
	if sequence == 0 {
		r.ObjectId = o.ID[:]
	} else {
		r.Index = o.ID.Index()
	}
	markShared(jobOf(o), s.job, v.Refs)
	if len(v.Refs) > 0 {
		ro.lineageRecords.persist(s.link, v.Refs)
		ro.actors.announceAliases(s.link, v.Refs)
		ro.announceOwners(s.link, v.Refs...)
	}
	ro.loop.send(s, mobulav1.FrameKind_FRAME_KIND_RESULT, r)
	if sequence == 0 {
		return
	}
	if t, ok := o.Producer.(*task); ok {
		ro.spillback.reportCapacity(s, t.tmpl, false)
	}
	if ro.actors.get(o.ID.Task()) != nil {
		ro.lenders.releaseIfUnused(o) // the peer now has its own hold on this node
	} else if _, ok := o.Producer.(*item); !ok && !v.Stored && len(v.Refs) == 0 && o.HeldBy(s.id) > 0 {
		if err := ro.dir.Release(o, s.id); err != nil { // the peer has the whole value
			panic("invariant: " + err.Error())
		}
	}
}

// encodeFor encodes the value of an object for the peer of a link.
func (ro *remoteObjects) encodeFor(l *link, o *ownership.Object) []byte {
	v := o.Value()
	if !v.Stored {
		return ro.overflow.encoded(o)
	}
	return valueForPeer(v, ro.upstreamOf(o) == nil)
}

// valueForPeer encodes a value for a peer. For a stored value, the encoding has the size and the stamp instead of the
// bytes. local says whether the bytes are on this node.
func valueForPeer(v *ownership.Value, local bool) []byte {
	if !v.Stored {
		return v.Encoded
	}
	if v.Stamp == 0 {
		v.Stamp = newStamp()
	}
	return appendTo(v.Encoded, &mobulav1.Value{AwayBytes: v.Size, AwayStamp: v.Stamp, AwayAtSender: local})
}
