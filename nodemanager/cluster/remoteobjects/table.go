package remoteobjects

import (
	"bytes"
	"cmp"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/peerref"
)

// Table tracks the objects that depend on a peer. A borrowed object is owned by a peer. A remote result is
// owned by this node, but its bytes are on the peer that computed it. Table requests the outcomes of borrowed objects
// (table_borrow.go), has Locations pull bytes when they are needed (table_pull.go), and caches pulled copies
// (table_cache.go).
//
// Nodes hold each other's objects in the same way as clients do. If a frame contains a ref, the sender holds the object
// until the receiver has handled the frame. From then on the receiver has one hold at the sender, for as long as the
// object is held on the receiver. No reference count spans nodes. lenders.go describes these lasting holds.
//
// Invariants:
//   - This node has at most two holds on an object at peers: one if Record.Held is set, and one if lenders has an
//     entry.
//   - If a stored value has a record in byID, its bytes are not in the local store.
//   - Locations is told whenever a record is removed or replaced.
//   - newlyBorrowed is empty between frames.
type Table struct {
	*kernel.Shared
	overflow  *objects.Overflow
	aliases   *Aliases
	storage   *objects.Storage
	objects   *objects.Table
	actors    *execution.ActorTable
	peers     *peers.Links
	locations *Locations
	lenders   *Lenders
	lineage   *Lineage
	returner  *resultReturner

	// Components.Connect sets these.
	losses   LossHandler
	capacity CapacityReporter
	mover    HoldMover

	byID          map[id.Object]*Record // borrowed objects, and results whose bytes are on a peer
	newlyBorrowed []*ownership.Object   // objects that the current frame has named first; see DropTemporaryHolds
	cache         copyCache

	// The scratch message is reused, so that frequent frames need no allocation.
	scratchResult mobulav1.Result
}

// Record is the record of a borrowed object, or of a result whose bytes are on a peer.
type Record struct {
	Link        *kernel.Link         // leads to the upstream, which is the peer that this node reads from
	Object      *ownership.Object    // the object that the record describes; an earlier object may have had the same id
	Held        bool                 // this node has a hold on the object at the peer
	Lasting     bool                 // that hold stays after the bytes have arrived, because this node keeps the ref
	unreachable bool                 // the latest pull could not reach any copy
	primaryLost *mobulav1.ErrorValue // how the primary copy was lost; set until another node has kept its copy
	failure     *mobulav1.ErrorValue // why the pull failed; set only while the waiters are called
}

// LossHandler is told when a remote object becomes local or is lost. forward.Reconstructor implements it.
type LossHandler interface {
	// BecameLocal reports that an object is no longer remote.
	BecameLocal(o *ownership.Object)
	// ObjectLost reports that the bytes of an object are lost. If it returns true, the object must be passed to
	// Reconstruct during the same event. A result that cannot be reconstructed is searched for, unless from is the zero
	// value.
	ObjectLost(o *ownership.Object, e *mobulav1.ErrorValue, from CopySources) (due bool)
	// Reconstruct resubmits the tasks of objects that were lost together.
	Reconstruct(lost []*ownership.Object)
}

// CapacityReporter tells a peer how many more tasks of a template it may forward. It is called after each result of a
// forwarded task. forward.Spillback implements it.
type CapacityReporter interface {
	// ReportCapacity sends a report if the peer has asked for one, or if the peer needs a new one.
	ReportCapacity(s *kernel.Session, t *kernel.Template, asked bool)
}

// HoldMover is told about holds that must go to another node. recovery.HoldRenewer implements it.
type HoldMover interface {
	// IsRenewing reports whether this node is asking for a hold on an object.
	IsRenewing(o *ownership.Object) bool
	// OnLostNamed reports that the peer of a link has named a borrowed object for which this node has no source.
	OnLostNamed(l *kernel.Link, o *ownership.Object, owner peerref.Ref, lent bool)
	// Bypass asks the owner about an object that another upstream has reported as lost.
	Bypass(x *Record, loss *mobulav1.ErrorValue)
	// OnAwaited reports that a reader has begun to wait for an object for which Table.AwaitedThrough holds.
	OnAwaited(x *Record)
	// AskOwnerInstead is Table.ReturnResult for a task whose link has closed.
	AskOwnerInstead(l *kernel.Link, t *kernel.Task, o *ownership.Object, failure []byte) bool
}

// Count returns the number of remote objects. Callers use it to skip work.
func (rt *Table) Count() int { return len(rt.byID) }

