package ownership

import (
	"maps"
	"slices"
)

// CollectCycles frees objects that are held only by a reference cycle, which reference counting never frees. An object
// that refers to itself is such a cycle. Only objects for which left returns true are considered. The caller selects
// the objects of finished programs, because programs rarely create cycles. The search starts at objects with forward
// refs, and visits what they hold.
func (d *Directory) CollectCycles(left func(*Object) bool) {
	refsFromInside := make(map[*Object]int32) // number of holds on each candidate from the values of candidates
	var next []*Object
	reach := func(o *Object) {
		if _, known := refsFromInside[o]; !known && left(o) {
			refsFromInside[o] = 0
			next = append(next, o)
		}
	}
	for o := range d.forwardRefs {
		reach(o)
	}
	for len(next) > 0 {
		last := len(next) - 1
		o := next[last]
		next = next[:last]
		for _, r := range o.refs() {
			reach(r)
		}
	}
	for o := range refsFromInside {
		for _, r := range o.refs() {
			if _, ok := refsFromInside[r]; ok {
				refsFromInside[r]++
			}
		}
	}
	var kept []*Object
	for o, n := range refsFromInside {
		if o.internal > n || o.holds > 0 || len(o.moreHolds()) > 0 {
			kept = append(kept, o)
		}
	}
	for len(kept) > 0 {
		last := len(kept) - 1
		o := kept[last]
		kept = kept[:last]
		if _, ok := refsFromInside[o]; ok {
			delete(refsFromInside, o)
			kept = append(kept, o.refs()...)
		}
	}
	cycles := slices.Collect(maps.Keys(refsFromInside))
	sortByID(cycles)
	var held []*Object
	for _, o := range cycles {
		held = append(held, o.value.Refs...) // o has a value, because its producer would hold it otherwise
		o.value.Refs = nil
	}
	for _, r := range held {
		d.Drop(r)
	}
}
