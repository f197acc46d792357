package placement

import (
	"encoding/binary"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

// Group describes the bundles of a placement group that need nodes.
type Group struct {
	// From is the requesting node. It is preferred among equally good nodes.
	From id.Node
	// Bundles holds the demand of each bundle, without duplicate names or negative amounts. There is at least one
	// bundle.
	Bundles []*mobulav1.BundleDemand
	// Indexes has the index of each bundle within its group, for reasons. If it is empty, the bundles count from 0.
	Indexes []uint32
	// Strategy says how to distribute the bundles over nodes.
	Strategy mobulav1.PlacementGroupStrategy
	// Avoid lists nodes that must not be used now.
	Avoid []id.Node
	// Taken lists the nodes that have other bundles of the group. A node may appear once, or once for each of its
	// bundles.
	Taken []id.Node
	// ID and Job identify the group and its job, and Priority is that of the job.
	ID, Job  string
	Priority int32
	// MayWait allows nodes on which the bundles fit only after running tasks of other jobs have finished.
	MayWait bool
	// Damaged says that the group was complete, and has lost bundles.
	Damaged bool
	// Kept has the demand of the bundle on each node in Taken, if the group is damaged.
	Kept []*mobulav1.BundleDemand
}

// index returns the index within its group of an entry in Bundles.
func (g *Group) index(bundle int) int {
	if len(g.Indexes) == 0 {
		return bundle
	}
	return int(g.Indexes[bundle])
}

// Assignment is the result of placing a group.
type Assignment struct {
	// Nodes has a node for each bundle. It is empty if the group does not fit now.
	Nodes []id.Node
	// Waits says that some of the bundles must wait on their nodes for running tasks.
	Waits bool
	// Never says that the bundles would not fit even if the nodes were idle. It is set only when that is certain.
	Never bool
	// Reason explains in one sentence why the group does not fit.
	Reason string
	// YieldRank is not 0 if damaged groups block each other. They give up their bundles in the order of their ranks.
	YieldRank int
}

// Place finds nodes for all bundles of a group, or for none.
func (c *Cluster) Place(g *Group) Assignment {
	d := c.demandOf(g)
	if d.unknown != "" {
		return Assignment{Never: true, Reason: d.unknown}
	}
	now, at := c.placeInSample(g, d)
	if at == nil {
		now = c.pack(g, d, c.allSlots(), false)
		at, _ = now.solve()
	}
	if at != nil {
		places := Assignment{Nodes: make([]id.Node, len(at))}
		for bundle, candidate := range at {
			places.Nodes[bundle] = now.candidates[candidate].id
		}
		for i := range d.shapes {
			for _, bundle := range d.shapes[i].bundles {
				for _, w := range d.shapes[i].wants {
					slot := now.candidates[at[bundle]].slot
					c.noteOffer(slot, d.columns[w.column], w.units)
					d.columns[w.column].free[slot] -= w.units
				}
			}
		}
		return places
	}
	if c.fitsIdleSample(g, d) {
		return Assignment{Reason: now.why()}
	}
	idle := c.pack(g, d, c.allSlots(), true)
	if at, sure := idle.solve(); at == nil && sure {
		return Assignment{Never: true, Reason: idle.why()}
	}
	return Assignment{Reason: now.why()}
}

// demand is what the bundles of a group need.
type demand struct {
	names   []string // the name of each column
	columns []*column
	shapes  []shape
	bundles int
	unknown string // set if a bundle needs a resource that no node has
}

// shape is a set of bundles with the same demand.
type shape struct {
	wants    []want
	bundles  []int // their places in Group.Bundles, in ascending order
	first    int   // the index of the first of them within its group
	excluded int   // the number of nodes that do not match their selector
}

// want is a positive amount of one resource.
type want struct {
	column int // its place in demand.columns
	units  int64
}

// demandOf groups the bundles by their demand.
func (c *Cluster) demandOf(g *Group) *demand {
	d := &demand{bundles: len(g.Bundles)}
	numbers, selectors, shapes := make(map[string]int), make(map[string]int), make(map[string]int)
	var key []byte
	var wants []want
	for bundle, b := range g.Bundles {
		wants = wants[:0]
		for _, q := range b.GetDemand() {
			if q.GetUnits() <= 0 {
				continue
			}
			number, seen := numbers[q.GetName()]
			if !seen {
				col := c.columns[q.GetName()]
				if col == nil {
					d.unknown = unknownResource(g.index(bundle), q)
					return d
				}
				number = len(d.columns)
				numbers[q.GetName()] = number
				d.names, d.columns = append(d.names, q.GetName()), append(d.columns, col)
			}
			wants = insert(wants, want{number, q.GetUnits()})
		}
		excluded := 0
		if selector := SelectorKey(b); selector != "" {
			number, seen := selectors[selector]
			if !seen {
				col, text := c.selectorColumn(b.GetLabels(), d.bundles)
				number, selectors[selector] = len(d.columns), len(d.columns)
				d.names, d.columns = append(d.names, text), append(d.columns, col)
			}
			wants, excluded = insert(wants, want{number, 1}), len(c.nodes)-d.columns[number].owners
		}
		key = key[:0]
		for _, w := range wants {
			key = binary.AppendUvarint(binary.AppendUvarint(key, uint64(w.column)), uint64(w.units))
		}
		i, seen := shapes[string(key)]
		if !seen {
			i = len(d.shapes)
			shapes[string(key)] = i
			d.shapes = append(d.shapes,
				shape{wants: append([]want(nil), wants...), first: g.index(bundle), excluded: excluded})
		}
		d.shapes[i].bundles = append(d.shapes[i].bundles, bundle)
	}
	return d
}

// insert adds a want to a list that is sorted by column, so that the order of the resources in a request does not
// matter.
func insert(wants []want, w want) []want {
	wants = append(wants, w)
	for i := len(wants) - 1; i > 0 && wants[i-1].column > w.column; i-- {
		wants[i-1], wants[i] = wants[i], wants[i-1]
	}
	return wants
}
