package placement

import (
	"bytes"
	"cmp"
	"math"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/smallsort"
)

// looksMax bounds the work for one group: so often a search looks whether a shape fits a node before it takes what it has. That is a few
// milliseconds, and far more than groups need whose bundles are of a few kinds.
const looksMax = 1 << 20

// sizeMin is the size of a bundle that needs nothing: it wants a node too.
const sizeMin = 1e-9

// packing is bundles that are fitted into what nodes have free, or have at all. It takes the largest bundles first, which is what makes a greedy
// search good; small groups for which that is not good enough are searched completely.
type packing struct {
	*demand
	strategy mobulav1.PlacementGroupStrategy
	idle     bool    // it is about what nodes have at all
	spots    []spot  // the nodes, those first that are preferred where it makes no difference
	room     []int64 // what a spot has, by column: spot*len(columns)+column
	devices  devicePacking
	sizes    []float64
	order    []int // shapes, in the order in which they are placed
	avoided  int   // nodes that were left out
	taken    int   // nodes that have bundles of the group
	looks    int
	crowd    int // so many spots are all that crowd+1 bundles fit, when each needs one of its own
}

// spot is a node in a packing.
type spot struct {
	id    id.Node
	slot  int
	held  int     // bundles of the group that it has
	from  bool    // it asks
	kinds int     // resources that it has: those with few are taken first, which leaves GPUs to work that needs them
	left  float64 // its part of what all nodes have, summed over what the bundles need
}

// pack prepares the search for places among what nodes have free, or have at all.
func (c *Cluster) pack(g *Group, d *demand, idle bool) *packing {
	p := &packing{demand: d, strategy: g.Strategy, idle: idle, crowd: -1}
	skip, held := make(map[int]bool, len(g.Avoid)), make(map[id.Node]int, len(g.Taken))
	for _, who := range g.Avoid {
		if slot := c.slotOf(who); slot >= 0 && !idle {
			skip[slot] = true
		}
	}
	for _, who := range g.Taken {
		held[who]++
	}
	p.avoided, p.taken = len(skip), len(held)
	has := make([][]int64, len(d.columns))
	parts := make([]float64, len(d.columns)) // 1 / what all nodes have
	for i, col := range d.columns {
		if has[i] = col.free; idle {
			has[i] = col.total
		}
		all := 0.0
		for _, units := range has[i] {
			all += float64(max(units, 0))
		}
		parts[i] = 1 / max(all, 1)
	}
	p.spots = make([]spot, 0, len(c.nodes))
	for slot := range c.nodes {
		if skip[slot] {
			continue
		}
		n := &c.nodes[slot]
		s := spot{id: n.id, slot: slot, held: held[n.id], from: n.id == g.From, kinds: len(n.owns)}
		for i, col := range has {
			if slot < len(col) {
				s.left += float64(max(col[slot], 0)) * parts[i]
			}
		}
		p.spots = append(p.spots, s)
	}
	smallsort.Func(p.spots, p.compare)
	p.room = make([]int64, len(p.spots)*len(has))
	for i := range p.spots {
		for column, col := range has {
			if slot := p.spots[i].slot; slot < len(col) {
				p.room[i*len(has)+column] = col[slot]
			}
		}
	}
	p.measure(parts)
	p.devices = c.devicesOf(p)
	return p
}

