package remoteobjects

import (
	"slices"
	"sync/atomic"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/kernel"
	"github.com/mobula-dev/mobula/nodemanager/location"
	"github.com/mobula-dev/mobula/nodemanager/objects"
	"github.com/mobula-dev/mobula/nodemanager/objectstore"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/peerref"
	"github.com/mobula-dev/mobula/nodemanager/transfer"
)

// smallValueMax is the size of the largest value that readers take from its origin instead of from each other. A fast
// network transfers it in a millisecond.
const smallValueMax = 1 << 20

// Locations moves the bytes of stored values between nodes. It tells peers where the copies of a value are, runs
// this node's pulls (locations_pull.go), and serves bytes to other nodes (locations_serve.go). Package location makes
// the decisions, and Locations exchanges the Location frames and performs the effects. The holds that keep a
// value alive belong to Table.
//
// Invariants:
//   - A record describes the current value of its object. It is removed when the object is freed or gets another value.
//   - A record that is not location.Local has the same upstream as the object's Record.
//   - Every question of a peer is answered, unless the link closes.
//   - Bytes with different stamps never meet in one download.
type Locations struct {
	*kernel.Shared
	objects *objects.Table
	peers   *peers.Links
	remote  *Table

	byID      map[id.Object]*trackedValue // the values that this node pulls, or about which peers have asked
	questions uint64                      // the number of the latest OP_ASK or OP_KEEP
	puller    objects.StoreClient
	downloads map[*pull]struct{} // the pulls whose buffers are in use, by the pull itself or by other nodes
	filling   int                // the pulls that have room, and have not finished
	progress  struct {
		bytes uint64 // the value of received when it was last compared
		at    int64  // when it was seen to grow, or when a pull got room
	}

	sent, received atomic.Uint64 // bytes of values since the node started
}

// trackedValue is the record of one stored value.
type trackedValue struct {
	state    *location.Object
	object   *ownership.Object
	value    *ownership.Value
	upstream *kernel.Link // nil if the bytes were local from the start
	question uint64       // the number of the question that the upstream has not answered, or 0
	pull     *pull        // nil unless this node pulls the value
	failure  error        // why the latest source of a pull has failed
}

func peerOf(l *kernel.Link) location.Peer {
	return location.Peer{Node: l.Node, Address: l.Address, Link: l}
}

// linkOf returns the link to a peer, or nil if the upstream has named the peer.
func linkOf(p location.Peer) *kernel.Link {
	l, _ := p.Link.(*kernel.Link)
	return l
}

// track returns the record of an object that has a stored value, and creates it if necessary.
func (lt *Locations) track(o *ownership.Object) *trackedValue {
	v := o.Value()
	if t := lt.byID[o.ID]; t != nil && t.value == v {
		return t
	}
	lt.forget(o.ID)
	t := &trackedValue{object: o, value: v, upstream: lt.remote.UpstreamOf(o)}
	cfg := location.Config{Small: v.Size <= smallValueMax, AtUpstream: v.AtSender}
	if l := t.upstream; l != nil {
		// The objects that a peer has put into the value are lost with that peer. Only a reconstruction creates them
		// again.
		cfg.Owner = !kernel.IsBorrowed(o) && !slices.ContainsFunc(v.Refs, kernel.IsBorrowed)
		cfg.Upstream = peerOf(l)
	}
	t.state = location.New(cfg)
	lt.byID[o.ID] = t
	return t
}

// forget removes the record of a value. Its pull is cancelled, and the peers that wait for a source are refused.
func (lt *Locations) forget(oid id.Object) {
	if t := lt.byID[oid]; t != nil {
		lt.apply(t, t.state.Close())
	}
}

// objectFreed removes the record of an object that nobody holds.
func (lt *Locations) objectFreed(o *ownership.Object) {
	if t := lt.byID[o.ID]; t != nil && t.object == o {
		lt.forget(o.ID)
	}
}

// holdReleased removes the record of a value that this node no longer holds at its upstream, unless the bytes have
// arrived.
func (lt *Locations) holdReleased(oid id.Object) {
	if t := lt.byID[oid]; t != nil && t.state.State() != location.Local {
		lt.forget(oid)
	}
}

// arrived records that the bytes of a remote object are in the store.
func (lt *Locations) arrived(o *ownership.Object) {
	t := lt.track(o)
	t.question = 0
	lt.apply(t, t.state.Arrived())
}

// linkClosed forgets the copies and the questions of a peer.
func (lt *Locations) linkClosed(l *kernel.Link) {
	for _, t := range lt.byID {
		t.state.LinkClosed(l)
	}
}

