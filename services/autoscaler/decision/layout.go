package decision

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/mobula-dev/mobula/internal/labels"
)

const (
	gpu = "GPU"
	// passesMax limits how often the packing is repeated. The second pass nearly always confirms the first.
	passesMax = 6
	// settledAfter is how long a task must have waited beside unchanged free resources to show that it cannot use them.
	settledAfter = 10 * second
)

// layout is the input of the packing in a compact form: resources are columns of vectors, and conditions on labels are
// evaluated once.
type layout struct {
	now      int64
	pools    []*pool // in the order in which their nodes are filled
	hosts    []*host // the nodes that take work and the starting instances, in the order in which they are filled
	fresh    []*host // a new node of each pool
	columns  map[string]int
	demands  []*item
	requests []*item
}

// host is a node, or an instance that will become one. The hosts of a pool that have no node share its vectors and
// labels.
type host struct {
	id          string // empty if it has no node
	total, free []int64
	labels      map[string]string
	labelSet    int // equal for hosts that share their labels
	pool        *pool
	member      *instanceRecord // nil for a node that is not managed, and for a new node
	// fragmented says that its GPUs are partly used, and have been for a while. Fractions of several GPUs do not add
	// up.
	fragmented bool
}

// item is a Demand that is ready for packing.
type item struct {
	Demand
	index    int // in the observation
	key      string
	parts    []part // those with the most conditions first, and then the largest
	selector *selector
}

// part is some equal bundles, or one task.
type part struct {
	resources  Resources
	needs      []need
	count      int
	conditions [][2]string // the labels and expressions of the bundles' selectors
}

// need is a positive amount of the resource in a column.
type need struct {
	column int
	units  int64
}

// selector is the conditions on labels of one or more items, with its verdict on each set of labels.
type selector struct {
	conditions [][2]string
	fallbacks  []string
	verdicts   []int8 // by host.labelSet: 0 if not evaluated, 1 if met, -1 if not
}

func newLayout(o Observation, pools []*pool) *layout {
	l := &layout{now: o.Now, pools: slices.Clone(pools), columns: make(map[string]int)}
	// Nodes with GPUs come last, so that work without GPUs leaves them to work that needs them.
	slices.SortFunc(l.pools, func(a, b *pool) int {
		return cmp.Or(cmp.Compare(a.Resources[gpu], b.Resources[gpu]), cmp.Compare(b.Priority, a.Priority),
			cmp.Compare(a.Name, b.Name))
	})
	selectors := make(map[string]*selector)
	l.demands, l.requests = l.items(o.Demands, selectors), l.items(o.Requests, selectors)
	l.addHosts(o.Nodes)
	for _, s := range selectors {
		s.verdicts = make([]int8, len(l.pools)+len(o.Nodes))
	}
	return l
}

// items converts demands, and puts those that are hardest to place first. The order does not depend on their counts or
// on the input's order.
func (l *layout) items(demands []Demand, selectors map[string]*selector) []*item {
	items := make([]*item, len(demands))
	for i, d := range demands {
		it := &item{Demand: d, index: i, key: d.shape(), parts: l.parts(d)}
		if len(d.Selector) > 0 {
			key := d.conditions()
			if selectors[key] == nil {
				selectors[key] = &selector{fallbacks: d.Fallbacks}
				for label, expression := range d.Selector {
					selectors[key].conditions = append(selectors[key].conditions, [2]string{label, expression})
				}
			}
			it.selector = selectors[key]
		}
		items[i] = it
	}
	slices.SortStableFunc(items, func(a, b *item) int {
		if c := cmp.Or(cmp.Compare(len(b.Node), len(a.Node)), cmp.Compare(b.Strategy, a.Strategy),
			cmp.Compare(len(b.Selector), len(a.Selector))); c != 0 {
			return c
		}
		return cmp.Or(harderFirst(a.parts[0], b.parts[0]), cmp.Compare(a.key, b.key))
	})
	return items
}

// parts returns what one task or placement group needs. There is at least one part.
func (l *layout) parts(d Demand) []part {
	var parts []part
	d.Bundles = roundToDevices(d.Bundles)
	switch {
	case d.Strategy == Single:
		parts = []part{{resources: d.Resources, count: 1}}
	case d.Strategy == StrictPack || len(d.Bundles) == 0:
		sum := make(Resources)
		var conditions [][2]string
		for _, b := range d.Bundles {
			conditions = appendConditions(conditions, b.Selector)
			for name, units := range b.Resources {
				sum[name] += units * int64(b.Count)
			}
		}
		parts = []part{{resources: sum, count: 1, conditions: conditions}}
	default:
		for _, b := range d.Bundles {
			parts = append(parts, part{
				resources: b.Resources, count: b.Count, conditions: appendConditions(nil, b.Selector),
			})
		}
		slices.SortStableFunc(parts, harderFirst)
	}
	for i, p := range parts {
		// No result depends on the numbers of the columns, or on the order of the needs.
		for name, units := range p.resources {
			if _, known := l.columns[name]; !known {
				l.columns[name] = len(l.columns)
			}
			if units > 0 {
				parts[i].needs = append(parts[i].needs, need{l.columns[name], units})
			}
		}
	}
	return parts
}

