package orphan

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// clusterActors is the number of actors in a clusterModel. Actor a runs on node a%nodes.
const clusterActors = 4

// process is a driver or an actor.
type process struct {
	node    int
	session ownership.Session
}

func actorProcess(a int) process { return process{a % nodes, firstActor + ownership.Session(a)} }

// clusterModel moves handles between real directories, over links that deliver their frames late but in order.
type clusterModel struct {
	*testing.T
	random         *rand.Rand
	dirs           [nodes]*ownership.Directory
	upstream       map[*ownership.Object]ownership.Session
	frames         [nodes][nodes][]func()
	moving         [clusterActors]int // the handles in transit to drivers
	named, working actorSet
	work           [clusterActors]uint64
}

func newClusterModel(t *testing.T, seed uint64) *clusterModel {
	t.Helper()
	m := &clusterModel{
		T:        t,
		random:   rand.New(rand.NewPCG(seed, 0)),
		upstream: make(map[*ownership.Object]ownership.Session),
	}
	for n := range m.dirs {
		m.dirs[n] = ownership.New(ownership.Seed{1, 2})
	}
	for a := range clusterActors {
		m.create(process{a % nodes, driver}, a)
	}
	return m
}

func (m *clusterModel) handle(node, a int) *ownership.Object { return m.dirs[node].Lookup(handleID(a)) }

func (m *clusterModel) has(p process, a int) bool {
	o := m.handle(p.node, a)
	return o != nil && o.HeldBy(p.session) > 0
}

func (m *clusterModel) create(p process, a int) *ownership.Object {
	o, d := new(ownership.Object), m.dirs[p.node]
	if err := d.Create(o, handleID(a)); err != nil {
		m.Fatal(err)
	}
	d.Hold(o, p.session)
	d.Drop(o)
	return o
}

func (m *clusterModel) send(from, to int, frame func()) {
	m.frames[from][to] = append(m.frames[from][to], frame)
}

// give sends a handle. The sender holds it until the receiver has answered.
func (m *clusterModel) give(from int, to process, a int) {
	o := m.handle(from, a)
	m.dirs[from].Retain(o)
	m.moving[a]++
	m.send(from, to.node, func() {
		m.moving[a]--
		if known := m.handle(to.node, a); known == nil {
			m.upstream[m.create(to, a)] = firstPeer + ownership.Session(from)
			m.send(to.node, from, func() { m.dirs[from].Hold(o, firstPeer+ownership.Session(to.node)) })
		} else if !m.has(to, a) {
			m.dirs[to.node].Hold(known, to.session)
		}
		m.send(to.node, from, func() { m.dirs[from].Drop(o); m.dropped(from, a, o) })
	})
}

func (m *clusterModel) release(p process, a int) {
	o := m.handle(p.node, a)
	if err := m.dirs[p.node].Release(o, p.session); err != nil {
		m.Fatal(err)
	}
	m.dropped(p.node, a, o)
}

func (m *clusterModel) dropped(node, a int, o *ownership.Object) {
	if o.Live() {
		return
	}
	if s := m.upstream[o]; s != 0 {
		peer := int(s - firstPeer)
		m.send(node, peer, func() { m.release(process{peer, firstPeer + ownership.Session(node)}, a) })
		return
	}
	for held := range clusterActors {
		if m.has(actorProcess(a), held) {
			m.release(actorProcess(a), held)
		}
	}
}

// deliver picks so many links at random, and delivers the next frame of each.
func (m *clusterModel) deliver(tries int) {
	for range tries {
		if queue := &m.frames[m.random.IntN(nodes)][m.random.IntN(nodes)]; len(*queue) > 0 {
			frame := (*queue)[0]
			*queue = (*queue)[1:]
			frame()
		}
	}
}

// settled is a number of tries after which no frame is left.
const settled = 1000

// round takes the summaries. Before a node answers, its driver often passes its handles on, which is the worst case.
// Each node is asked about the actors for which asks returns true.
func (m *clusterModel) round(moves bool, asks func(a int) bool) Round {
	r := make(Round)
	for _, n := range m.random.Perm(nodes) {
		for a := range clusterActors {
			if from := (process{n, driver}); moves && m.has(from, a) && m.random.IntN(8) > 0 {
				m.give(n, process{(n + 1 + m.random.IntN(nodes-1)) % nodes, driver}, a)
				m.release(from, a)
			}
		}
		m.deliver(m.random.IntN(100))
		var ids []string
		var seeds []*ownership.Object
		for a := range clusterActors {
			if asks(a) {
				if ids = append(ids, handleID(a).String()); m.handle(n, a) != nil {
					seeds = append(seeds, m.handle(n, a))
				}
			}
		}
		if summary, ok := m.graph(n, 1000).SummarizeIdle(seeds); ok {
			summary.Seeds = ids
			r[peerName(n)] = summary
		}
	}
	for a, works := range m.working {
		if works {
			m.work[a]++
		}
	}
	return r
}

