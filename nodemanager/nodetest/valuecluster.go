package nodetest

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/system/objectstore"
	"github.com/mobula-dev/mobula/nodemanager/system/transfer"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// A value of a ValueCluster takes two ranges of a transfer.
const (
	FirstRange = 4 << 20
	ValueBytes = FirstRange + 1<<20
)

// ValueCluster is a head with a driver, and members that each have a resource of their own.
type ValueCluster struct {
	t       *testing.T
	Head    *World
	Members []*World
	D       *Peer
	Data    []byte
	Network *FakeNetwork
	// Unanswered is a protocol for which no connection is ever opened. It must be set before the first attempt.
	Unanswered string

	producer *Peer // the worker of Produce

	mu      sync.Mutex              // guards the fields below
	delayed map[id.Node]delay       // by the node that gets the requests
	broken  map[[2]id.Node]struct{} // the first node cannot read values from the second
}

// delay holds back the requests for the bytes from an offset on, until a channel is closed.
type delay struct {
	from uint64
	over chan struct{}
}

// OpenValueCluster starts a head with a store of headStore bytes and a directory of its own, and some members.
func OpenValueCluster(t *testing.T, members int, headStore uint64) *ValueCluster {
	t.Helper()
	c := &ValueCluster{
		t:       t,
		Data:    make([]byte, ValueBytes),
		delayed: make(map[id.Node]delay),
		broken:  make(map[[2]id.Node]struct{}),
	}
	_, _ = rand.NewChaCha8([32]byte{}).Read(c.Data)
	network := &FakeNetwork{T: t, Nodes: make(map[id.Node]*Node)}
	c.Network = network
	alone := make(map[string]id.Node)
	for i := range members + 1 {
		node, name := id.Node{byte(i + 1)}, fmt.Sprint("member", i-1)
		w := Open(t, func(cfg *kernel.Config) {
			cfg.NodeID, cfg.Network, cfg.NetworkAddress = node, faultyPort{Port{network, node}, c}, name
			if cfg.Resources.Custom = map[string]int64{name: 4 * kernel.Unit}; i == 0 {
				cfg.StoreBytes, cfg.Address = headStore, "unix:"+filepath.Join(t.TempDir(), "node.sock")
			} else if i <= 2 {
				cfg.Resources.Custom["either"] = kernel.Unit
			}
		})
		network.Nodes[node], alone[name], c.Members = w.N, node, append(c.Members, w)
	}
	c.Head, c.Members = c.Members[0], c.Members[1:]
	alone["either"] = c.Members[0].N.ID
	c.Head.Control.Alone = alone
	c.D = c.Head.Driver()
	return c
}

// faultyPort applies the faults of a cluster to one node's requests for bytes.
type faultyPort struct {
	Port
	c *ValueCluster
}

type faultyConn struct {
	net.Conn
	c    *ValueCluster
	path [2]id.Node
}

// Dial implements kernel.Network.
func (p faultyPort) Dial(ctx context.Context, node id.Node, address, protocol string) (net.Conn, error) {
	if protocol == p.c.Unanswered {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	nc, err := p.Port.Dial(ctx, node, address, protocol)
	if err != nil || protocol != kernel.ProtocolBulk {
		return nc, err
	}
	return faultyConn{nc, p.c, [2]id.Node{p.Node, node}}, nil
}

// Write sends requests.
func (f faultyConn) Write(requests []byte) (int, error) {
	for request := range slices.Chunk(requests, transfer.RequestBytes) {
		if _, err := f.writeOne(request); err != nil {
			return 0, err
		}
	}
	return len(requests), nil
}

func (f faultyConn) writeOne(request []byte) (int, error) {
	f.c.mu.Lock()
	d, delayed := f.c.delayed[f.path[1]]
	f.c.mu.Unlock()
	if delayed && binary.LittleEndian.Uint64(request[24:]) >= d.from {
		select {
		case <-d.over:
		case <-f.c.t.Context().Done():
		}
	}
	f.c.mu.Lock()
	_, broken := f.c.broken[f.path]
	f.c.mu.Unlock()
	if broken {
		return 0, errors.New("the path is broken")
	}
	return f.Conn.Write(request)
}

// Delay holds back the requests to a node for the second range, until the returned function is called.
func (c *ValueCluster) Delay(w *World) (resume func()) { return c.DelayFrom(w, FirstRange) }

// DelayFrom is like Delay, for the ranges from an offset on.
func (c *ValueCluster) DelayFrom(w *World, offset uint64) (resume func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	d := delay{from: offset, over: make(chan struct{})}
	c.delayed[w.N.ID] = d
	return func() { close(d.over) }
}

// BreakPath makes the requests of one node for the bytes on another node fail.
func (c *ValueCluster) BreakPath(reader, source *World) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.broken[[2]id.Node{reader.N.ID, source.N.ID}] = struct{}{}
}

