package decision

import (
	"cmp"
	"slices"
)

// pruneEvery is after how many items a pass stops searching the bins that are full.
const pruneEvery = 16

// packing is one first-fit pass over the demands or the requests.
type packing struct {
	*layout
	// totals says that the items are requests, which are packed into the total resources of the nodes.
	totals bool
	// bins has the hosts and the new nodes that can be launched. deferred has the new nodes of paused pools, which are
	// the last resort.
	bins, deferred []*bin
	full           []*bin // those that were pruned from bins
	grew           bool   // a pool has got more new nodes
	results        []result

	attempt int         // numbers the task or the placement group that is being placed
	journal []placement // of that attempt
}

// bin is a host with the resources that the pass has left.
type bin struct {
	*host
	left    []int64
	first   *item // the first item that it was given; nil if it is unused
	attempt int   // the last attempt that has used it
}

// placement is some bundles that were put into a bin.
type placement struct {
	bin     *bin
	needs   []need
	count   int
	created bool // the bin is a new node that was planned for these bundles
	first   bool // the bin was unused
}

// result is what became of an item.
type result struct {
	item               *item
	starting, deferred []*pool // the pools whose future nodes it uses
	unplaced           *part   // what found no room; nil if everything did
}

// packAll packs items, and raises the planned nodes of the pools where they do not fit.
func (l *layout) packAll(items []*item, totals bool) *packing {
	p := &packing{layout: l, totals: totals, results: make([]result, len(items))}
	if len(items) == 0 {
		return p
	}
	next := 0
	for ; next < len(l.hosts) && l.hosts[next].pool == nil; next++ {
		p.addBin(l.hosts[next])
	}
	for i, g := range l.pools {
		for ; next < len(l.hosts) && l.hosts[next].pool == g; next++ {
			p.addBin(l.hosts[next])
		}
		for range g.planned {
			p.addBin(l.fresh[i])
		}
	}
	least := leastNeeds(items)
	for i, it := range items {
		if i%pruneEvery == 0 {
			p.prune(least)
		}
		p.results[it.index] = p.packItem(it)
	}
	return p
}

// leastNeeds returns what every part of every item needs at least.
func leastNeeds(items []*item) []need {
	least := slices.Clone(items[0].parts[0].needs)
	for _, it := range items {
		for _, part := range it.parts {
			for i, n := range least {
				if at := slices.IndexFunc(part.needs, func(other need) bool {
					return other.column == n.column
				}); at >= 0 {
					least[i].units = min(n.units, part.needs[at].units)
				} else {
					least[i].units = 0
				}
			}
		}
	}
	return slices.DeleteFunc(least, func(n need) bool { return n.units == 0 })
}

// prune takes the bins that have no room for any item out of the search. It changes no result.
func (p *packing) prune(least []need) {
	p.bins = slices.DeleteFunc(p.bins, func(b *bin) bool {
		full := fitting(least, b.left) == 0
		if full {
			p.full = append(p.full, b)
		}
		return full
	})
}

// isNew reports whether the host is a node that has yet to be launched.
func (h *host) isNew() bool { return h.pool != nil && h.member == nil }

// listOf returns the list that has the bins of a host.
func (p *packing) listOf(h *host) *[]*bin {
	if h.isNew() && h.pool.paused {
		return &p.deferred
	}
	return &p.bins
}

func (p *packing) addBin(h *host) *bin {
	resources := h.free
	if p.totals {
		resources = h.total
	}
	b, list := &bin{host: h, left: slices.Clone(resources)}, p.listOf(h)
	*list = append(*list, b)
	return b
}

// packItem places as many tasks as possible, or as many whole placement groups.
func (p *packing) packItem(it *item) result {
	r := result{item: it}
	attempts, each := it.Count, 1
	if it.Strategy == Single || it.Strategy == StrictPack {
		attempts, each = 1, it.Count
	}
	for ; attempts > 0 && r.unplaced == nil; attempts-- {
		p.attempt, p.journal = p.attempt+1, p.journal[:0]
		for i, part := range it.parts {
			if p.place(it, part, part.count*each) > 0 {
				r.unplaced = &it.parts[i]
				break
			}
		}
		if r.unplaced != nil && (it.Strategy == Anywhere || it.Strategy == StrictSpread) {
			p.undo()
		}
		for _, x := range p.journal {
			p.grew = p.grew || x.created
			r.note(x.bin.host)
		}
	}
	return r
}

// note records that the item uses a host.
func (r *result) note(h *host) {
	list := &r.starting
	if h.isNew() && h.pool.paused {
		list = &r.deferred
	}
	if h.id == "" && !slices.Contains(*list, h.pool) {
		*list = append(*list, h.pool)
	}
}

