package simulator

import (
	"slices"

	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

// affinity returns the machine that some work asks for, or nil.
func (x *work) affinity() *machine {
	machines := x.owner().machine.world.machines
	if x.group != nil || x.op.On <= scenario.Anywhere || int(x.op.On) > len(machines) {
		return nil
	}
	return machines[x.op.On-1]
}

// checkPlacement checks that work starts on the node that it asks for. A soft affinity gives way to a busy node.
func checkPlacement(h *history, r *run) {
	x, n := r.code, r.process.node
	if m := x.affinity(); m != nil && m != n.machine &&
		(x.op.Hard || !x.op.CPU && !mayMissAffinity(h, x) && !waitedForOtherWorkers(h, r)) {
		h.report(wrongNode, x, "%v starts, although it asks for %v", r, m.number)
	}
}

// waitedForOtherWorkers reports whether work that asks for its own node has needed a process there, while earlier work
// of that node had its arguments and still waited for its start.
func waitedForOtherWorkers(h *history, r *run) bool {
	x := r.code
	return x.op.Isolated && x.affinity() == x.owner().machine && slices.ContainsFunc(h.works, func(y *work) bool {
		return y.at < x.at && y.owner() == x.owner() && (y.op.Kind == scenario.Task || y.op.Kind == scenario.Actor) &&
			len(h.hops(y)) == 0 && (len(y.runs) == 0 || y.runs[0].began > x.at) &&
			!slices.ContainsFunc(y.args, func(arg *work) bool { return arg.op.HasBody() && isUnfinished(h, arg) })
	})
}

// mayMissAffinity reports whether the node that some work asks for may have been absent, draining, out of reach or
// without its environment.
func mayMissAffinity(h *history, x *work) bool {
	m := x.affinity()
	return m != nil && (m.joinedLate || mayLackEnvironment(h, x, 0) || slices.ContainsFunc(h.nodes, func(n *node) bool {
		return n.machine == m && (n.isDown() || n.draining) || h.cutOff(n, m.node, 0)
	}))
}
