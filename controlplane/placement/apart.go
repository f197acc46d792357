package placement

import "slices"

// apart assigns each bundle to a different node that has no bundle of the group yet. It computes a bipartite matching
// with augmenting paths. If a bundle finds no free node, it takes the node of another bundle, which then searches
// again.
func (p *packing) apart() (at []int, sure bool) {
	m := matching{
		packing: p,
		at:      slices.Repeat([]int{-1}, p.bundles),
		owner:   slices.Repeat([]int{-1}, len(p.candidates)),
		seen:    make([]int, len(p.candidates)),
		before:  make([]int, len(p.candidates)),
		shape:   make([]int, p.bundles),
		asked:   make([]int, len(p.shapes)),
	}
	p.usableNodes = -1
	if free := p.unusedNodes(); p.bundles > free {
		p.usableNodes = free
		return nil, true
	}
	for _, s := range p.order {
		for _, bundle := range p.shapes[s].bundles {
			m.shape[bundle] = s
		}
	}
	round := 0
	for _, s := range p.order {
		next := 0 // No unassigned candidate before this index fits this shape.
		for _, bundle := range p.shapes[s].bundles {
			for next < len(p.candidates) && (m.owner[next] >= 0 || !m.edge(s, next)) {
				next++
			}
			if next < len(p.candidates) {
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

// unusedNodes returns how many nodes have no bundle of the group.
func (p *packing) unusedNodes() (n int) {
	for i := range p.candidates {
		if p.candidates[i].held == 0 {
			n++
		}
	}
	return n
}

// matching is the state of the search in apart.
type matching struct {
	*packing
	at     []int // the candidate of each bundle, or -1
	owner  []int // the bundle of each candidate, or -1
	shape  []int // the shape of each bundle
	before []int // the bundle that would move to each candidate on the augmenting path
	seen   []int // the last round that reached each candidate
	asked  []int // the last round that searched for each shape
}

// edge reports whether a bundle of a shape can be assigned to a candidate.
func (m *matching) edge(shape, candidate int) bool {
	m.fitChecks++
	return m.candidates[candidate].held == 0 &&
		m.devices.limit(candidate, nil, share{shape, m.shapes[shape].fits(m.has(candidate), 1)}) > 0
}

// augment assigns one more bundle by moving other bundles. If the search completes without success, no solution exists:
// the visited bundles outnumber the nodes that fit any of them by one.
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
		for candidate := range m.candidates {
			if m.seen[candidate] == round || !m.edge(m.shape[b], candidate) {
				continue
			}
			m.seen[candidate], m.before[candidate] = round, b
			reached++
			if m.owner[candidate] >= 0 {
				queue = append(queue, m.owner[candidate])
				continue
			}
			for candidate >= 0 {
				b := m.before[candidate]
				m.owner[candidate] = b
				candidate, m.at[b] = m.at[b], candidate
			}
			return true, true
		}
		if m.fitChecks > fitChecksMax {
			return false, false
		}
	}
	m.usableNodes = reached
	return false, true
}
