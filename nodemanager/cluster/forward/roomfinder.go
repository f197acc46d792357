package forward

import (
	"slices"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// roomFinder tells Spillback which peers have room for the tasks of a template. Where it does not know, it asks the
// peer for a capacity report. It never assigns a task, and its state is in the links and the templates.
type roomFinder struct {
	*kernel.Shared
	peers  *peers.Links
	remote *remoteobjects.Table
	nodes  *NodeDirectory
}

// capacityAt returns how many more tasks of a template the peer of a link accepts. If there is no free capacity, it
// requests a new report.
func (rf *roomFinder) capacityAt(l *kernel.Link, t *kernel.Template) int {
	fw := forwardingOf(l)
	p := fw.capacity[t]
	if p == nil {
		p = fw.trackCapacity(t)
		rf.templateNumber(l, t)
	}
	switch free := fw.freeFor(t); {
	case p.declined || l.Draining && !p.sendsDespiteDrain(l, t, rf.Loop.Now()):
		return 0
	case free > 0:
		return free
	default:
		rf.requestReport(l, t)
		return 0
	}
}

// roomAt is capacityAt with the number of tasks that the peer would start at once. A peer on which the tasks may not
// run has no room. Nor has a peer with accelerators while a plain node has room, or has not answered the template's
// first request.
func (rf *roomFinder) roomAt(l *kernel.Link, t *kernel.Template) scheduler.Room {
	if l.Session == nil || len(t.Routing.Targets) > 0 && !slices.Contains(t.Routing.Targets, l.Node) {
		return scheduler.Room{}
	}
	if fw := forwardingOf(l); rf.Loop.Now()-fw.heardAt > int64(silenceMax) {
		if p := fw.capacity[t]; p != nil && p.reported {
			p.expire()
		}
	}
	free := rf.capacityAt(l, t)
	if free > 0 && forwardingOf(l).accelerated {
		plain, unknown := rf.plainPeer(t, 0)
		if plain != nil || unknown && searchOf(t).preference.isNew(rf.Loop.Now()) {
			return scheduler.Room{}
		}
	}
	p := forwardingOf(l).capacity[t]
	return scheduler.Room{Free: free, Idle: min(free, max(0, int(max(1, p.concurrent))-int(p.taken)))}
}

// requestReport asks a peer for a capacity report, unless a request is outstanding or it is too early for another.
func (rf *roomFinder) requestReport(l *kernel.Link, t *kernel.Template) {
	fw := forwardingOf(l)
	if p := fw.capacity[t]; !p.asked && rf.Loop.Now() >= p.next {
		p.onRequested(fw.unrepeatableBeside(p))
		rf.Loop.Send(l.Session, mobulav1.FrameKind_FRAME_KIND_VACANCY, &mobulav1.Vacancy{
			Template:    rf.templateNumber(l, t),
			Asks:        true,
			AskedNs:     rf.Loop.Now(),
			RoundTripNs: fw.roundTrip.Ns(),
			AnyBundle:   takesAnyBundle(t, rf.Loop.Now()),
		})
	}
}

// preferredPeer returns a peer that a task prefers and that has room. If there is none, unknown says that one may still
// report room.
func (rf *roomFinder) preferredPeer(t *kernel.Task, since int64) (l *kernel.Link, unknown bool) {
	tmpl := t.Template
	if l = peerWithArguments(t, rf.remote); l != nil {
		if l.Session != nil && rf.capacityAt(l, tmpl) > 0 {
			return l, false
		}
		if l.Session != nil && awaitsReport(l, tmpl, since) {
			return nil, true
		}
	}
	if !rf.nodes.isAccelerated() || tmpl.Class.Queued() > 0 || hasLargeLocalArgs(t) {
		return nil, false
	}
	return rf.plainPeer(tmpl, since)
}

// plainPeer is preferredPeer for the plain nodes. If none has room, it connects to further ones.
func (rf *roomFinder) plainPeer(t *kernel.Template, since int64) (_ *kernel.Link, unknown bool) {
	p := &searchOf(t).preference
	plain, known := p.plainNodes(t, rf.nodes, rf.Shared)
	if !known || len(plain) == 0 {
		return nil, !known && !rf.nodes.isOverdue()
	}
	for _, l := range t.Job.Links {
		if _, ok := plain[l.Node]; !ok {
			continue
		}
		if l.Session != nil && rf.capacityAt(l, t) > 0 {
			return l, false
		}
		unknown = unknown || awaitsReport(l, t, since)
	}
	if !unknown {
		for _, node := range p.nodesToConnect(t.Job, rf.ID, rf.Loop.Now()) {
			rf.peers.Connect(t.Job, node, plain[node])
			unknown = true
		}
	}
	return nil, unknown
}

// hasIdlePeer reports whether a peer other than busy would start a task of a template at once.
func (rf *roomFinder) hasIdlePeer(t *kernel.Template, busy *kernel.Link) bool {
	return rf.idlePeer(t, func(l *kernel.Link) bool { return l != busy }) != nil
}

// idlePeer returns a suitable peer that would start a task of a template at once, or nil. It asks the peers that would
// not for new reports, because a peer does not report that other work has left it.
func (rf *roomFinder) idlePeer(t *kernel.Template, suitable func(*kernel.Link) bool) *kernel.Link {
	for _, l := range usableLinks(t) {
		if !suitable(l) {
			continue
		}
		room := rf.roomAt(l, t)
		switch p := forwardingOf(l).capacity[t]; {
		case room.Idle > 0:
			return l
		case room.Free > 0 && rf.Loop.Now() >= p.next: // Without room, roomAt has asked.
			rf.requestReport(l, t)
			p.pauseUntil(rf.Loop.Now() + requestPause(t.Job))
		}
	}
	return nil
}

// templateNumber returns the number under which the peer of a link knows a template. It first sends the template if
// necessary.
func (rf *roomFinder) templateNumber(l *kernel.Link, t *kernel.Template) uint32 {
	fw := forwardingOf(l)
	if number := fw.numbers[t]; number != 0 {
		return number
	}
	number := fw.assignNumber(t)
	m := proto.CloneOf(t.Frame)
	m.Id = number
	if t.Code != nil {
		rf.remote.AnnounceOwners(l, t.Code)
	}
	rf.Loop.Send(l.Session, mobulav1.FrameKind_FRAME_KIND_TEMPLATE, m)
	return number
}
