package decision

import (
	"fmt"
	"maps"
	"strings"
	"testing"
)

func cpus(n int64) Resources { return Resources{"CPU": n * Unit} }

func group(name string, r Resources, most int) Group {
	return Group{Name: name, Resources: r, Max: most, IdleTimeout: 60 * second, StartTimeout: 300 * second}
}

func idleNode(instance string, r Resources) Node {
	return Node{ID: "node of " + instance, Instance: instance, Total: r, Free: maps.Clone(r)}
}

// summary returns the actions of a decision, such as "+2 small, drain a, terminate b".
func summary(d Decision) string {
	var words []string
	for _, l := range d.Launch {
		words = append(words, fmt.Sprintf("+%d %s", l.Count, l.Group))
	}
	for _, r := range d.Drain {
		words = append(words, "drain "+r.Instance.Name)
	}
	for _, r := range d.Terminate {
		words = append(words, "terminate "+r.Instance.Name)
	}
	return strings.Join(words, ", ")
}

func expect(t *testing.T, p *Planner, o Observation, seconds int64, want string) Decision {
	t.Helper()
	o.Now = seconds * second
	d := p.Decide(o)
	if got := summary(d); got != want {
		t.Fatalf("after %d s the decision is %q, want %q", seconds, got, want)
	}
	return d
}

func TestEachKindOfDemandGetsTheNodesThatItNeeds(t *testing.T) {
	t.Parallel()
	zoned := group("zoned", cpus(2), 10)
	zoned.Labels = map[string]string{"zone": "b"}
	groups := []Group{
		group("small", cpus(4), 10), group("large", cpus(16), 1),
		group("gpu", Resources{"CPU": 64 * Unit, gpu: 4 * Unit}, 2), zoned,
	}
	bundles := func(count int, r Resources) []Bundle { return []Bundle{{r, count, nil}} }
	for name, c := range map[string]struct {
		demand   Demand
		launches string
		verdict  Verdict
		text     string
	}{
		"room on the head": {Demand{Count: 1, Resources: cpus(1)}, "", Room, "the present nodes have room"},
		"large nodes first": {
			Demand{Count: 21, Resources: cpus(1)}, "+1 small, +1 large", Starting,
			"nodes are starting in group large and group small",
		},
		"GPUs": {Demand{Count: 5, Resources: Resources{gpu: Unit}}, "+2 gpu", Starting, "group gpu"},
		"more than the limit": {
			Demand{Count: 9, Resources: Resources{gpu: Unit}}, "+2 gpu", Limit, "group gpu may have at most 2 nodes",
		},
		"a label": {
			Demand{Count: 3, Resources: cpus(1), Selector: map[string]string{"zone": "in(b,c)"}},
			"+2 zoned", Starting, "",
		},
		"only a label": {
			Demand{Count: 300, Selector: map[string]string{"zone": "b"}}, "+1 zoned", Starting, "",
		},
		"a fallback": {
			Demand{
				Count: 1, Resources: cpus(1), Selector: map[string]string{"zone": "x"}, Fallbacks: []string{"zone=b"},
			}, "+1 zoned", Starting, "",
		},
		"an unknown label": {
			Demand{Count: 1, Selector: map[string]string{"zone": "x"}}, "", Unmeetable,
			"group large does not match zone=x",
		},
		"an unknown resource": {
			Demand{Count: 1, Resources: Resources{"TPU": Unit}}, "", Unmeetable, "a node of group large has TPU 0",
		},
		"one node": {
			Demand{Count: 2, Resources: cpus(1), Node: "head"}, "", Occupied, "waits for room on the present nodes",
		},
		"PACK": {
			Demand{Count: 1, Strategy: Anywhere, Bundles: bundles(2, cpus(2))}, "+1 small", Starting, "",
		},
		"a bundle's label": {
			Demand{
				Count: 1, Strategy: Anywhere, Bundles: []Bundle{{cpus(1), 1, nil}, {cpus(1), 3, zoned.Labels}},
			}, "+2 zoned", Starting, "",
		},
		"packed with a label": {
			Demand{
				Count: 1, Strategy: StrictPack, Bundles: []Bundle{{cpus(2), 1, nil}, {cpus(1), 1, zoned.Labels}},
			}, "", Unmeetable, "match zone=b",
		},
		"halves of GPUs": {
			Demand{Count: 1, Strategy: Anywhere, Bundles: bundles(8, Resources{gpu: Unit / 2})}, "+1 gpu", Starting, "",
		},
		"larger fractions": {
			Demand{Count: 1, Strategy: Anywhere, Bundles: bundles(5, Resources{gpu: 6000})}, "+2 gpu", Starting, "",
		},
		"STRICT_PACK": {
			Demand{Count: 1, Strategy: StrictPack, Bundles: bundles(3, cpus(2))}, "+1 large", Starting, "",
		},
		"STRICT_SPREAD": {
			Demand{Count: 2, Strategy: StrictSpread, Bundles: bundles(3, cpus(1))}, "+3 zoned", Starting, "",
		},
		"all bundles or none": {
			Demand{Count: 1, Strategy: StrictSpread, Bundles: bundles(3, Resources{gpu: Unit})}, "",
			Limit, "at most 2 nodes",
		},
		"an impossible bundle": {
			Demand{
				Count: 1, Strategy: Anywhere, Bundles: []Bundle{{cpus(4), 1, nil}, {Resources{"TPU": Unit}, 1, nil}},
			}, "", Unmeetable, "TPU 0",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := Observation{
				Groups:  groups,
				Nodes:   []Node{{ID: "head", Total: cpus(1), Free: cpus(1), Protected: true}},
				Demands: []Demand{c.demand},
			}
			if got := expect(t, NewPlanner(), o, 0, c.launches).Demands[0]; got.Verdict != c.verdict ||
				!strings.Contains(got.Text, c.text) {
				t.Errorf("the outlook is %v, want verdict %d and %q", got, c.verdict, c.text)
			}
		})
	}
}

