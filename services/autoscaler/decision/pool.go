package decision

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// plannedMax limits the new nodes of one group in one decision, and with that the time of the decision.
const plannedMax = 10_000

// pool is a group with its instances, during one decision.
type pool struct {
	Group
	record  *groupRecord
	members []*instanceRecord // those that are most worth keeping come first
	paused  bool

	// The new nodes that the group needs; they are not launched while it is paused.
	planned          int
	launchFor        *item                    // the first item that needs them; nil if only the minimum does
	launchForRequest bool                     // launchFor is a request
	kept             map[*instanceRecord]bool // the members that were given demand or requests
	drains           []Removal                // of members that are still running
}

// prepare applies what the group's nodes have shown, and orders the members.
func (g *pool) prepare(now int64) {
	if n := g.record.learned; n != nil {
		g.Resources, g.Labels = n.Total, maps.Clone(n.Labels)
		for _, own := range []string{
			"mobula.dev/node-id", "ray.io/node-id", "mobula.dev/address", "mobula.dev/instance", "mobula.dev/node-name",
		} {
			delete(g.Labels, own)
		}
	}
	g.paused, g.kept = g.record.retry.lasts(now), make(map[*instanceRecord]bool)
	slices.SortStableFunc(g.members, func(a, b *instanceRecord) int {
		return cmp.Compare(a.dispensability(), b.dispensability())
	})
	g.planned = g.belowMin()
}

// dispensability is low for an instance whose removal would cost most.
func (in *instanceRecord) dispensability() int {
	switch {
	case in.phase >= draining:
		return 4
	case in.phase != running:
		return 3
	case in.node.Protected:
		return 0
	case in.node.occupied():
		return 1
	default:
		return 2
	}
}

func (g *pool) count(phases ...phase) (n int) {
	for _, in := range g.members {
		if slices.Contains(phases, in.phase) {
			n++
		}
	}
	return n
}

// staying returns how many instances are not leaving.
func (g *pool) staying() int { return g.count(starting, running, lost) }

// room returns how many instances may be added. Those that are leaving still cost money, so they count.
func (g *pool) room() int { return min(max(0, g.Max-len(g.members)), plannedMax) }

// belowMin returns how many instances must be added to reach the minimum.
func (g *pool) belowMin() int { return min(max(0, g.Min-g.staying()), g.room()) }

func (g *pool) state(now int64) GroupState {
	s := GroupState{
		Group:    g.Group,
		Running:  g.count(running),
		Starting: g.count(starting, lost),
		Leaving:  g.count(draining, terminating),
	}
	for _, in := range g.members {
		if in.phase == running && !in.node.occupied() {
			s.Idle++
		}
	}
	if g.record.retry.lasts(now) {
		s.Failure = g.record.failure
	}
	return s
}

// shrink chooses the members that are beyond the maximum or no longer needed.
func (g *pool) shrink(now int64) {
	staying := g.staying()
	for _, in := range slices.Backward(g.members) {
		var reason string
		switch {
		case in.phase >= draining || in.node != nil && in.node.Protected:
			continue
		case staying > g.Max:
			reason = fmt.Sprintf("the group's maximum is %d", g.Max)
		case staying <= g.Min || g.kept[in] || in.phase == lost || now-in.neededAt < max(g.IdleTimeout, 1):
			continue
		case in.phase == starting:
			reason = "it has not joined, and has not been needed for " + formatDuration(g.IdleTimeout)
		default:
			reason = "it has been idle for " + formatDuration(g.IdleTimeout)
		}
		if staying--; in.phase == running {
			g.drains = append(g.drains, Removal{Instance: in.Instance, Node: in.node.ID, Reason: reason})
		} else {
			in.enter(terminating, now, reason)
		}
	}
}

// removals adds the members that leave to a decision.
func (g *pool) removals(now int64, d *Decision) {
	d.Drain = append(d.Drain, g.drains...)
	for _, in := range g.members {
		switch {
		case in.node != nil && in.node.Protected:
		case in.phase == draining:
			d.Drain = append(d.Drain, Removal{Instance: in.Instance, Node: in.node.ID, Reason: in.reason, Begun: true})
		case in.phase == terminating && !in.retry.lasts(now):
			in.retry.extend(now)
			d.Terminate = append(d.Terminate, Removal{Instance: in.Instance, Reason: in.reason})
		}
	}
}
