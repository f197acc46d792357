package decision

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/mobula-dev/mobula/internal/labels"
)

const (
	// Unit is how many units one CPU, one GPU or one of a custom resource has.
	Unit = 10_000
	// namedMax is how many groups or kinds of bundles a text names.
	namedMax = 3
)

// String returns the resources in words, such as "CPU 4, memory 8 GiB".
func (r Resources) String() string {
	words := make([]string, 0, len(r))
	for _, name := range slices.Sorted(maps.Keys(r)) {
		if r[name] != 0 {
			words = append(words, name+" "+formatAmount(name, r[name]))
		}
	}
	return strings.Join(words, ", ")
}

// String returns the demand in words, such as "3 x {CPU 1} where zone=a".
func (d Demand) String() string { return strconv.Itoa(d.Count) + " x " + d.shape() }

// shape describes one of the tasks or placement groups.
func (d Demand) shape() string {
	text := "{" + d.Resources.String() + "}"
	if d.Strategy != Single {
		bundles := make([]string, len(d.Bundles))
		for i, b := range d.Bundles {
			bundles[i] = fmt.Sprintf("%d x {%v}", b.Count, b.Resources)
			if len(b.Selector) > 0 {
				bundles[i] += " where " + labels.Format(b.Selector)
			}
		}
		text = "placement group of " + list(bundles, ", ") +
			map[Strategy]string{StrictPack: " on one node", StrictSpread: " on different nodes"}[d.Strategy]
	}
	if len(d.Selector) > 0 {
		text += " where " + d.conditions()
	}
	if d.Node != "" {
		text += " on node " + d.Node
	}
	return text
}

// conditions describes the selector and its fallbacks.
func (d Demand) conditions() string {
	return strings.Join(append([]string{labels.Format(d.Selector)}, d.Fallbacks...), " or ")
}

// launchReason says why the pool needs its new nodes.
func (g *pool) launchReason() string {
	switch {
	case g.launchFor == nil:
		return fmt.Sprintf("the group's minimum is %d", g.Min)
	case g.launchForRequest:
		return "resources are requested: " + g.launchFor.String()
	default:
		return "work waits: " + g.launchFor.String()
	}
}

func (p *packing) outlooks() []Outlook {
	outlooks := make([]Outlook, len(p.results))
	for i, r := range p.results {
		o := Outlook{Room, "the present nodes have room"}
		var words []string
		if len(r.starting) > 0 {
			o.Verdict, words = Starting, append(words, "nodes are starting in "+groupNames(r.starting))
		}
		if len(r.deferred) > 0 {
			o.Verdict, words = Retry,
				append(words, "launches have failed in "+groupNames(r.deferred)+", and will be tried again")
		}
		if r.unplaced != nil {
			obstacle := p.obstacle(r.item, *r.unplaced)
			o.Verdict, words = obstacle.Verdict, append(words, obstacle.Text)
		}
		if len(words) > 0 {
			o.Text = strings.Join(words, "; ")
		}
		outlooks[i] = o
	}
	return outlooks
}

// obstacle says why a part of an item has found no room.
func (l *layout) obstacle(it *item, unplaced part) Outlook {
	for _, p := range it.parts {
		if holds := func(h *host) bool { return it.canHold(h, p) }; !slices.ContainsFunc(l.fresh, holds) &&
			!slices.ContainsFunc(l.hosts, holds) {
			return Outlook{Unmeetable, "no node group can meet it" + l.shortfalls(it, p)}
		}
	}
	var limits []string
	for _, h := range l.fresh {
		if it.canHold(h, unplaced) {
			limits = append(limits,
				fmt.Sprintf("group %s may have at most %s", h.pool.Name, plural(h.pool.Max, "node")))
		}
	}
	if len(limits) > 0 {
		return Outlook{Limit, "it needs more nodes, but " + list(limits, "; ")}
	}
	return Outlook{
		Occupied, "it waits for room on the present nodes, because no node group can meet it" +
			l.shortfalls(it, unplaced),
	}
}

// shortfalls says what each group lacks for a part, after a colon.
func (l *layout) shortfalls(it *item, p part) string {
	if it.Node != "" || len(l.pools) == 0 {
		return ""
	}
	words := make([]string, len(l.pools))
	for i, g := range l.pools[:min(len(l.pools), namedMax)] {
		if label, expression := labels.Unmet(g.Labels, it.Selector); label != "" {
			words[i] = fmt.Sprintf("group %s does not match %s=%s", g.Name, label, expression)
		} else if at := p.unmet(g.Labels); at >= 0 {
			words[i] = fmt.Sprintf("group %s does not match %s=%s", g.Name, p.conditions[at][0], p.conditions[at][1])
		}
		for _, name := range slices.Sorted(maps.Keys(p.resources)) {
			if has := g.Resources[name]; has < p.resources[name] {
				words[i] = fmt.Sprintf("a node of group %s has %s %s", g.Name, name, formatAmount(name, has))
				break
			}
		}
	}
	return ": " + list(words, "; ")
}

func groupNames(pools []*pool) string {
	names := make([]string, len(pools))
	for i, g := range pools {
		names[i] = "group " + g.Name
	}
	return list(names, " and ")
}

// list joins the first few words, and counts the others.
func list(words []string, separator string) string {
	if more := len(words) - namedMax; more > 0 {
		return fmt.Sprintf("%s (and %d more)", strings.Join(words[:namedMax], separator), more)
	}
	return strings.Join(words, separator)
}

func plural(count int, noun string) string {
	if count == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", count, noun)
}

func formatAmount(name string, units int64) string {
	switch {
	case name != "memory" || units == 0:
		return strconv.FormatFloat(float64(units)/Unit, 'f', -1, 64)
	case units < 1<<30:
		return fmt.Sprintf("%.4g MiB", float64(units)/(1<<20))
	default:
		return fmt.Sprintf("%.4g GiB", float64(units)/(1<<30))
	}
}

// formatDuration formats nanoseconds as whole seconds or minutes.
func formatDuration(ns int64) string {
	seconds := ns / second
	if seconds >= 120 {
		return fmt.Sprintf("%d min", seconds/60)
	}
	return fmt.Sprintf("%d s", seconds)
}
