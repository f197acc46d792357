package placement

import (
	"slices"

	"github.com/mobula-dev/mobula/internal/id"
)

const (
	// scanMax is the size of cluster up to which every search looks at all nodes. In a larger cluster, a search first
	// looks at some of them, so that a burst of requests does not cost the square of the number of nodes.
	scanMax = 128
	// sampleSpare is how many nodes with room a sample has beyond one for each bundle.
	sampleSpare = 16
)

// allSlots returns the slots of all nodes.
func (c *Cluster) allSlots() []int {
	slots := make([]int, len(c.nodes))
	for i := range slots {
		slots[i] = i
	}
	return slots
}

// slotsOf returns the set of the slots of some nodes.
func (c *Cluster) slotsOf(nodes []id.Node) map[int]bool {
	slots := make(map[int]bool, len(nodes))
	for _, nodeID := range nodes {
		if slot := c.slotOf(nodeID); slot >= 0 {
			slots[slot] = true
		}
	}
	return slots
}

// sample returns the slots of the next suitable nodes.
func (c *Cluster) sample(d *demand, suits func(slot int) bool) []int {
	slots := make([]int, 0, d.bundles+sampleSpare+1)
	for i := 0; i < len(c.nodes) && len(slots) < d.bundles+sampleSpare; i++ {
		if slot := (c.sampled + i) % len(c.nodes); suits(slot) {
			slots = append(slots, slot)
		}
	}
	return slots
}

// fitsIdleSample reports whether a group would fit a sample of the nodes of a large cluster if they were idle.
func (c *Cluster) fitsIdleSample(g *Group, d *demand) bool {
	if len(c.nodes) <= scanMax {
		return false
	}
	at, _ := c.pack(g, d, c.sample(d, func(slot int) bool { return d.fitsOne(slot, totalOf) }), true).solve()
	return at != nil
}

// placeInSample places a new group on a sample of the nodes of a large cluster. It returns no assignment unless the
// result is as good as that of a full search: it follows the strategy completely, and no nodes with fewer resource
// types could be used. Only the choice of the fullest or emptiest node is confined to the sample.
func (c *Cluster) placeInSample(g *Group, d *demand) (p *packing, at []int) {
	if len(c.nodes) <= scanMax || len(g.Taken) > 0 {
		return nil, nil
	}
	kinds, avoided := c.fewestKinds(d), c.slotsOf(g.Avoid)
	search := packing{demand: d, strategy: g.Strategy}
	needs := d // A node for a packed group must have room for all bundles.
	if !search.spreads() {
		needs = &demand{columns: d.columns, shapes: []shape{{wants: search.sums()}}, bundles: 1}
	}
	slots := c.sample(needs, func(slot int) bool {
		return len(c.nodes[slot].owns) <= kinds && needs.fitsOne(slot, c.expectedFree) && !avoided[slot]
	})
	if len(slots) == 0 {
		return nil, nil
	}
	first, last := slots[0], slots[len(slots)-1]
	if from := c.slotOf(g.From); from >= 0 && !slices.Contains(slots, from) &&
		needs.fitsOne(from, c.expectedFree) {
		slots = append(slots, from)
	}
	if p = c.pack(g, d, slots, false); p.spreads() {
		c.sampled = last + 1
		at, _ = p.apart()
	} else {
		c.sampled = first // The next group fills the same nodes.
		at = p.together()
	}
	return p, at
}

func totalOf(slot int, col *column) int64 { return unitsAt(col.total, slot) }

func unitsAt(units []int64, slot int) int64 {
	if slot >= len(units) {
		return 0
	}
	return units[slot]
}

// fitsOne reports whether the units that a node has are enough for one of the bundles.
func (d *demand) fitsOne(slot int, has func(slot int, col *column) int64) bool {
	return slices.ContainsFunc(d.shapes, func(s shape) bool {
		return !slices.ContainsFunc(s.wants, func(w want) bool { return has(slot, d.columns[w.column]) < w.units })
	})
}

// fewestKinds returns a number of resource types that any node for any of the bundles has at least.
func (c *Cluster) fewestKinds(d *demand) int {
	fewest := make([]int, len(d.shapes))
	for i, s := range d.shapes {
		for _, w := range s.wants {
			fewest[i] = max(fewest[i], slices.IndexFunc(d.columns[w.column].kinds, func(n int) bool { return n > 0 }))
		}
	}
	return slices.Min(fewest)
}

// countKinds adds a node to the counts of its columns (sign 1), or takes it out (sign -1).
func (c *Cluster) countKinds(n *node, sign int) {
	for _, name := range n.owns {
		col := c.columns[name]
		col.kinds = append(col.kinds, make([]int, max(0, len(n.owns)+1-len(col.kinds)))...)
		col.kinds[len(n.owns)] += sign
	}
}
