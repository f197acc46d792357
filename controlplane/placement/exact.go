package placement

import (
	"math"
	"math/bits"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

const (
	// exactBundles is the maximum number of bundles for an exhaustive search.
	exactBundles = 8
	// exactCandidates is the maximum number of nodes for an exhaustive search. Each node costs 3^8 steps, which is a
	// few microseconds.
	exactCandidates = 128
	// sets is the number of subsets of the bundles.
	sets = 1 << exactBundles
)

// fitSet has one bit for each subset of bundles, which says whether the subset fits a node.
type fitSet [sets / 64]uint64

func (f *fitSet) has(set int) bool { return f[set/64]>>(set%64)&1 != 0 }

// exact finds the best assignment for a small group by dynamic programming. It goes through the nodes, and keeps for
// each subset of bundles the lowest cost at which the nodes so far can take it. Of the nodes that fit the same subsets,
// it needs no more than there are bundles.
func (p *packing) exact() (at []int, sure bool) {
	type kind struct {
		fitSet fitSet
		held   int
	}
	type stage struct {
		candidate int
		takes     [sets]uint8 // for each subset on the nodes up to this one, the part that this node takes
	}
	sums, all := p.subsets(), 1<<p.bundles-1
	var cost [sets]int
	for set := range cost {
		cost[set] = math.MaxInt32
	}
	cost[0] = 0
	alike := make(map[kind]int)
	var stages []stage
	for candidate := range p.candidates {
		k := kind{p.fitSet(candidate, sums), p.candidates[candidate].held}
		if k.fitSet == (fitSet{1}) || alike[k] == p.bundles {
			continue
		}
		if alike[k]++; len(stages) == exactCandidates {
			return nil, false
		}
		stages = append(stages, stage{candidate: candidate})
		takes := &stages[len(stages)-1].takes
		var costs [exactBundles + 1]int
		for n := range costs {
			costs[n] = p.cost(k.held, n)
		}
		// Descending, so that smaller subsets still hold the costs of the earlier nodes.
		for set := all; set > 0; set-- {
			for part := set; part > 0; part = (part - 1) & set {
				if !k.fitSet.has(part) {
					continue
				}
				if sum := cost[set^part] + costs[bits.OnesCount(uint(part))]; cost[set^part] < math.MaxInt32 &&
					sum < cost[set] {
					cost[set], takes[set] = sum, uint8(part)
				}
			}
		}
	}
	if cost[all] == math.MaxInt32 {
		return nil, true
	}
	at = make([]int, p.bundles)
	for i, set := len(stages)-1, all; set > 0; i-- {
		part := int(stages[i].takes[set])
		for bundle := range at {
			if part>>bundle&1 != 0 {
				at[bundle] = stages[i].candidate
			}
		}
		set ^= part
	}
	return at, true
}

// cost returns the strategy's cost of putting more bundles on a node. PACK penalizes a node that is new to the group.
// SPREAD prefers such a node, and then nodes with few bundles.
func (p *packing) cost(held, takes int) int {
	switch {
	case takes == 0:
		return 0
	case p.strategy == mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_SPREAD:
		cost := (held+takes)*(held+takes) - held*held
		if held == 0 {
			cost -= 1 << 20 // larger than any sum of squares
		}
		return cost
	case held == 0:
		return 1
	default:
		return 0
	}
}

// subsets returns the total demand of each subset of bundles. A subset whose demand overflows is nil, and fits nowhere.
func (p *packing) subsets() *[sets][]int64 {
	var sums [sets][]int64
	sums[0] = make([]int64, len(p.columns))
	for i := range p.shapes {
		for _, bundle := range p.shapes[i].bundles {
			sums[1<<bundle] = make([]int64, len(p.columns))
			for _, w := range p.shapes[i].wants {
				sums[1<<bundle][w.column] = w.units
			}
		}
	}
	for set := 1; set < 1<<p.bundles; set++ {
		rest, one := sums[set&(set-1)], sums[set&-set]
		if set&(set-1) == 0 || rest == nil {
			continue
		}
		sum := make([]int64, len(p.columns))
		for column := range sum {
			if sum[column] = rest[column] + one[column]; sum[column] < 0 {
				sum = nil
				break
			}
		}
		sums[set] = sum
	}
	return &sums
}

// fitSet returns the subsets of bundles that fit a candidate.
func (p *packing) fitSet(candidate int, sums *[sets][]int64) (f fitSet) {
	room := p.has(candidate)
	f[0] = 1
next:
	for set := 1; set < 1<<p.bundles; set++ {
		if sums[set] == nil || !f.has(set&(set-1)) {
			continue
		}
		for column, units := range sums[set] {
			if units > 0 && room[column] < units {
				continue next
			}
		}
		if p.holdsAll(candidate, func(bundle int) bool { return set>>bundle&1 != 0 }) {
			f[set/64] |= 1 << (set % 64)
		}
	}
	return f
}