func TestPriorityChoosesAmongGroups(t *testing.T) {
	t.Parallel()
	spot := group("spot", cpus(8), 1)
	spot.Priority = 1
	o := Observation{
		Groups: []Group{group("regular", cpus(1), 9), spot}, Demands: []Demand{{Count: 1, Resources: cpus(1)}},
	}
	if got := expect(t, NewPlanner(), o, 0, "+1 spot").Launch[0].Reason; got != "work waits: 1 x {CPU 1}" {
		t.Errorf("the reason is %q", got)
	}
}

func TestStartingMaxPacesLaunches(t *testing.T) {
	t.Parallel()
	o := Observation{
		Groups:      []Group{group("g", cpus(1), 9)},
		Instances:   []Instance{{Name: "a", Group: "g"}},
		Demands:     []Demand{{Count: 9, Resources: cpus(1)}},
		StartingMax: 3,
	}
	expect(t, NewPlanner(), o, 0, "+2 g")
}

func TestAnInstanceThatNeverJoinsIsGivenUpAndItsGroupPauses(t *testing.T) {
	t.Parallel()
	p, o := NewPlanner(), Observation{
		Groups:    []Group{group("g", cpus(1), 5)},
		Instances: []Instance{{Name: "a", Group: "g"}},
		Demands:   []Demand{{Count: 1, Resources: cpus(1)}},
	}
	expect(t, p, o, 0, "")
	expect(t, p, o, 299, "")
	d := expect(t, p, o, 300, "terminate a")
	if d.Demands[0].Verdict != Retry || d.Groups[0].Failure != "a failed to start: it did not join within 5 min" {
		t.Errorf("the outlook is %v, and the failure %q", d.Demands[0], d.Groups[0].Failure)
	}
	expect(t, p, o, 309, "") // The termination has failed.
	expect(t, p, o, 310, "+1 g, terminate a")
	p.Terminated("a")
	o.Instances = nil
	p.LaunchFailed(310*second, "g", "no capacity")
	expect(t, p, o, 329, "")
	o.Groups = append(o.Groups, group("other", cpus(8), 1))
	expect(t, p, o, 329, "+1 other")
	expect(t, p, o, 330, "+1 g")
}

func TestOnlyIdleNodesOfOwnInstancesAreDrained(t *testing.T) {
	t.Parallel()
	p, o := NewPlanner(), Observation{Groups: []Group{group("g", cpus(2), 9)}}
	for _, name := range []string{"busy", "driver", "bundle", "short tasks", "twice", "idle"} {
		o.Instances, o.Nodes = append(o.Instances, Instance{Name: name, Group: "g"}),
			append(o.Nodes, idleNode(name, cpus(2)))
	}
	o.Nodes[0].Busy, o.Nodes[1].Protected, o.Nodes[2].Free = true, true, cpus(1)
	o.Nodes = append(o.Nodes, idleNode("foreign", cpus(2)), Node{ID: "second", Instance: "twice"})
	expect(t, p, o, 0, "")
	o.Nodes[3].Attempts++
	expect(t, p, o, 59, "")
	drain := expect(t, p, o, 60, "drain idle").Drain[0]
	p.Draining(60*second, drain, false)
	o.Nodes[5].Draining = true
	expect(t, p, o, 61, "drain idle")
	o.Nodes = append(o.Nodes[:5], o.Nodes[6:]...)
	expect(t, p, o, 62, "terminate idle")
	p.Terminated("idle")
	o.Instances, o.Groups = o.Instances[:5], nil
	expect(t, p, o, 63, "drain short tasks, drain busy, drain bundle")
}

func TestANodeIsNotDrainedWhileItsDemandMayBeStarting(t *testing.T) {
	t.Parallel()
	p, o := NewPlanner(), Observation{
		Groups: []Group{group("g", cpus(1), 9)}, Demands: []Demand{{Count: 1, Resources: cpus(1)}},
	}
	o.Instances, o.Nodes = []Instance{{Name: "a", Group: "g"}}, []Node{idleNode("a", cpus(1))}
	expect(t, p, o, 0, "")
	o.Demands = nil
	expect(t, p, o, 100, "") // The round has taken longer than the idle timeout.
	expect(t, p, o, 159, "")
	expect(t, p, o, 160, "drain a")
}