// appendConditions appends the conditions of a selector in the order of their labels.
func appendConditions(conditions [][2]string, selector map[string]string) [][2]string {
	for _, label := range slices.Sorted(maps.Keys(selector)) {
		conditions = append(conditions, [2]string{label, selector[label]})
	}
	return conditions
}

// unmet returns the index of the first condition of a part that a node with these labels does not meet, or -1.
func (p part) unmet(has map[string]string) int {
	return slices.IndexFunc(p.conditions, func(c [2]string) bool { return !labels.Meets(has, c[0], c[1]) })
}

// harderFirst orders parts by their number of conditions, and then by their size.
func harderFirst(a, b part) int {
	if c := cmp.Compare(len(b.conditions), len(a.conditions)); c != 0 {
		return c
	}
	x, y := a.resources, b.resources
	return cmp.Or(cmp.Compare(y[gpu], x[gpu]), cmp.Compare(len(y), len(x)), cmp.Compare(y["CPU"], x["CPU"]),
		cmp.Compare(y["memory"], x["memory"]))
}

// addHosts lists the nodes that are never removed, and then the members of each pool.
func (l *layout) addHosts(nodes []Node) {
	labelSets := len(l.pools)
	hostOf := func(n *Node) *host {
		labelSets++
		return &host{
			id: n.ID, total: l.vector(n.Total), free: l.vector(n.Free), labels: n.Labels, labelSet: labelSets - 1,
		}
	}
	managed := make(map[string]bool, len(nodes))
	var members []*host
	for i, g := range l.pools {
		total := l.vector(g.Resources)
		l.fresh = append(l.fresh, &host{total: total, free: total, labels: g.Labels, labelSet: i, pool: g})
		for _, in := range g.members {
			h := new(*l.fresh[i])
			if n := in.node; n != nil {
				h, managed[n.ID] = hostOf(n), true
				h.fragmented = n.Free[gpu] < n.Total[gpu] && l.now-in.changedAt >= settledAfter
			}
			if h.pool, h.member = g, in; in.phase < draining {
				members = append(members, h)
			}
		}
	}
	for i := range nodes {
		if n := &nodes[i]; !managed[n.ID] && !n.Draining {
			h := hostOf(n)
			h.fragmented = n.Free[gpu] < n.Total[gpu]
			l.hosts = append(l.hosts, h)
		}
	}
	slices.SortFunc(l.hosts, func(a, b *host) int { return cmp.Compare(a.id, b.id) })
	l.hosts = append(l.hosts, members...)
}

func (l *layout) vector(r Resources) []int64 {
	v := make([]int64, len(l.columns))
	for name, units := range r {
		if column, ok := l.columns[name]; ok {
			v[column] = units
		}
	}
	return v
}

// pack finds the new nodes that each pool needs and the members that it must keep. It returns the outlooks of the
// demands and the requests.
func (l *layout) pack() (demands, requests []Outlook) {
	var forDemands, forRequests *packing
	for range passesMax {
		forDemands = l.packAll(l.demands, false)
		forRequests = l.packAll(l.requests, true)
		// With one pool, the new nodes are in their final order.
		if !forDemands.grew && !forRequests.grew || len(l.pools) == 1 {
			break
		}
	}
	for _, g := range l.pools {
		g.planned = g.belowMin()
	}
	forDemands.commit()
	forRequests.commit()
	return forDemands.outlooks(), forRequests.outlooks()
}

// fitting returns how many times the needs fit into a vector.
func fitting(needs []need, free []int64) int {
	for _, n := range needs {
		if free[n.column] < n.units {
			return 0
		}
	}
	times := int64(math.MaxInt32)
	for _, n := range needs {
		times = min(times, free[n.column]/n.units)
	}
	return int(times)
}

// allows reports whether the item's conditions on the node hold for a host.
func (it *item) allows(h *host) bool {
	if it.Node != "" && it.Node != h.id {
		return false
	}
	s := it.selector
	if s == nil {
		return true
	}
	if s.verdicts[h.labelSet] == 0 {
		s.verdicts[h.labelSet] = -1
		if s.prefers(h) || labels.MeetsAny(h.labels, s.fallbacks) {
			s.verdicts[h.labelSet] = 1
		}
	}
	return s.verdicts[h.labelSet] == 1
}

// prefers reports whether a host meets the conditions without a fallback. A nil selector prefers every host.
func (s *selector) prefers(h *host) bool {
	return s == nil || !slices.ContainsFunc(s.conditions, func(c [2]string) bool {
		return !labels.Meets(h.labels, c[0], c[1])
	})
}

// canHold reports whether a host could take one bundle of a part if it were idle.
func (it *item) canHold(h *host, p part) bool {
	return fitting(p.needs, h.total) > 0 && it.allows(h) && p.unmet(h.labels) < 0
}
