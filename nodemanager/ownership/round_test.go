package ownership

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
)

// Each node of the model has a driver. Actor a runs on node a%clusterNodes. A node knows peer p by the session
// firstPeer+p.
const (
	clusterNodes, clusterActors          = 3, 4
	driverSession, firstPeer, firstActor = Session(1), Session(10), Session(20)
)

// process is a driver or an actor.
type process struct {
	node    int
	session Session
}

func actorProcess(a int) process { return process{a % clusterNodes, firstActor + Session(a)} }

// clusterModel moves handles between real directories, over links that deliver their frames late but in order.
type clusterModel struct {
	*testing.T
	random   *rand.Rand
	dirs     [clusterNodes]*Directory
	upstream map[*Object]Session
	frames   [clusterNodes][clusterNodes][]func()
	moving   [clusterActors]int // the handles in transit to drivers
}

func newClusterModel(t *testing.T, seed uint64) *clusterModel {
	t.Helper()
	m := &clusterModel{T: t, random: rand.New(rand.NewPCG(seed, 0)), upstream: make(map[*Object]Session)}
	for n := range m.dirs {
		m.dirs[n] = New(Seed{1, 2})
	}
	for a := range clusterActors {
		m.create(process{a % clusterNodes, driverSession}, a)
	}
	return m
}

func (m *clusterModel) handle(node, a int) *Object { return m.dirs[node].Lookup(oid(a + 1)) }

func (m *clusterModel) has(p process, a int) bool {
	o := m.handle(p.node, a)
	return o != nil && o.HeldBy(p.session) > 0
}

