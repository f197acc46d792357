package placement

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

const (
	pack         = mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_PACK
	spread       = mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_SPREAD
	strictPack   = mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_PACK
	strictSpread = mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_SPREAD
)

// amounts holds the CPUs and GPUs of a node or a bundle.
type amounts [2]int64

func (a amounts) quantities() []*mobulav1.Quantity {
	return []*mobulav1.Quantity{{Name: "CPU", Units: a[0] * unit}, {Name: "GPU", Units: a[1] * unit}}
}

func bundlesOf(all ...amounts) (bundles []*mobulav1.BundleDemand) {
	for _, a := range all {
		bundles = append(bundles, &mobulav1.BundleDemand{Demand: a.quantities()})
	}
	return bundles
}

// clusterOf returns a cluster with the given total and free resources. Its nodes are numbered from 1.
func clusterOf(total, free []amounts) *Cluster {
	c := New()
	for i := range total {
		c.Put(node16(i+1), total[i].quantities(), nil)
		c.Heartbeat(node16(i+1), free[i].quantities(), 0)
	}
	return c
}

// write formats an assignment as its node numbers, or as the reason for its failure.
func write(p Assignment) string {
	if len(p.Nodes) == 0 {
		if p.Never {
			return "never: " + p.Reason
		}
		return "not now: " + p.Reason
	}
	var b strings.Builder
	for _, n := range p.Nodes {
		fmt.Fprintf(&b, "%d ", n[15])
	}
	return strings.TrimSpace(b.String())
}

