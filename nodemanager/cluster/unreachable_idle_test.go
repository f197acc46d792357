package cluster_test

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
)

// severalSearches is a time in which each node searches for idle actors several times.
const severalSearches = 2 * time.Minute

// member is an actor of the driver that has a process to itself.
type member struct {
	nodetest.Call
	host   *nodetest.World
	worker *nodetest.Peer
}

// ring is three nodes with actors that hold each other.
type ring struct {
	*nodetest.ThreeNodes
	t       *testing.T
	members []member
	traffic atomic.Int64 // the bytes that the nodes have sent each other
}

// openRing starts an actor on each of the given nodes. Each holds the next, and the last holds the first. The driver
// still holds all of them.
func openRing(t *testing.T, nodes ...string) *ring {
	t.Helper()
	r := &ring{t: t}
	r.ThreeNodes = nodetest.OpenThreeNodes(t, func(c *kernel.Config) {
		port, _ := c.Network.(nodetest.Port)
		c.Network = countingPort{port, &r.traffic}
	})
	for _, node := range nodes {
		r.members = append(r.members, r.start(node))
	}
	for i, m := range r.members {
		r.give(m, r.members[(i+1)%len(nodes)])
	}
	return r
}

func (r *ring) start(node string, change ...func(*mobulav1.Template)) member {
	isolated := nodetest.Options(func(o *mobulav1.Options) { o.Isolation = mobulav1.Isolation_ISOLATION_PROCESS })
	m := member{host: r.Nodes[node],
		Call: r.D.Submit(r.D.Template(nodetest.AnActor, append(change, nodetest.Only(node), isolated)...))}
	m.worker = m.host.Worker()
	m.worker.Done(m.worker.Executes(m.Call), "made")
	r.D.Result(m.Call, 0)
	return m
}

// give makes an actor keep the handle of another.
func (r *ring) give(holder, held member) {
	call := r.D.Submit(r.D.Template(nodetest.AMethod), nodetest.On(holder.Call), nodetest.Inside(held.Object(0)))
	e := holder.worker.Executes(call)
	holder.worker.Hold(held.Object(0))
	holder.worker.Done(e, "kept")
	r.D.Result(call, 0)
	r.D.Release(call.Object(0))
}

// drop releases the driver's handles.
func (r *ring) drop(members ...member) {
	for _, m := range members {
		r.D.Release(m.Object(0))
	}
}

func (m member) isAlive() (alive bool) {
	m.host.Locked(func(n *nodetest.Node) {
		a := n.Actors.Get(m.ID)
		alive = a != nil && a.State() == lifecycle.Alive
	})
	return alive
}

func (r *ring) expectAlive() {
	r.t.Helper()
	for i, m := range r.members {
		if !m.isAlive() {
			r.t.Fatalf("actor %d has stopped", i)
		}
	}
}

// expectEnd checks that the actors stop, and that the driver is warned. It plays the exit of their processes.
func (r *ring) expectEnd() {
	r.t.Helper()
	time.Sleep(severalSearches)
	for range r.members {
		for _, m := range r.members {
			if !m.isAlive() {
				m.worker.HangUp()
			}
		}
	}
	for i, m := range r.members {
		if m.isAlive() {
			r.t.Fatalf("actor %d is still alive", i)
		}
	}
	if got := r.D.Warning(); !strings.Contains(got, "only unreachable actors held its handle") {
		r.t.Errorf("the warning is %q", got)
	}
}

// countingPort counts the bytes on the connections that a node opens.
type countingPort struct {
	nodetest.Port
	bytes *atomic.Int64
}

func (p countingPort) Dial(ctx context.Context, node id.Node, address, protocol string) (net.Conn, error) {
	nc, err := p.Port.Dial(ctx, node, address, protocol)
	if err != nil {
		return nil, err
	}
	return countingConn{nc, p.bytes}, nil
}

// countingConn counts what it writes. That includes a request or its reply, whichever node has asked.
type countingConn struct {
	net.Conn
	bytes *atomic.Int64
}

func (c countingConn) Write(b []byte) (int, error) {
	c.bytes.Add(int64(len(b)))
	return c.Conn.Write(b)
}

func TestACycleThroughSeveralNodesStopsAfterTenIdleSeconds(t *testing.T) {
	t.Parallel()
	for _, nodes := range [][]string{
		{"origin", "middle"},
		{"middle", "third"},
		{"origin", "middle", "third"},
		{"middle", "third", "middle", "third", "middle", "third"},
	} {
		t.Run(strings.Join(nodes, " "), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				r := openRing(t, nodes...)
				r.drop(r.members...)
				time.Sleep(10 * time.Second)
				r.expectAlive()
				r.expectEnd()
			})
		})
	}
}

func TestACycleStaysWhileTheDriverHoldsOneOfItsActors(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := openRing(t, "middle", "third")
		r.drop(r.members[0])
		time.Sleep(severalSearches)
		r.expectAlive()
		r.drop(r.members[1])
		r.expectEnd()
	})
}

func TestACycleStaysWhileAThreadOfOneActorPuts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := openRing(t, "middle", "third")
		r.drop(r.members...)
		const pause = 9 * time.Second
		for range severalSearches / pause {
			worker := r.members[0].worker
			worker.Release(worker.Put(nodetest.Value("work")))
			time.Sleep(pause)
			r.expectAlive()
		}
		r.expectEnd()
	})
}

func TestACycleStaysWhileOneActorHasACall(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := openRing(t, "middle", "third")
		busy := r.members[0]
		call := r.D.Submit(r.D.Template(nodetest.AMethod), nodetest.On(busy.Call))
		e := busy.worker.Executes(call)
		r.drop(r.members...)
		time.Sleep(severalSearches)
		r.expectAlive()
		busy.worker.Done(e, "done")
		r.D.Result(call, 0)
		r.expectEnd()
	})
}

func TestACycleStaysWhileOneActorWaitsForAnObject(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := openRing(t, "origin", "third")
		waiting := r.members[0].worker
		waiting.Hold(r.Gate.Object(0))
		waiting.Get(r.Gate.Object(0))
		r.drop(r.members...)
		time.Sleep(severalSearches)
		r.expectAlive()
	})
}

func TestACycleStaysWhileItIsTheOnlyHolderOfANamedActor(t *testing.T) {
	t.Parallel()
	for _, node := range []string{"origin", "middle", "third"} {
		t.Run(node, func(t *testing.T) {
			t.Parallel()
			for _, onlyHolder := range []bool{true, false} {
				synctest.Test(t, func(t *testing.T) {
					r := openRing(t, "origin", "middle")
					named := r.start(node, nodetest.Named("n", false))
					r.give(r.members[1], named)
					if r.drop(r.members...); onlyHolder {
						r.drop(named)
						time.Sleep(severalSearches)
						r.expectAlive()
					} else {
						r.expectEnd()
					}
					if !named.isAlive() {
						t.Error("the named actor has stopped")
					}
				})
			}
		})
	}
}

func TestAJobWithoutCandidatesSendsNoRequest(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := openRing(t)
		first, second := r.start("middle"), r.start("third")
		sends := func() bool {
			time.Sleep(severalSearches) // The last change settles.
			before := r.traffic.Load()
			time.Sleep(severalSearches)
			return r.traffic.Load() > before
		}
		if sends() {
			t.Error("the nodes send something although no actor holds anything")
		}
		if r.give(first, second); !sends() {
			t.Error("the nodes send nothing about a candidate, so this test shows nothing")
		}
	})
}
