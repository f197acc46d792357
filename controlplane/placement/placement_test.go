package placement

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/labels"
)

func node16(n int) (nodeID id.Node) {
	binary.BigEndian.PutUint64(nodeID[8:], uint64(n))
	return nodeID
}

func units(pairs ...any) []*mobulav1.Quantity {
	var all []*mobulav1.Quantity
	for i := 0; i < len(pairs); i += 2 {
		units := pairs[i+1].(int) //nolint:errcheck,forcetypeassert // Another type is a mistake in the test.
		all = append(all, &mobulav1.Quantity{Name: fmt.Sprint(pairs[i]), Units: int64(units)})
	}
	return all
}

func TestNodeWithTheMostCapacityIsFirstAndCapacityIsOfferedOnce(t *testing.T) {
	t.Parallel()
	c := New()
	for n, free := range []int{0, 2, 6, 4} {
		c.Put(node16(n+1), units("CPU", 8), nil)
		c.Heartbeat(node16(n+1), units("CPU", free), uint32(n))
	}
	q := &Query{From: node16(4), Demand: units("CPU", 2), Nodes: 3, Tasks: 4}
	// The second time, the others are full until their next heartbeat.
	for i, want := range []string{"3:3 2:1 1:0", "1:0 2:0 3:0"} {
		var got string
		for _, choice := range c.Find(q) {
			got += fmt.Sprintf(" %d:%d", choice.Node[15], choice.Tasks)
		}
		if got != " "+want {
			t.Errorf("search %d: %s, want %s", i, got, want)
		}
	}
	if got := c.Find(&Query{Demand: units("GPU", 1), Nodes: 1, Tasks: 1}); len(got) != 0 {
		t.Errorf("nodes without GPUs are named: %v", got)
	}
}

func TestEqualNodesTakeTurns(t *testing.T) {
	t.Parallel()
	c := New()
	for n := range 4 {
		c.Put(node16(n+1), nil, nil)
	}
	seen := map[id.Node]bool{}
	for range 4 {
		for _, choice := range c.Find(&Query{Nodes: 1, Tasks: 1}) {
			seen[choice.Node] = true
		}
	}
	if len(seen) != 4 {
		t.Errorf("%d of 4 nodes had a turn", len(seen))
	}
}

// oracle is a simple model of Cluster, without dense arrays or caches.
type oracle map[id.Node]*known

type known struct {
	total, free map[string]int64
	labels      map[string]string
	queued      uint32
}

func (o oracle) fits(nodeID id.Node, q *Query) (fits int64, able bool) {
	n := o[nodeID]
	label, _ := labels.Unmet(n.labels, q.Conditions)
	if nodeID == q.From || q.Only != (id.Node{}) && nodeID != q.Only ||
		label != "" && !labels.MeetsAny(n.labels, q.Fallbacks) {
		return 0, false
	}
	fits = 1<<31 - 1
	for _, d := range q.Demand {
		if d.GetUnits() == 0 {
			continue
		}
		if n.total[d.GetName()] < d.GetUnits() {
			return 0, false
		}
		fits = min(fits, max(0, n.free[d.GetName()])/d.GetUnits())
	}
	return fits, true
}

// check compares the choices with what the oracle would choose: equal nodes may come in any order.
func (o oracle) check(t *rapid.T, q *Query, got []Choice) {
	var want []Choice
	for nodeID := range o {
		if fits, able := o.fits(nodeID, q); able {
			want = append(want, Choice{Node: nodeID, Tasks: int(fits), queued: o[nodeID].queued})
		}
	}
	slices.SortFunc(want, func(a, b Choice) int {
		return cmp.Or(cmp.Compare(b.Tasks, a.Tasks), cmp.Compare(a.queued, b.queued))
	})
	want = want[:min(len(want), q.Nodes)]
	if len(got) != len(want) {
		t.Fatalf("%d choices, want %d", len(got), len(want))
	}
	left, seen := q.Tasks, map[id.Node]bool{}
	for i, choice := range got {
		fits, able := o.fits(choice.Node, q)
		if !able || seen[choice.Node] || int(fits) != choice.Tasks || choice.Tasks != want[i].Tasks ||
			o[choice.Node].queued != want[i].queued {
			t.Fatalf("choice %d is %+v, want one like %+v", i, choice, want[i])
		}
		seen[choice.Node] = true
		take := min(left, choice.Tasks)
		for _, d := range q.Demand {
			o[choice.Node].free[d.GetName()] -= int64(take) * d.GetUnits()
		}
		left -= take
	}
}

