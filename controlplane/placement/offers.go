package placement

// offerNs is for how long after its first offer a sample expects a node to reserve what it was offered.
const offerNs = 30_000_000_000

// offer is what a node will have free once it has reserved the bundles that it was offered. A heartbeat that the node
// sends before that must not make a sample offer the same room again. The full search ignores offers, so an offer that
// is never used keeps no group waiting.
type offer struct {
	left  map[*column]int64
	until int64
}

// noteOffer notes that some units of a node's resource are offered. They must still count as free.
func (c *Cluster) noteOffer(slot int, col *column, units int64) {
	if len(c.nodes) <= scanMax || col.selector || c.settingAside {
		return
	}
	left, n := c.expectedFree(slot, col)-units, &c.nodes[slot]
	if n.offer.until <= c.now {
		n.offer = offer{left: make(map[*column]int64), until: c.now + offerNs}
	}
	n.offer.left[col] = left
}

// endOffer forgets the offers to a node if its heartbeat shows that it has reserved them.
func (c *Cluster) endOffer(slot int) {
	n := &c.nodes[slot]
	for col, left := range n.offer.left {
		if col.free[slot] > left {
			return
		}
	}
	n.offer = offer{}
}

// expectedFree returns the units that a node has free after its offers.
func (c *Cluster) expectedFree(slot int, col *column) int64 {
	if slot >= len(col.free) {
		return 0
	}
	if o := &c.nodes[slot].offer; o.until > c.now {
		if left, offered := o.left[col]; offered {
			return min(left, col.free[slot])
		}
	}
	return col.free[slot]
}
