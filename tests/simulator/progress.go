package simulator

import (
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/tests/simulator/network"
	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

// This file checks that the cluster makes progress, and that a fault costs no more than it must.

const (
	// catchUpTime is how long a node may take to reach the control plane after a disturbance. An attempt lasts five
	// seconds, and the pause after it up to two.
	catchUpTime = 8 * time.Second
	// drainTime is how long a drain may take once the cluster is at rest.
	drainTime = time.Minute
	// detourTime is how long a get may wait for a silent node that has only passed its ref on.
	detourTime = 4 * time.Second
	// silenceTime is for how long a silent node may still get tasks that could run on another node.
	silenceTime = 1250 * time.Millisecond
)

// committedBy returns when the control plane must have what a node has recorded at some time. A disturbance only
// postpones that.
func committedBy(h *history, n *node, at time.Duration) time.Duration {
	for _, d := range h.disturbances { // They are in the order in which they began.
		if (d.machine == nil || d.machine == n.machine) && d.from <= at+commitTime && d.until >= at-2*commitTime {
			at = max(at, d.until+catchUpTime)
		}
	}
	return at + commitTime
}

// isSpared reports whether an attempt may have used no retry, because its node was drained.
func (r *run) isSpared() bool { return r.work.op.Retries > 0 && r.process.node.draining }

// hasAnnouncedDrain reports whether the sender of a task must have known that its receiver was draining, before their
// link was lost.
func hasAnnouncedDrain(h *history, hop hop) bool {
	n := hop.to
	return n.draining && n.isLost() && n.lost > committedBy(h, n, n.drainBegan)+commitTime &&
		!h.partitioned(hop.from, n) && !h.disturbed(n, 0, n.lost)
}

// checkWait checks how long a get of a put has taken. Such a get needs only the owner.
func checkWait(h *history, x *work, reader *run, since time.Duration) {
	owner, at, now := x.owner(), reader.process.node, h.clock.Now()
	if x.op.Kind != scenario.Put || now-since <= detourTime || !h.continues(reader) || owner.isDown() ||
		h.partitioned(owner, at) || h.disturbed(owner, since, now) || h.disturbed(at, since, now) {
		return
	}
	h.report(needlessWait, x, "%v has waited %v for %v, although %v is healthy", reader, now-since, x, owner)
}

// checkForwarding checks the tasks among the frames that a node writes to a peer.
func checkForwarding(h *history, n, peer *node, data []byte) {
	since := h.clock.Now()
	if peer.lostPower {
		since = peer.lost
	} else if peer.thaw != nil {
		since = peer.paused
	}
	// A node that has just been paused itself still has the peer's earlier frames to read.
	if silence := h.clock.Now() - since; silence > silenceTime && n.paused == 0 {
		for frame := range network.Frames(data) {
			if kindOf(frame) != mobulav1.FrameKind_FRAME_KIND_SUBMIT {
				continue
			}
			x := h.byID[id.Task(decode[mobulav1.Submit](frame[wire.HeaderSize:]).GetTaskId())]
			if x != nil && x.op.Kind == scenario.Task && x.group == nil && x.affinity() == nil {
				h.report(sentToSilentNode, x, "%v sends %v to %v, which has been silent for %v", n, x, peer, silence)
			}
		}
	}
}

// checkRepetition checks that a node sends no command twice before the first fault.
func checkRepetition(h *history, n *node, batch *mobulav1.Batch) {
	for _, c := range batch.GetCommands() {
		key := string(encode(c))
		if n.commands[key] && h.firstFault == 0 {
			h.report(repeatedCommand, nil, "%v repeats %s", n, variantName(c.GetKind()))
		}
		n.commands[key] = true
	}
}

// drainLimit returns how long a drain may take once the cluster is at rest. It may wait for a value that two other
// nodes can exchange only through the draining node.
func drainLimit(h *history) time.Duration {
	if isCut(h) {
		return stallDuringCut
	}
	return drainTime
}

// drains finds the draining nodes that have no reason to stay.
func (w *world) drains(fail failure) {
	h := w.history
	for _, n := range h.nodes {
		if n.draining && !n.isDown() && !h.disturbed(n, n.drainBegan, n.drainBegan+commitTime) &&
			h.partitionsOf(n) == 0 && !blocksDrain(h, n) && !w.keepsWaitingState(n) {
			fail(drainHangs, nil, "%v has been draining since %v", n, n.drainBegan)
		}
	}
}

// forceStuckDrains does what an operator must do if a drain waits for work that waits for the drain. An actor that
// cannot move does not start in a bundle of a draining node, although a driver or a task there may wait for it.
func (w *world) forceStuckDrains() {
	h := w.history
	awaitsBundle := func(x *work) bool {
		return x.op.Kind == scenario.Actor && x.op.Group != 0 && x.op.Retries == 0 && len(x.runs) == 0 &&
			isUnfinished(h, x)
	}
	if h.clock.Now()-max(h.active, h.sleepsUntil) < 2*scenario.Lease || !slices.ContainsFunc(h.works, awaitsBundle) {
		return
	}
	for _, n := range h.nodes {
		if n.draining && !n.isDown() {
			h.event("the drain of %v is forced", n)
			n.force()
		}
	}
}

// blocksDrain reports whether a node has a driver, unfinished work or an actor that cannot move.
func blocksDrain(h *history, n *node) bool {
	if slices.ContainsFunc(h.processes, func(p *process) bool {
		return p.node == n && slices.ContainsFunc(p.runs, (*run).isRunning)
	}) {
		return true
	}
	return slices.ContainsFunc(h.works, func(x *work) bool {
		in := x.liveIncarnation()
		switch {
		case x.op.Kind == scenario.Put || x.op.Kind == scenario.Group:
			return false
		case in == nil:
			return (x.owner() == n || slices.Contains(h.hosts(x), n)) && (isUnfinished(h, x) || mayRunOn(h, x))
		case x.op.Detached && (x.owner() == n || in.process.node == n):
			return x.op.Retries == 0 || len(x.args)+len(x.checkpoints) > 0
		default:
			return in.process.node == n &&
				(x.op.Retries == 0 || len(x.args)+len(x.passed)+len(x.checkpoints) > 0 && x.owner() == n)
		}
	})
}

// mayRunOn reports whether a task runs that a node may stop as an orphan, but need not.
func mayRunOn(h *history, x *work) bool {
	return x.abandoned != "" && !h.mustStopOrphan(x) && slices.ContainsFunc(x.runs, (*run).isRunning)
}

// isUnfinished reports whether some work that has not failed or been stopped still waits for its outcome.
func isUnfinished(h *history, x *work) bool {
	return !x.failed && h.reasonToStop(x) == "" &&
		!slices.ContainsFunc(x.runs, func(r *run) bool { return r.finished != 0 })
}
