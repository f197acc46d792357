package simulator

import (
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

// This file checks that a cluster has no trouble that its faults do not explain.

// These limits say how long nothing at all may happen while a script waits for its node.
const (
	// stallAfterFault allows for the declaration of a death, and for the two leases in which it is settled.
	stallAfterFault = 4 * scenario.Lease
	// stallDuringCut allows for a reader that asks for a value to be relayed after three pulls of 40 seconds.
	stallDuringCut = 150 * time.Second
	// stallWithoutCheckpoint allows for a call that uses ten retries while its actor waits for a node with its state.
	stallWithoutCheckpoint = 150 * time.Second
	// stallWhileHindered allows for a call of a durable actor that cannot restart. It uses its three attempts one after
	// another, and each may take 45 seconds.
	stallWhileHindered = 150 * time.Second
)

// checkStall is called before each event.
func checkStall(h *history) {
	from, now := max(h.active, h.sleepsUntil), h.clock.Now()
	if now-from <= quietTime {
		return
	}
	limit := quietTime
	switch {
	case slices.ContainsFunc(h.works, func(x *work) bool { return x.op.Durable && hindrance(h, x, from) != "" }):
		limit = stallWhileHindered
	case slices.ContainsFunc(h.partitions, func(p *partition) bool { return p.until > from }):
		limit = stallDuringCut
	case slices.ContainsFunc(h.works, func(x *work) bool { return hasLostCheckpoint(h, x) }):
		limit = stallWithoutCheckpoint
	case !isHealthy(h):
		limit = stallAfterFault
	}
	for _, p := range h.processes {
		for _, r := range p.runs {
			if w := r.waiting; w != nil && r.isRunning() && now-max(from, w.since) > limit {
				h.active = now // The report is an event too.
				h.report(stall, nil, "nothing has happened for %v, while %v waits in %v", now-from, r, w.op)
				return
			}
		}
	}
}

// isHealthy reports whether no fault has hit a node, the network or the servers so far.
func isHealthy(h *history) bool {
	return len(h.partitions) == 0 && len(h.disturbances) == 0 && len(h.brokenEnvironments) == 0 &&
		!slices.ContainsFunc(h.nodes, func(n *node) bool { return n.isDown() || n.draining })
}

// isCut reports whether two machines are still cut off from each other.
func isCut(h *history) bool {
	return slices.ContainsFunc(h.partitions, func(p *partition) bool { return p.until > h.clock.Now() })
}

// checkLog checks a line of a log. No fault explains an error or a breach of the protocol.
func checkLog(h *history, who string, r slog.Record) {
	for a := range r.Attrs {
		if err, ok := a.Value.Any().(error); ok && errors.As(err, new(*wire.ProtocolError)) {
			h.report(complaint, nil, "%s logs %q: %v", who, r.Message, err)
		}
	}
	if r.Level >= slog.LevelError || r.Level >= slog.LevelWarn && isHealthy(h) {
		h.report(complaint, nil, "%s logs %q", who, r.Message)
	}
}

// checkConsistency runs the product's own checks of its tables on each node that can take its lock.
func (w *world) checkConsistency() {
	for _, m := range w.machines {
		n := m.node
		if n.isDown() || n.stopping || m.isPaused() {
			continue
		}
		var errs []error
		n.parts.Loop.Locked(func() {
			errs = append(errs, n.parts.Remote.Locations.Check(),
				n.parts.Recovery.OwnerTransfers.Check(n.parts.Recovery.Renewer))
			for _, j := range n.parts.Kernel.Jobs.All() {
				errs = append(errs, remoteobjects.CheckRecords(j))
			}
		})
		if err := errors.Join(errs...); err != nil {
			w.history.report(inconsistent, nil, "%v: %v", n, err)
		}
	}
}

// garbage finds the objects that a node or a record still has, although nothing can need them. Holds stay for as long
// as a cut lasts.
func (w *world) garbage(fail failure) {
	h := w.history
	if isCut(h) {
		return
	}
	needed := mayBeNeeded(h)
	for _, x := range filter(h.works, func(x *work) bool { return !needed[x] && x.op.Kind != scenario.Group }) {
		for _, n := range filter(h.nodes, func(n *node) bool { return !n.isDown() }) {
			n.parts.Loop.Lock()
			o := n.parts.Dir.Lookup(x.id.Object(0))
			if n.parts.Loop.Unlock(); o != nil {
				fail(garbageOnNode, x, "%v still has %v", n, x)
			}
		}
		if !x.owner().isDown() && hasLineageRecord(w.servers.Stale(), x) {
			fail(garbageInRecords, x, "%v still has a record", x)
		}
	}
}

// mayBeNeeded returns the work that a process holds or that may still run, with all that its values and its lineage
// name.
func mayBeNeeded(h *history) map[*work]bool {
	next := filter(h.works, func(x *work) bool {
		return x.op.Kind == scenario.Actor && x.op.Detached &&
			(x.stopped == 0 || x.liveIncarnation() != nil || x.mayHaveMissedDeletion() || hasUncommittedExit(h, x)) ||
			x.op.Kind != scenario.Actor && x.isUnfinished() && !x.job.hasEnded() ||
			slices.ContainsFunc(x.runs, (*run).isRunning)
	})
	for _, p := range filter(h.processes, func(p *process) bool { return p.exited == 0 }) {
		for oid := range p.objects {
			next = append(next, h.byID[oid.Task()])
		}
	}
	needed := make(map[*work]bool)
	for ; len(next) > 0; next = next[1:] {
		if x := next[0]; x != nil && !needed[x] {
			needed[x] = true
			next = slices.Concat(next, x.contains, x.args, x.passed, x.checkpoints, h.candidates(x),
				[]*work{x.actor, x.handle})
		}
	}
	return needed
}
