package objectpull

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/mobula-dev/mobula/internal/id"
)

// The model is a cluster with one value. Node 0 has the primary copy, node 1 owns the object, and the others borrow it.
// Frames between two nodes keep their order, and everything else happens in a random order.

const (
	primary, owner = 0, 1
	ranges         = 3 // the length of the value
)

type modelNode struct {
	object   *Object // nil if the node is dead
	load     Load
	upstream int
	question uint64
	have     int  // the ranges that it has
	pulling  bool // it has room for the value
	source   int  // the node from which it reads, or -1
	progress bool
	kept     bool // the owner holds its copy
	lost     bool
	sent     int
}

type model struct {
	t        *testing.T
	rng      *rand.Rand
	size     uint64
	nodes    []*modelNode
	frames   map[[2]int][]func() // by sender and receiver
	cut      map[[2]int]bool     // the reader cannot reach the source
	numbers  uint64
	observed map[edge]bool
}

func nodeID(i int) id.Node  { return id.Node{byte(i + 1)} }
func indexOf(n id.Node) int { return int(n[0]) - 1 }
func linked(i int) Peer     { return Peer{Node: nodeID(i), Link: i} }

// newModel returns a cluster. If nested is set, some borrowers have got the ref from other borrowers.
func newModel(t *testing.T, seed uint64, size int, nested bool, observed map[edge]bool) *model {
	t.Helper()
	m := &model{
		t:        t,
		rng:      rand.New(rand.NewPCG(seed, 0)),
		frames:   make(map[[2]int][]func()),
		cut:      make(map[[2]int]bool),
		observed: observed,
	}
	if m.size = 1 << 30; nested && m.rng.IntN(4) == 0 {
		m.size = hopCost / 2
	}
	for i := range size {
		n := &modelNode{upstream: min(i-1, owner), source: -1}
		if nested && i > 2 {
			n.upstream = owner + m.rng.IntN(2)*m.rng.IntN(i-1)
		}
		m.nodes = append(m.nodes, n)
		m.reset(i)
	}
	m.nodes[primary].have = ranges
	return m
}

// reset gives a node a new record, as if it had just been given the ref.
func (m *model) reset(i int) {
	n, cfg := m.nodes[i], Config{Size: m.size, Owner: i == owner, Load: &m.nodes[i].load}
	if i != primary {
		cfg.Upstream, cfg.AtUpstream = linked(n.upstream), i == owner && m.rng.IntN(2) == 0
	}
	n.object, n.have, n.question = New(cfg), 0, 0
	n.object.observe = func(e edge) { m.observed[e] = true }
}

func (m *model) open(i int) bool {
	return m.nodes[i].object != nil && m.nodes[i].object.State() != Closed
}

func (m *model) remote(i int) bool { return m.open(i) && m.nodes[i].object.State() != Local }

func (m *model) send(from, to int, handle func()) {
	m.frames[[2]int{from, to}] = append(m.frames[[2]int{from, to}], handle)
}

// answer sends the answer to a question. The receiver ignores it unless it is still waiting for it.
func (m *model) answer(from, to int, number uint64, event func(*Object) []Effect) {
	m.send(from, to, func() {
		if n := m.nodes[to]; m.remote(to) && n.question == number {
			n.question = 0
			m.apply(to, event(n.object))
		}
	})
}

func (m *model) apply(i int, effects []Effect) {
	n := m.nodes[i]
	if err := Check(n.object); err != nil {
		m.t.Fatalf("node %d: %v", i, err)
	}
	if !m.remote(i) {
		n.pulling, n.source = false, -1
	}
	for _, e := range effects {
		m.perform(i, e)
	}
}

