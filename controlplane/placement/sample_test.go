package placement

import (
	"slices"
	"testing"

	"github.com/mobula-dev/mobula/internal/id"
)

const largeCluster = 4 * scanMax

func equalNodes(a amounts) []amounts { return slices.Repeat([]amounts{a}, largeCluster) }

func TestABurstOfGroupsGetsDifferentNodesDespiteEarlierHeartbeats(t *testing.T) {
	t.Parallel()
	idle := amounts{8, 0}
	c, taken := clusterOf(equalNodes(idle), equalNodes(idle)), make(map[id.Node]bool)
	place := func() id.Node {
		g := &Group{Bundles: bundlesOf(amounts{2, 0}, amounts{3, 0}), Strategy: strictPack}
		if p, _ := c.placeInSample(g, c.demandOf(g)); p != nil && len(p.candidates) > 2+sampleSpare {
			t.Fatalf("the search has %d candidates", len(p.candidates))
		}
		node := c.PlaceInTurn(g, 1).Nodes[0]
		c.Heartbeat(node, idle.quantities(), 0) // The node has not got the request yet.
		return node
	}
	for range largeCluster {
		taken[place()] = true
	}
	if len(taken) != largeCluster {
		t.Errorf("%d groups have got %d nodes", largeCluster, len(taken))
	}
	place() // Offers that are not used keep no group waiting.
}

func TestALargeClusterStillFindsTheOneNodeThatSuitsAGroup(t *testing.T) {
	t.Parallel()
	const best = largeCluster - 10
	for name, c := range map[string]struct {
		others, node amounts
		bundles      []amounts
	}{
		"it has no GPUs":              {amounts{8, 1}, amounts{8, 0}, []amounts{{1, 0}}},
		"it has room for all bundles": {amounts{2, 0}, amounts{4, 0}, []amounts{{2, 0}, {2, 0}}},
		"it has a GPU":                {amounts{8, 0}, amounts{8, 1}, []amounts{{1, 1}}},
	} {
		nodes := equalNodes(c.others)
		nodes[best-1] = c.node
		got := clusterOf(nodes, nodes).PlaceInTurn(&Group{Bundles: bundlesOf(c.bundles...), Strategy: pack}, 1).Nodes
		if want := slices.Repeat([]id.Node{node16(best)}, len(c.bundles)); !slices.Equal(got, want) {
			t.Errorf("%s: the bundles are on %v", name, got)
		}
	}
}

func TestFindGoesOnThroughALargeClusterUntilItHasRoom(t *testing.T) {
	t.Parallel()
	free := equalNodes(amounts{})
	free[0], free[largeCluster/2] = amounts{1, 0}, amounts{1, 0}
	c := clusterOf(equalNodes(amounts{8, 0}), free)
	found := c.Find(&Query{Demand: amounts{1, 0}.quantities(), Nodes: 2, Tasks: 2})
	if len(found) != 2 || found[0].Tasks != 1 || found[1].Tasks != 1 {
		t.Errorf("the choices are %v", found)
	}
}
