package orphan

import (
	"cmp"
	"iter"
	"maps"
	"slices"

	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// Suspect is an object that its node can reach only through peers and other suspects.
type Suspect struct {
	// Object is the object's id.
	Object string
	// Stamp is unique on the node. It changes whenever the object gets a hold.
	Stamp uint64
	// Keeps has the stamps of the suspects that are reachable if this suspect is.
	Keeps []uint64
	// Peers has a peer for each hold that the peer has on the object.
	Peers []Peer
	// Upstreams, Witnesses, Pinned and Work are as in Description.
	Upstreams []Peer
	Witnesses []Peer
	Pinned    bool
	Work      uint64
}

// sameAs reports whether nothing has happened between two descriptions of a suspect that could have made it reachable.
func (s *Suspect) sameAs(later *Suspect) bool {
	return later != nil && s.Stamp == later.Stamp && slices.Equal(s.Upstreams, later.Upstreams) &&
		slices.Equal(s.Witnesses, later.Witnesses)
}

// unexplained returns the peers that have a say about a suspect of a node, and whose suspects do not account for it.
func (s *Suspect) unexplained(node Peer, suspects map[place]*Suspect) []Peer {
	return slices.DeleteFunc(slices.Concat(s.Peers, s.Upstreams, s.Witnesses), func(peer Peer) bool {
		other := suspects[place{peer, s.Object}]
		return other != nil && occurrences(s.Peers, peer) <= occurrences(other.Upstreams, node)
	})
}

// Summary is the part of a node's graph in which other nodes have a say.
type Summary struct {
	// Suspects has the suspects that other nodes know, and the suspects that they keep.
	Suspects []*Suspect
	// Holders names the holders of some seeds that are reachable, by the ids of the seeds.
	Holders map[string]string
	// Seeds has the sorted ids of the objects about which the node was asked. The node that has asked sets it.
	Seeds []string
}

// edges yields each suspect with the ids of the objects that it keeps.
func (s Summary) edges() iter.Seq2[*Suspect, []string] {
	return func(yield func(*Suspect, []string) bool) {
		byStamp := make(map[uint64]string)
		for _, suspect := range s.Suspects {
			byStamp[suspect.Stamp] = suspect.Object
		}
		for _, suspect := range s.Suspects {
			var keeps []string
			for _, stamp := range suspect.Keeps {
				keeps = append(keeps, byStamp[stamp])
			}
			if !yield(suspect, keeps) {
				return
			}
		}
	}
}

// holdersMax limits Summary.Holders, which only serves warnings.
const holdersMax = 100

// Summarize returns a summary with at most suspectsMax suspects, and marks any further ones as reachable.
func (g *Graph) Summarize(seeds []*ownership.Object, suspectsMax int) Summary {
	var shared []*vertex
	for _, v := range g.vertices {
		if v.root == nil && v.isShared() {
			shared = append(shared, v)
		}
	}
	shared = closure(shared, func(v *vertex) []*vertex { return suspectsAmong(v.keeps) })
	for _, v := range shared[min(len(shared), suspectsMax):] {
		reach(v)
	}
	summary := Summary{Holders: make(map[string]string)}
	for _, v := range shared {
		if v.root == nil {
			summary.Suspects = append(summary.Suspects, g.suspect(v))
		}
	}
	for _, o := range seeds[:min(len(seeds), holdersMax)] {
		if holder := g.Holder(o); holder != "" {
			summary.Holders[o.ID.String()] = holder
		}
	}
	return summary
}

// suspectsAmong returns the vertices that are not reachable.
func suspectsAmong(vertices []*vertex) []*vertex {
	return slices.DeleteFunc(slices.Clone(vertices), func(v *vertex) bool { return v.root != nil })
}

func (g *Graph) suspect(v *vertex) *Suspect {
	s := &Suspect{
		Object:    v.object.ID.String(),
		Stamp:     g.dir.Stamp(v.object),
		Peers:     v.peers,
		Upstreams: v.upstreams,
		Witnesses: v.witnesses,
		Pinned:    v.pinned,
		Work:      v.work,
	}
	for _, kept := range v.keeps {
		if kept.root == nil {
			s.Keeps = append(s.Keeps, g.dir.Stamp(kept.object))
		}
	}
	return s
}

// Questions returns the ids of the objects about which each peer must be asked.
func (s Summary) Questions() map[Peer][]string {
	questions := make(map[Peer][]string)
	for _, suspect := range s.Suspects {
		for _, peer := range slices.Concat(suspect.Peers, suspect.Upstreams, suspect.Witnesses) {
			questions[peer] = append(questions[peer], suspect.Object)
		}
	}
	return questions
}

// Round has the summaries of some nodes. The nodes take them at different moments.
type Round map[Peer]Summary

// Verdict is what two rounds show about the suspects of one node.
type Verdict struct {
	unreachable map[string]*Suspect // as in the second round, by the ids of the objects
	holders     map[string]string
}

// FindsAny reports whether some suspect is unreachable.
func (v Verdict) FindsAny() bool { return len(v.unreachable) > 0 }

// Holder names a holder through which an object is reachable on another node. It returns "" if no node has named one.
func (v Verdict) Holder(o *ownership.Object) string { return v.holders[o.ID.String()] }

// place is an object on a node.
type place struct {
	node   Peer
	object string
}

// Decide returns the verdict for one node. The second round must have begun after the first was complete.
//
// An object is unreachable only if it is a suspect on every node that has a say about it, and every hold of a peer
// belongs to such a suspect. So a node that gives no summary keeps all that it may use, and so does a hold that belongs
// to a frame in transit.
//
// One round proves nothing, because a ref may move from a node that has not answered to one that has. But if a suspect
// has the same stamp in both rounds, then at any moment between the rounds it had no holds beyond those of the first
// round. Such suspects therefore form a consistent snapshot.
func Decide(first, second Round, self Peer) Verdict { return decide(first, second, self, nil) }

// decide is Decide with further roots.
func decide(first, second Round, self Peer, roots []root) Verdict {
	j := newJoined()
	j.roots = roots
	before, after := first.suspects(), second.suspects()
	j.add(second, after, func(at place) bool { return before[at] != nil && before[at].sameAs(after[at]) })
	j.add(first, before, func(at place) bool { return before[at].sameAs(after[at]) })
	// Roots with a holder come first.
	slices.SortStableFunc(j.roots, func(a, b root) int { return cmp.Compare(b.holder, a.holder) })
	for _, r := range j.roots {
		j.reach(r)
	}
	verdict := Verdict{unreachable: make(map[string]*Suspect), holders: j.reached}
	for _, s := range second[self].Suspects {
		if _, reached := j.reached[s.Object]; !reached {
			verdict.unreachable[s.Object] = s
		}
	}
	return verdict
}

func (r Round) suspects() map[place]*Suspect {
	all := make(map[place]*Suspect)
	for node, summary := range r {
		for _, s := range summary.Suspects {
			all[place{node, s.Object}] = s
		}
	}
	return all
}

// joined is the graph of all nodes. It has one vertex for each object, which is reachable if the object is reachable on
// any node.
type joined struct {
	keeps   map[string][]string
	roots   []root
	reached map[string]string // the holders of the reachable objects, or ""
}

func newJoined() *joined {
	return &joined{keeps: make(map[string][]string), reached: make(map[string]string)}
}

type root struct{ object, holder string }

// add enters the edges and the roots of one round.
func (j *joined) add(r Round, suspects map[place]*Suspect, unchanged func(place) bool) {
	for _, node := range slices.Sorted(maps.Keys(r)) {
		for s, keeps := range r[node].edges() {
			j.keeps[s.Object] = append(j.keeps[s.Object], keeps...)
			if !unchanged(place{node, s.Object}) {
				j.roots = append(j.roots, root{object: s.Object})
			}
			for _, peer := range s.unexplained(node, suspects) {
				j.roots = append(j.roots, root{s.Object, r[peer].Holders[s.Object]})
			}
		}
	}
}

func (j *joined) reach(r root) {
	for next := []string{r.object}; len(next) > 0; {
		object := next[len(next)-1]
		next = next[:len(next)-1]
		if _, reached := j.reached[object]; !reached {
			j.reached[object], next = r.holder, append(next, j.keeps[object]...)
		}
	}
}

func occurrences(peers []Peer, peer Peer) (n int) {
	for _, p := range peers {
		if p == peer {
			n++
		}
	}
	return n
}