// on returns a template whose tasks run on one member.
func (c *ValueCluster) on(member int, change ...func(*mobulav1.Template)) uint32 {
	return c.D.Template(AFunction, append(change, Only(fmt.Sprint("member", member)))...)
}

// Produce runs a task on member 0 that returns the cluster's data.
func (c *ValueCluster) Produce(change ...func(*mobulav1.Template)) Call {
	c.t.Helper()
	made := c.D.Submit(c.on(0, change...))
	if c.producer == nil {
		c.producer = c.Members[0].Worker()
	}
	w := c.producer
	e := w.Executes(made)
	w.Send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{w.Write(c.Data)}})
	c.D.Result(made, 0)
	return made
}

// Reading is a task that has the value as its argument.
type Reading struct {
	Call
	c      *ValueCluster
	Worker *Peer
	run    *mobulav1.Execute
}

// Need submits a task for a member, which starts to pull the value.
func (c *ValueCluster) Need(member int, made Call) Call {
	c.t.Helper()
	return c.D.Submit(c.on(member), Refs(made.Object(0)))
}

// Read is like Need, and also waits until the member starts a worker.
func (c *ValueCluster) Read(member int, made Call) *Reading {
	c.t.Helper()
	return &Reading{Call: c.Need(member, made), c: c, Worker: c.Members[member].Worker()}
}

// Started waits until the task runs, and checks its argument.
func (r *Reading) Started() *Reading {
	t := r.c.t
	t.Helper()
	Expect[*mobulav1.Segment](r.Worker)
	f, err := r.Worker.Conn.TakeFile()
	if err != nil {
		t.Fatal(err)
	}
	r.run = r.Worker.Executes(r.Call)
	var v mobulav1.Value
	got := make([]byte, len(r.c.Data))
	err = v.UnmarshalVT(r.run.GetResolved()[0].GetValue())
	_, readError := f.ReadAt(got, int64(v.GetBlock().GetOffset()))
	if err := errors.Join(err, readError, f.Close()); err != nil || !bytes.Equal(got, r.c.Data) {
		t.Fatalf("the argument has other bytes, error %v", err)
	}
	return r
}

// Finish ends the task. The head has then handled all frames that its node has sent before.
func (r *Reading) Finish() {
	r.c.t.Helper()
	r.Worker.Done(r.run, "read")
	r.c.D.Result(r.Call, 0)
}

// End finishes the job, and checks that all nodes have released everything.
func (c *ValueCluster) End() {
	c.t.Helper()
	c.D.Goodbye()
	for _, w := range append(c.Members, c.Head) {
		wait.UntilMet(c.t, func() string {
			w.Locked(func(n *Node) { n.Remote.EvictCache() })
			w.returnEmptySegments()
			return w.N.Leftovers()
		})
	}
}

// AwaitCopy waits until the head has handled a member's report of its copy.
func (c *ValueCluster) AwaitCopy(r *Reading) {
	c.t.Helper()
	oid := id.Object(r.GetRefArgs()[0].GetObjectId())
	wait.UntilMet(c.t, func() (unmet string) {
		c.Head.Locked(func(n *Node) {
			// The member releases its hold after the report.
			if holders, _ := n.Dir.Lookup(oid).Holders(); len(holders) > 1 {
				unmet = "the member still holds the object"
			}
		})
		return unmet
	})
}

// AwaitBytes is like Started, for a task that may be sent before its argument has been reconstructed.
func (r *Reading) AwaitBytes() {
	t := r.c.t
	t.Helper()
	oid := id.Object(r.GetRefArgs()[0].GetObjectId())
	r.Worker.Get(oid)
	n := r.Worker.w.N
	wait.UntilMet(t, func() (unmet string) {
		n.Loop.Locked(func() {
			reader := n.Workers.Get(r.Worker.Process.Spec.Worker).Session
			p, err := n.Store.Pin(objectstore.Session(reader.ID), oid)
			if err != nil {
				unmet = err.Error()
				return
			}
			got := make([]byte, p.Block.Size)
			if _, err := objects.FileOf(p.Descriptor).ReadAt(got, int64(p.Block.Offset)); err != nil ||
				!bytes.Equal(got, r.c.Data) {
				t.Errorf("the argument has other bytes, error %v", err)
			}
		})
		return unmet
	})
}
