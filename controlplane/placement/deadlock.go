package placement

import (
	"cmp"
	"slices"
)

// deadlocked returns damaged groups that block each other, if the pending group g is among them. None of them fits now,
// and each would fit if the others gave up their bundles. The most important group comes first.
func (c *Cluster) deadlocked(g *Group) []*Group {
	var groups []*Group
	for _, p := range c.pending {
		if len(p.Kept) > 0 {
			groups = append(groups, p.Group)
		}
	}
	if len(groups) < 2 || !slices.Contains(groups, g) {
		return nil
	}
	groups = slices.DeleteFunc(groups, func(x *Group) bool { return c.fitsWithout(x, nil) })
	slices.SortFunc(groups, func(a, b *Group) int {
		return cmp.Or(cmp.Compare(b.Priority, a.Priority), cmp.Compare(a.ID, b.ID))
	})
	for at := c.firstStuck(groups); at >= 0; at = c.firstStuck(groups) {
		groups = slices.Delete(groups, at, at+1)
	}
	// A group whose bundles the others cannot use only waits for them. It is not enough that they could do without
	// those bundles, because their own may have work, which is never stopped.
	for _, x := range slices.Clone(groups) {
		others := slices.DeleteFunc(slices.Clone(groups), func(y *Group) bool { return y == x })
		if !slices.ContainsFunc(others, x.keepsResourceFor) && c.firstStuck(others) < 0 {
			groups = others
		}
	}
	if !slices.Contains(groups, g) {
		return nil
	}
	return groups
}

// keepsResourceFor reports whether the kept bundles of a group have a kind of resource that another group asks for.
func (g *Group) keepsResourceFor(other *Group) bool {
	kept := make(map[string]bool)
	for _, bundle := range g.Kept {
		for _, q := range bundle.GetDemand() {
			kept[q.GetName()] = true
		}
	}
	for _, bundle := range other.Bundles {
		for _, q := range bundle.GetDemand() {
			if kept[q.GetName()] {
				return true
			}
		}
	}
	return false
}

// firstStuck returns the index of a group that would not fit even if the others gave up their bundles, or -1.
func (c *Cluster) firstStuck(groups []*Group) int {
	return slices.IndexFunc(groups, func(g *Group) bool { return !c.fitsWithout(g, groups) })
}

// fitsWithout reports whether a group would fit if the other groups in a list gave up their bundles.
func (c *Cluster) fitsWithout(g *Group, groups []*Group) bool {
	var freed []portion
	defer func() { addFree(freed, -1) }()
	for _, other := range groups {
		if other != g {
			freed = c.freeKept(other, freed)
		}
	}
	d := c.demandOf(g)
	if d.unknown != "" {
		return false
	}
	at, _ := c.pack(g, d, c.allSlots(), false).solve()
	return at != nil
}

// freeKept adds the resources of a group's kept bundles to the free resources, and appends them to freed.
func (c *Cluster) freeKept(g *Group, freed []portion) []portion {
	for i, bundle := range g.Kept {
		slot, known := c.slots[g.Taken[i]]
		for _, q := range bundle.GetDemand() {
			if known && slices.Contains(c.nodes[slot].owns, q.GetName()) {
				col := c.columns[q.GetName()]
				freed = append(
					freed,
					portion{&col.free[slot], max(0, min(q.GetUnits(), col.total[slot]-col.free[slot]))},
				)
				addFree(freed[len(freed)-1:], 1)
			}
		}
	}
	return freed
}
