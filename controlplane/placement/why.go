package placement

import (
	"fmt"
	"math"
	"slices"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// unit is the number of units in one whole resource, as in Options. Memory is counted in bytes instead.
const unit = 10_000

// unknownResource returns the reason for a bundle that needs a resource that no node has.
func unknownResource(bundle int, q *mobulav1.Quantity) string {
	return fmt.Sprintf("bundle %d needs %s, and no node has any", bundle, amount(q.GetName(), q.GetUnits()))
}

// amount formats a quantity of a resource.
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
	reason := p.shortage()
	if reason == "" {
		reason = p.packingFailure()
	}
	if p.avoided > 0 {
		reason += fmt.Sprintf("; %s that could not reserve lately %s left out", count(p.avoided),
			word(p.avoided, "is", "are"))
	}
	return reason
}

// count formats a number of nodes.
func count(nodes int) string { return fmt.Sprintf("%d %s", nodes, word(nodes, "node", "nodes")) }

// word returns the singular or the plural form for the count n.
func word(n int, one, several string) string {
	if n == 1 {
		return one
	}
	return several
}

// now returns the suffix " free now" if the search uses free resources, and "" if it uses total resources.
func (p *packing) now() string {
	if p.idle {
		return ""
	}
	return " free now"
}

// shortage describes a lack of nodes or resources that rules out every assignment, which proves that no solution
// exists. It returns "" if it finds no such lack.
func (p *packing) shortage() string {
	if len(p.candidates) == 0 {
		return "there is no node that takes work"
	}
	if p.strategy == mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_PACK && p.taken > 1 {
		return fmt.Sprintf("it has bundles on %d nodes already, and all must be on one", p.taken)
	}
	if !p.any() {
		return "" // packingFailure explains this case.
	}
	for i := range p.shapes {
		if lack := p.lack(p.shapes[i].wants); lack != "" {
			return fmt.Sprintf("bundle %d needs %s", p.shapes[i].first, lack)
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
		return "" // The number of usable nodes is a better explanation.
	default:
	}
	for _, w := range sums {
		all := int64(0)
		for i := range p.candidates {
			all += min(max(p.has(i)[w.column], 0), math.MaxInt64-all)
		}
		if all < w.units {
			return fmt.Sprintf("its bundles need %s, and the nodes have %s%s", amount(p.names[w.column], w.units),
				amount(p.names[w.column], all), p.now())
		}
	}
	return ""
}

// any reports whether the strategy allows a bundle on at least one candidate.
func (p *packing) any() bool {
	for i := range p.candidates {
		if p.allows(i) {
			return true
		}
	}
	return false
}

// lack explains why no single node satisfies all the wants. It returns "" if a node does.
func (p *packing) lack(wants []want) string {
	most := make([]int64, len(p.columns))
	wants, selectors, selector := p.splitSelectors(wants)
	matched := false
next:
	for i := range p.candidates {
		if !p.allows(i) || slices.ContainsFunc(selectors, func(w want) bool { return p.has(i)[w.column] == 0 }) {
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
	subject := "no node has"
	switch {
	case selector == "":
	case matched:
		subject = "no node that matches " + selector + " has"
	case p.taken > 0:
		return "a node that matches " + selector + ", and there is none that the group can add"
	default:
		return "a node that matches " + selector + ", and there is none"
	}
	if p.strategy == mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_PACK && p.taken > 0 {
		subject = "the node of its other bundles has not"
	}
	var all []string
	for _, w := range wants {
		if most[w.column] < w.units {
			return fmt.Sprintf("%s, and %s more than %s%s",
				amount(p.names[w.column], w.units), subject, amount(p.names[w.column], most[w.column]), p.now())
		}
		all = append(all, amount(p.names[w.column], w.units))
	}
	return fmt.Sprintf("%s, and %s all of that%s", strings.Join(all, " and "), subject, p.now())
}

// packingFailure explains a failure that shortage does not. Either the bundles fit individually but not together, or
// the strategy allows no node.
func (p *packing) packingFailure() string {
	switch {
	case p.strategy == mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_PACK && p.any():
		return "no node has devices for all of its bundles" + p.now() +
			", because fractions of different devices do not add up"
	case p.strategy == mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_PACK:
		return "the node of its other bundles takes no work"
	case p.strategy == mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_SPREAD && p.usableNodes >= 0:
		return p.tooFewNodes()
	case p.strategy != mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_SPREAD && len(p.shapes) == 1:
		room := 0
		for i := range p.candidates {
			room += p.devices.limit(i, nil, share{0, p.shapes[0].fits(p.has(i), p.bundles)})
		}
		return fmt.Sprintf("the nodes have room for %d of its %d bundles%s", room, p.bundles,
			strings.TrimPrefix(p.now(), " free"))
	default:
		return fmt.Sprintf("no way was found to fit its %d bundles into what the nodes have%s", p.bundles, p.now())
	}
}

// tooFewNodes returns the reason for a STRICT_SPREAD group that has more bundles than usable nodes.
func (p *packing) tooFewNodes() string {
	unusedNodes := p.unusedNodes()
	if p.usableNodes < unusedNodes {
		return fmt.Sprintf("%d of its bundles need a node each, and %s %s room for any of them%s",
			p.usableNodes+1, count(p.usableNodes), word(p.usableNodes, "has", "have"),
			strings.TrimPrefix(p.now(), " free"))
	}
	without := ""
	if p.taken > 0 {
		without = " without a bundle of the group"
	}
	return fmt.Sprintf("each of its %d bundles needs a node of its own, and there %s %s%s",
		p.bundles, word(unusedNodes, "is", "are"), count(unusedNodes), without)
}