// copiesOf returns the peers that have reported a copy of an object's value.
func (lt *Locations) copiesOf(o *ownership.Object) (nodes []peerref.Ref) {
	if t := lt.byID[o.ID]; t != nil && t.value == o.Value() {
		for _, p := range t.state.Copies() {
			nodes = append(nodes, linkOf(p).Ref())
		}
	}
	return nodes
}

// replaceUpstream asks another node to keep its copy of a value whose upstream's link has closed. It returns false if
// there is no copy.
func (lt *Locations) replaceUpstream(o *ownership.Object) bool {
	t := lt.byID[o.ID]
	if t == nil || t.value != o.Value() || t.state.State() == location.Local {
		return false
	}
	// The caller handles that.
	effects := slices.DeleteFunc(t.state.UpstreamLost(), func(e location.Effect) bool {
		return e.Kind == location.Lost
	})
	lt.apply(t, effects)
	return t.state.State() != location.Closed
}

// apply performs the effects of an event.
func (lt *Locations) apply(t *trackedValue, effects []location.Effect) {
	if t.state.State() == location.Closed {
		delete(lt.byID, t.object.ID)
		if p := t.pull; p != nil {
			t.pull = nil
			p.cancel(transfer.ErrGone)
		}
	}
	for _, e := range effects {
		switch r := e.Request; e.Kind {
		case location.Ask:
			m := &mobulav1.Location{Op: mobulav1.Location_OP_ASK, Receiving: r.Receiving}
			for _, node := range r.Avoid {
				m.Avoid = append(m.Avoid, node[:]...)
			}
			if r.Gone != (id.Node{}) {
				m.NodeId = r.Gone[:]
			}
			lt.askUpstream(t, m)
		case location.Answer:
			m := &mobulav1.Location{Op: mobulav1.Location_OP_FOUND, Number: r.Number, NodeId: lt.ID[:]}
			if e.Peer != (location.Peer{}) {
				m.NodeId, m.Address = e.Peer.Node[:], e.Peer.Address
			}
			lt.send(linkOf(r.From), t, m)
		case location.Refuse:
			lt.send(linkOf(r.From), t, &mobulav1.Location{Op: mobulav1.Location_OP_MISSING, Number: r.Number})
		case location.Fetch:
			lt.fetchFrom(t, e.Peer)
		case location.Keep:
			t.upstream = linkOf(e.Peer)
			lt.remote.moveHold(t.object, t.upstream, false)
			kernel.MarkShared(kernel.JobOf(t.object), t.upstream.Job, t.value.Refs)
			lt.askUpstream(t, &mobulav1.Location{Op: mobulav1.Location_OP_KEEP, Value: valueForPeer(t.value, false)})
		case location.Copied:
			lt.send(t.upstream, t, &mobulav1.Location{Op: mobulav1.Location_OP_COPIED})
		case location.Abandoned:
			lt.send(t.upstream, t, &mobulav1.Location{Op: mobulav1.Location_OP_ABANDONED})
		case location.Lost:
			lt.remote.upstreamFailed(t.object, t.failure)
		}
	}
}

// askUpstream sends a question. The answers to all earlier questions about the value are ignored from now on.
func (lt *Locations) askUpstream(t *trackedValue, m *mobulav1.Location) {
	lt.questions++
	t.question, m.Number = lt.questions, lt.questions
	lt.send(t.upstream, t, m)
}

func (lt *Locations) send(l *kernel.Link, t *trackedValue, m *mobulav1.Location) {
	m.ObjectId, m.Stamp = t.object.ID[:], t.value.Stamp
	lt.Loop.Send(l.Session, mobulav1.FrameKind_FRAME_KIND_LOCATION, m)
}