func TestBundlesGoWhereTheStrategySays(t *testing.T) {
	t.Parallel()
	three := []amounts{{4, 0}, {4, 0}, {8, 2}}
	for _, c := range []struct {
		name string
		// The nodes have 4, 4 and 8 CPUs, and the last also has 2 GPUs. If free is nil, all nodes are idle.
		free []amounts
		g    Group
		want string
	}{
		{
			"the nodes without GPUs are filled first", nil, Group{
				Strategy: pack, Bundles: bundlesOf(amounts{2}, amounts{2}),
			}, "1 1",
		},
		{
			"the requesting node is preferred", nil, Group{
				Strategy: pack, From: node16(2), Bundles: bundlesOf(amounts{2}, amounts{2}),
			}, "2 2",
		},
		{
			"fewer nodes are better", nil, Group{
				Strategy: pack, From: node16(2), Bundles: bundlesOf(amounts{4}, amounts{4}),
			}, "3 3",
		},
		{
			"where others of the group are", nil, Group{
				Strategy: pack, Taken: []id.Node{node16(2)}, Bundles: bundlesOf(amounts{2}, amounts{2}, amounts{2}),
			}, "1 2 2",
		},
		{
			"nearly full nodes are filled", []amounts{{4}, {3}, {8, 2}},
			Group{Strategy: pack, Bundles: bundlesOf(amounts{2})}, "2",
		},
		{
			"each has a node", nil, Group{
				Strategy: spread, Bundles: bundlesOf(amounts{1}, amounts{1}, amounts{1}),
			}, "1 2 3",
		},
		{
			"evenly", nil, Group{
				Strategy: spread,
				Bundles:  bundlesOf(amounts{1}, amounts{1}, amounts{1}, amounts{1}, amounts{1}, amounts{1}),
			}, "1 1 2 2 3 3",
		},
		{
			"away from others", nil, Group{
				Strategy: spread, Taken: []id.Node{node16(1), node16(2)}, Bundles: bundlesOf(amounts{1}),
			}, "3",
		},
		{"idle nodes first", []amounts{{1}, {4}, {8, 2}}, Group{Strategy: spread, Bundles: bundlesOf(amounts{1})}, "2"},
		{"all on one", nil, Group{Strategy: strictPack, Bundles: bundlesOf(amounts{3}, amounts{3})}, "3 3"},
		{
			"with the others", nil, Group{
				Strategy: strictPack, Taken: []id.Node{node16(2)}, Bundles: bundlesOf(amounts{3}),
			}, "2",
		},
		{
			"one on each", nil, Group{
				Strategy: strictSpread, Bundles: bundlesOf(amounts{1}, amounts{4}, amounts{1, 1}),
			}, "2 1 3",
		},
		{
			"not on nodes that refused", nil, Group{
				Strategy: pack, Avoid: []id.Node{node16(1), node16(9)}, Bundles: bundlesOf(amounts{1}),
			}, "2",
		},

		{
			"a resource that nobody has", nil, Group{
				Strategy: pack, Bundles: []*mobulav1.BundleDemand{{}, {Demand: units("tape", 5000)}},
			}, "never: bundle 1 needs 0.5 tape, and no node has any",
		},
		{
			"too large a bundle", nil, Group{Strategy: pack, Bundles: bundlesOf(amounts{1}, amounts{1, 4})},
			"never: bundle 1 needs 4 GPU, and no node has more than 2 GPU",
		},
		{
			"a lost bundle that is too large", nil,
			Group{Strategy: pack, Bundles: bundlesOf(amounts{1}, amounts{1, 4}), Indexes: []uint32{2, 5}},
			"never: bundle 5 needs 4 GPU, and no node has more than 2 GPU",
		},
		{
			"too large now", []amounts{{1}, {1}, {1, 2}}, Group{Strategy: spread, Bundles: bundlesOf(amounts{2})},
			"not now: bundle 0 needs 2 CPU, and no node has more than 1 CPU free now",
		},
		{
			"never together", []amounts{{4}, {4}, {1, 2}}, Group{Strategy: spread, Bundles: bundlesOf(amounts{2, 1})},
			"not now: bundle 0 needs 2 CPU and 1 GPU, and no node has all of that free now",
		},
		{
			"too much", nil, Group{Strategy: pack, Bundles: bundlesOf(amounts{8}, amounts{8}, amounts{1})},
			"never: its bundles need 17 CPU, and the nodes have 16 CPU",
		},
		{
			"pieces too small", nil, Group{
				Strategy: pack, Bundles: bundlesOf(amounts{3}, amounts{3}, amounts{3}, amounts{3}, amounts{3}),
			}, "never: the nodes have room for 4 of its 5 bundles",
		},
		{
			"pieces too small now", []amounts{{4}, {4}, {4, 2}}, Group{
				Strategy: pack, Bundles: bundlesOf(amounts{3}, amounts{3}, amounts{3}, amounts{3}),
			}, "not now: the nodes have room for 3 of its 4 bundles now",
		},
		{
			"no arrangement", nil, Group{
				Strategy: pack, Bundles: bundlesOf(amounts{5}, amounts{5}, amounts{1}),
			}, "never: no way was found to fit its 3 bundles into what the nodes have",
		},
		{
			"too much for one", nil, Group{Strategy: strictPack, Bundles: bundlesOf(amounts{5}, amounts{5})},
			"never: its bundles together need 10 CPU, and no node has more than 8 CPU",
		},
		{
			"too much beside the others", nil, Group{
				Strategy: strictPack, Taken: []id.Node{node16(1)}, Bundles: bundlesOf(amounts{5}),
			}, "never: bundle 0 needs 5 CPU, and the node of its other bundles has not more than 4 CPU",
		},
		{
			"the others are gone", nil, Group{
				Strategy: strictPack, Taken: []id.Node{node16(9)}, Bundles: bundlesOf(amounts{5}),
			}, "never: the node of its other bundles takes no work",
		},
		{
			"the others are on two", nil, Group{
				Strategy: strictPack, Taken: []id.Node{node16(1), node16(2)}, Bundles: bundlesOf(amounts{1}),
			}, "never: it has bundles on 2 nodes already, and all must be on one",
		},
		{
			"too few nodes", nil, Group{
				Strategy: strictSpread, Bundles: bundlesOf(amounts{}, amounts{}, amounts{}, amounts{}),
			}, "never: each of its 4 bundles needs a node of its own, and there are 3 nodes",
		},
		{
			"too few nodes without others",
			nil, Group{
				Strategy: strictSpread,
				Taken:    []id.Node{node16(1), node16(2)},
				Bundles:  bundlesOf(amounts{}, amounts{}),
			}, "never: each of its 2 bundles needs a node of its own, " +
				"and there is 1 node without a bundle of the group",
		},
		{
			"too few large nodes", nil, Group{
				Strategy: strictSpread, Bundles: bundlesOf(amounts{1}, amounts{5}, amounts{5}),
			}, "never: 2 of its bundles need a node each, and 1 node has room for any of them",
		},
		{
			"too few large nodes now", []amounts{{4}, {1}, {1, 2}}, Group{
				Strategy: strictSpread, Bundles: bundlesOf(amounts{2}, amounts{2}),
			}, "not now: 2 of its bundles need a node each, and 1 node has room for any of them now",
		},
		{
			"too few that did not refuse", nil,
			Group{Strategy: pack, Avoid: []id.Node{node16(3)}, Bundles: bundlesOf(amounts{5})},
			"not now: bundle 0 needs 5 CPU, and no node has more than 4 CPU free now; " +
				"1 node that could not reserve lately is left out",
		},
	} {
		free := c.free
		if free == nil {
			free = three
		}
		if got := write(clusterOf(three, free).Place(&c.g)); got != c.want {
			t.Errorf("%s: %s\nwant %s", c.name, got, c.want)
		}
	}
	if got, want := write(New().Place(&Group{Strategy: pack, Bundles: bundlesOf(amounts{})})),
		"never: there is no node that takes work"; got != want {
		t.Errorf("without nodes: %s, want %s", got, want)
	}
}

