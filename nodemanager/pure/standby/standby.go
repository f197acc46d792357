// Package standby decides on which busy nodes the tasks of one template wait for their turn, and when their owner
// recalls them.
//
// A node on which several jobs or priorities compete makes an Offer to each owner. The owner sends it standby tasks
// only if no node can start them at once. The package is pure: times are nanoseconds that the caller passes in.
package standby

// A task that moves loses its worker and its reservation, and the expected waits are rough. So it moves only if that
// divides its wait by moveFactor, and saves moveGainNs in addition.
const moveFactor, moveGainNs = 4, 1_000_000_000

// Offer is what a peer has last said about standby tasks. The zero Offer accepts none.
type Offer struct {
	// Limit is how many unfinished tasks the owner may have on the peer.
	Limit int
	// WaitNs is how long the first standby task is expected to wait.
	WaitNs int64
	// Expires is the time from which the offer is too old to use.
	Expires int64
}

// Node is a node on which tasks can wait.
type Node struct {
	// Room is how many more tasks may wait there.
	Room int
	// WaitNs is as in Offer.
	WaitNs int64
}

// Node returns what is left of an offer when the peer has taken some tasks.
func (o Offer) Node(taken int, now int64) Node {
	if now >= o.Expires {
		return Node{}
	}
	return Node{Room: max(0, o.Limit-taken), WaitNs: o.WaitNs}
}

// Beats reports whether a task that expects to wait for waitNs elsewhere should move to the node.
func (n Node) Beats(waitNs int64) bool {
	return n.Room > 0 && n.WaitNs < (waitNs-moveGainNs)/moveFactor
}

// Refill returns how many tasks of a backlog the node gets when the room of the other peers is not known. If the
// backlog may be too short for all peers, the node gets none, and Assign must choose.
func (n Node) Refill(backlog, peers int, owner Node) int {
	if backlog-owner.Room < n.Room*peers {
		return 0
	}
	return n.Room
}

// Assign returns how many tasks of a backlog each peer gets. The owner keeps the tasks for its own turns, unless a peer
// beats it. The peers get equal numbers as far as they have room, and the remainder goes to those with the shortest
// waits.
func Assign(backlog int, owner Node, peers []Node) []int {
	counts, kept := make([]int, len(peers)), owner.Room
	var open []int // the peers that have room, the shortest wait first
	for i, p := range peers {
		if p.Room == 0 {
			continue
		}
		if p.Beats(owner.WaitNs) {
			kept = 0
		}
		open = append(open, i)
		for k := len(open) - 1; k > 0 && peers[open[k-1]].WaitNs > p.WaitNs; k-- {
			open[k-1], open[k] = open[k], open[k-1]
		}
	}
	for backlog -= kept; backlog > 0 && len(open) > 0; {
		share, still := max(1, backlog/len(open)), open[:0]
		for _, i := range open {
			more := min(share, backlog, peers[i].Room-counts[i])
			counts[i], backlog = counts[i]+more, backlog-more
			if counts[i] < peers[i].Room {
				still = append(still, i)
			}
		}
		open = still
	}
	return counts
}
