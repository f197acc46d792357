package standby

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

var anyNode = rapid.Custom(func(t *rapid.T) Node {
	return Node{
		Room: rapid.IntRange(0, 6).Draw(t, "room"), WaitNs: rapid.Int64Range(0, 20).Draw(t, "wait") * moveGainNs / 2,
	}
})

// assignOneByOne is the model of Assign. Each task goes to the peer with the fewest tasks, and among those with the
// shortest wait.
func assignOneByOne(backlog int, owner Node, peers []Node) []int {
	if !slices.ContainsFunc(peers, func(p Node) bool { return p.Beats(owner.WaitNs) }) {
		backlog -= owner.Room
	}
	counts := make([]int, len(peers))
	for range backlog {
		best := -1
		for i, p := range peers {
			if counts[i] < p.Room &&
				(best < 0 || counts[i] < counts[best] || counts[i] == counts[best] && p.WaitNs < peers[best].WaitNs) {
				best = i
			}
		}
		if best >= 0 {
			counts[best]++
		}
	}
	return counts
}

func TestAssignAgreesWithTheModel(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		backlog, owner, peers := rapid.IntRange(0, 40).Draw(t, "backlog"), anyNode.Draw(t, "owner"),
			rapid.SliceOfN(anyNode, 0, 6).Draw(t, "peers")
		want := assignOneByOne(backlog, owner, peers)
		if got := Assign(backlog, owner, peers); !slices.Equal(got, want) {
			t.Fatalf("got %v, want %v", got, want)
		}
		for i, p := range peers {
			if n := p.Refill(backlog, len(peers), owner); n != 0 && n != want[i] {
				t.Fatalf("peer %d is refilled with %d tasks, but would be assigned %d", i, n, want[i])
			}
			if p.Beats(owner.WaitNs) && owner.Beats(p.WaitNs) {
				t.Fatalf("a task would move back and forth between %v and %v", p, owner)
			}
		}
	})
}

func TestAnOfferIsUsedUpAndExpires(t *testing.T) {
	t.Parallel()
	o := Offer{Limit: 3, Expires: 10}
	if got := []int{o.Node(1, 9).Room, o.Node(4, 9).Room, o.Node(1, 10).Room}; !slices.Equal(got, []int{2, 0, 0}) {
		t.Errorf("the rooms are %v", got)
	}
}