func TestCapacityForBundlesIsSetAsideUntilTheNextHeartbeat(t *testing.T) {
	t.Parallel()
	c := clusterOf([]amounts{{4, 0}}, []amounts{{4, 0}})
	g := &Group{Strategy: pack, Bundles: bundlesOf(amounts{2}, amounts{1})}
	for i, want := range []string{
		"1 1", "not now: bundle 0 needs 2 CPU, and no node has more than 1 CPU free now", "1 1",
	} {
		if i == 2 {
			c.Heartbeat(node16(1), amounts{4, 0}.quantities(), 0)
		}
		if got := write(c.Place(g)); got != want {
			t.Errorf("group %d: %s, want %s", i, got, want)
		}
	}
	if got := c.Find(&Query{Demand: amounts{1}.quantities(), Nodes: 1, Tasks: 1}); got[0].Tasks != 1 {
		t.Errorf("a task is told of %d places beside the bundles, want 1", got[0].Tasks)
	}
}

// value is the score of an assignment. Lower is better.
type value struct{ first, second int }

var none = value{math.MaxInt, 0}

// valueOf scores an assignment by the documented rules of its strategy.
func valueOf(g *Group, at []int, bundles, room []amounts, held []int) value {
	left, count := slices.Clone(room), slices.Clone(held)
	for bundle, node := range at {
		count[node]++
		for i, units := range bundles[bundle] {
			if left[node][i] -= units; left[node][i] < 0 && units > 0 {
				return none
			}
		}
	}
	used, squares, most := 0, 0, 0
	for _, n := range count {
		used += min(n, 1)
		squares += n * n
		most = max(most, n)
	}
	switch {
	case g.Strategy == strictPack && used > 1, g.Strategy == strictSpread && most > 1:
		return none
	case g.Strategy == pack:
		return value{used, 0}
	case g.Strategy == spread:
		return value{-used, squares}
	default:
		return value{}
	}
}

// bestOf tries all arrangements.
func bestOf(g *Group, bundles, room []amounts, held []int) value {
	best, at := none, make([]int, len(bundles))
	for {
		if v := valueOf(g, at, bundles, room, held); v.first < best.first ||
			v.first == best.first && v.second < best.second {
			best = v
		}
		i := 0
		for i < len(at) && at[i] == len(room)-1 {
			at[i] = 0
			i++
		}
		if i == len(at) {
			return best
		}
		at[i]++
	}
}

func TestSmallGroupsArePlacedOptimally(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		draw := func(name string, least, most int, cpus, gpus int64) []amounts {
			return rapid.SliceOfN(rapid.Custom(func(t *rapid.T) amounts {
				return amounts{rapid.Int64Range(0, cpus).Draw(t, "CPU"), rapid.Int64Range(0, gpus).Draw(t, "GPU")}
			}), least, most).Draw(t, name)
		}
		total := draw("total", 1, 4, 9, 3)
		free := slices.Clone(total)
		for i := range free {
			free[i][0] -= rapid.Int64Range(0, free[i][0]).Draw(t, "used")
		}
		bundles := draw("bundles", 1, 6, 5, 2)
		g := &Group{
			Strategy: rapid.SampledFrom([]mobulav1.PlacementGroupStrategy{
				pack, spread, strictPack, strictSpread,
			}).Draw(t, "strategy"),
			Bundles: bundlesOf(bundles...),
		}
		held := make([]int, len(total))
		for _, node := range rapid.SliceOfN(rapid.IntRange(0, len(total)-1), 0, 2).Draw(t, "taken") {
			if g.Strategy != strictSpread || held[node] == 0 {
				g.Taken = append(g.Taken, node16(node+1))
				held[node]++
			}
		}
		g.From = node16(rapid.IntRange(0, len(total)).Draw(t, "from"))
		c := clusterOf(total, free)
		got, again := c.Place(g), clusterOf(total, free).Place(g)
		if write(got) != write(again) {
			t.Fatalf("%s, and then %s", write(got), write(again))
		}
		best := bestOf(g, bundles, free, held)
		if len(got.Nodes) == 0 {
			if never := bestOf(g, bundles, total, held) == none; best != none ||
				never != got.Never || got.Reason == "" {
				t.Fatalf("%s; there is a place now: %t, never: %t", write(got), best != none, never)
			}
			return
		}
		at := make([]int, len(bundles))
		for i, nodeID := range got.Nodes {
			at[i] = int(nodeID[15]) - 1
		}
		if v := valueOf(g, at, bundles, free, held); v != best || got.Never || got.Reason != "" {
			t.Fatalf("%s is worth %v, the best %v", write(got), v, best)
		}
	})
}