// Get returns the record of a remote object, or nil if the object is local.
func (rt *Table) Get(oid id.Object) *Record { return rt.byID[oid] }

// UpstreamOf returns the link over which this node holds an object, or nil if the object is local.
func (rt *Table) UpstreamOf(o *ownership.Object) *kernel.Link {
	if x := rt.byID[o.ID]; x != nil && x.Object == o {
		return x.Link
	}
	return nil
}

// Source describes the record of a remote object to the node.
func (rt *Table) Source(oid id.Object) kernel.Source {
	if x := rt.byID[oid]; x != nil {
		return kernel.Source{Link: x.Link, Object: x.Object, Held: x.Held, PullError: x.failure}
	}
	return kernel.Source{}
}

// track records that the peer of a link is the source of an object. This node has no hold there yet.
func (rt *Table) track(l *kernel.Link, o *ownership.Object) {
	rt.locations.forget(o.ID)
	rt.byID[o.ID] = &Record{Link: l, Object: o}
}

// TrackHeld is like track, for an object on which the peer has already given this node a hold.
func (rt *Table) TrackHeld(l *kernel.Link, o *ownership.Object) {
	// It was freed during this event, and its effect will not find the record.
	if x := rt.byID[o.ID]; x != nil && !x.Object.Live() {
		rt.Release(o.ID)
		rt.losses.BecameLocal(x.Object)
	}
	rt.locations.forget(o.ID)
	rt.byID[o.ID] = &Record{Link: l, Object: o, Held: true}
}

// TrackLent is TrackHeld for a borrowed object. lasting says that this node keeps the ref.
func (rt *Table) TrackLent(l *kernel.Link, o *ownership.Object, lasting bool) {
	rt.TrackHeld(l, o)
	rt.byID[o.ID].Lasting = lasting
}

// Forget removes the record of a remote object without telling the peer, which is lost.
func (rt *Table) Forget(oid id.Object) {
	rt.locations.holdReleased(oid)
	delete(rt.byID, oid)
}

// hold takes this node's hold on a remote object at its peer, unless the node has one.
func (rt *Table) hold(oid id.Object) {
	if x := rt.byID[oid]; !x.Held {
		x.Held = true
		rt.Loop.Send(x.Link.Session, mobulav1.FrameKind_FRAME_KIND_HOLD,
			&mobulav1.Hold{ObjectIds: oid[:], Reads: !x.Lasting})
	}
}

// Release removes the record of an object that is no longer needed or has become local, and drops this node's hold at
// the peer.
func (rt *Table) Release(oid id.Object) {
	x := rt.byID[oid]
	if x == nil {
		return
	}
	rt.Forget(oid)
	if x.Held {
		rt.Loop.Send(x.Link.Session, mobulav1.FrameKind_FRAME_KIND_RELEASE, &mobulav1.Release{ObjectIds: oid[:]})
	}
}

// TrackResult records a result of a task that the peer of a link has run. The result stays remote if its bytes are on
// the peer, or if it is the handle of an actor that lives there. An inline result is released at once, because this
// node has its own holds on the refs in it.
func (rt *Table) TrackResult(l *kernel.Link, o *ownership.Object, v *ownership.Value, handle bool) {
	if t, ok := o.Producer.(*kernel.Task); ok {
		for _, r := range v.Refs {
			if b, ok := r.Producer.(*Borrowed); ok {
				b.returnedBy = t.Template.Name
			}
		}
	}
	held, x := v.Stored || len(v.Refs) > 0 || handle, rt.byID[o.ID]
	// A later task with the same id has finished first, and its result must keep the record.
	superseded := !handle && x != nil && x.Object != o && x.Object == rt.Dir.Lookup(o.ID)
	// If the handle was freed while the actor restarted, no later event would release the hold.
	if superseded || handle && !o.Live() {
		if held {
			rt.Loop.Send(l.Session, mobulav1.FrameKind_FRAME_KIND_RELEASE, &mobulav1.Release{ObjectIds: o.ID[:]})
		}
		return
	}
	if held {
		rt.TrackHeld(l, o)
	}
	if !v.Stored && !handle {
		rt.Release(o.ID)
	}
}

// ObjectsAt returns the sorted ids of the objects that the peer of a link owns or stores.
func (rt *Table) ObjectsAt(l *kernel.Link) []id.Object {
	var ids []id.Object
	for oid, x := range rt.byID {
		if x.Link == l {
			ids = append(ids, oid)
		}
	}
	slices.SortFunc(ids, func(a, b id.Object) int { return bytes.Compare(a[:], b[:]) })
	return ids
}

