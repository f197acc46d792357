package placement

import (
	"fmt"
	"slices"
)

const (
	// pendingMax is how many pending groups are remembered. Beyond that, those with the lowest priorities are
	// forgotten.
	pendingMax = 16
	// pendingNs is how long a request counts as pending. An owner repeats its request at least every two seconds.
	pendingNs = 3_000_000_000
)

// pendingGroup is a group that did not fit when its owner last asked.
type pendingGroup struct {
	*Group
	until int64
}

// precedes reports whether a group is served before another. Within a priority, damaged groups come first.
func (g *Group) precedes(other *Group) bool {
	return g.Priority > other.Priority || g.Priority == other.Priority && g.Damaged && !other.Damaged
}

// PlaceInTurn is Place for a cluster that jobs share. The group does not get resources into which a pending group that
// precedes it fits. If it may wait, it can get resources that running tasks hold. now is the time in nanoseconds.
func (c *Cluster) PlaceInTurn(g *Group, now int64) Assignment {
	c.now = now
	c.pending = slices.DeleteFunc(c.pending, func(p pendingGroup) bool {
		return p.ID == g.ID || p.until <= now || p.until > now+pendingNs
	})
	var ahead *Group
	var aside []portion
	at := 0
	for ; at < len(c.pending) && c.pending[at].precedes(g); at++ {
		if p := c.pending[at].Group; c.setAside(p, &aside) && ahead == nil {
			ahead = p
		}
	}
	places := c.placeOrWait(g)
	addFree(aside, 1)
	switch {
	case len(places.Nodes) > 0, places.Never && !g.Damaged:
		return places
	case places.Never: // The group keeps its turn, because a node may replace the one that it has lost.
	case ahead == nil:
		places.Reason += c.tasksAhead(g)
	case ahead.Priority == g.Priority:
		places.Reason += fmt.Sprintf("; a placement group of job %x is ahead, because it has lost bundles", ahead.Job)
	default:
		places.Reason += fmt.Sprintf("; a placement group of job %x is ahead with priority %d",
			ahead.Job, ahead.Priority)
	}
	if g.ID != "" {
		c.pending = append(c.pending, pendingGroup{})
		copy(c.pending[at+1:], c.pending[at:])
		c.pending[at] = pendingGroup{g, now + pendingNs}
		c.pending = c.pending[:min(len(c.pending), pendingMax)]
	}
	if blocked := c.deadlocked(g); len(blocked) > 0 {
		places.YieldRank = len(blocked) - slices.Index(blocked, g)
		places.Reason += fmt.Sprintf("; it is one of %d placement groups that have lost bundles, and that each keep "+
			"what another needs", len(blocked))
	}
	return places
}

// portion is some units of a resource on one node.
type portion struct {
	free  *int64
	units int64
}

// addFree adds portions to the free resources (sign 1), or subtracts them (sign -1).
func addFree(portions []portion, sign int64) {
	for _, a := range portions {
		*a.free += sign * a.units
	}
}

// setAside places a pending group, appends what that has subtracted to aside, and reports whether the group fits.
func (c *Cluster) setAside(g *Group, aside *[]portion) bool {
	c.settingAside = true
	nodes := c.placeOrWait(g).Nodes
	c.settingAside = false
	for bundle, nodeID := range nodes {
		for _, q := range g.Bundles[bundle].GetDemand() {
			if q.GetUnits() > 0 {
				*aside = append(*aside, portion{&c.columns[q.GetName()].free[c.slots[nodeID]], q.GetUnits()})
			}
		}
	}
	return len(nodes) > 0
}

// placeOrWait places a group into the free resources, or else into those that tasks will free. The tasks of the group's
// own job do not count: a group that holds some of its bundles could keep those tasks from finishing.
func (c *Cluster) placeOrWait(g *Group) Assignment {
	places := c.Place(g)
	if len(places.Nodes) > 0 || places.Never || !g.MayWait {
		return places
	}
	var held []portion
	for slot := range c.nodes {
		for _, q := range c.nodes[slot].reported {
			for _, u := range q.GetTasks() {
				if string(u.GetJobId()) != g.Job && u.GetPriority() <= g.Priority &&
					slices.Contains(c.nodes[slot].owns, q.GetName()) {
					col := c.columns[q.GetName()]
					held = append(held, portion{
						&col.free[slot], max(0, min(u.GetUnits(), col.total[slot]-col.free[slot])),
					})
					addFree(held[len(held)-1:], 1)
				}
			}
		}
	}
	if len(held) == 0 {
		return places
	}
	defer addFree(held, -1)
	if later := c.Place(g); len(later.Nodes) > 0 {
		return Assignment{Nodes: later.Nodes, Waits: true}
	}
	return places
}

// tasksAhead returns a clause that names a job with a higher priority whose tasks hold a resource that the group needs,
// or "".
func (c *Cluster) tasksAhead(g *Group) string {
	needed := c.demandOf(g).names
	for slot := range c.nodes {
		for _, q := range c.nodes[slot].reported {
			for _, u := range q.GetTasks() {
				if u.GetPriority() > g.Priority && slices.Contains(needed, q.GetName()) {
					return fmt.Sprintf("; job %x is ahead with priority %d", u.GetJobId(), u.GetPriority())
				}
			}
		}
	}
	return ""
}
