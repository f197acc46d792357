package remoteobjects

import (
	"slices"
	"sync/atomic"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/cluster/distribution"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/pure/objectpull"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/peerref"
	"github.com/mobula-dev/mobula/nodemanager/system/objectstore"
	"github.com/mobula-dev/mobula/nodemanager/system/transfer"
)

// Locations moves the bytes of stored values between nodes. It tells peers where the copies of a value are, runs
// this node's pulls (locations_pull.go), and serves bytes to other nodes (locations_serve.go). Package objectpull makes
// the decisions, and Locations exchanges the Location frames and performs the effects. The holds that keep a
// value alive belong to Table.
//
// Invariants:
//   - A record describes the current value of its object. It is removed when the object is freed or gets another value.
//   - A record that is not objectpull.Local has the same upstream as the object's Record.
//   - Every question of a peer is answered, unless the link closes.
//   - Bytes with different stamps never meet in one download.
type Locations struct {
	*kernel.Shared
	objects *objects.Table
	peers   *peers.Links
	remote  *Table
	traffic *distribution.Traffic

	byID      map[id.Object]*trackedValue // the values that this node pulls, or about which peers have asked
	questions uint64                      // the number of the latest OP_ASK or OP_KEEP
	puller    objects.StoreClient
	downloads map[*pull]struct{} // the pulls whose buffers are in use, by the pull itself or by other nodes
	starting  *batch             // the latest batch of pulls, or nil
	filling   int                // the pulls that have room, and have not finished
	progress  struct {
		bytes uint64 // the bytes that had arrived when it was last compared
		at    int64  // when it was seen to grow, or when a pull got room
	}

	sent atomic.Uint64 // bytes of values since the node started
}

// trackedValue is the record of one stored value.
type trackedValue struct {
	locations *Locations
	state     *objectpull.Object
	object    *ownership.Object
	value     *ownership.Value
	upstream  *kernel.Link // nil if the bytes were local from the start
	question  uint64       // the number of the question that the upstream has not answered, or 0
	pull      *pull        // nil unless this node pulls the value
	failure   error        // why the latest source of a pull has failed
}

// SendTo implements distribution.Offered.
func (t *trackedValue) SendTo(reader objectpull.Peer, m *mobulav1.Location) {
	t.locations.send(linkOf(reader), t, m)
}

func peerOf(l *kernel.Link) objectpull.Peer {
	return objectpull.Peer{Node: l.Node, Address: l.Address, Link: l}
}

// linkOf returns the link to a peer, or nil if the upstream has named the peer.
func linkOf(p objectpull.Peer) *kernel.Link {
	l, _ := p.Link.(*kernel.Link)
	return l
}

// track returns the record of an object that has a stored value, and creates it if necessary.
func (lc *Locations) track(o *ownership.Object) *trackedValue {
	v := o.Value()
	if t := lc.byID[o.ID]; t != nil && t.value == v {
		return t
	}
	lc.forget(o.ID)
	t := &trackedValue{locations: lc, object: o, value: v, upstream: lc.remote.UpstreamOf(o)}
	cfg := objectpull.Config{Size: v.Size, AtUpstream: v.AtSender}
	if l := t.upstream; l != nil {
		// The objects that a peer has put into the value are lost with that peer. Only a reconstruction creates them
		// again.
		cfg.Owner = !kernel.IsBorrowed(o) && !slices.ContainsFunc(v.Refs, kernel.IsBorrowed)
		cfg.Upstream = peerOf(l)
	}
	t.state = lc.traffic.NewObject(t, cfg)
	lc.byID[o.ID] = t
	return t
}

// forget removes the record of a value. Its pull is cancelled, and the peers that wait for a source are refused.
func (lc *Locations) forget(oid id.Object) {
	if t := lc.byID[oid]; t != nil {
		lc.apply(t, t.state.Close())
	}
}

// objectFreed removes the record of an object that nobody holds.
func (lc *Locations) objectFreed(o *ownership.Object) {
	if t := lc.byID[o.ID]; t != nil && t.object == o {
		lc.forget(o.ID)
	}
}

// holdReleased removes the record of a value that this node no longer holds at its upstream, unless the bytes have
// arrived.
func (lc *Locations) holdReleased(oid id.Object) {
	if t := lc.byID[oid]; t != nil && t.state.State() != objectpull.Local {
		lc.forget(oid)
	}
}