func (m *model) perform(i int, e Effect) {
	n, r := m.nodes[i], e.Request
	up := n.upstream
	switch e.Kind {
	case Ask:
		m.numbers++
		n.question, r.Number, r.From = m.numbers, m.numbers, linked(i)
		m.send(i, up, func() {
			if m.open(up) {
				m.apply(up, m.nodes[up].object.Locate(r))
			} else {
				m.answer(up, i, r.Number, (*Object).UpstreamLost)
			}
		})
	case Answer:
		to, source := indexOf(r.From.Node), Peer{Node: e.Peer.Node}
		if e.Peer == (Peer{}) || e.Peer.Node == r.From.Node {
			source = linked(i)
		}
		m.answer(i, to, r.Number, func(o *Object) []Effect { return o.Found(source) })
	case Refuse:
		m.answer(i, indexOf(r.From.Node), r.Number, (*Object).UpstreamLost)
	case Fetch:
		if n.source, n.progress = indexOf(e.Peer.Node), false; n.source == i {
			m.t.Fatalf("node %d reads from itself", i)
		}
	case Keep:
		m.numbers++
		to, number := indexOf(e.Peer.Node), m.numbers
		n.upstream, n.question = to, number
		m.send(i, to, func() {
			if m.nodes[to].kept = m.open(to) && !m.remote(to); m.nodes[to].kept {
				m.answer(to, i, number, (*Object).Kept)
			} else {
				m.answer(to, i, number, (*Object).UpstreamLost)
			}
		})
	case Copied:
		m.send(i, up, func() {
			if m.open(up) {
				m.apply(up, m.nodes[up].object.Copied(linked(i)))
			}
		})
	case Abandoned:
		m.send(i, up, func() {
			if m.open(up) {
				m.nodes[up].object.Abandoned(nodeID(i))
			}
		})
	case Lost:
		n.lost = true
	}
}

func (m *model) pull(i int) {
	if n := m.nodes[i]; m.remote(i) && !n.pulling {
		n.pulling = true
		m.apply(i, n.object.Pull())
	}
}

// read returns the next step of a node's transfer, or nil if the node must wait.
func (m *model) read(i int) func() {
	n := m.nodes[i]
	if n.source < 0 {
		return nil
	}
	from := m.nodes[n.source]
	fail := func(why Failure) func() {
		return func() {
			n.source = -1
			m.apply(i, n.object.FetchFailed(why, n.progress))
		}
	}
	switch {
	case from.object == nil || m.cut[[2]int{i, n.source}]:
		return fail(Unreachable)
	case m.remote(n.source) && !from.pulling && n.source == n.upstream:
		return func() { m.pull(n.source) } // a relay
	case !m.open(n.source) || m.remote(n.source) && !from.pulling:
		return fail(Gone)
	case from.have <= n.have:
		return nil
	}
	return func() {
		from.sent++
		if n.have, n.progress = n.have+1, true; n.have == ranges {
			m.apply(i, n.object.Arrived())
		}
	}
}

// step performs one of the possible steps, and reports whether there was one.
func (m *model) step() bool {
	var steps []func()
	for _, pair := range slices.SortedFunc(maps.Keys(m.frames), func(a, b [2]int) int {
		return slices.Compare(a[:], b[:])
	}) {
		if queue := m.frames[pair]; len(queue) > 0 && m.nodes[pair[0]].object != nil && m.nodes[pair[1]].object != nil {
			steps = append(steps, func() { m.frames[pair] = queue[1:]; queue[0]() })
		}
	}
	for i := range m.nodes {
		if read := m.read(i); read != nil {
			steps = append(steps, read)
		}
	}
	if len(steps) > 0 {
		steps[m.rng.IntN(len(steps))]()
	}
	return len(steps) > 0
}

// kill stops a node. The others see their links to it close.
func (m *model) kill(dead int) {
	m.nodes[dead].object, m.nodes[dead].pulling, m.nodes[dead].source = nil, false, -1
	for i, n := range m.nodes {
		if m.open(i) {
			n.object.LinkClosed(dead)
		}
		if m.remote(i) && n.upstream == dead {
			m.apply(i, n.object.UpstreamLost())
		}
	}
}

// report lets a node tell its upstream of a rate, often enough for a demotion.
func (m *model) report(i int) {
	up, rate := m.nodes[i].upstream, float64(1+m.rng.IntN(100))
	m.send(i, up, func() {
		for range slowReportsMax + 1 {
			for _, move := range m.nodes[up].load.Report(nodeID(i), rate) {
				to, source := indexOf(move.Reader.Node), Peer{Node: move.Source.Node}
				if move.Source == (Peer{}) {
					source = linked(up)
				}
				m.send(up, to, func() {
					if m.open(to) && m.nodes[to].upstream == up {
						m.apply(to, m.nodes[to].object.Moved(source))
					}
				})
			}
		}
		m.apply(up, nil)
	})
}

