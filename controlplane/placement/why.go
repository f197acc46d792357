package placement

import (
	"fmt"
	"math"
	"slices"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// unit is one of a resource that is not memory, as in Options.
const unit = 10_000

// unknownResource says that no node has what a bundle needs.
func unknownResource(bundle int, q *mobulav1.Quantity) string {
	return fmt.Sprintf("bundle %d needs %s, and no node has any", bundle, amount(q.GetName(), q.GetUnits()))
}

// amount writes how much of a resource there is.
func amount(name string, units int64) string {
	switch {
	case name == "memory":
		return fmt.Sprintf("%d bytes of memory", units)
	case units%unit == 0:
		return fmt.Sprintf("%d %s", units/unit, name)
	default:
		return strings.TrimRight(fmt.Sprintf("%d.%04d", units/unit, units%unit), "0") + " " + name
	}
}

// why says in one sentence why there is no solution.
func (p *packing) why() string {
	reason := p.short()
	if reason == "" {
		reason = p.tight()
	}
	if p.avoided > 0 {
		reason += fmt.Sprintf("; %s that could not reserve lately %s left out", count(p.avoided), word(p.avoided, "is", "are"))
	}
	return reason
}

// count writes a number of nodes.
func count(nodes int) string { return fmt.Sprintf("%d %s", nodes, word(nodes, "node", "nodes")) }

// word chooses a word for one or for several.
func word(n int, one, several string) string {
	if n == 1 {
		return one
	}
	return several
}

// now ends a clause on what nodes have.
func (p *packing) now() string {
	if p.idle {
		return ""
	}
	return " free now"
}

// short names what there is too little of, whatever the bundles' places: it is a proof that there is no solution. It is empty when it finds nothing.
func (p *packing) short() string {
	if len(p.spots) == 0 {
		return "there is no node that takes work"
	}
	if p.strategy == mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_PACK && p.taken > 1 {
		return fmt.Sprintf("it has bundles on %d nodes already, and all must be on one", p.taken)
	}
	if !p.any() {
		return "" // tight tells it
	}
	for i := range p.shapes {
		if lack := p.lack(p.shapes[i].wants); lack != "" {
			return fmt.Sprintf("bundle %d needs %s", p.shapes[i].bundles[0], lack)
		}
	}
	sums := p.sums()
	switch p.strategy {
	case mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_PACK:
		if lack := p.lack(sums); lack != "" {
			return "its bundles together need " + lack
		}
		return ""
	case mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_SPREAD:
		return "" // the number of nodes says more
	default:
	}
	for _, w := range sums {
		all := int64(0)
		for i := range p.spots {
			all += min(max(p.has(i)[w.column], 0), math.MaxInt64-all)
		}
		if all < w.units {
			return fmt.Sprintf("its bundles need %s, and the nodes have %s%s", amount(p.names[w.column], w.units), amount(p.names[w.column], all), p.now())
		}
	}
	return ""
}

// any reports whether there is a node that the strategy lets have a bundle.
func (p *packing) any() bool {
	for i := range p.spots {
		if p.may(i) {
			return true
		}
	}
	return false
}

// lack says what no single node has of some wants, or nothing.
func (p *packing) lack(wants []want) string {
	most := make([]int64, len(p.columns))
	wants, selectors, selector := p.splitSelectors(wants)
	matched := false
next:
	for i := range p.spots {
		if !p.may(i) || slices.ContainsFunc(selectors, func(w want) bool { return p.has(i)[w.column] == 0 }) {
			continue
		}
		matched = true
		for column, units := range p.has(i) {
			most[column] = max(most[column], units)
		}
		for _, w := range wants {
			if p.has(i)[w.column] < w.units {
				continue next
			}
		}
		return ""
	}
	who := "no node has"
	switch {
	case selector == "":
	case matched:
		who = "no node that matches " + selector + " has"
	case p.taken > 0:
		return "a node that matches " + selector + ", and there is none that the group can add"
	default:
		return "a node that matches " + selector + ", and there is none"
	}
	if p.strategy == mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_PACK && p.taken > 0 {
		who = "the node of its other bundles has not"
	}
	var all []string
	for _, w := range wants {
		if most[w.column] < w.units {
			return fmt.Sprintf("%s, and %s more than %s%s", amount(p.names[w.column], w.units), who, amount(p.names[w.column], most[w.column]), p.now())
		}
		all = append(all, amount(p.names[w.column], w.units))
	}
	return fmt.Sprintf("%s, and %s all of that%s", strings.Join(all, " and "), who, p.now())
}

// tight says why bundles do not fit of which each would, or which no node may have.
func (p *packing) tight() string {
	switch {
	case p.strategy == mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_PACK && p.any():
		return "no node has devices for all of its bundles" + p.now() + ", because fractions of different devices do not add up"
	case p.strategy == mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_PACK:
		return "the node of its other bundles takes no work"
	case p.strategy == mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_SPREAD && p.crowd >= 0:
		return p.crowded()
	case p.strategy != mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_SPREAD && len(p.shapes) == 1:
		room := 0
		for i := range p.spots {
			room += p.devices.limit(i, nil, share{0, p.shapes[0].fits(p.has(i), p.bundles)})
		}
		return fmt.Sprintf("the nodes have room for %d of its %d bundles%s", room, p.bundles, strings.TrimPrefix(p.now(), " free"))
	default:
		return fmt.Sprintf("no way was found to fit its %d bundles into what the nodes have%s", p.bundles, p.now())
	}
}

// crowded says that there are too few nodes for bundles that need one each.
func (p *packing) crowded() string {
	others := p.others()
	if p.crowd < others {
		return fmt.Sprintf("%d of its bundles need a node each, and %s %s room for any of them%s",
			p.crowd+1, count(p.crowd), word(p.crowd, "has", "have"), strings.TrimPrefix(p.now(), " free"))
	}
	without := ""
	if p.taken > 0 {
		without = " without a bundle of the group"
	}
	return fmt.Sprintf("each of its %d bundles needs a node of its own, and there %s %s%s", p.bundles, word(others, "is", "are"), count(others), without)
}