func (m *clusterModel) create(p process, a int) *Object {
	o, d := new(Object), m.dirs[p.node]
	if err := d.Create(o, oid(a+1)); err != nil {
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
			m.upstream[m.create(to, a)] = firstPeer + Session(from)
			m.send(to.node, from, func() { m.dirs[from].Hold(o, firstPeer+Session(to.node)) })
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

func (m *clusterModel) dropped(node, a int, o *Object) {
	if o.Live() {
		return
	}
	if s := m.upstream[o]; s != 0 {
		peer := int(s - firstPeer)
		m.send(node, peer, func() { m.release(process{peer, firstPeer + Session(node)}, a) })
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
		if queue := &m.frames[m.random.IntN(clusterNodes)][m.random.IntN(clusterNodes)]; len(*queue) > 0 {
			frame := (*queue)[0]
			*queue = (*queue)[1:]
			frame()
		}
	}
}

// settled is a number of tries after which no frame is left.
const settled = 1000

// round takes the summaries. Before a node answers, its driver often passes its handles on, which is the worst case.
func (m *clusterModel) round(moves bool) (r Round) {
	for _, n := range m.random.Perm(clusterNodes) {
		for a := range clusterActors {
			if driver := (process{n, driverSession}); moves && m.has(driver, a) && m.random.IntN(8) > 0 {
				m.give(n, process{(n + 1 + m.random.IntN(clusterNodes-1)) % clusterNodes, driverSession}, a)
				m.release(driver, a)
			}
		}
		m.deliver(m.random.IntN(100))
		view, s := m.view(n), Summary{Node: strconv.Itoa(n)}
		for _, l := range view.Links {
			s.Links ^= l
		}
		s.Suspects, _ = Suspects(m.dirs[n], view, 1000)
		r = append(r, s)
	}
	return r
}

func (m *clusterModel) view(n int) *View {
	view := &View{
		Work:     make(map[Session]uint64),
		Links:    make(map[Session]Link),
		Upstream: func(o *Object) Session { return m.upstream[o] },
	}
	for p := range clusterNodes {
		if s := firstPeer + Session(p); p != n {
			view.Peers, view.Links[s] = append(view.Peers, s), 1<<(n+p)
		}
	}
	for a := n; a < clusterActors; a += clusterNodes {
		if o, s := m.handle(n, a), actorProcess(a).session; o != nil {
			view.Actors, view.Work[s] = append(view.Actors, Actor{Handle: o, Session: s}), 0
		}
	}
	return view
}

// garbage returns the live actors that no driver can reach.
func (m *clusterModel) garbage() (actors []int) {
	var reached [clusterActors]bool
	for range clusterActors {
		for a := range reached {
			for b := range reached {
				reached[a] = reached[a] || m.moving[a] > 0 || m.has(process{b % clusterNodes, driverSession}, a) ||
					reached[b] && m.has(actorProcess(b), a)
			}
		}
	}
	for a, r := range reached {
		if !r && m.handle(a%clusterNodes, a) != nil {
			actors = append(actors, a)
		}
	}
	return actors
}

func actorsIn(r Round) (actors []int) {
	for _, summary := range r {
		for _, s := range Confirmed(r, summary) {
			actors = append(actors, int(s-firstActor))
		}
	}
	slices.Sort(actors)
	return actors
}

func TestTwoRoundsFindExactlyTheUnreachableActorsWhileHandlesMove(t *testing.T) {
	t.Parallel()
	collected, misled := 0, 0
	for seed := range uint64(1000) {
		m := newClusterModel(t, seed)
		for range 3 + m.random.IntN(8) {
			if n, a := m.random.IntN(clusterNodes), m.random.IntN(clusterActors); m.handle(n, a) != nil {
				m.give(n, actorProcess(m.random.IntN(clusterActors)), a)
			} else {
				m.give(a%clusterNodes, actorProcess(n), a)
			}
			m.deliver(20)
		}
		m.deliver(settled)
		for a := m.random.IntN(3); a < clusterActors; a++ {
			m.release(process{a % clusterNodes, driverSession}, a)
		}
		wrong := func(a int) bool { return m.handle(a%clusterNodes, a) != nil && !slices.Contains(m.garbage(), a) }
		first := m.round(true)
		if slices.ContainsFunc(actorsIn(Unreachable(first, first)), wrong) {
			misled++
		}
		if found := actorsIn(Unreachable(first, m.round(true))); slices.ContainsFunc(found, wrong) {
			t.Fatalf("seed %d: found %v, but only %v are unreachable", seed, found, m.garbage())
		}
		m.deliver(settled)
		found := actorsIn(Unreachable(m.round(true), m.round(true)))
		if collected += len(found); !slices.Equal(found, m.garbage()) {
			t.Fatalf("seed %d: found %v, want %v", seed, found, m.garbage())
		}
	}
	if collected < 100 || misled < 10 {
		t.Errorf("the model is too weak: %d actors were collected, and a single round was wrong %d times", collected,
			misled)
	}
}

func TestAnyDoubtKeepsACycleAcrossNodes(t *testing.T) {
	t.Parallel()
	each := func(change func(*Suspect)) func(first, second *Round) {
		return func(_, second *Round) {
			for _, s := range suspectsOf(*second) {
				if s.Session == firstActor {
					change(s)
				}
			}
		}
	}
	bystander := func(s Summary) bool { return s.Node == "2" }
	for name, doubt := range map[string]func(first, second *Round){
		"a silent node": func(a, b *Round) {
			*a, *b = slices.DeleteFunc(*a, bystander), slices.DeleteFunc(*b, bystander)
		},
		"a lost node":    func(_, b *Round) { *b = slices.DeleteFunc(*b, bystander) },
		"another link":   func(_, b *Round) { (*b)[0].Links ^= 64; (*b)[1].Links ^= 64 },
		"work":           each(func(s *Suspect) { s.Work++ }),
		"a needed actor": each(func(s *Suspect) { s.Needed = true }),
		"another holder": each(func(s *Suspect) { s.Peers = append(s.Peers, 64) }),
	} {
		m := newClusterModel(t, 0)
		m.give(0, actorProcess(1), 0)
		m.give(1, actorProcess(0), 1)
		m.deliver(settled)
		for a := range 2 {
			held := HasCandidates(m.dirs[a], m.view(a), 1000)
			if m.release(process{a, driverSession}, a); held || !HasCandidates(m.dirs[a], m.view(a), 1000) {
				t.Fatal("an actor of the cycle must be a candidate exactly when its driver has dropped it")
			}
		}
		first, second := m.round(false), m.round(false)
		if found := actorsIn(Unreachable(first, second)); len(found) != 2 {
			t.Fatalf("found %v without a doubt", found)
		}
		if doubt(&first, &second); Unreachable(first, second) != nil {
			t.Errorf("%s does not keep the cycle", name)
		}
	}
}