// NodeLost handles the objects that a lost peer owned or stored. Each is kept by another node that has a copy, is
// reconstructed, or fails.
func (rt *Table) NodeLost(l *kernel.Link, cause *mobulav1.ErrorValue) {
	rt.locations.linkClosed(l)
	var due []*ownership.Object
	for _, oid := range rt.ObjectsAt(l) {
		o, x := rt.Dir.Lookup(oid), rt.byID[oid]
		from := CopySources{Lost: l, peers: rt.locations.copiesOf(x.Object)}
		if o == x.Object && rt.locations.replaceUpstream(o) {
			x.primaryLost = cmp.Or(x.primaryLost, LostWithNodeError(o, l, cause))
			continue
		}
		rt.Forget(oid)
		if !x.Object.Live() { // It was freed during this event, and its effect will not find the record.
			rt.losses.BecameLocal(x.Object)
		}
		// An inline value is local, and the loss of an actor is handled separately.
		if o == nil || o.Value() != nil && !o.Value().Stored {
			continue
		}
		if rt.losses.ObjectLost(o, cmp.Or(x.primaryLost, LostWithNodeError(o, l, cause)), from) {
			due = append(due, o)
		}
	}
	rt.losses.Reconstruct(due)
}

// OnCollect passes on a peer's request to collect garbage. It goes to the job's local clients, because their refs may
// keep objects alive on the peer, and to the holders of the objects that it lists.
func (rt *Table) OnCollect(s *kernel.Session, m *mobulav1.Collect) error {
	ids, err := id.Objects(m.GetObjectIds())
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	request := kernel.CollectRequest{
		From: s, Hops: m.GetHops() + 1, HeldBytes: m.GetHeldBytes(), ForHandles: m.GetForHandles(),
		Also: func(client *kernel.Session) bool { return client.Job == s.Job && client.Link == nil },
	}
	for oid := range ids {
		if o := rt.Dir.Lookup(oid); o != nil {
			request.Awaited = append(request.Awaited, o)
		}
	}
	request.Send(rt.Loop)
	return nil
}

// SendResult sends an outcome to a peer. sequence identifies the task that the peer has forwarded, or is 0 for an
// object that the peer borrows. The bytes of a stored value are not sent.
func (rt *Table) SendResult(s *kernel.Session, o *ownership.Object, sequence uint64) {
	v := o.Value()
	r := &rt.scratchResult
	*r = mobulav1.Result{Sequence: sequence, Value: rt.EncodeFor(s.Link, o)}
	if sequence == 0 {
		r.ObjectId = o.ID[:]
	} else {
		r.Index = o.ID.Index()
	}
	kernel.MarkShared(kernel.JobOf(o), s.Job, v.Refs)
	if len(v.Refs) > 0 {
		rt.lineage.persist(s.Link, v.Refs)
		rt.aliases.AnnounceAliases(s.Link, v.Refs)
		rt.AnnounceOwners(s.Link, v.Refs...)
	}
	rt.Loop.Send(s, mobulav1.FrameKind_FRAME_KIND_RESULT, r)
	if sequence == 0 {
		return
	}
	if t, ok := o.Producer.(*kernel.Task); ok {
		rt.capacity.ReportCapacity(s, t.Template, false)
	}
	if rt.actors.Get(o.ID.Task()) != nil {
		// The peer now has its own hold on this node. With a hold at a lender, the holds would form a cycle, and the
		// actor would never stop.
		rt.lenders.Release(o)
		// After a failed constructor, the peer has no handle that it would release.
		if !v.Failed {
			return
		}
	}
	if _, ok := o.Producer.(*kernel.Item); !ok && !v.Stored && len(v.Refs) == 0 && o.HeldBy(s.ID) > 0 {
		if err := rt.Dir.Release(o, s.ID); err != nil { // the peer has the whole value
			panic("invariant: " + err.Error())
		}
	}
}

// EncodeFor encodes the value of an object for the peer of a link.
func (rt *Table) EncodeFor(l *kernel.Link, o *ownership.Object) []byte {
	v := o.Value()
	if !v.Stored {
		return rt.overflow.Encoded(o)
	}
	return valueForPeer(v, rt.UpstreamOf(o) == nil)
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
	return objects.AppendTo(v.Encoded, &mobulav1.Value{AwayBytes: v.Size, AwayStamp: v.Stamp, AwayAtSender: local})
}
