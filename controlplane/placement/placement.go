// Package placement selects nodes for tasks that their own node cannot run soon, and for the bundles of placement
// groups. It is pure: nodes and their heartbeats go in, and choices come out.
//
// Resources are stored in one dense array per resource, so that scanning a thousand nodes takes microseconds. Capacity
// that was offered to one caller counts as used until the node's next heartbeat, so that the next caller is sent
// elsewhere.
package placement

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/labels"
)

// selectorsMax limits the number of cached selector results.
const selectorsMax = 256

// Cluster holds the resources and labels of the nodes. It is not safe for concurrent use.
type Cluster struct {
	slots   map[id.Node]int // the index of each node in the arrays
	nodes   []node
	columns map[string]*column
	// selected caches which nodes match a selector. It is cleared when a node is added or removed.
	selected     map[string][]bool
	turn         int            // where the next search begins, so that equal nodes take turns
	sampled      int            // where the next sample for a group begins
	now          int64          // the time of the latest request for a group
	settingAside bool           // nobody gets the result of the current search
	pending      []pendingGroup // the highest priority first
}

type node struct {
	id       id.Node
	labels   map[string]string
	queued   uint32
	owns     []string             // the resources that the node has
	reported []*mobulav1.Quantity // the free resources in its last heartbeat
	offer    offer
}

// column is one resource, by the slots of the nodes.
type column struct {
	total, free []int64
	owners      int   // the number of nodes that have the resource; the column is deleted at 0
	kinds       []int // how many of them have each number of resource types
	selector    bool  // it stands for a label selector of bundles
}

// New returns a cluster without nodes.
func New() *Cluster {
	return &Cluster{slots: make(map[id.Node]int), columns: make(map[string]*column), selected: make(map[string][]bool)}
}

// Len returns the number of nodes.
func (c *Cluster) Len() int { return len(c.nodes) }

// Put adds or replaces a node. The node has no free resources until its next heartbeat.
func (c *Cluster) Put(nodeID id.Node, has []*mobulav1.Quantity, tags map[string]string) {
	c.Drop(nodeID)
	slot := len(c.nodes)
	c.slots[nodeID] = slot
	n := node{id: nodeID, labels: tags}
	for _, q := range has {
		if q.GetUnits() <= 0 || slices.Contains(n.owns, q.GetName()) {
			continue
		}
		col := c.columns[q.GetName()]
		if col == nil {
			col = &column{}
			c.columns[q.GetName()] = col
		}
		col.total = append(col.total, make([]int64, slot+1-len(col.total))...)
		col.free = append(col.free, make([]int64, slot+1-len(col.free))...)
		col.total[slot] = q.GetUnits()
		col.owners++
		n.owns = append(n.owns, q.GetName())
	}
	c.nodes = append(c.nodes, n)
	c.countKinds(&n, 1)
	clear(c.selected)
}

// Drop forgets a node. The last one takes its slot.
func (c *Cluster) Drop(nodeID id.Node) {
	slot, known := c.slots[nodeID]
	if !known {
		return
	}
	last := len(c.nodes) - 1
	gone := c.nodes[slot]
	c.countKinds(&gone, -1)
	for _, name := range gone.owns {
		if col := c.columns[name]; col.owners > 1 {
			col.owners--
		} else {
			delete(c.columns, name)
		}
	}
	for _, col := range c.columns {
		col.move(slot, last)
	}
	c.nodes[slot] = c.nodes[last]
	c.slots[c.nodes[slot].id] = slot
	c.nodes[last] = node{}
	c.nodes = c.nodes[:last]
	delete(c.slots, nodeID)
	clear(c.selected)
}

// move puts the last slot in the place of another.
func (col *column) move(slot, last int) {
	if slot < len(col.total) {
		col.total[slot], col.free[slot] = 0, 0
	}
	if last < len(col.total) {
		if slot != last {
			col.total[slot], col.free[slot] = col.total[last], col.free[last]
		}
		col.total, col.free = col.total[:last], col.free[:last]
	}
}

// Heartbeat records a node's free resources and its number of queued tasks.
func (c *Cluster) Heartbeat(nodeID id.Node, free []*mobulav1.Quantity, queued uint32) {
	slot, known := c.slots[nodeID]
	if !known {
		return
	}
	c.nodes[slot].queued, c.nodes[slot].reported = queued, free
	for _, name := range c.nodes[slot].owns {
		c.columns[name].free[slot] = 0
	}
	for _, q := range free {
		if col := c.columns[q.GetName()]; col != nil && slot < len(col.total) {
			col.free[slot] = min(q.GetUnits(), col.total[slot])
		}
	}
	c.endOffer(slot)
}

// Query describes work that needs a node.
type Query struct {
	// From is the node that asks; it is not among the choices.
	From id.Node
	// Only restricts the choice to one node; zero allows any.
	Only id.Node
	// Demand is what one task needs, each name once.
	Demand []*mobulav1.Quantity
	// Conditions maps labels to expressions that must hold. If they do not, matching one of the Fallbacks is enough.
	Conditions map[string]string
	Fallbacks  []string
	// Nodes is the maximum number of choices, and Tasks the number of such tasks.
	Nodes, Tasks int
}