// arrived records that the bytes of a remote object are in the store.
func (lc *Locations) arrived(o *ownership.Object) {
	t := lc.track(o)
	t.question = 0
	lc.apply(t, t.state.Arrived())
}

// linkClosed forgets the copies and the questions of a peer.
func (lc *Locations) linkClosed(l *kernel.Link) {
	for _, t := range lc.byID {
		t.state.LinkClosed(l)
	}
}

// copiesOf returns the peers that have reported a copy of an object's value.
func (lc *Locations) copiesOf(o *ownership.Object) (nodes []peerref.Ref) {
	if t := lc.byID[o.ID]; t != nil && t.value == o.Value() {
		for _, p := range t.state.Copies() {
			nodes = append(nodes, linkOf(p).Ref())
		}
	}
	return nodes
}

// replaceUpstream asks another node to keep its copy of a value whose upstream's link has closed. It returns false if
// there is no copy.
func (lc *Locations) replaceUpstream(o *ownership.Object) bool {
	t := lc.byID[o.ID]
	if t == nil || t.value != o.Value() || t.state.State() == objectpull.Local {
		return false
	}
	// The caller handles that.
	effects := slices.DeleteFunc(t.state.UpstreamLost(), func(e objectpull.Effect) bool {
		return e.Kind == objectpull.Lost
	})
	lc.apply(t, effects)
	return t.state.State() != objectpull.Closed
}

// apply performs the effects of an event.
func (lc *Locations) apply(t *trackedValue, effects []objectpull.Effect) {
	if t.state.State() == objectpull.Closed {
		delete(lc.byID, t.object.ID)
		if p := t.pull; p != nil {
			t.pull = nil
			p.cancel(transfer.ErrGone)
		}
	}
	for _, e := range effects {
		switch r := e.Request; e.Kind {
		case objectpull.Ask:
			lc.askUpstream(t, distribution.EncodeAsk(r))
		case objectpull.Answer:
			m := distribution.EncodeSource(mobulav1.Location_OP_FOUND, lc.ID, e.Peer)
			m.Number = r.Number
			t.SendTo(r.From, m)
		case objectpull.Refuse:
			t.SendTo(r.From, &mobulav1.Location{Op: mobulav1.Location_OP_MISSING, Number: r.Number})
		case objectpull.Fetch:
			lc.fetchFrom(t, e.Peer)
		case objectpull.Keep:
			t.upstream = linkOf(e.Peer)
			lc.remote.moveHold(t.object, t.upstream, false)
			kernel.MarkShared(kernel.JobOf(t.object), t.upstream.Job, t.value.Refs)
			lc.askUpstream(t, &mobulav1.Location{Op: mobulav1.Location_OP_KEEP, Value: valueForPeer(t.value, false)})
		case objectpull.Copied:
			lc.send(t.upstream, t, &mobulav1.Location{Op: mobulav1.Location_OP_COPIED})
		case objectpull.Abandoned:
			lc.send(t.upstream, t, &mobulav1.Location{Op: mobulav1.Location_OP_ABANDONED})
		case objectpull.Lost:
			lc.remote.upstreamFailed(t.object, t.failure)
		}
	}
}

// askUpstream sends a question. The answers to all earlier questions about the value are ignored from now on.
func (lc *Locations) askUpstream(t *trackedValue, m *mobulav1.Location) {
	lc.questions++
	t.question, m.Number = lc.questions, lc.questions
	lc.send(t.upstream, t, m)
}

func (lc *Locations) send(l *kernel.Link, t *trackedValue, m *mobulav1.Location) {
	m.ObjectId, m.Stamp = t.object.ID[:], t.value.Stamp
	lc.Loop.Send(l.Session, mobulav1.FrameKind_FRAME_KIND_LOCATION, m)
}