func everything(int) bool { return true }

// modelView describes one node of a clusterModel.
type modelView struct {
	*node
	m *clusterModel
}

func (v modelView) Describe(o *ownership.Object) Description {
	if s := v.m.upstream[o]; s != 0 {
		return Description{Upstreams: []Peer{v.PeerOf(s)}}
	}
	a := int(o.ID[0])
	return Description{Session: actorProcess(a).session, Pinned: v.m.named[a], Work: v.m.work[a]}
}

func (m *clusterModel) graph(n, holdsMax int) *Graph {
	var handles []*ownership.Object
	for a := range clusterActors {
		if o := m.handle(n, a); o != nil {
			handles = append(handles, o)
		}
	}
	return NewGraph(m.dirs[n], modelView{&node{number: n}, m}, handles, holdsMax)
}

// stopped returns the actors that their nodes would stop after two rounds.
func (m *clusterModel) stopped(first, second Round) (actors []int) {
	for a := range clusterActors {
		g := m.graph(a%nodes, 1000)
		if g.Confirm(DecideIdle(first, second, peerName(a%nodes))); !g.Reachable(m.handle(a%nodes, a)) {
			actors = append(actors, a)
		}
	}
	return actors
}

// actorSet has an element for each actor.
type actorSet [clusterActors]bool

// spread adds to a set each actor to which an edge leads from the set.
func (set actorSet) spread(edge func(from, to int) bool) actorSet {
	for range clusterActors {
		for from := range set {
			for to := range set {
				set[to] = set[to] || set[from] && edge(from, to)
			}
		}
	}
	return set
}

func (m *clusterModel) holds(holder, held int) bool { return m.has(actorProcess(holder), held) }

// reachable returns the actors that a driver can reach.
func (m *clusterModel) reachable() (reached actorSet) {
	for a := range reached {
		for n := range nodes {
			reached[a] = reached[a] || m.moving[a] > 0 || m.has(process{n, driver}, a)
		}
	}
	return reached.spread(m.holds)
}

// garbage returns the live actors that no driver can reach, and that no pin keeps.
func (m *clusterModel) garbage() (actors []int) {
	reached := m.reachable()
	var kept actorSet
	for a := range kept {
		kept[a] = !reached[a] && (m.named[a] || m.working[a])
	}
	kept = kept.spread(func(held, holder int) bool { return m.holds(holder, held) }).spread(m.holds)
	for a := range kept {
		if !reached[a] && !kept[a] && m.handle(a%nodes, a) != nil {
			actors = append(actors, a)
		}
	}
	return actors
}

func TestTwoRoundsFindExactlyTheUnreachableActorsWhileHandlesMove(t *testing.T) {
	t.Parallel()
	collected, misled, pinned := 0, 0, 0
	for seed := range uint64(2000) {
		m := newClusterModel(t, seed)
		for range 3 + m.random.IntN(8) {
			if n, a := m.random.IntN(nodes), m.random.IntN(clusterActors); m.handle(n, a) != nil {
				m.give(n, actorProcess(m.random.IntN(clusterActors)), a)
			} else {
				m.give(a%nodes, actorProcess(n), a)
			}
			m.deliver(20)
		}
		m.deliver(settled)
		for a := m.random.IntN(3); a < clusterActors; a++ {
			m.release(process{a % nodes, driver}, a)
		}
		m.deliver(settled)
		unpinned := len(m.garbage())
		for a := range clusterActors {
			m.named[a], m.working[a] = m.random.IntN(12) == 0, m.random.IntN(12) == 0
		}
		pinned += unpinned - len(m.garbage())

		asks := everything
		if seed%2 == 1 {
			asks = func(int) bool { return m.random.IntN(3) > 0 }
		}
		first := m.round(true, asks)
		for a, reached := range m.reachable() {
			if reached && DecideIdle(first, first, peerName(a%nodes)).unreachable[handleID(a).String()] != nil {
				misled++
			}
		}
		found := m.stopped(first, m.round(true, asks))
		if slices.ContainsFunc(found, func(a int) bool { return !slices.Contains(m.garbage(), a) }) {
			t.Fatalf("seed %d: found %v, but only %v are unreachable", seed, found, m.garbage())
		}
		m.deliver(settled)
		// A pinned actor may look unreachable in a round during which its handle moves. Its holders then stay for now.
		moves := true
		for a, reached := range m.reachable() {
			moves = moves && (!reached || !m.named[a] && !m.working[a])
		}
		found = m.stopped(m.round(moves, everything), m.round(moves, everything))
		if collected += len(found); !slices.Equal(found, m.garbage()) {
			t.Fatalf("seed %d: found %v, want %v", seed, found, m.garbage())
		}
	}
	if collected < 100 || misled < 10 || pinned < 100 {
		t.Errorf("the model is too weak: %d actors were collected, pins kept %d, and one round was wrong %d times",
			collected, pinned, misled)
	}
}