// TestLargeFeasibleGroupsAreNeverReportedInfeasible creates bundles by splitting the resources of nodes, so a solution
// exists.
func TestLargeFeasibleGroupsAreNeverReportedInfeasible(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		var total, bundles []amounts
		for range rapid.IntRange(3, 8).Draw(t, "nodes") {
			node := amounts{rapid.Int64Range(4, 16).Draw(t, "CPU"), rapid.Int64Range(0, 4).Draw(t, "GPU")}
			total = append(total, node)
			for range rapid.IntRange(3, 6).Draw(t, "pieces") {
				piece := amounts{
					rapid.Int64Range(0, node[0]).Draw(t, "CPU"), rapid.Int64Range(0, node[1]).Draw(t, "GPU"),
				}
				node[0], node[1] = node[0]-piece[0], node[1]-piece[1]
				bundles = append(bundles, piece)
			}
		}
		g := &Group{
			Strategy: rapid.SampledFrom([]mobulav1.PlacementGroupStrategy{pack, spread}).Draw(t, "strategy"),
			Bundles:  bundlesOf(bundles...),
		}
		got := clusterOf(total, total).Place(g)
		if got.Never || (len(got.Nodes) == 0) != strings.HasPrefix(got.Reason, "no way was found") {
			t.Fatal(write(got))
		}
		if len(got.Nodes) == 0 {
			return // The greedy search can miss a solution.
		}
		at := make([]int, len(bundles))
		for i, nodeID := range got.Nodes {
			at[i] = int(nodeID[15]) - 1
		}
		if valueOf(g, at, bundles, total, make([]int, len(total))) == none {
			t.Fatalf("%s is more than the nodes have", write(got))
		}
	})
}

func TestOverflowingDemandsFitNowhere(t *testing.T) {
	t.Parallel()
	c := New()
	for n := range 3 {
		c.Put(node16(n+1), []*mobulav1.Quantity{{Name: "memory", Units: math.MaxInt64 - 1}}, nil)
		c.Heartbeat(node16(n+1), []*mobulav1.Quantity{{Name: "memory", Units: math.MaxInt64 - 1}}, 0)
	}
	large := &mobulav1.BundleDemand{Demand: []*mobulav1.Quantity{{Name: "memory", Units: math.MaxInt64 - 1}}}
	for _, x := range []struct {
		strategy mobulav1.PlacementGroupStrategy
		bundles  int
		want     string
	}{
		{
			strictPack, 2, "never: its bundles together need 9223372036854775807 bytes of memory, " +
				"and no node has more than 9223372036854775806 bytes of memory",
		},
		{pack, 4, "never: the nodes have room for 3 of its 4 bundles"},
		{pack, 9, "never: the nodes have room for 3 of its 9 bundles"},
		{pack, 3, "1 2 3"},
	} {
		if got := write(c.Place(&Group{
			Strategy: x.strategy, Bundles: slices.Repeat([]*mobulav1.BundleDemand{large}, x.bundles),
		})); got != x.want {
			t.Errorf("%v, %d bundles: %s\nwant %s", x.strategy, x.bundles, got, x.want)
		}
	}
}

func TestBundleMovesForABundleThatFitsNowhereElse(t *testing.T) {
	t.Parallel()
	nodes := []amounts{{4, 4}, {4, 0}}
	c := clusterOf(nodes, nodes)
	// The first bundle prefers node 1.
	g := &Group{Strategy: strictSpread, From: node16(1), Bundles: bundlesOf(amounts{4, 0}, amounts{0, 1})}
	p := c.pack(g, c.demandOf(g), c.allSlots(), true)
	p.fitChecks = fitChecksMax
	if at, sure := p.solve(); at != nil || sure {
		t.Errorf("a search that is cut short says %v, sure: %t", at, sure)
	}
	if got, want := p.why(), "no way was found to fit its 2 bundles into what the nodes have"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
	if got := write(c.Place(g)); got != "2 1" {
		t.Errorf("%s, want 2 1", got)
	}
}

