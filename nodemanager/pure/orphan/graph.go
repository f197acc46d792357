// Package orphan decides which work nobody can reach. It serves the search for orphans (ADR 49), and the search for
// idle actors that hold only each other through several nodes (ADR 39). An orphan is a task or an actor whose creator
// was killed or has crashed.
//
// The package uses trial deletion. A Graph starts at some objects of one node, and counts the holds that its Node
// explains. Each search has its own Node. An object with any further hold is reachable, and so is all that it holds. A
// hold of an unknown kind can therefore keep work running, but can never stop what it leads to.
//
// An object may also be held on other nodes. Each node then describes its part of the graph in a Summary, and Decide
// joins two rounds of summaries. For idle actors, SummarizeIdle and DecideIdle add pins to that.
//
// The package is pure. It only reads the directory, except that it gives stamps to objects.
package orphan

import (
	"slices"

	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// Peer is the id of a node.
type Peer string

// Description is what a node knows of an object beyond its directory.
type Description struct {
	// Needed says that the object is reachable, whoever holds it. The other fields are then ignored.
	Needed bool
	// Session is that of a process which runs nothing but the object's actor, or 0.
	Session ownership.Session
	// Retained has an element for each internal hold that ends when the object's task or actor stops. It may include
	// the object itself.
	Retained []*ownership.Object
	// KeptBy has the objects that keep this object reachable without holding it. For example, an actor keeps its calls.
	KeptBy []*ownership.Object
	// Related has further objects that may explain holds on this object.
	Related []*ownership.Object
	// Upstreams has a peer for each hold that this node has on the object at that peer.
	Upstreams []Peer
	// Witnesses are further peers that may use the object without a hold.
	Witnesses []Peer
	// Pinned says that the object must not lose its last holder. Only the search for idle actors has pins.
	Pinned bool
	// Work changes whenever the process of Session submits or puts something.
	Work uint64
}

// Node is the node whose objects a Graph has.
type Node interface {
	// Describe returns the description of an object. A Graph calls it at most once for each object.
	Describe(o *ownership.Object) Description
	// MayLeadToWork reports whether an object with a value and without refs may be an actor's handle.
	MayLeadToWork(o *ownership.Object) bool
	// PeerOf returns the peer of an open session between nodes, or "".
	PeerOf(s ownership.Session) Peer
	// Holder names a holder of an object for people, apart from the given sessions.
	Holder(o *ownership.Object, except []ownership.Session) string
}

// vertex is an object in a Graph.
type vertex struct {
	object    *ownership.Object
	keeps     []*vertex           // what is reachable if this vertex is
	sessions  []ownership.Session // the sessions whose holds on the object are explained
	internal  int                 // how many internal holds on the object are explained
	described bool                // the vertex is not needed, and its own holds are in the graph
	root      *vertex             // the vertex from which it was reached, or nil

	peers, upstreams, witnesses []Peer
	hasProcess, pinned          bool
	work                        uint64
}

// isShared reports whether other nodes have a say about the vertex.
func (v *vertex) isShared() bool { return len(v.peers)+len(v.upstreams)+len(v.witnesses) > 0 }

// Graph has the objects that some seeds lead to. It is valid until the directory changes.
type Graph struct {
	dir       *ownership.Directory
	node      Node
	vertices  []*vertex
	byObject  map[*ownership.Object]*vertex
	truncated bool // some vertices count as reachable only because of the limit
}

// NewGraph marks all that is reachable on this node. Once it has looked at holdsMax holds, it counts the remaining
// objects as reachable.
func NewGraph(dir *ownership.Directory, node Node, seeds []*ownership.Object, holdsMax int) *Graph {
	g := &Graph{dir: dir, node: node, byObject: make(map[*ownership.Object]*vertex, len(seeds))}
	for _, o := range seeds {
		g.add(o)
	}
	expanded := 0
	for ; expanded < len(g.vertices) && holdsMax > 0; expanded++ {
		holdsMax -= g.expand(g.vertices[expanded])
	}
	g.truncated = expanded < len(g.vertices)
	for _, v := range g.vertices {
		if !v.described || !g.explainHolds(v) {
			reach(v)
		}
	}
	return g
}

func (g *Graph) add(o *ownership.Object) *vertex {
	v := g.byObject[o]
	if v == nil {
		v = &vertex{object: o}
		g.byObject[o], g.vertices = v, append(g.vertices, v)
	}
	return v
}

// expand adds the holds of a vertex, and returns their number.
func (g *Graph) expand(v *vertex) int {
	d := g.node.Describe(v.object)
	if d.Needed {
		return 0
	}
	v.described, v.upstreams, v.witnesses = true, d.Upstreams, d.Witnesses
	v.hasProcess, v.pinned, v.work = d.Session != 0, d.Pinned, d.Work
	inSession, retained := g.dir.HeldBy(d.Session), d.Retained
	if value := v.object.Value(); value != nil {
		retained = slices.Concat(retained, value.Refs)
	}
	for _, o := range inSession {
		if held := g.hold(v, o); held != nil {
			held.sessions = append(held.sessions, d.Session)
		}
	}
	for _, o := range retained {
		if held := g.hold(v, o); held != nil {
			held.internal++
		}
	}
	for _, o := range d.KeptBy {
		keeper := g.add(o)
		keeper.keeps = append(keeper.keeps, v)
	}
	for _, o := range d.Related {
		g.add(o)
	}
	return len(inSession) + len(retained) + len(d.Related)
}

// hold adds an edge to an object, and returns the object's vertex. It returns nil if the object cannot lead to
// work.
func (g *Graph) hold(v *vertex, o *ownership.Object) *vertex {
	if value := o.Value(); g.byObject[o] == nil && value != nil && len(value.Refs) == 0 && !g.node.MayLeadToWork(o) {
		return nil
	}
	held := g.add(o)
	if held != v {
		v.keeps = append(v.keeps, held)
	}
	return held
}

// explainHolds notes the holds of peers, and reports whether the graph explains all other holds on a vertex.
func (g *Graph) explainHolds(v *vertex) bool {
	sessions, internal := v.object.Holders()
	for _, s := range sessions {
		if peer := g.node.PeerOf(s); peer != "" {
			v.peers = append(v.peers, slices.Repeat([]Peer{peer}, v.object.HeldBy(s))...)
		} else if !slices.Contains(v.sessions, s) {
			return false
		}
	}
	return internal == v.internal
}

// reach marks a vertex, and all that it keeps.
func reach(root *vertex) {
	for next := []*vertex{root}; len(next) > 0; {
		v := next[len(next)-1]
		if next = next[:len(next)-1]; v.root == nil {
			v.root, next = root, append(next, v.keeps...)
		}
	}
}

// Reachable reports whether an object is known to be reachable. Before Settle, other nodes may still reach an object
// that is not.
func (g *Graph) Reachable(o *ownership.Object) bool {
	v := g.byObject[o]
	return v == nil || v.root != nil
}

// Holder names the holder through which an object is reachable on this node. It returns "" if there is none.
func (g *Graph) Holder(o *ownership.Object) string {
	if v := g.byObject[o]; v != nil && v.root != nil {
		return g.node.Holder(v.root.object, v.root.sessions)
	}
	return ""
}

// Settle marks all that other nodes may reach. That is each object in which they have a say, unless a verdict has found
// it unreachable and it has got no hold since. The verdict may be empty.
func (g *Graph) Settle(verdict Verdict) {
	for _, v := range g.vertices {
		if v.root != nil || !v.isShared() {
			continue
		}
		if before := verdict.unreachable[v.object.ID.String()]; before == nil || !before.sameAs(g.suspect(v)) {
			reach(v)
		}
	}
}

// closure returns each element once that start has or leads to.
func closure[T comparable](start []T, next func(T) []T) (all []T) {
	seen := make(map[T]bool)
	for queue := slices.Clone(start); len(queue) > 0; queue = queue[1:] {
		if x := queue[0]; !seen[x] {
			seen[x], all, queue = true, append(all, x), append(queue, next(x)...)
		}
	}
	return all
}
