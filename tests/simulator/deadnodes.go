package simulator

import (
	"bytes"

	"github.com/mobula-dev/mobula/controlplane/state"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/tests/simulator/network"
)

// This file has invariant 9: a dead node changes nothing. A node handles each message without delay, so whatever it
// does at a later time than a message has arrived, it does with the knowledge of that message.

// These counts show which races a run has had.
const (
	leaseEnds         = "race: a lease expires"
	commandOfDeadNode = "race: a command of a dead node arrives"
	helloOfDeadNode   = "race: a dead node opens a connection"
	welcomeOfDeadNode = "race: a dead node accepts a connection"
)

// checkDeadSender checks the commands of a node that the control plane has declared dead.
func (h *history) checkDeadSender(sender *node, before, after *state.View) {
	if sender.declaredDead == 0 {
		return
	}
	if h.counts[commandOfDeadNode]++; before.Revision() == after.Revision() {
		return
	}
	for _, x := range h.works {
		if in := x.liveIncarnation(); in != nil && !in.process.node.isDown() && h.mustRun(x) && h.isHeld(x) {
			if was, is := actorRecord(before, x), actorRecord(after, x); isLive(was) &&
				(!isLive(is) || was.GetIncarnation() != is.GetIncarnation()) {
				h.report(deadNodeKills, x, "%v has recorded the death of %v, which runs in %s",
					sender, x, in.process.name)
				x.broken = true
				return
			}
		}
	}
	h.report(deadNodeWrites, nil, "the commands of %v have been applied", sender)
}

// noteDeaths records which epochs are dead according to a message that a node has received from a watch.
func (h *history) noteDeaths(watcher *node, m *mobulav1.WatchRecordsResponse) {
	for _, e := range m.GetEvents() {
		r := e.GetRecord().GetNode()
		for _, n := range h.nodes {
			epoch, newest := n.ref.GetEpoch(), r.GetRef().GetEpoch()
			dead := epoch < newest || epoch == newest && r.GetStatus() == mobulav1.NodeStatus_NODE_STATUS_DEAD
			if dead && bytes.Equal(n.ref.GetNodeId(), r.GetRef().GetNodeId()) && watcher.toldDead[n] == 0 {
				watcher.toldDead[n] = h.clock.Now()
			}
		}
	}
}

func (h *history) knowsDead(n, peer *node) bool {
	return n.toldDead[peer] != 0 && n.toldDead[peer] < h.clock.Now()
}

// checkLease is called when a node sends something to the servers or to a peer.
func (h *history) checkLease(n *node, what string) {
	if n.leaseEnded != 0 && n.leaseEnded < h.clock.Now() {
		h.report(sendsAfterLease, nil, "%v sends %s", n, what)
	}
}

// checkWrite checks the frames that a node writes to a peer. A node that opens a connection cannot know which epoch
// will answer.
func (h *history) checkWrite(n, peer *node, data []byte) {
	h.checkLease(n, "a frame")
	if !h.knowsDead(n, peer) {
		return
	}
	for frame := range network.Frames(data) {
		if kind := kindOf(frame); wire.Frame(frame).Channel() != 0 ||
			kind != mobulav1.FrameKind_FRAME_KIND_HELLO && kind != mobulav1.FrameKind_FRAME_KIND_REFUSED {
			h.report(deadNodeIsHeard, nil, "%v sends %v to %v", n, kind, peer)
		}
	}
}

// checkReceipt checks a message that arrives at an open end of a connection. Only the first message of a connection may
// come from a dead epoch, because it names that epoch.
func (h *history) checkReceipt(n, peer *node, data []byte) {
	if !h.knowsDead(n, peer) {
		return
	}
	switch kind := kindOf(data); kind {
	case mobulav1.FrameKind_FRAME_KIND_HELLO:
		h.counts[helloOfDeadNode]++
	case mobulav1.FrameKind_FRAME_KIND_WELCOME:
		h.counts[welcomeOfDeadNode]++
	case mobulav1.FrameKind_FRAME_KIND_REFUSED:
	default:
		h.report(deadNodeIsHeard, nil, "%v reads %v from %v", n, kind, peer)
	}
}