// compare orders nodes that are equally good for a group. Those that spread go where the most is free, the others fill what is nearly full.
func (p *packing) compare(a, b spot) int {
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

// measure orders the shapes by size: the part that a bundle takes of what all nodes have, summed over the resources. Shapes whose selectors
// leave fewer nodes come first, whatever their size.
func (p *packing) measure(parts []float64) {
	p.sizes, p.order = make([]float64, len(p.shapes)), make([]int, len(p.shapes))
	for i := range p.shapes {
		p.order[i] = i
		p.sizes[i] = sizeMin
		for _, w := range p.shapes[i].wants {
			p.sizes[i] += float64(w.units) * parts[w.column]
		}
	}
	smallsort.Func(p.order, func(a, b int) int {
		return cmp.Or(cmp.Compare(p.shapes[b].excluded, p.shapes[a].excluded), cmp.Compare(p.sizes[b], p.sizes[a]), a-b)
	})
}

// solve returns the spot of each bundle, or nil. Then sure says that there is no solution, rather than that none was found.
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
		if at, nodes = p.dense(); at != nil && (nodes == 0 || nodes <= 2 && p.taken == 0) { // had one node room for all, it would have been taken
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
	return at, len(p.shapes) == 1 || p.short() != "" // for bundles that are all alike, greedy is exact
}

// may reports whether the strategy lets a spot have a bundle at all.
func (p *packing) may(spot int) bool {
	switch held := p.spots[spot].held > 0; p.strategy {
	case mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_PACK:
		return p.taken == 0 || p.taken == 1 && held
	case mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_SPREAD:
		return !held
	default:
		return true
	}
}

// fits returns how many of at most so many bundles of a shape go into some room.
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

// take takes the room of some bundles of a shape.
func (s *shape) take(room []int64, bundles int) {
	for _, w := range s.wants {
		room[w.column] -= w.units * int64(bundles)
	}
}

// has returns what a spot has, by column.
func (p *packing) has(spot int) []int64 {
	return p.room[spot*len(p.columns) : (spot+1)*len(p.columns)]
}

// together returns the one node that takes all bundles: that of the group's others, if there are any.
func (p *packing) together() []int {
	sums := p.sums()
	for i := range p.spots {
		if room := p.has(i); p.may(i) && !slices.ContainsFunc(sums, func(w want) bool { return room[w.column] < w.units }) &&
			p.holdsAll(i, func(int) bool { return true }) {
			return slices.Repeat([]int{i}, p.bundles)
		}
	}
	return nil
}

// sums returns what all bundles need, by column. What is more than a number can say is the largest one.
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

// dense fills one node after the other, each time the one that takes the most of what is left. It also returns how many nodes are new to the group.
func (p *packing) dense() (at []int, nodes int) {
	room := slices.Clone(p.room)
	defer func() { p.room = room }()
	f := filling{
		packing: p, at: make([]int, p.bundles), open: slices.Clone(p.order), done: make([]int, len(p.shapes)),
		scratch: make([]int64, len(p.columns)), gains: make([]float64, len(p.spots)),
	}
	for i := range p.spots {
		if p.spots[i].held > 0 {
			f.fill(i)
		} else {
			f.gains[i] = p.spots[i].left*(1+1e-9) + float64(p.bundles)*sizeMin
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

// filling is where dense stands.
type filling struct {
	*packing
	at      []int   // the spots of bundles that have one
	open    []int   // shapes with bundles that have none, the largest first
	done    []int   // how many bundles of each shape have one
	scratch []int64 // the room of one spot
	// gains has for each spot the most that it can take: what it took when it was looked at last, since what is left only shrinks.
	gains []float64
}

// best returns the spot that takes the most of what is left, the first of those that are equal, or -1. It begins with the one that promises the
// most, so that it need not look at many others.
func (f *filling) best() int {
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
	looked := -1 // the last spot that was looked at
	for i := range f.gains {
		most := f.gains[best]
		if promised := min(f.gains[i], rest); i == best || promised < most || promised == most && i > best {
			continue
		}
		if f.looks > looksMax {
			break
		}
		if looked >= 0 && !f.devices.matter() && slices.Equal(f.has(i), f.has(looked)) {
			f.gains[i] = f.gains[looked]
			continue
		}
		f.gains[i], looked = f.gain(i), i
		if f.gains[i] > most || f.gains[i] == most && i < best {
			best = i
		}
	}
	return best
}

// gain returns the size of what a spot would take.
func (f *filling) gain(spot int) (gain float64) {
	copy(f.scratch, f.has(spot))
	f.looks += len(f.open)
	var has []share
	for _, s := range f.open {
		if n := f.devices.limit(spot, has, share{s, f.shapes[s].fits(f.scratch, len(f.shapes[s].bundles)-f.done[s])}); n > 0 {
			has = f.devices.add(has, share{s, n})
			f.shapes[s].take(f.scratch, n)
			gain += float64(n) * f.sizes[s]
		}
	}
	return gain
}

// fill puts into a spot what it takes.
func (f *filling) fill(spot int) {
	room := f.has(spot)
	var has []share
	for _, s := range f.open {
		bundles := f.shapes[s].bundles[f.done[s]:]
		n := f.devices.limit(spot, has, share{s, f.shapes[s].fits(room, len(bundles))})
		has = f.devices.add(has, share{s, n})
		f.shapes[s].take(room, n)
		for _, bundle := range bundles[:n] {
			f.at[bundle] = spot
		}
		f.done[s] += n
	}
	f.open = slices.DeleteFunc(f.open, func(s int) bool { return f.done[s] == len(f.shapes[s].bundles) })
}

// even puts each bundle where the group has the fewest.
func (p *packing) even() []int {
	room := slices.Clone(p.room)
	defer func() { p.room = room }()
	held, turns := make([]int, len(p.spots)), make([]int, len(p.spots))
	for i := range p.spots {
		held[i], turns[i] = p.spots[i].held, i
	}
	smallsort.Func(turns, func(a, b int) int { return cmp.Or(held[a]-held[b], a-b) })
	at, has := make([]int, p.bundles), make([][]share, len(p.spots))
	for _, s := range p.order {
		turn := 0 // none before it has room for this shape
		for _, bundle := range p.shapes[s].bundles {
			for turn < len(turns) && p.devices.limit(turns[turn], has[turns[turn]], share{s, p.shapes[s].fits(p.has(turns[turn]), 1)}) == 0 {
				turn++
			}
			if turn == len(turns) {
				return nil
			}
			spot := turns[turn]
			p.shapes[s].take(p.has(spot), 1)
			at[bundle], has[spot] = spot, p.devices.add(has[spot], share{s, 1})
			held[spot]++
			after := turn + 1
			for after < len(turns) && held[turns[after]] < held[spot] {
				after++
			}
			copy(turns[turn:], turns[turn+1:after])
			turns[after-1] = spot
		}
	}
	return at
}