func TestARequestHoldsTheClustersSizeUntilItIsWithdrawn(t *testing.T) {
	t.Parallel()
	p, o := NewPlanner(), Observation{
		Groups: []Group{group("g", cpus(2), 9)}, Requests: []Demand{{Count: 4, Resources: cpus(1)}},
	}
	o.Instances, o.Nodes = []Instance{{Name: "a", Group: "g"}}, []Node{
		{ID: "1", Instance: "a", Total: cpus(2), Free: cpus(0)},
	}
	expect(t, p, o, 0, "+1 g")
	o.Instances, o.Nodes = append(o.Instances, Instance{Name: "b", Group: "g"}), append(o.Nodes, idleNode("b", cpus(2)))
	expect(t, p, o, 1, "")
	expect(t, p, o, 1000, "")
	o.Requests = nil
	expect(t, p, o, 1001, "drain b")
}

func TestANodeThatLacksADeclaredResourceStopsFurtherLaunches(t *testing.T) {
	t.Parallel()
	p, o := NewPlanner(), Observation{
		Groups:  []Group{group("g", Resources{gpu: Unit}, 9)},
		Demands: []Demand{{Count: 1, Resources: Resources{gpu: Unit}}},
	}
	o.Instances = []Instance{{Name: "a", Group: "g"}}
	expect(t, p, o, 0, "")
	o.Nodes = []Node{idleNode("a", cpus(1))}
	if got := expect(t, p, o, 1, "").Demands[0]; got.Verdict != Unmeetable {
		t.Errorf("the outlook is %v", got)
	}
	o.Groups = []Group{group("g", Resources{gpu: 2 * Unit}, 9)}
	expect(t, p, o, 2, "+1 g")
}

func TestFractionsOfSeveralGPUsDoNotHideDemand(t *testing.T) {
	t.Parallel()
	p, o := NewPlanner(), Observation{
		Groups: []Group{group("g", Resources{gpu: 2 * Unit}, 9)}, Instances: []Instance{{Name: "a", Group: "g"}},
	}
	o.Nodes = []Node{{ID: "1", Instance: "a", Total: Resources{gpu: 2 * Unit}, Free: Resources{gpu: 8000}}}
	o.Demands = []Demand{{Count: 1, Resources: Resources{gpu: 6000}, Waited: 100 * second}}
	expect(t, p, o, 0, "")
	expect(t, p, o, 10, "+1 g")
}

func TestADrainingNodeIsReplacedAtOnceAndALostNodeAfterAGracePeriod(t *testing.T) {
	t.Parallel()
	g := group("g", cpus(1), 4)
	g.Min = 2
	p, o := NewPlanner(), Observation{
		Groups: []Group{g}, Instances: []Instance{{Name: "a", Group: "g"}, {Name: "b", Group: "g"}},
	}
	o.Nodes = []Node{idleNode("a", cpus(1)), idleNode("b", cpus(1))}
	expect(t, p, o, 0, "")
	o.Nodes = o.Nodes[:1]
	o.Nodes[0].Draining = true
	expect(t, p, o, 100, "+1 g, drain a")
	expect(t, p, o, 130, "+2 g, drain a, terminate b")
}

// BenchmarkDecide decides over 1,000 nodes and 100,000 pending tasks, which need about as many nodes again. The nodes
// report their waiting work in at most 1,000 rows.
func BenchmarkDecide(b *testing.B) {
	for _, shapes := range []int{10, 1000} {
		b.Run(fmt.Sprintf("shapes=%d", shapes), func(b *testing.B) {
			var o Observation
			for i := range 4 {
				g := group(fmt.Sprint("g", i), Resources{
					"CPU": 32 << i * Unit, "memory": 256 << 30, gpu: int64(i / 3 * 8 * Unit),
				}, 1000)
				g.Labels = map[string]string{"zone": fmt.Sprint(i % 2)}
				o.Groups = append(o.Groups, g)
			}
			for i := range 1000 {
				g, name := o.Groups[i%4], fmt.Sprint("i", i)
				n := idleNode(name, g.Resources)
				n.Labels, n.Free["CPU"] = g.Labels, int64(i%3*Unit)
				o.Instances, o.Nodes = append(o.Instances, Instance{Name: name, Group: g.Name}), append(o.Nodes, n)
			}
			for i := range shapes {
				d := Demand{
					Count:     100_000 / shapes,
					Resources: Resources{"CPU": int64(1+i%2) * Unit, "memory": int64(1+i) << 20},
				}
				if i%3 == 0 {
					d.Selector = map[string]string{"zone": fmt.Sprintf("in(%d,x%d)", i%2, i)}
				}
				o.Demands = append(o.Demands, d)
			}
			p, launched := NewPlanner(), 0
			b.ReportAllocs()
			for b.Loop() {
				launched = 0
				for _, l := range p.Decide(o).Launch {
					launched += l.Count
				}
			}
			b.ReportMetric(float64(launched), "new-nodes")
		})
	}
}
