package placement

import "slices"

// apart gives each bundle a node of its own that has no other of the group. It is the matching of a bipartite graph by augmenting paths: a bundle
// that finds no free node takes one from another bundle, which looks for another in turn.
func (p *packing) apart() (at []int, sure bool) {
	m := matching{
		packing: p, at: slices.Repeat([]int{-1}, p.bundles), owner: slices.Repeat([]int{-1}, len(p.spots)), seen: make([]int, len(p.spots)),
		before: make([]int, len(p.spots)), shape: make([]int, p.bundles), asked: make([]int, len(p.shapes)),
	}
	p.crowd = -1
	if free := p.others(); p.bundles > free {
		p.crowd = free
		return nil, true
	}
	for _, s := range p.order {
		for _, bundle := range p.shapes[s].bundles {
			m.shape[bundle] = s
		}
	}
	round := 0
	for _, s := range p.order {
		next := 0 // no free spot before it has room for this shape
		for _, bundle := range p.shapes[s].bundles {
			for next < len(p.spots) && (m.owner[next] >= 0 || !m.edge(s, next)) {
				next++
			}
			if next < len(p.spots) {
				m.at[bundle], m.owner[next] = next, bundle
				continue
			}
			round++
			if found, sure := m.augment(bundle, round); !found {
				return nil, sure
			}
		}
	}
	return m.at, true
}

// others returns how many nodes have no bundle of the group.
func (p *packing) others() (n int) {
	for i := range p.spots {
		if p.spots[i].held == 0 {
			n++
		}
	}
	return n
}

// matching is where apart stands.
type matching struct {
	*packing
	at     []int // the spot of a bundle, or -1
	owner  []int // the bundle of a spot, or -1
	shape  []int // that of a bundle
	before []int // the bundle that would take a spot
	seen   []int // the round in which a spot was reached
	asked  []int // the round in which a shape was
}

// edge reports whether a bundle of a shape could go to a spot.
func (m *matching) edge(shape, spot int) bool {
	m.looks++
	return m.spots[spot].held == 0 && m.devices.limit(spot, nil, share{shape, m.shapes[shape].fits(m.has(spot), 1)}) > 0
}

// augment finds a place for one more bundle by moving others. When it has looked everywhere there is no solution: the bundles that it has asked are
// one more than the nodes that any of them fits.
func (m *matching) augment(bundle, round int) (found, sure bool) {
	queue := []int{bundle}
	reached := 0
	for len(queue) > 0 {
		b := queue[0]
		queue = queue[1:]
		if m.asked[m.shape[b]] == round {
			continue
		}
		m.asked[m.shape[b]] = round
		for spot := range m.spots {
			if m.seen[spot] == round || !m.edge(m.shape[b], spot) {
				continue
			}
			m.seen[spot], m.before[spot] = round, b
			reached++
			if m.owner[spot] >= 0 {
				queue = append(queue, m.owner[spot])
				continue
			}
			for spot >= 0 {
				b := m.before[spot]
				m.owner[spot] = b
				spot, m.at[b] = m.at[b], spot
			}
			return true, true
		}
		if m.looks > looksMax {
			return false, false
		}
	}
	m.crowd = reached
	return false, true
}