// place places some bundles of a part, and returns how many of them found no room.
func (p *packing) place(it *item, part part, count int) (unplaced int) {
	settled := !p.totals && it.Strategy == Single && it.Waited >= settledAfter && part.resources[gpu] > 0
	for _, paused := range []bool{false, true} {
		bins := p.bins
		if paused {
			bins = p.deferred
		}
		for _, b := range bins {
			if count == 0 {
				return 0
			}
			room := fitting(part.needs, b.left)
			if room == 0 || settled && b.fragmented || it.Strategy == StrictSpread && b.attempt == p.attempt ||
				!it.allows(b.host) || part.unmet(b.labels) >= 0 {
				continue
			}
			count -= p.put(it, placement{bin: b, needs: part.needs, count: min(count, room)})
		}
		for count > 0 {
			h := p.choose(it, part, count, paused)
			if h == nil {
				break
			}
			h.pool.planned++
			count -= p.put(it, placement{
				bin: p.addBin(h), needs: part.needs, count: min(count, fitting(part.needs, h.total)), created: true,
			})
		}
	}
	return count
}

// put carries out a placement as far as the strategy allows, and returns how many bundles it has placed.
func (p *packing) put(it *item, x placement) int {
	if it.Strategy == StrictSpread {
		x.count = 1
	}
	for _, n := range x.needs {
		x.bin.left[n.column] -= n.units * int64(x.count)
	}
	if x.first = x.bin.first == nil; x.first {
		x.bin.first = it
	}
	x.bin.attempt, p.journal = p.attempt, append(p.journal, x)
	return x.count
}

// undo takes back the placements of the current attempt.
func (p *packing) undo() {
	for _, x := range slices.Backward(p.journal) {
		for _, n := range x.needs {
			x.bin.left[n.column] += n.units * int64(x.count)
		}
		if x.first {
			x.bin.first = nil
		}
		if x.created {
			list := p.listOf(x.bin.host)
			*list = (*list)[:len(*list)-1]
			x.bin.pool.planned--
		}
	}
	p.journal = p.journal[:0]
}

// choose returns the best new node for some bundles, among the pools that are paused or among those that are not. It
// returns nil if no such pool can hold a bundle and may grow.
func (p *packing) choose(it *item, part part, count int, paused bool) (best *host) {
	if it.Strategy == StrictSpread {
		count = 1
	}
	var bestScore score
	for _, h := range p.fresh {
		if h.pool.paused != paused || h.pool.planned >= h.pool.room() || !it.canHold(h, part) {
			continue
		}
		if s := scoreOf(it, part, count, h); best == nil || s.compare(bestScore) > 0 {
			best, bestScore = h, s
		}
	}
	return best
}

// score rates a new node for some bundles. The fields are in the order of their weight, and more is better.
type score struct {
	preferred   int // 1 if the node meets the selector without a fallback
	sparesGPUs  int // 1 unless the node has GPUs that the bundles do not need
	priority    int
	utilization float64 // of the resource that the bundles use most
	bundles     int
}

func scoreOf(it *item, part part, count int, h *host) score {
	s := score{priority: h.pool.Priority, bundles: min(count, fitting(part.needs, h.total))}
	if it.selector.prefers(h) {
		s.preferred = 1
	}
	if h.pool.Resources[gpu] == 0 || part.resources[gpu] > 0 {
		s.sparesGPUs = 1
	}
	for _, n := range part.needs {
		s.utilization = max(s.utilization, float64(n.units*int64(s.bundles))/float64(h.total[n.column]))
	}
	return s
}

func (s score) compare(other score) int {
	return cmp.Or(cmp.Compare(s.preferred, other.preferred), cmp.Compare(s.sparesGPUs, other.sparesGPUs),
		cmp.Compare(s.priority, other.priority),
		cmp.Compare(s.utilization, other.utilization), cmp.Compare(s.bundles, other.bundles))
}

// commit tells the pools which members and how many new nodes the pass has used.
func (p *packing) commit() {
	used := make(map[*pool]int)
	for _, b := range slices.Concat(p.full, p.bins, p.deferred) {
		switch g := b.pool; {
		case g == nil || b.first == nil:
		case b.member != nil:
			// A request only keeps the node, so that an idle node goes as soon as the request is withdrawn.
			if g.kept[b.member] = true; !p.totals {
				b.member.neededAt, b.member.wanted = p.now, true
			}
		default:
			if used[g]++; used[g] > g.planned {
				if g.planned = used[g]; g.launchFor == nil {
					g.launchFor, g.launchForRequest = b.first, p.totals
				}
			}
		}
	}
}
