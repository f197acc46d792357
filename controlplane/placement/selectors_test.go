package placement

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// machine is a node in a zone, with the free units of each of its GPUs.
type machine struct {
	zone string
	gpus []int64
}

func clusterOfMachines(machines ...machine) *Cluster {
	c := New()
	for i, m := range machines {
		free := &mobulav1.Quantity{Name: "GPU"}
		for _, left := range m.gpus {
			if free.Units += left; left%unit != 0 {
				free.Fractions = append(free.Fractions, left)
			}
		}
		c.Put(node16(i+1), []*mobulav1.Quantity{{Name: "GPU", Units: int64(len(m.gpus)) * unit}},
			map[string]string{"zone": m.zone})
		c.Heartbeat(node16(i+1), []*mobulav1.Quantity{free}, 0)
	}
	return c
}

func idleMachine(zone string, gpus int) machine {
	return machine{zone, slices.Repeat([]int64{unit}, gpus)}
}

// gpuBundles returns equal bundles. An empty zone allows any node.
func gpuBundles(count int, gpu int64, zone string) []*mobulav1.BundleDemand {
	b := &mobulav1.BundleDemand{Demand: []*mobulav1.Quantity{{Name: "GPU", Units: gpu}}}
	if zone != "" {
		b.Labels = []*mobulav1.NodeLabel{{Name: "zone", Value: zone}}
	}
	return slices.Repeat([]*mobulav1.BundleDemand{b}, count)
}

func TestSelectorsAndDevicesRestrictBundles(t *testing.T) {
	t.Parallel()
	for want, g := range map[string]Group{
		"2 2 2 2 2 1 1 1 1 1": {
			Strategy: pack, Bundles: slices.Concat(gpuBundles(1, unit, "b"), gpuBundles(9, unit, "")),
		},
		"1 1 1 1 1 2 2 2 2": {Strategy: pack, Bundles: gpuBundles(9, 5500, "")},
		"never: the nodes have room for 10 of its 11 bundles": {
			Strategy: spread, Bundles: gpuBundles(11, 5500, ""),
		},
		"never: bundle 0 needs a node that matches zone=c, and there is none": {
			Strategy: pack, Bundles: gpuBundles(1, unit, "c"),
		},
		"never: bundle 0 needs 6 GPU, and no node that matches zone=a has more than 5 GPU": {
			Strategy: pack, Bundles: gpuBundles(1, 6*unit, "a"),
		},
		"never: its bundles together need a node that matches zone=a,zone=b, and there is none": {
			Strategy: strictPack, Bundles: slices.Concat(gpuBundles(1, unit, "a"), gpuBundles(1, unit, "b")),
		},
		"never: no node has devices for all of its bundles, because fractions of different devices do not add up": {
			Strategy: strictPack, Bundles: gpuBundles(6, 6000, ""),
		},
	} {
		if got := write(clusterOfMachines(idleMachine("a", 5), idleMachine("b", 5)).Place(&g)); got != want {
			t.Errorf("%s\nwant %s", got, want)
		}
	}
}

// canPlace tries every device for each bundle after those that have a node in at. If only is not nil, it has the node
// of each bundle.
func canPlace(g *Group, machines []machine, at, only []int) bool {
	if len(at) == len(g.Bundles) {
		return true
	}
	b := g.Bundles[len(at)]
	need := b.GetDemand()[0].GetUnits()
	for i, m := range machines {
		if len(only) > 0 && only[len(at)] != i || len(b.GetLabels()) > 0 && b.GetLabels()[0].GetValue() != m.zone ||
			g.Strategy == strictSpread && slices.Contains(at, i) ||
			g.Strategy == strictPack && len(at) > 0 && at[0] != i {
			continue
		}
		for device := range m.gpus {
			m.gpus[device] -= need
			found := m.gpus[device] >= 0 && canPlace(g, machines, append(at, i), only)
			if m.gpus[device] += need; found {
				return true
			}
		}
	}
	return false
}

func TestBundlesWithSelectorsAndFractionsArePlacedIfTheyFit(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		var machines, idle []machine
		for i := range rapid.IntRange(1, 3).Draw(t, "nodes") {
			gpus := rapid.SliceOfN(rapid.SampledFrom([]int64{unit, unit, 7000, 5000, 0}), 1, 3).Draw(t, "free")
			machines, idle = append(machines, machine{fmt.Sprint(i % 2), gpus}),
				append(idle, idleMachine(fmt.Sprint(i%2), len(gpus)))
		}
		g := &Group{
			Strategy: rapid.SampledFrom([]mobulav1.PlacementGroupStrategy{
				pack, spread, strictPack, strictSpread,
			}).Draw(t, "strategy"),
		}
		for range rapid.IntRange(1, 6).Draw(t, "bundles") {
			gpu := rapid.SampledFrom([]int64{6000, 4000, 3000, 5000, unit}).Draw(t, "GPU")
			g.Bundles = append(g.Bundles,
				gpuBundles(1, gpu, rapid.SampledFrom([]string{"", "", "0", "1"}).Draw(t, "zone"))...)
		}
		got := clusterOfMachines(machines...).Place(g)
		var at []int
		for _, nodeID := range got.Nodes {
			at = append(at, int(nodeID[15])-1)
		}
		if now, ever := canPlace(g, machines, nil, at), canPlace(g, idle, nil, nil); now != (at != nil) ||
			ever == got.Never {
			t.Fatalf("%s; it fits now: %t, on idle nodes: %t", write(got), now, ever)
		}
	})
}