func TestChoicesAreThoseOfANaiveSearch(t *testing.T) {
	t.Parallel()
	quantities := rapid.Custom(func(t *rapid.T) []*mobulav1.Quantity {
		var all []*mobulav1.Quantity
		for _, name := range []string{"CPU", "GPU", "disk", "tape"} {
			if rapid.Bool().Draw(t, name) {
				all = append(all, &mobulav1.Quantity{Name: name, Units: rapid.Int64Range(0, 9).Draw(t, "units")})
			}
		}
		return all
	})
	zones := rapid.SampledFrom([]string{"a", "b", "c"})
	nodes := rapid.Map(rapid.IntRange(1, 6), node16)
	rapid.Check(t, func(t *rapid.T) {
		c, o := New(), oracle{}
		t.Repeat(map[string]func(*rapid.T){
			"put": func(t *rapid.T) {
				nodeID, has, tags := nodes.Draw(t, "node"), quantities.Draw(t, "has"),
					map[string]string{"zone": zones.Draw(t, "zone")}
				c.Put(nodeID, has, tags)
				o[nodeID] = &known{total: map[string]int64{}, free: map[string]int64{}, labels: tags}
				for _, q := range has {
					o[nodeID].total[q.GetName()] = q.GetUnits()
				}
			},
			"drop": func(t *rapid.T) {
				nodeID := nodes.Draw(t, "node")
				c.Drop(nodeID)
				delete(o, nodeID)
			},
			"beat": func(t *rapid.T) {
				nodeID, free, queued := nodes.Draw(t, "node"), quantities.Draw(t, "free"),
					rapid.Uint32Range(0, 2).Draw(t, "queued")
				c.Heartbeat(nodeID, free, queued)
				if n := o[nodeID]; n != nil {
					n.queued, n.free = queued, map[string]int64{}
					for _, q := range free {
						n.free[q.GetName()] = min(q.GetUnits(), n.total[q.GetName()])
					}
				}
			},
			"find": func(t *rapid.T) {
				q := &Query{
					From: nodes.Draw(t, "from"), Demand: quantities.Draw(t, "demand"),
					Nodes: rapid.IntRange(1, 4).Draw(t, "nodes"), Tasks: rapid.IntRange(1, 5).Draw(t, "tasks"),
				}
				if rapid.Bool().Draw(t, "selects") {
					q.Conditions = map[string]string{"zone": zones.Draw(t, "wanted")}
					q.Fallbacks = []string{"zone=" + zones.Draw(t, "fallback")}
				}
				if rapid.IntRange(0, 3).Draw(t, "affinity") == 0 {
					q.Only = nodes.Draw(t, "only")
				}
				o.check(t, q, c.Find(q))
			},
			"": func(t *rapid.T) {
				if c.Len() != len(o) {
					t.Fatalf("%d nodes, want %d", c.Len(), len(o))
				}
			},
		})
	})
}

func BenchmarkFindAmongAThousandNodes(b *testing.B) {
	c := New()
	for n := range 1000 {
		c.Put(node16(n+1), units("CPU", 640_000, "GPU", 80_000, "memory", 1<<38),
			map[string]string{"zone": fmt.Sprint(n % 3)})
	}
	for name, conditions := range map[string]map[string]string{"any": nil, "zone": {"zone": "1"}} {
		b.Run(name, func(b *testing.B) {
			for n := range 1000 {
				c.Heartbeat(node16(n+1), units("CPU", 10_000*(n%64), "GPU", 80_000, "memory", 1<<37), 0)
			}
			q := &Query{
				From:       node16(1),
				Demand:     units("CPU", 10_000, "memory", 1<<20),
				Conditions: conditions,
				Nodes:      4,
				Tasks:      0,
			}
			b.ReportAllocs()
			for b.Loop() {
				if len(c.Find(q)) != 4 {
					b.Fatal("no room")
				}
			}
		})
	}
}
