package orphan

import (
	"slices"

	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// This file has what the search for idle actors adds (ADR 39).
//
// An orphan may be stopped whatever it holds. But an idle actor may be the last holder of an actor that must keep
// running, such as an actor with a name. That actor is pinned. If it is not reachable otherwise, all that leads to it
// stays, and so does all that those hold.
//
// So it is not safe here to count a doubtful object as reachable, because that would lift its pin. A doubtful object is
// pinned instead, and a node that exceeds a limit gives no summary.

// HasCandidates reports whether an actor that only peers can reach leads to a further hold at a peer. The actor must
// have a process to itself on this node, and must not be pinned.
func (g *Graph) HasCandidates() bool {
	holders := g.holders()
	var next []*vertex
	for _, v := range g.vertices {
		if v.root == nil && len(v.upstreams) > 0 {
			next = append(next, holders[v]...)
		}
	}
	return !g.truncated && slices.ContainsFunc(closure(next, func(v *vertex) []*vertex { return holders[v] }),
		func(v *vertex) bool { return v.hasProcess && !v.pinned })
}

// SummarizeIdle returns the suspects that are connected with a seed, or with a suspect's hold at a peer. It follows
// holds in both directions, because even a holder that no peer knows may stay through a pin. It fails if the graph is
// incomplete.
func (g *Graph) SummarizeIdle(seeds []*ownership.Object) (summary Summary, ok bool) {
	if g.truncated {
		return summary, false
	}
	holders := g.holders()
	var start []*vertex
	for _, o := range seeds {
		if !g.Reachable(o) {
			start = append(start, g.byObject[o])
		}
	}
	for _, v := range g.vertices {
		if v.root == nil && len(v.upstreams) > 0 && len(holders[v]) > 0 {
			start = append(start, v)
		}
	}
	connected := closure(start, func(v *vertex) []*vertex { return append(suspectsAmong(v.keeps), holders[v]...) })
	for _, v := range connected {
		summary.Suspects = append(summary.Suspects, g.suspect(v))
	}
	return summary, true
}

// holders returns for each vertex the suspects that keep it.
func (g *Graph) holders() map[*vertex][]*vertex {
	holders := make(map[*vertex][]*vertex)
	for _, v := range g.vertices {
		if v.root != nil {
			continue
		}
		for _, kept := range v.keeps {
			holders[kept] = append(holders[kept], v)
		}
	}
	return holders
}

// Confirm is Settle for idle actors. It marks each object that the verdict has not found unreachable, or that has
// changed since.
func (g *Graph) Confirm(verdict Verdict) {
	for _, v := range g.vertices {
		if v.root != nil {
			continue
		}
		before := verdict.unreachable[v.object.ID.String()]
		if before == nil || v.pinned || before.Work != v.work || !before.sameAs(g.suspect(v)) {
			reach(v)
		}
	}
}

// DecideIdle is Decide for the summaries of SummarizeIdle. It also keeps all that leads to a pin in either round.
func DecideIdle(first, second Round, self Peer) Verdict {
	return decide(first, second, self, append(first.keptByPins(second), second.keptByPins(first)...))
}

// keptByPins returns the objects that lead to a pinned object which is not known to be reachable. An actor is also
// pinned if the other round shows that it has worked. So is an object about which a node with a say has not answered,
// because that node may know of a pin.
func (r Round) keptByPins(other Round) (kept []root) {
	suspects, others := r.suspects(), other.suspects()
	j, holders := newJoined(), make(map[string][]string)
	var pinned []string
	for node, summary := range r {
		for s, keeps := range summary.edges() {
			j.keeps[s.Object] = append(j.keeps[s.Object], keeps...)
			for _, object := range keeps {
				holders[object] = append(holders[object], s.Object)
			}
			if o := others[place{node, s.Object}]; s.Pinned || o != nil && o.Work != s.Work {
				pinned = append(pinned, s.Object)
			}
			for _, peer := range s.unexplained(node, suspects) {
				if _, asked := slices.BinarySearch(r[peer].Seeds, s.Object); asked {
					j.roots = append(j.roots, root{object: s.Object})
				} else {
					pinned = append(pinned, s.Object)
				}
			}
		}
	}
	for _, reachable := range j.roots {
		j.reach(reachable)
	}
	pinned = slices.DeleteFunc(pinned, func(object string) bool { _, reached := j.reached[object]; return reached })
	for _, object := range closure(pinned, func(object string) []string { return holders[object] }) {
		kept = append(kept, root{object: object})
	}
	return kept
}