// fault frees a copy, abandons a pull, breaks a path or kills a node.
func (m *model) fault() {
	i := m.rng.IntN(len(m.nodes))
	n := m.nodes[i]
	if !m.open(i) {
		return
	}
	needed := n.kept || slices.ContainsFunc(m.nodes, func(other *modelNode) bool { return other.upstream == i })
	switch kind := m.rng.IntN(5); {
	case kind == 0 && !needed && i > owner && m.nodes[n.upstream].object != nil:
		m.apply(i, n.object.Close())
		m.reset(i)
	case kind == 1 && n.pulling:
		n.pulling, n.source, n.have = false, -1, 0
		m.apply(i, n.object.Abandon())
	case kind == 2:
		m.cut[[2]int{i, m.rng.IntN(len(m.nodes))}] = true
	case kind == 3 && i != owner:
		m.kill(i)
	case kind == 4 && m.open(primary):
		m.kill(primary)
	}
}

// rest runs the cluster until nothing can happen.
func (m *model) rest() {
	for steps := 0; m.step(); steps++ {
		if steps > 10_000 {
			m.t.Fatal("the nodes never come to rest")
		}
	}
}

// timeOut answers "not yet" to all readers that wait for their sources, as package transfer does after five seconds. It
// reports whether there were any.
func (m *model) timeOut() (found bool) {
	for i, n := range m.nodes {
		if n.pulling && n.source >= 0 {
			n.source, found = -1, true
			m.apply(i, n.object.FetchFailed(Slow, n.progress))
		}
	}
	return found
}

// finish runs the cluster until nothing can happen, and checks that no pull is left waiting.
func (m *model) finish() {
	m.rest()
	for i, n := range m.nodes {
		if n.pulling || n.object != nil && len(n.object.requests) > 0 {
			m.t.Fatalf("node %d waits forever: %+v, %+v", i, n, n.object)
		}
	}
}

// pullAll starts the pulls of some nodes in a random order, between other steps.
func (m *model) pullAll(first int) {
	for _, i := range m.rng.Perm(len(m.nodes) - first) {
		for range m.rng.IntN(8) {
			m.step()
		}
		m.pull(first + i)
	}
	m.finish()
}

func eachSeed(t *testing.T, seeds uint64, run func(seed uint64)) {
	t.Helper()
	seed := uint64(0)
	defer func() {
		if t.Failed() {
			t.Logf("seed %d", seed)
		}
	}()
	for ; seed < seeds; seed++ {
		run(seed)
	}
}

func TestThePrimaryCopyIsSentOnceToAllBorrowers(t *testing.T) {
	t.Parallel()
	eachSeed(t, 200, func(seed uint64) {
		m := newModel(t, seed, 10, false, make(map[edge]bool))
		m.pullAll(owner + 1)
		for i, n := range m.nodes[owner+1:] {
			if n.have != ranges {
				t.Fatalf("borrower %d has %d ranges", i, n.have)
			}
		}
		if sent, relayed := m.nodes[primary].sent, m.nodes[owner].have; sent != ranges || relayed != 0 {
			t.Fatalf("the primary copy's node has sent %d ranges, and the owner has received %d", sent, relayed)
		}
	})
}

func TestAValueSurvivesWhileOneCopyDoes(t *testing.T) {
	t.Parallel()
	eachSeed(t, 200, func(seed uint64) {
		m := newModel(t, seed, 8, false, make(map[edge]bool))
		for i := 2; i < 5; i++ {
			m.pull(i)
		}
		m.finish()
		for _, i := range m.rng.Perm(3) { // The copy on node 4 survives.
			m.pull(5 + i)
			for range m.rng.IntN(8) {
				m.step()
			}
			m.kill([]int{primary, 2, 3}[i])
		}
		m.pullAll(owner)
		for _, i := range []int{owner, 5, 6, 7} {
			if m.nodes[i].have != ranges {
				t.Fatalf("node %d does not get the value: %+v", i, m.nodes[i])
			}
		}
	})
}

