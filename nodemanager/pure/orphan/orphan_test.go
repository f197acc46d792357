package orphan

import (
	"slices"
	"strconv"
	"testing"

	"pgregory.net/rapid"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// Each node of the model has a driver. Orphan i runs on node i%nodes. A node knows peer p by the session firstPeer+p.
const (
	nodes, orphans                = 3, 5
	driver, firstPeer, firstActor = ownership.Session(1), ownership.Session(10), ownership.Session(20)
)

// node has the handles of the orphans. It holds the handle of another node's orphan at that node.
type node struct {
	number  int
	cluster *cluster
	dir     *ownership.Directory
}

type cluster [nodes]*node

func handleID(orphan int) id.Object { return id.Task{byte(orphan)}.Object(0) }
func peerName(number int) Peer      { return Peer(strconv.Itoa(number)) }

func newCluster() *cluster {
	c := new(cluster)
	for i := range c {
		c[i] = &node{number: i, cluster: c, dir: ownership.New(ownership.Seed{})}
	}
	for orphan := range orphans {
		c[orphan%nodes].handle(orphan)
	}
	return c
}

// handle returns the handle of an orphan, and borrows it if necessary. The first hold of a handle stands for a call of
// the dead creator.
func (n *node) handle(orphan int) *ownership.Object {
	o := n.dir.Lookup(handleID(orphan))
	if o == nil {
		o = new(ownership.Object)
		if err := n.dir.Create(o, handleID(orphan)); err != nil {
			panic(err)
		}
		if host := n.cluster[orphan%nodes]; host != n {
			host.dir.Hold(host.handle(orphan), firstPeer+ownership.Session(n.number))
		}
	}
	return o
}

func (n *node) Describe(o *ownership.Object) Description {
	orphan, d := int(o.ID[0]), Description{Retained: []*ownership.Object{o}}
	if orphan%nodes == n.number {
		d.Session = firstActor + ownership.Session(orphan)
	} else {
		d.Upstreams = []Peer{peerName(orphan % nodes)}
	}
	return d
}

func (*node) MayLeadToWork(*ownership.Object) bool { return true }

func (*node) PeerOf(s ownership.Session) Peer {
	if s < firstPeer || s >= firstActor {
		return ""
	}
	return peerName(int(s - firstPeer))
}

func (n *node) Holder(*ownership.Object, []ownership.Session) string {
	return "driver " + strconv.Itoa(n.number)
}

func (n *node) seeds() (all []*ownership.Object) {
	n.dir.Each(func(o *ownership.Object) { all = append(all, o) })
	return all
}

func (n *node) summary() Summary {
	return NewGraph(n.dir, n, n.seeds(), 1000).Summarize(n.seeds(), 1000)
}

func (c *cluster) round() Round {
	r := make(Round)
	for _, n := range c {
		r[peerName(n.number)] = n.summary()
	}
	return r
}

// stops reports whether the node of an orphan stops it after two rounds.
func (c *cluster) stops(orphan int, first, second Round) bool {
	n := c[orphan%nodes]
	g := NewGraph(n.dir, n, n.seeds(), 1000)
	g.Settle(Decide(first, second, peerName(n.number)))
	return !g.Reachable(n.handle(orphan))
}

func (c *cluster) driverHolds(at, orphan int) { c[at].dir.Hold(c[at].handle(orphan), driver) }

func (c *cluster) driverReleases(t *testing.T, at, orphan int) {
	t.Helper()
	if err := c[at].dir.Release(c[at].handle(orphan), driver); err != nil {
		t.Fatal(err)
	}
}

func TestExactlyTheOrphansThatNoDriverLeadsToStop(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		c, anyOrphan := newCluster(), rapid.IntRange(0, orphans-1)
		var holds [orphans][]int
		for holder := range orphans {
			holds[holder] = rapid.SliceOfN(anyOrphan, 0, 2).Draw(t, "held by an orphan")
			for _, held := range holds[holder] {
				c[holder%nodes].dir.Hold(c[holder%nodes].handle(held), firstActor+ownership.Session(holder))
			}
		}
		reachable := rapid.SliceOfN(anyOrphan, 0, 2).Draw(t, "held by a driver")
		for _, held := range reachable {
			c.driverHolds(rapid.IntRange(0, nodes-1).Draw(t, "node"), held)
		}
		for range orphans {
			for _, holder := range slices.Clone(reachable) {
				reachable = append(reachable, holds[holder]...)
			}
		}
		first, second := c.round(), c.round()
		for orphan := range orphans {
			if got := c.stops(orphan, first, second); got == slices.Contains(reachable, orphan) {
				t.Errorf("orphan %d stops: %v", orphan, got)
			}
		}
	})
}

func TestAHandleThatMovesBetweenTheSummariesKeepsItsOrphan(t *testing.T) {
	t.Parallel()
	c := newCluster()
	c[1].handle(0)
	c.driverHolds(2, 0)
	missing := func() Round { // Each node answers while the other node has the handle.
		r := Round{peerName(0): c[0].summary(), peerName(1): c[1].summary()}
		c.driverHolds(1, 0)
		c.driverReleases(t, 2, 0)
		r[peerName(2)] = c[2].summary()
		c.driverHolds(2, 0)
		c.driverReleases(t, 1, 0)
		return r
	}
	first, second := missing(), missing()
	if !c.stops(0, first, first) {
		t.Error("one round does not miss the handle, so this test shows nothing")
	}
	if c.stops(0, first, second) {
		t.Error("the orphan stops")
	}
}

func TestAnyDoubtKeepsAnOrphan(t *testing.T) {
	t.Parallel()
	for name, rounds := range map[string]func(c *cluster) (first, second Round){
		"there is no first round": func(c *cluster) (Round, Round) { return nil, c.round() },
		"a holder does not answer": func(c *cluster) (Round, Round) {
			first, second := c.round(), c.round()
			delete(second, peerName(1))
			return first, second
		},
		"a frame in transit has a hold": func(c *cluster) (Round, Round) {
			c[0].dir.Hold(c[0].handle(0), firstPeer+1)
			return c.round(), c.round()
		},
		"a hold is of an unknown kind": func(c *cluster) (Round, Round) {
			c[1].dir.Retain(c[1].handle(0))
			return c.round(), c.round()
		},
		"it gets a hold after the rounds": func(c *cluster) (Round, Round) {
			defer func() { c[2].handle(0) }()
			return c.round(), c.round()
		},
		"a summary has no room": func(c *cluster) (Round, Round) {
			first, second := c.round(), c.round()
			second[peerName(1)] = NewGraph(c[1].dir, c[1], c[1].seeds(), 1000).Summarize(nil, 0)
			return first, second
		},
	} {
		c := newCluster()
		if c[1].handle(0); !c.stops(0, c.round(), c.round()) {
			t.Fatal("the orphan does not stop without a doubt")
		}
		if first, second := rounds(c); c.stops(0, first, second) {
			t.Errorf("the orphan stops although %s", name)
		}
	}
}

func TestAVerdictNamesTheHolderOnAnotherNode(t *testing.T) {
	t.Parallel()
	c := newCluster()
	c.driverHolds(2, 0)
	if got := Decide(c.round(), c.round(), peerName(0)).Holder(c[0].handle(0)); got != "driver 2" {
		t.Errorf("the holder is %q", got)
	}
}