func TestSearchAtItsLimitStillFindsAnAssignment(t *testing.T) {
	t.Parallel()
	var nodes, bundles []amounts
	for n := range int64(16 * 16) { // too many kinds of nodes for a complete search
		nodes = append(nodes, amounts{1 + n%16, 1 + n/16})
	}
	for n := range int64(exactBundles) {
		bundles = append(bundles, amounts{2 + n, 9 - n})
	}
	c, g := clusterOf(nodes, nodes), &Group{Strategy: pack, Bundles: bundlesOf(bundles...)}
	p := c.pack(g, c.demandOf(g), c.allSlots(), false)
	if at, sure := p.exact(); at != nil || sure {
		t.Errorf("the complete search says %v, sure: %t", at, sure)
	}
	for _, fitChecks := range []int{0, fitChecksMax + 1} {
		p.fitChecks = fitChecks
		at, _ := p.solve()
		slots := make([]int, len(at))
		for bundle, candidate := range at {
			slots[bundle] = p.candidates[candidate].slot
		}
		// No node fits three bundles.
		if v := valueOf(g, slots, bundles, nodes, make([]int, len(nodes))); len(at) == 0 || v.first > 5 ||
			fitChecks == 0 && v.first != 4 {
			t.Errorf("after %d fit checks: places %v, worth %v", fitChecks, slots, v)
		}
	}
}

// worst returns a thousand nodes and a thousand different bundles, each of which fits only one node. If fits is false,
// one bundle fits no node.
func worst(fits bool) (nodes, bundles []amounts) {
	for n := range int64(1000) {
		nodes = append(nodes, amounts{1000 + n, 2000 - n})
		bundles = append(bundles, amounts{1000 + n, 2000 - n})
	}
	if !fits {
		bundles[500][0]++
	}
	return nodes, bundles
}

func BenchmarkPlaceEightBundlesAmongAThousandDifferentNodes(b *testing.B) {
	var nodes, bundles []amounts
	for n := range int64(1000) {
		nodes = append(nodes, amounts{1 + n%32, 1 + n/32})
	}
	for n := range int64(exactBundles) {
		bundles = append(bundles, amounts{9 + n, 19 - n})
	}
	g := &Group{Strategy: pack, Bundles: bundlesOf(bundles...)}
	for b.Loop() {
		b.StopTimer()
		c := clusterOf(nodes, nodes)
		b.StartTimer()
		if len(c.Place(g).Nodes) != exactBundles {
			b.Fatal("no place")
		}
	}
}

func BenchmarkPlaceAThousandDifferentBundles(b *testing.B) {
	for _, fits := range []bool{true, false} {
		nodes, bundles := worst(fits)
		for _, strategy := range []mobulav1.PlacementGroupStrategy{pack, spread, strictPack, strictSpread} {
			b.Run(fmt.Sprintf("%v/%t", strategy, fits), func(b *testing.B) {
				g := &Group{Strategy: strategy, Bundles: bundlesOf(bundles...)}
				for b.Loop() {
					b.StopTimer()
					c := clusterOf(nodes, nodes)
					b.StartTimer()
					c.Place(g)
				}
			})
		}
	}
}

func BenchmarkPlaceAHundredBundlesAmongAThousandNodes(b *testing.B) {
	var total, free, alike, mixed []amounts
	for n := range int64(1000) {
		total = append(total, amounts{64, 8})
		free = append(free, amounts{n % 65, n * 7 % 9})
	}
	for n := range int64(100) {
		alike = append(alike, amounts{8, 1})
		mixed = append(mixed, amounts{1 + n%25, n / 25})
	}
	for _, nodes := range []struct {
		name string
		free []amounts
	}{{"idle", total}, {"busy", free}} {
		for name, bundles := range map[string][]amounts{"alike": alike, "mixed": mixed} {
			for _, strategy := range []mobulav1.PlacementGroupStrategy{pack, spread, strictSpread} {
				short := strings.TrimPrefix(strategy.String(), "PLACEMENT_GROUP_STRATEGY_")
				b.Run(nodes.name+"/"+name+"/"+short, func(b *testing.B) {
					c, g := clusterOf(total, nodes.free), &Group{Strategy: strategy, Bundles: bundlesOf(bundles...)}
					b.ReportAllocs()
					for b.Loop() {
						places := c.Place(g)
						if len(places.Nodes) != len(bundles) {
							b.Fatal(write(places))
						}
						for i, nodeID := range places.Nodes { // as if they had sent heartbeats
							for k, units := range bundles[i] {
								c.columns[[]string{"CPU", "GPU"}[k]].free[c.slots[nodeID]] += units * unit
							}
						}
					}
				})
			}
		}
	}
}