// OnLocation handles a Location frame.
func (lc *Locations) OnLocation(s *kernel.Session, m *mobulav1.Location) error {
	if m.GetOp() == mobulav1.Location_OP_RATE {
		lc.traffic.OnRate(s.Link.Node, m)
		return nil
	}
	oid, err := id.ObjectFromBytes(m.GetObjectId())
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	reply := func(op mobulav1.Location_Op) {
		lc.Loop.Send(s, mobulav1.FrameKind_FRAME_KIND_LOCATION,
			&mobulav1.Location{Op: op, ObjectId: oid[:], Stamp: m.GetStamp(), Number: m.GetNumber()})
	}
	switch m.GetOp() {
	case mobulav1.Location_OP_ASK:
		if t := lc.named(s, oid, m); t != nil && !lc.damaged(t) {
			lc.apply(t, t.state.Locate(distribution.DecodeAsk(peerOf(s.Link), m)))
		} else {
			reply(mobulav1.Location_OP_MISSING)
		}
	case mobulav1.Location_OP_COPIED:
		if t := lc.named(s, oid, m); t != nil {
			lc.apply(t, t.state.Copied(peerOf(s.Link)))
		}
	case mobulav1.Location_OP_ABANDONED:
		if t := lc.named(s, oid, m); t != nil {
			t.state.Abandoned(s.Link.Node)
		}
	case mobulav1.Location_OP_KEEP:
		kept, err := lc.remote.keepCopy(s, oid, m.GetStamp(), m.GetValue())
		if kept {
			reply(mobulav1.Location_OP_KEPT)
		} else {
			reply(mobulav1.Location_OP_MISSING)
		}
		return err
	case mobulav1.Location_OP_FOUND, mobulav1.Location_OP_MISSING, mobulav1.Location_OP_KEPT:
		return lc.onAnswer(s, oid, m)
	case mobulav1.Location_OP_MOVE:
		source, err := distribution.DecodeSource(peerOf(s.Link), lc.ID, m)
		if t := lc.byID[oid]; err == nil && t != nil && t.upstream == s.Link && t.value.Stamp == m.GetStamp() {
			lc.apply(t, t.state.Moved(source))
		}
	case mobulav1.Location_OP_UNSPECIFIED, mobulav1.Location_OP_RATE:
	}
	return nil
}

// named returns the record of the value that a peer's frame names. It returns nil if this node does not have that
// value, or if the peer's job may not use the object.
func (lc *Locations) named(s *kernel.Session, oid id.Object, m *mobulav1.Location) *trackedValue {
	if o := lc.objects.Lookup(s, oid); hasStamp(o, m.GetStamp()) {
		return lc.track(o)
	}
	return nil
}

// hasStamp reports whether an object, which may be nil, has a stored value with that stamp.
func hasStamp(o *ownership.Object, stamp uint32) bool {
	return o != nil && o.Value() != nil && o.Value().Stored && o.Value().Stamp == stamp && stamp != 0
}

// damaged reports whether a local value is known to be in a corrupt spill file.
func (lc *Locations) damaged(t *trackedValue) bool {
	return t.state.State() == objectpull.Local && lc.Store.FileState(t.object.ID) == objectstore.Damaged
}

// onAnswer handles the upstream's answer to OP_ASK or OP_KEEP.
func (lc *Locations) onAnswer(s *kernel.Session, oid id.Object, m *mobulav1.Location) error {
	t, kept := lc.byID[oid], m.GetOp() == mobulav1.Location_OP_KEPT
	if t == nil || t.upstream != s.Link || t.question == 0 || t.question != m.GetNumber() {
		if kept { // The value was freed or has arrived in the meantime.
			lc.Loop.Send(s, mobulav1.FrameKind_FRAME_KIND_RELEASE, &mobulav1.Release{ObjectIds: oid[:]})
		}
		return nil
	}
	source, err := distribution.DecodeSource(peerOf(s.Link), lc.ID, m)
	switch {
	case m.GetOp() == mobulav1.Location_OP_MISSING:
		t.question, t.failure = 0, transfer.ErrGone
		lc.apply(t, t.state.UpstreamLost())
	case kept != (t.state.State() == objectpull.Moving), !kept && err != nil:
		return &wire.ProtocolError{Reason: "malformed answer about the location of a value"}
	case kept:
		t.question = 0
		lc.remote.moveHold(t.object, s.Link, true)
		lc.apply(t, t.state.Kept())
	default:
		t.question = 0
		lc.apply(t, t.state.Found(source))
	}
	return nil
}

// Transfers describes the node's traffic, and the pulls that wait for room.
func (lc *Locations) Transfers() kernel.Transfers {
	return kernel.Transfers{
		SentBytes:     lc.sent.Load(),
		ReceivedBytes: lc.traffic.ValueBytes(),
		AwaitingRoom:  lc.jobsAwaitingRoom(),
	}
}

// Leftovers returns the number of tracked values and downloads.
func (lc *Locations) Leftovers() int { return len(lc.byID) + len(lc.downloads) }
