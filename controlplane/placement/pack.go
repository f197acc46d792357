package placement

import (
	"bytes"
	"cmp"
	"math"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

// fitChecksMax limits how often one search checks whether a shape fits a node. Beyond the limit, dense stops looking
// for better candidates, and apart gives up. The checks take a few milliseconds in total. A group with only a few
// shapes needs far fewer.
const fitChecksMax = 1 << 20

// sizeMin is the size of a bundle without resources. It is positive, because such a bundle still needs a node.
const sizeMin = 1e-9

// packing is one search for an assignment of bundles to nodes, using either their free or their total resources. The
// search is greedy, and places the largest bundles first. If the greedy result may not be optimal and the group is
// small, an exhaustive search follows.
type packing struct {
	*demand
	strategy    mobulav1.PlacementGroupStrategy
	idle        bool        // whether the search uses total resources instead of free resources
	candidates  []candidate // the nodes, in the order of preference that breaks ties
	room        []int64     // the available units, indexed by candidate*len(columns)+column
	devices     devicePacking
	sizes       []float64
	order       []int // the shapes, in the order in which they are placed
	avoided     int   // the number of nodes that Group.Avoid excludes
	taken       int   // the number of nodes that already have bundles of the group
	fitChecks   int
	usableNodes int // if apart proves failure, usableNodes+1 bundles compete for this many nodes; otherwise -1
}

// candidate is a node that a packing may use.
type candidate struct {
	id    id.Node
	slot  int
	held  int     // the number of the group's bundles that the node already has
	from  bool    // whether it is the requesting node
	kinds int     // its number of resource types; nodes with fewer come first, which keeps GPU nodes for GPU work
	left  float64 // its fraction of the cluster's available units, summed over the resources that the bundles need
}

// pack prepares a search among some nodes. If idle is true, the search uses the nodes' total resources instead of their
// free resources.
func (c *Cluster) pack(g *Group, d *demand, slots []int, idle bool) *packing {
	p := &packing{demand: d, strategy: g.Strategy, idle: idle, usableNodes: -1}
	var skip map[int]bool
	if !idle {
		skip = c.slotsOf(g.Avoid)
	}
	held := make(map[id.Node]int, len(g.Taken))
	for _, nodeID := range g.Taken {
		held[nodeID]++
	}
	p.avoided, p.taken = len(skip), len(held)
	has := make([][]int64, len(d.columns))
	parts := make([]float64, len(d.columns)) // 1 / the cluster's available units of each resource
	for i, col := range d.columns {
		if has[i] = col.free; idle {
			has[i] = col.total
		}
		all := 0.0
		for _, slot := range slots {
			if slot < len(has[i]) {
				all += float64(max(has[i][slot], 0))
			}
		}
		parts[i] = 1 / max(all, 1)
	}
	p.candidates = make([]candidate, 0, len(slots))
	for _, slot := range slots {
		if skip[slot] {
			continue
		}
		n := &c.nodes[slot]
		s := candidate{id: n.id, slot: slot, held: held[n.id], from: n.id == g.From, kinds: len(n.owns)}
		for i, col := range has {
			if slot < len(col) {
				s.left += float64(max(col[slot], 0)) * parts[i]
			}
		}
		p.candidates = append(p.candidates, s)
	}
	// In a full cluster, each pending group asks again and again. The order does not matter if nothing fits.
	if free := func(slot int, col *column) int64 { return unitsAt(col.free, slot) }; idle || len(slots) <= scanMax ||
		slices.ContainsFunc(p.candidates, func(s candidate) bool { return d.fitsOne(s.slot, free) }) {
		slices.SortFunc(p.candidates, p.compare)
	}
	p.room = make([]int64, len(p.candidates)*len(has))
	for i := range p.candidates {
		for column, col := range has {
			if slot := p.candidates[i].slot; slot < len(col) {
				p.room[i*len(has)+column] = col[slot]
			}
		}
	}
	p.sortShapes(parts)
	p.devices = c.devicesOf(p)
	return p
}

// compare orders candidates to break ties. The requesting node comes first, followed by nodes with fewer resource
// types. After that, the spread strategies prefer the emptiest node, and the pack strategies prefer the fullest.
func (p *packing) compare(a, b candidate) int {
	if a.from != b.from {
		if a.from {
			return -1
		}
		return 1
	}
	if a.kinds != b.kinds {
		return cmp.Compare(a.kinds, b.kinds)
	}
	if a.left != b.left {
		if p.spreads() {
			return cmp.Compare(b.left, a.left)
		}
		return cmp.Compare(a.left, b.left)
	}
	return bytes.Compare(a.id[:], b.id[:])
}

func (p *packing) spreads() bool {
	return p.strategy == mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_SPREAD ||
		p.strategy == mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_SPREAD
}

// sortShapes computes the size of each shape, and orders the shapes with the largest first. The size is the fraction of
// the cluster's available units that one bundle needs, summed over the resources. Shapes whose selectors match fewer
// nodes come first, regardless of their size.
func (p *packing) sortShapes(parts []float64) {
	p.sizes, p.order = make([]float64, len(p.shapes)), make([]int, len(p.shapes))
	for i := range p.shapes {
		p.order[i] = i
		p.sizes[i] = sizeMin
		for _, w := range p.shapes[i].wants {
			p.sizes[i] += float64(w.units) * parts[w.column]
		}
	}
	slices.SortFunc(p.order, func(a, b int) int {
		return cmp.Or(cmp.Compare(p.shapes[b].excluded, p.shapes[a].excluded), cmp.Compare(p.sizes[b], p.sizes[a]), a-b)
	})
}

// solve returns the candidate of each bundle, or nil if it finds no solution. With nil, sure reports whether it has
// proved that no solution exists.
func (p *packing) solve() (at []int, sure bool) {
	switch p.strategy {
	case mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_PACK:
		return p.together(), true
	case mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_SPREAD:
		return p.apart()
	case mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_SPREAD:
		if at, _ = p.apart(); at != nil {
			return at, true
		}
		at = p.even()
	default:
		var nodes int
		// Two nodes are optimal for a new group: if one node had room for all bundles, dense would have chosen it.
		if at, nodes = p.dense(); at != nil && (nodes == 0 || nodes <= 2 && p.taken == 0) {
			return at, true
		}
	}
	if p.bundles <= exactBundles {
		if best, sure := p.exact(); best != nil || sure {
			return best, sure
		}
	}
	if at == nil && p.spreads() {
		at, _ = p.dense()
	} else if at == nil {
		at = p.even()
	}
	return at, len(p.shapes) == 1 || p.shortage() != "" // If all bundles are equal, the greedy search is exact.
}

// allows reports whether the strategy allows a bundle on a candidate, regardless of resources.
func (p *packing) allows(candidate int) bool {
	switch held := p.candidates[candidate].held > 0; p.strategy {
	case mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_PACK:
		return p.taken == 0 || p.taken == 1 && held
	case mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_SPREAD:
		return !held
	default:
		return true
	}
}

// fits returns how many bundles of the shape fit into the resources in room, up to the limit most.
func (s *shape) fits(room []int64, most int) int {
	for _, w := range s.wants {
		switch free := room[w.column]; {
		case free < w.units:
			return 0
		case most > 1:
			most = int(min(int64(most), free/w.units))
		}
	}
	return most
}

// take subtracts the demand of the given number of bundles from room.
func (s *shape) take(room []int64, bundles int) {
	for _, w := range s.wants {
		room[w.column] -= w.units * int64(bundles)
	}
}

// has returns the available resources of a candidate, by column. The slice aliases p.room.
func (p *packing) has(candidate int) []int64 {
	return p.room[candidate*len(p.columns) : (candidate+1)*len(p.columns)]
}

// together assigns all bundles to one node, or returns nil. If the group already has bundles on a node, only that node
// is allowed.
func (p *packing) together() []int {
	sums := p.sums()
	for i := range p.candidates {
		if room := p.has(i); p.allows(i) &&
			!slices.ContainsFunc(sums, func(w want) bool { return room[w.column] < w.units }) &&
			p.holdsAll(i, func(int) bool { return true }) {
			return slices.Repeat([]int{i}, p.bundles)
		}
	}
	return nil
}

// sums returns the total demand of all bundles, by column. A sum that would overflow is math.MaxInt64.
func (p *packing) sums() []want {
	sums := make([]want, len(p.columns))
	for i := range sums {
		sums[i].column = i
	}
	for i := range p.shapes {
		for _, w := range p.shapes[i].wants {
			n := int64(len(p.shapes[i].bundles))
			if sum := &sums[w.column].units; w.units > (math.MaxInt64-*sum)/n {
				*sum = math.MaxInt64
			} else {
				*sum += w.units * n
			}
		}
	}
	return sums
}

// dense fills one node at a time. It starts with the nodes that already have bundles of the group, and then always
// picks the candidate with the highest gain. It also returns how many nodes it has added to the group.
func (p *packing) dense() (at []int, nodes int) {
	room := slices.Clone(p.room)
	defer func() { p.room = room }()
	f := searchState{
		packing: p, at: make([]int, p.bundles), open: slices.Clone(p.order), done: make([]int, len(p.shapes)),
		scratch: make([]int64, len(p.columns)), gains: make([]float64, len(p.candidates)),
	}
	for i := range p.candidates {
		if p.candidates[i].held > 0 {
			f.fill(i)
		} else {
			f.gains[i] = p.candidates[i].left*(1+1e-9) + float64(p.bundles)*sizeMin
		}
	}
	for ; len(f.open) > 0; nodes++ {
		best := f.best()
		if best < 0 {
			return nil, 0
		}
		f.fill(best)
		f.gains[best] = 0
	}
	return f.at, nodes
}

// searchState is the state of the greedy search in dense.
type searchState struct {
	*packing
	at      []int   // the candidate of each placed bundle
	open    []int   // the shapes that have unplaced bundles, in the order of packing.order
	done    []int   // the number of placed bundles of each shape
	scratch []int64 // a temporary copy of one candidate's resources
	// gains holds an optimistic estimate of each candidate's gain. Once a candidate has been checked, the estimate is
	// its last computed gain, because the set of unplaced bundles only shrinks.
	gains []float64
}

// best returns the candidate with the highest gain, or -1 if no unplaced bundle fits anywhere. The earlier candidate
// wins a tie. It checks the candidate with the highest estimate first, so that it can skip most other candidates.
func (f *searchState) best() int {
	rest, best := 0.0, -1
	for _, s := range f.open {
		rest += float64(len(f.shapes[s].bundles)-f.done[s]) * f.sizes[s]
	}
	for most := 0.0; ; {
		for i, gain := range f.gains {
			if gain > most {
				best, most = i, gain
			}
		}
		if most == 0 {
			return -1
		}
		if f.gains[best] = f.gain(best); f.gains[best] > 0 {
			break
		}
		best, most = -1, 0
	}
	lastChecked := -1 // Equal neighbours reuse the gain of this candidate.
	for i := range f.gains {
		most := f.gains[best]
		if bound := min(f.gains[i], rest); i == best || bound < most || bound == most && i > best {
			continue
		}
		if f.fitChecks > fitChecksMax {
			break
		}
		if lastChecked >= 0 && !f.devices.matter() && slices.Equal(f.has(i), f.has(lastChecked)) {
			f.gains[i] = f.gains[lastChecked]
			continue
		}
		f.gains[i], lastChecked = f.gain(i), i
		if f.gains[i] > most || f.gains[i] == most && i < best {
			best = i
		}
	}
	return best
}

// gain returns the total size of the unplaced bundles that fill would assign to a candidate.
func (f *searchState) gain(candidate int) (gain float64) {
	copy(f.scratch, f.has(candidate))
	f.fitChecks += len(f.open)
	var has []share
	for _, s := range f.open {
		if n := f.devices.limit(candidate, has, share{
			s, f.shapes[s].fits(f.scratch, len(f.shapes[s].bundles)-f.done[s]),
		}); n > 0 {
			has = f.devices.add(has, share{s, n})
			f.shapes[s].take(f.scratch, n)
			gain += float64(n) * f.sizes[s]
		}
	}
	return gain
}

// fill assigns unplaced bundles to a candidate until no more fit.
func (f *searchState) fill(candidate int) {
	room := f.has(candidate)
	var has []share
	for _, s := range f.open {
		bundles := f.shapes[s].bundles[f.done[s]:]
		n := f.devices.limit(candidate, has, share{s, f.shapes[s].fits(room, len(bundles))})
		has = f.devices.add(has, share{s, n})
		f.shapes[s].take(room, n)
		for _, bundle := range bundles[:n] {
			f.at[bundle] = candidate
		}
		f.done[s] += n
	}
	f.open = slices.DeleteFunc(f.open, func(s int) bool { return f.done[s] == len(f.shapes[s].bundles) })
}

// even assigns each bundle to the candidate that has the fewest bundles of the group, among those with room for it. It
// returns nil if a bundle fits nowhere.
func (p *packing) even() []int {
	room := slices.Clone(p.room)
	defer func() { p.room = room }()
	held, turns := make([]int, len(p.candidates)), make([]int, len(p.candidates))
	for i := range p.candidates {
		held[i], turns[i] = p.candidates[i].held, i
	}
	slices.SortFunc(turns, func(a, b int) int { return cmp.Or(held[a]-held[b], a-b) })
	at, has := make([]int, p.bundles), make([][]share, len(p.candidates))
	for _, s := range p.order {
		turn := 0 // No candidate before this index of turns fits this shape.
		for _, bundle := range p.shapes[s].bundles {
			for turn < len(turns) &&
				p.devices.limit(turns[turn], has[turns[turn]], share{s, p.shapes[s].fits(p.has(turns[turn]), 1)}) == 0 {
				turn++
			}
			if turn == len(turns) {
				return nil
			}
			candidate := turns[turn]
			p.shapes[s].take(p.has(candidate), 1)
			at[bundle], has[candidate] = candidate, p.devices.add(has[candidate], share{s, 1})
			held[candidate]++
			after := turn + 1
			for after < len(turns) && held[turns[after]] < held[candidate] {
				after++
			}
			copy(turns[turn:], turns[turn+1:after])
			turns[after-1] = candidate
		}
	}
	return at
}