// Choice is a node that can run the work.
type Choice struct {
	// Node is the node.
	Node id.Node
	// Tasks is how many of the tasks would fit now.
	Tasks int

	slot   int
	queued uint32
}

// need is one resource that a task takes.
type need struct {
	column *column
	units  int64
	part   float64 // 1/units; a division would cost more than all other work for a node
}

// Find returns nodes that could run the work, sorted by most free capacity and then by fewest queued tasks. In a
// large cluster, it stops at the first multiple of scanMax nodes among which it has found enough room.
func (c *Cluster) Find(q *Query) []Choice {
	needs := make([]need, 0, len(q.Demand))
	for _, d := range q.Demand {
		if d.GetUnits() <= 0 {
			continue
		}
		col := c.columns[d.GetName()]
		if col == nil {
			return nil // no node has it
		}
		needs = append(needs, need{col, d.GetUnits(), 1 / float64(d.GetUnits())})
	}
	if len(c.nodes) == 0 || q.Nodes <= 0 {
		return nil
	}
	selected, from := c.selection(q), c.slotOf(q.From)
	first, end := 0, len(c.nodes)
	if q.Only != (id.Node{}) {
		first = c.slotOf(q.Only)
		end = first + 1
	}
	c.turn = (c.turn + 1) % len(c.nodes)
	var best []Choice
	for i := first; i < end; i++ {
		if i > first && i%scanMax == 0 && suffice(best, q) {
			c.turn = (c.turn + i) % len(c.nodes)
			break
		}
		slot := i
		if end-first > 1 {
			if slot += c.turn; slot >= len(c.nodes) {
				slot -= len(c.nodes)
			}
		}
		if slot < 0 || slot == from || len(selected) > 0 && !selected[slot] {
			continue
		}
		fits, able := room(needs, slot)
		if !able || len(best) == q.Nodes && fits < best[len(best)-1].Tasks {
			continue
		}
		best = keep(best, Choice{Node: c.nodes[slot].id, Tasks: fits, slot: slot, queued: c.nodes[slot].queued},
			q.Nodes)
	}
	subtractCapacity(best, needs, q.Tasks)
	return best
}

// suffice reports whether there are as many choices as a query asks for, and each has room now.
func suffice(best []Choice, q *Query) bool {
	return len(best) == q.Nodes && best[len(best)-1].Tasks > 0
}

// slotOf returns the index of a node, or -1 if the node is not known.
func (c *Cluster) slotOf(nodeID id.Node) int {
	if slot, known := c.slots[nodeID]; known {
		return slot
	}
	return -1
}

// room returns how many tasks fit on a node now, and whether the node could run one at all.
func room(needs []need, slot int) (fits int, able bool) {
	least := int64(math.MaxInt32)
	for i := range needs {
		n := &needs[i]
		if slot >= len(n.column.total) || n.column.total[slot] < n.units {
			return 0, false
		}
		if free := n.column.free[slot]; free < n.units {
			least = 0
		} else if least > 0 {
			least = min(least, n.times(free))
		}
	}
	return int(least), true
}

// times returns free / units.
func (n *need) times(free int64) int64 {
	times := int64(float64(free) * n.part) // off by at most one, for any realistic number of tasks
	if rest := free - times*n.units; rest < 0 {
		times--
	} else if rest >= n.units {
		times++
	}
	return times
}

// keep inserts a choice into a sorted list of the best choices.
func keep(best []Choice, c Choice, most int) []Choice {
	if len(best) == most && compare(best[most-1], c) <= 0 {
		return best
	}
	at := len(best)
	for at > 0 && compare(c, best[at-1]) < 0 {
		at--
	}
	if len(best) == most {
		best = best[:most-1]
	}
	return slices.Insert(best, at, c)
}

func compare(a, b Choice) int {
	return cmp.Or(cmp.Compare(b.Tasks, a.Tasks), cmp.Compare(a.queued, b.queued))
}

// subtractCapacity subtracts the capacity that the tasks will use.
func subtractCapacity(chosen []Choice, needs []need, tasks int) {
	for _, c := range chosen {
		take := min(tasks, c.Tasks)
		for _, n := range needs {
			n.column.free[c.slot] -= int64(take) * n.units
		}
		if tasks -= take; tasks <= 0 {
			return
		}
	}
}

// selection returns which nodes match the query's labels; nil means all.
func (c *Cluster) selection(q *Query) []bool {
	if len(q.Conditions) == 0 {
		return nil
	}
	key := keyOf(q)
	if known := c.selected[key]; known != nil {
		return known
	}
	selected := make([]bool, len(c.nodes))
	for i, n := range c.nodes {
		label, _ := labels.Unmet(n.labels, q.Conditions)
		selected[i] = label == "" || labels.MeetsAny(n.labels, q.Fallbacks)
	}
	if len(c.selected) >= selectorsMax {
		clear(c.selected)
	}
	c.selected[key] = selected
	return selected
}

// keyOf encodes a query's conditions so that equal conditions give equal keys.
func keyOf(q *Query) string {
	var b strings.Builder
	for _, label := range slices.Sorted(maps.Keys(q.Conditions)) {
		b.WriteString(label + "\x00" + q.Conditions[label] + "\x00")
	}
	for _, selector := range q.Fallbacks {
		b.WriteString("\x01" + selector)
	}
	return b.String()
}