// newCycle returns a model in which the actors 0 and 1 hold only each other. Actor 1 is also the only holder of actor
// 2. Each of them has its own node.
func newCycle(t *testing.T) *clusterModel {
	t.Helper()
	m := newClusterModel(t, 0)
	m.give(0, actorProcess(1), 0)
	m.give(1, actorProcess(0), 1)
	m.give(2, actorProcess(1), 2)
	m.deliver(settled)
	for a := range 2 {
		held := m.graph(a, 1000).HasCandidates()
		if m.release(process{a, driver}, a); held || !m.graph(a, 1000).HasCandidates() {
			t.Fatal("an actor of the cycle must be a candidate exactly when its driver has dropped it")
		}
	}
	if m.release(process{2, driver}, 2); m.graph(2, 1000).HasCandidates() {
		t.Fatal("an actor that holds nothing is a candidate")
	}
	return m
}

func TestAnyDoubtKeepsACycleAcrossNodes(t *testing.T) {
	t.Parallel()
	type doubt func(m *clusterModel, first, second Round)
	change := func(a int, f func(*Suspect)) doubt {
		return func(_ *clusterModel, _, second Round) { f(second.suspects()[place{peerName(a), handleID(a).String()}]) }
	}
	for name, doubt := range map[string]doubt{
		"a silent node": func(_ *clusterModel, first, second Round) {
			delete(first, peerName(2))
			delete(second, peerName(2))
		},
		"a lost node":                    func(_ *clusterModel, _, second Round) { delete(second, peerName(2)) },
		"a node that was not asked":      func(_ *clusterModel, first, _ Round) { first[peerName(2)] = Summary{} },
		"work":                           change(0, func(s *Suspect) { s.Work++ }),
		"work of an actor that it holds": change(2, func(s *Suspect) { s.Work++ }),
		"a needed actor":                 change(0, func(s *Suspect) { s.Pinned = true }),
		"a needed actor that it holds":   change(2, func(s *Suspect) { s.Pinned = true }),
		"another holder":                 change(0, func(s *Suspect) { s.Peers = append(s.Peers, "another") }),
		"another link": func(m *clusterModel, _, second Round) { // The hold is renewed over the new link.
			m.dirs[0].Hold(m.handle(0, 0), firstPeer+1)
			m.release(process{0, firstPeer + 1}, 0)
			maps.Copy(second, m.round(false, everything))
		},
	} {
		m := newCycle(t)
		first, second := m.round(false, everything), m.round(false, everything)
		if found := m.stopped(first, second); len(found) != 3 {
			t.Fatalf("found %v without a doubt", found)
		}
		if doubt(m, first, second); m.stopped(first, second) != nil {
			t.Errorf("%s does not keep the cycle", name)
		}
	}
}

func TestAChangeAfterTheRoundsKeepsAnIdleActor(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*clusterModel){
		"work":   func(m *clusterModel) { m.work[0]++ },
		"a pin":  func(m *clusterModel) { m.named[0] = true },
		"a hold": func(m *clusterModel) { m.dirs[0].Hold(m.handle(0, 0), firstPeer+2) },
	} {
		m := newCycle(t)
		first, second := m.round(false, everything), m.round(false, everything)
		if change(m); slices.Contains(m.stopped(first, second), 0) {
			t.Errorf("%s does not keep the actor", name)
		}
	}
}

// A summary that left some suspects out would make them look reachable, and that would lift their pins.
func TestANodeBeyondALimitGivesNoSummaryOfIdleActors(t *testing.T) {
	t.Parallel()
	m := newCycle(t)
	if summary, ok := m.graph(1, 1000).SummarizeIdle(nil); !ok || len(summary.Suspects) != 3 {
		t.Fatalf("the summary within the limits is %v", summary)
	}
	if _, ok := m.graph(1, 1).SummarizeIdle(nil); ok {
		t.Error("there is a summary despite too many holds")
	}
}