// OnLocation handles a Location frame.
func (lt *Locations) OnLocation(s *kernel.Session, m *mobulav1.Location) error {
	oid, err := id.ObjectFromBytes(m.GetObjectId())
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	reply := func(op mobulav1.Location_Op) {
		lt.Loop.Send(s, mobulav1.FrameKind_FRAME_KIND_LOCATION,
			&mobulav1.Location{Op: op, ObjectId: oid[:], Stamp: m.GetStamp(), Number: m.GetNumber()})
	}
	switch m.GetOp() {
	case mobulav1.Location_OP_ASK:
		if t := lt.named(s, oid, m); t != nil && !lt.damaged(t) {
			lt.apply(t, t.state.Locate(decodeAsk(s.Link, m)))
		} else {
			reply(mobulav1.Location_OP_MISSING)
		}
	case mobulav1.Location_OP_COPIED:
		if t := lt.named(s, oid, m); t != nil {
			lt.apply(t, t.state.Copied(peerOf(s.Link)))
		}
	case mobulav1.Location_OP_ABANDONED:
		if t := lt.named(s, oid, m); t != nil {
			t.state.Abandoned(s.Link.Node)
		}
	case mobulav1.Location_OP_KEEP:
		kept, err := lt.remote.keepCopy(s, oid, m.GetStamp(), m.GetValue())
		if kept {
			reply(mobulav1.Location_OP_KEPT)
		} else {
			reply(mobulav1.Location_OP_MISSING)
		}
		return err
	case mobulav1.Location_OP_FOUND, mobulav1.Location_OP_MISSING, mobulav1.Location_OP_KEPT:
		return lt.onAnswer(s, oid, m)
	case mobulav1.Location_OP_UNSPECIFIED:
	}
	return nil
}

// named returns the record of the value that a peer's frame names. It returns nil if this node does not have that
// value, or if the peer's job may not use the object.
func (lt *Locations) named(s *kernel.Session, oid id.Object, m *mobulav1.Location) *trackedValue {
	if o := lt.objects.Lookup(s, oid); hasStamp(o, m.GetStamp()) {
		return lt.track(o)
	}
	return nil
}

// hasStamp reports whether an object, which may be nil, has a stored value with that stamp.
func hasStamp(o *ownership.Object, stamp uint32) bool {
	return o != nil && o.Value() != nil && o.Value().Stored && o.Value().Stamp == stamp && stamp != 0
}

// damaged reports whether a local value is known to be in a corrupt spill file.
func (lt *Locations) damaged(t *trackedValue) bool {
	return t.state.State() == location.Local && lt.Store.FileState(t.object.ID) == objectstore.Damaged
}

// decodeAsk decodes an OP_ASK. It skips malformed node ids, which are only hints.
func decodeAsk(from *kernel.Link, m *mobulav1.Location) location.Request {
	r := location.Request{From: peerOf(from), Number: m.GetNumber(), Receiving: m.GetReceiving()}
	r.Gone, _ = id.FromBytes[id.Node](m.GetNodeId())
	for b := range slices.Chunk(m.GetAvoid(), len(id.Node{})) {
		if node, err := id.FromBytes[id.Node](b); err == nil {
			r.Avoid = append(r.Avoid, node)
		}
	}
	return r
}

// onAnswer handles the upstream's answer to OP_ASK or OP_KEEP.
func (lt *Locations) onAnswer(s *kernel.Session, oid id.Object, m *mobulav1.Location) error {
	t, kept := lt.byID[oid], m.GetOp() == mobulav1.Location_OP_KEPT
	if t == nil || t.upstream != s.Link || t.question == 0 || t.question != m.GetNumber() {
		if kept { // The value was freed or has arrived in the meantime.
			lt.Loop.Send(s, mobulav1.FrameKind_FRAME_KIND_RELEASE, &mobulav1.Release{ObjectIds: oid[:]})
		}
		return nil
	}
	node, err := id.FromBytes[id.Node](m.GetNodeId())
	switch {
	case m.GetOp() == mobulav1.Location_OP_MISSING:
		t.question, t.failure = 0, transfer.ErrGone
		lt.apply(t, t.state.UpstreamLost())
	case kept != (t.state.State() == location.Moving), !kept && err != nil:
		return &wire.ProtocolError{Reason: "malformed answer about the location of a value"}
	case kept:
		t.question = 0
		lt.remote.moveHold(t.object, s.Link, true)
		lt.apply(t, t.state.Kept())
	case node == s.Link.Node || node == lt.ID:
		// If the upstream names this node, its information is out of date, and it must relay the bytes.
		t.question = 0
		lt.apply(t, t.state.Found(peerOf(s.Link)))
	default:
		t.question = 0
		lt.apply(t, t.state.Found(location.Peer{Node: node, Address: m.GetAddress()}))
	}
	return nil
}

// Transfers describes the node's traffic, and the pulls that wait for room.
func (lt *Locations) Transfers() kernel.Transfers {
	return kernel.Transfers{
		SentBytes:     lt.sent.Load(),
		ReceivedBytes: lt.received.Load(),
		AwaitingRoom:  lt.jobsAwaitingRoom(),
	}
}

// Leftovers returns the number of tracked values and downloads.
func (lt *Locations) Leftovers() int { return len(lt.byID) + len(lt.downloads) }