func TestTheUpstreamRelaysAroundABrokenPath(t *testing.T) {
	t.Parallel()
	m := newModel(t, 0, 3, false, make(map[edge]bool))
	m.cut[[2]int{2, primary}] = true
	m.pullAll(2)
	if m.nodes[2].have != ranges || m.nodes[owner].sent != ranges {
		t.Errorf("the reader is %+v, and the owner is %+v", m.nodes[2], m.nodes[owner])
	}
}

func TestNoPullWaitsForeverUnderFaults(t *testing.T) {
	t.Parallel()
	observed := make(map[edge]bool)
	const seeds = 10_000
	timeouts := 0
	eachSeed(t, seeds, func(seed uint64) {
		m := newModel(t, seed, 3+int(seed%6), true, observed)
		for range 80 {
			switch dice := m.rng.IntN(20); {
			case dice == 0:
				m.fault()
			case dice < 4:
				m.pull(m.rng.IntN(len(m.nodes)))
			case dice < 8:
				if i := m.rng.IntN(len(m.nodes)); m.nodes[i].pulling {
					m.report(i)
				}
			default:
				m.step()
			}
		}
		// A move that crosses another message can make two readers wait for each other, until the first timeout.
		if m.rest(); m.timeOut() {
			timeouts++
		}
		m.finish()
		if m.nodes[owner].lost && m.open(primary) && len(m.cut) == 0 {
			t.Fatal("the owner has given up a value whose primary copy it can reach")
		}
		for i, n := range m.nodes {
			if m.open(i) {
				if n.object.Close(); n.load.Hosts() > 0 {
					t.Fatalf("node %d still has the records of %d busy nodes", i, n.load.Hosts())
				}
			}
		}
	})
	if timeouts > seeds/10_000 {
		t.Errorf("readers have waited for each other in %d of %d runs", timeouts, seeds)
	}
	for e := range transitions {
		if !observed[e] && !slices.Contains(afterCacheHits, e) {
			t.Errorf("no run has used the transition from %v when %s", e.from, e.on)
		}
	}
}

// afterCacheHits are the transitions that the model rarely or never reaches, because it has no cache. The tests below
// use them.
var afterCacheHits = []edge{{Unlocated, arrived}, {Unlocated, copyChosen}, {Asking, copyChosen}}

func TestACachedCopyIsReported(t *testing.T) {
	t.Parallel()
	o := New(Config{Upstream: linked(owner), Load: new(Load)})
	if got := o.Arrived(); len(got) != 1 || got[0].Kind != Copied || o.State() != Local {
		t.Errorf("the effects are %v in the state %v", got, o.State())
	}
}

func TestACopyThatNobodyAskedForReplacesThePrimaryCopy(t *testing.T) {
	t.Parallel()
	for _, asking := range []bool{false, true} {
		o := New(Config{Upstream: linked(primary), Owner: true, Load: new(Load)})
		o.Copied(linked(2))
		if asking {
			o.Locate(Request{From: linked(3), Avoid: []id.Node{nodeID(2)}})
		}
		if got := o.UpstreamLost(); len(got) != 1 || got[0].Kind != Keep || got[0].Peer != linked(2) {
			t.Errorf("the effects are %v", got)
		}
	}
}

func TestTheReadersOfASmallValueFormAShallowTree(t *testing.T) {
	t.Parallel()
	o := New(Config{Size: 2 * hopCost, Load: new(Load)})
	depth, readers := make(map[id.Node]int), make(map[id.Node]int)
	for i := range 100 {
		source := o.Locate(Request{From: linked(i), Receiving: true})[0].Peer.Node
		depth[nodeID(i)] = depth[source] + 1
		if readers[source]++; depth[nodeID(i)] > 12 || readers[source] > 6 {
			t.Fatalf("reader %d is at depth %d, below a node with %d readers", i, depth[nodeID(i)], readers[source])
		}
	}
}
