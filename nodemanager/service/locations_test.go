package service

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/segment"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/location"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/stateapi"
	"github.com/mobula-dev/mobula/nodemanager/transfer"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// checkLocations compares the tracked values with the directory and with the remote objects.
func checkLocations(n *Node) error {
	for oid, t := range n.locations.byID {
		local, upstream := t.state.State() == location.Local, n.remote.upstreamOf(t.object)
		switch err := location.Check(t.state); {
		case err != nil:
			return fmt.Errorf("object %v: %w", oid, err)
		case !t.object.Live() || t.object.Value() != t.value:
			return fmt.Errorf("object %v was freed or has another value", oid)
		case local != (upstream == nil), !local && upstream != t.upstream:
			return fmt.Errorf("object %v is in the state %v, and is held at %v", oid, t.state.State(), upstream)
		}
	}
	return nil
}

// A value of these tests has two ranges of a transfer.
const (
	firstRange = 4 << 20
	valueBytes = firstRange + 1<<20
)

// valueCluster is a head with a driver, and members that each have a resource of their own.
type valueCluster struct {
	t       *testing.T
	head    *world
	members []*world
	d       *peer
	data    []byte

	mu      sync.Mutex                // guards the fields below
	delayed map[id.Node]chan struct{} // requests to these nodes for the second range wait until the channel is closed
	broken  map[[2]id.Node]struct{}   // the first node cannot read values from the second
}

func openValueCluster(t *testing.T, members int, headStore uint64) *valueCluster {
	t.Helper()
	c := &valueCluster{
		t:       t,
		data:    make([]byte, valueBytes),
		delayed: make(map[id.Node]chan struct{}),
		broken:  make(map[[2]id.Node]struct{}),
	}
	_, _ = rand.NewChaCha8([32]byte{}).Read(c.data)
	network := &fakeNetwork{t: t, nodes: make(map[id.Node]*Node)}
	alone := make(map[string]id.Node)
	for i := range members + 1 {
		node, name := id.Node{byte(i + 1)}, fmt.Sprint("member", i-1)
		w := open(t, func(cfg *Config) {
			cfg.NodeID, cfg.Network, cfg.NetworkAddress = node, faultyPort{port{network, node}, c}, name
			if cfg.Resources.Custom = map[string]int64{name: 4 * unit}; i == 0 {
				cfg.StoreBytes = headStore
			} else if i <= 2 {
				cfg.Resources.Custom["either"] = unit
			}
		})
		network.nodes[node], alone[name], c.members = w.n, node, append(c.members, w)
	}
	c.head, c.members = c.members[0], c.members[1:]
	alone["either"] = c.members[0].n.id
	c.head.control.alone = alone
	c.d = c.head.driver()
	return c
}

// faultyPort applies the faults of a cluster to one node's requests for bytes.
type faultyPort struct {
	port
	c *valueCluster
}

type faultyConn struct {
	net.Conn
	c    *valueCluster
	path [2]id.Node
}

// Dial implements Network.
func (p faultyPort) Dial(ctx context.Context, node id.Node, address, protocol string) (net.Conn, error) {
	nc, err := p.port.Dial(ctx, node, address, protocol)
	if err != nil || protocol != ProtocolBulk {
		return nc, err
	}
	return faultyConn{nc, p.c, [2]id.Node{p.node, node}}, nil
}

// Write sends one request.
func (f faultyConn) Write(request []byte) (int, error) {
	f.c.mu.Lock()
	delay := f.c.delayed[f.path[1]]
	f.c.mu.Unlock()
	if delay != nil && binary.LittleEndian.Uint64(request[24:]) >= firstRange {
		select {
		case <-delay:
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

// delay holds back the requests to a node for the second range, until the returned function is called.
func (c *valueCluster) delay(w *world) (resume func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delay := make(chan struct{})
	c.delayed[w.n.id] = delay
	return func() { close(delay) }
}

func (c *valueCluster) breakPath(reader, source *world) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.broken[[2]id.Node{reader.n.id, source.n.id}] = struct{}{}
}

// on returns a template whose tasks run on one member.
func (c *valueCluster) on(member int, change ...func(*mobulav1.Template)) uint32 {
	return c.d.template(aFunction, append(change, only(fmt.Sprint("member", member)))...)
}

// granter lets a fake worker write into the store.
type granter struct{ *peer }

func (g granter) Grant(_ context.Context, size uint64) (segment.Grant, error) {
	g.last.query++
	g.send(&mobulav1.GrantRequest{Id: g.last.query, Bytes: size})
	m := expect[*mobulav1.Grant](g.peer)
	return segment.Grant{Segment: m.GetSegment(), Length: m.GetBytes()}, nil
}

func (g granter) Announce(grant segment.Grant, f *os.File) error {
	f, err := wire.Dup(f)
	if err != nil {
		return err
	}
	return g.conn.SendFile(mobulav1.FrameKind_FRAME_KIND_SEGMENT,
		&mobulav1.Segment{Segment: grant.Segment, Size: grant.Length}, f)
}

func (granter) GiveBack(uint32) {}

// write puts data into the store, and returns the encoded value.
func (p *peer) write(data []byte) []byte {
	p.t.Helper()
	w := segment.NewWriter(segment.WriterConfig{PrefaultFrom: -1}, granter{p})
	b, memory, err := w.Acquire(p.t.Context(), uint64(len(data)))
	if err != nil {
		p.t.Fatal(err)
	}
	copy(memory, data)
	if err := errors.Join(w.Seal(b), w.Close()); err != nil {
		p.t.Fatal(err)
	}
	return must(&mobulav1.Value{
		Format: mobulav1.ValueFormat_VALUE_FORMAT_MSGPACK,
		Block:  &mobulav1.Block{Segment: b.Segment, Offset: b.Offset, Size: b.Size},
	})
}

// produce runs a task on member 0 that returns the cluster's data.
func (c *valueCluster) produce(change ...func(*mobulav1.Template)) call {
	c.t.Helper()
	made := c.d.submit(c.on(0, change...))
	w := c.members[0].worker()
	e := w.executes(made)
	w.send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{w.write(c.data)}})
	c.d.result(made, 0)
	return made
}

// reading is a task that has the value as its argument.
type reading struct {
	call
	c      *valueCluster
	worker *peer
	run    *mobulav1.Execute
}

// read submits a task for a member, which starts to pull the value.
func (c *valueCluster) read(member int, made call) *reading {
	c.t.Helper()
	submitted := c.d.submit(c.on(member), refs(made.object(0)))
	return &reading{call: submitted, c: c, worker: c.members[member].worker()}
}

// started waits until the task runs, and checks its argument.
func (r *reading) started() *reading {
	t := r.c.t
	t.Helper()
	expect[*mobulav1.Segment](r.worker)
	f, err := r.worker.conn.TakeFile()
	if err != nil {
		t.Fatal(err)
	}
	r.run = r.worker.executes(r.call)
	var v mobulav1.Value
	got := make([]byte, len(r.c.data))
	err = v.UnmarshalVT(r.run.GetResolved()[0].GetValue())
	_, readError := f.ReadAt(got, int64(v.GetBlock().GetOffset()))
	if err := errors.Join(err, readError, f.Close()); err != nil || !bytes.Equal(got, r.c.data) {
		t.Fatalf("the argument has other bytes, error %v", err)
	}
	return r
}

// finish ends the task. The head has then handled all frames that its node has sent before.
func (r *reading) finish() {
	r.c.t.Helper()
	r.worker.done(r.run, "read")
	r.c.d.result(r.call, 0)
}

// end finishes the job, and checks that all nodes have released everything.
func (c *valueCluster) end() {
	c.t.Helper()
	c.d.goodbye()
	for _, w := range append(c.members, c.head) {
		wait.UntilMet(c.t, func() string {
			w.locked(func(n *Node) { n.remote.evictCache() })
			w.n.locations.puller.free(nil, true)
			return leftovers(w.n)
		})
	}
}

func (w *world) sent() uint64     { return w.n.lister.NodeInfo().GetStore().GetSentBytes() }
func (w *world) received() uint64 { return w.n.lister.NodeInfo().GetStore().GetReceivedBytes() }

func (w *world) awaitReceived(size uint64) {
	w.t.Helper()
	wait.UntilMet(w.t, func() string {
		if got := w.received(); got != size {
			return fmt.Sprintf("the node has received %d bytes, not %d", got, size)
		}
		return ""
	})
}

// awaitCopy waits until the head has handled a member's report of its copy.
func (c *valueCluster) awaitCopy(r *reading) {
	c.t.Helper()
	oid := id.Object(r.GetRefArgs()[0].GetObjectId())
	wait.UntilMet(c.t, func() (unmet string) {
		c.head.locked(func(n *Node) {
			// The member releases its hold after the report.
			if holders, _ := n.dir.Lookup(oid).Holders(); len(holders) > 1 {
				unmet = "the member still holds the object"
			}
		})
		return unmet
	})
}

func TestABroadcastSparesItsSourceAndTheHead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openValueCluster(t, 9, 1<<20)
		made := c.produce()
		resume := c.delay(c.members[0])
		var readers []*reading
		for i := 1; i < len(c.members); i++ {
			readers = append(readers, c.read(i, made))
		}
		for _, w := range c.members[1:] {
			w.awaitReceived(firstRange) // No node has the whole value yet, so they serve parts.
		}
		resume()
		for _, r := range readers {
			r.started()
		}
		if source, head := c.members[0].sent(), c.head.sent()+c.head.received(); source < valueBytes ||
			source > 2*valueBytes || head != 0 {
			t.Errorf("the source has sent %d bytes of a value of %d, and the head has carried %d",
				source, valueBytes, head)
		}
		for _, r := range readers {
			r.finish()
		}
		c.end()
	})
}

func TestAPullContinuesFromAnotherCopy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openValueCluster(t, 3, 1<<20)
		made := c.produce()
		first := c.read(1, made).started()
		resume := c.delay(c.members[1])
		second := c.read(2, made)
		c.members[2].awaitReceived(firstRange)
		c.breakPath(c.members[2], c.members[1])
		resume()
		second.started().finish()
		if source, got := c.members[0].sent(), c.members[2].received(); source != 2*valueBytes-firstRange ||
			got != valueBytes {
			t.Errorf("the source has sent %d bytes, and the second reader has received %d", source, got)
		}
		first.finish()
		c.end()
	})
}

func TestACopyReplacesALostPrimaryCopy(t *testing.T) {
	t.Parallel()
	for _, cached := range []bool{false, true} {
		t.Run(fmt.Sprint("cached=", cached), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := openValueCluster(t, 3, 1<<20)
				made := c.produce(options(func(o *mobulav1.Options) { o.MaxRetries = new(int32) }))
				c.members[1].locked(func(n *Node) { n.remote.cache.armed = true }) // No sweep evicts the copy.
				first := c.read(1, made).started()
				if cached {
					first.finish()
					c.members[1].awaitObjects(0)
				} else {
					c.awaitCopy(first)
				}
				c.members[0].lose()
				c.members[0].quiescent()
				c.read(2, made).started().finish()
				if !cached {
					first.finish()
				}
				if c.members[1].sent() != valueBytes {
					t.Errorf("the node with the copy has sent %d bytes", c.members[1].sent())
				}
				c.end()
			})
		})
	}
}

func (w *world) awaitObjects(count int) {
	w.t.Helper()
	wait.UntilMet(w.t, func() string {
		if got := w.objects(); got != count {
			return fmt.Sprintf("the node has %d objects, not %d", got, count)
		}
		return ""
	})
}

func TestAValueIsReconstructedIfItsCopyWasFreed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openValueCluster(t, 3, 1<<20)
		made := c.produce()
		c.read(1, made).started().finish()
		c.members[1].awaitObjects(0)
		wait.UntilMet(t, func() (unmet string) {
			c.members[1].locked(func(n *Node) {
				n.remote.evictCache()
				if _, ok := n.store.Lookup(made.object(0)); ok {
					unmet = "the copy is still cached"
				}
			})
			return unmet
		})
		resume := c.delay(c.members[0])
		second := c.read(2, made)
		c.members[2].awaitReceived(firstRange)
		c.members[0].cut()
		w := c.members[0].worker()
		e := w.executes(made)
		resume()
		c.data = bytes.Repeat([]byte{7}, valueBytes) // The first range of the lost value must not be used.
		w.send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{w.write(c.data)}})
		second.awaitBytes()
		c.d.goodbye()
	})
}

// awaitBytes is like started, for a task that may be sent before its argument has been reconstructed.
func (r *reading) awaitBytes() {
	t := r.c.t
	t.Helper()
	oid := id.Object(r.GetRefArgs()[0].GetObjectId())
	r.worker.get(oid)
	n := r.worker.w.n
	wait.UntilMet(t, func() (unmet string) {
		n.loop.locked(func() {
			p, err := n.store.Pin(n.locations.puller.session, oid)
			if err != nil {
				unmet = err.Error()
				return
			}
			got := make([]byte, p.Block.Size)
			if _, err := fileOf(p.Descriptor).ReadAt(got, int64(p.Block.Offset)); err != nil ||
				!bytes.Equal(got, r.c.data) {
				t.Errorf("the argument has other bytes, error %v", err)
			}
		})
		return unmet
	})
}

func TestAPullMakesRoomOnlyWhileItProgresses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openValueCluster(t, 2, 1<<20)
		made := c.produce()
		resume := c.delay(c.members[0])
		r := c.read(1, made)
		c.members[1].awaitReceived(firstRange)
		c.members[1].locked(func(n *Node) {
			fresh := n.locations.receiving()
			n.locations.progress.at -= int64(pullsStalledAfter)
			if stalled := n.locations.receiving(); !fresh || stalled {
				t.Errorf("the pull counts as work: %v at first, and %v after a stall", fresh, stalled)
			}
		})
		resume()
		r.started().finish()
		c.end()
	})
}

func TestTheOwnerRelaysAValueIfTheReaderCannotReachItsSource(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openValueCluster(t, 2, 64<<20)
		made := c.produce()
		c.breakPath(c.members[1], c.members[0])
		c.read(1, made).started().finish()
		if c.head.sent() != valueBytes {
			t.Errorf("the head has sent %d bytes", c.head.sent())
		}
		c.end()
	})
}

func TestATaskFailsIfItsArgumentCannotBeFetched(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openValueCluster(t, 2, 1<<20)
		made := c.produce()
		c.breakPath(c.members[1], c.members[0])
		r := c.read(1, made)
		e := c.d.failure(r.call, mobulav1.ErrorKind_ERROR_KIND_OBJECT_LOST)
		if e.GetReason() != mobulav1.ErrorReason_ERROR_REASON_ARGUMENT_FAILED ||
			e.GetExecution() != mobulav1.Execution_EXECUTION_NOT_EXECUTED {
			t.Errorf("%v", e)
		}
		r.worker.silence()
		c.end()
	})
}

func TestACachedCopyIsListedAndIsServedOnlyWithItsStamp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openValueCluster(t, 2, 1<<20)
		made := c.produce()
		reader, oid := c.members[1], made.object(0)
		reader.locked(func(n *Node) { n.remote.cache.armed = true }) // No sweep evicts the copy.
		c.read(1, made).started().finish()
		reader.awaitObjects(0)
		var stamp uint32
		c.head.locked(func(n *Node) { stamp = n.dir.Lookup(oid).Value().Stamp })
		client := c.head.n.transferClient(reader.n.id, "")
		defer client.Close() //nolint:errcheck // it never fails
		for given, want := range map[uint32]error{0: transfer.ErrGone, stamp ^ 2: transfer.ErrGone, stamp: nil} {
			if err := client.Fetch(t.Context(), transfer.Key{Kind: transfer.KindObject, ID: oid, Stamp: given},
				make([]byte, valueBytes)); !errors.Is(err, want) {
				t.Errorf("with the stamp %d for %d, the error is %v", given, stamp, err)
			}
		}
		for w, copies := range map[*world]int{c.head: 0, c.members[0]: 1, reader: 1} {
			state := stateapi.New(stateapi.Config{})
			w.n.AttachState(state)
			resp, err := state.ListObjects(t.Context(), &mobulav1.ListObjectsRequest{ObjectId: oid[:], Copies: true})
			if err != nil || len(resp.GetObjects()) != 1 || len(resp.GetObjects()[0].GetCopyNodeIds()) != copies {
				t.Errorf("node %v lists %v, error %v", w.n.id, resp, err)
			}
		}
		c.end()
	})
}

func TestAReconstructionKeepsTheResultsThatItsNodeAlreadyHas(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openValueCluster(t, 3, 1<<20)
		c.members[1].locked(func(n *Node) { n.remote.cache.armed = true }) // No sweep evicts the copy.
		made := c.d.submit(c.d.template(aFunction, returns(2), only("either")))
		w := c.members[0].worker()
		e := w.executes(made)
		w.send(&mobulav1.Done{
			Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{w.write(c.data), stored(w.room(1<<20), 0)},
		})
		c.d.result(made, 0)
		c.d.result(made, 1)
		first := c.read(1, made).started()
		first.finish()
		c.members[0].procs.mu.Lock()
		c.members[0].procs.refuse = errors.New("the node is lost")
		c.members[0].procs.mu.Unlock()
		c.members[0].lose()
		e = first.worker.executes(made)
		c.read(2, made).started().finish() // The copy serves readers while the task runs again on its node.
		first.worker.done(e, "another value", "again")
		c.d.get(made.object(1))
		if got := c.d.answer(made.object(1)); got != "again" {
			t.Errorf("the lost result is %q", got)
		}
		c.end()
	})
}

// loseItem runs a stream on the second node that yields one stored item, and then cuts the link. It returns the
// stream's next attempt.
func loseItem(t *testing.T, before func(d *peer, c call)) (d, far *peer, c call, e *mobulav1.Execute) {
	t.Helper()
	here, there := openTwo(t, onlyThere)
	d = here.driver()
	c = d.submit(d.template(aFunction, options(farActor), func(m *mobulav1.Template) { m.Options.Streaming = true }))
	far = there.worker()
	e = far.executes(c)
	far.send(&mobulav1.Yield{Handle: e.GetHandle(), Index: 1, Value: stored(far.room(1<<20), 0)})
	d.result(c, 1)
	before(d, c)
	there.loseJobs()
	far = there.worker()
	e = far.executes(c)
	return d, far, c, e
}

func TestALostItemOfAnAbandonedStreamIsReconstructed(t *testing.T) {
	t.Parallel()
	d, far, c, e := loseItem(t, func(d *peer, c call) {
		d.send(&mobulav1.Consumed{ObjectId: packed(c.object(0)), Items: 1 << 63})
		d.silence()
	})
	expect[*mobulav1.Consumed](far)
	far.done(e, "the producer stops at once")
	d.result(c, 0)
	d.get(c.object(1))
	far.yield(far.executes(c), 1, "again")
	if got := d.answer(c.object(1)); got != "again" {
		t.Errorf("the item is %q", got)
	}
}

func TestALostItemHasTheErrorOfItsFailedReconstruction(t *testing.T) {
	t.Parallel()
	d, far, c, e := loseItem(t, func(*peer, call) {})
	far.failed(e)
	d.failure(c, mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED)
	d.get(c.object(1))
	lost := errorvalue.Decode(expect[*mobulav1.Result](d).GetValue())
	if lost.GetKind() != mobulav1.ErrorKind_ERROR_KIND_OBJECT_LOST ||
		lost.GetCause().GetKind() != mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED ||
		!strings.HasSuffix(lost.GetMessage(), "the user's error") {
		t.Errorf("%v", lost)
	}
}

func TestLineageIsDroppedIfItsResultIsFreedAsItsNodeIsLost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openValueCluster(t, 1, 1<<20)
		made := c.produce()
		c.head.locked(func(n *Node) {
			o := n.dir.Lookup(made.object(0))
			j, l := jobOf(o), n.remote.upstreamOf(o)
			if err := n.dir.Release(o, j.driver.id); err != nil || j.lineage.Bytes() == 0 {
				t.Errorf("the lineage has %d bytes, error %v", j.lineage.Bytes(), err)
			}
			n.remote.nodeLost(l, l.lost(nil))
			n.applyEffects()
			if j.lineage.Bytes() != 0 {
				t.Errorf("%d bytes of lineage are left", j.lineage.Bytes())
			}
		})
		c.end()
	})
}

func TestTheResultOfASupersededTaskLeavesItsSuccessorRemote(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openValueCluster(t, 2, 1<<20)
		made := c.produce()
		c.members[0].locked(func(n *Node) { // The superseded task has given the head a second hold.
			o := n.dir.Lookup(made.object(0))
			n.dir.Hold(o, taskOfObject(o).from.id)
		})
		c.head.locked(func(n *Node) {
			o := n.dir.Lookup(made.object(0))
			l := n.remote.upstreamOf(o)
			n.remote.trackResult(l, &ownership.Object{ID: o.ID}, o.Value(), false)
			if n.remote.upstreamOf(o) != l {
				t.Error("the result has lost its upstream")
			}
		})
		c.read(1, made).started().finish()
		oid := made.object(0)
		c.d.send(&mobulav1.Release{ObjectIds: oid[:]})
		c.members[0].awaitObjects(0)
		c.end()
	})
}

func TestLineageIsDroppedIfItsResultIsFreedAsAnotherObjectTakesItsID(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openValueCluster(t, 1, 1<<20)
		made := c.produce()
		c.head.locked(func(n *Node) {
			o := n.dir.Lookup(made.object(0))
			j, l := jobOf(o), n.remote.upstreamOf(o)
			if err := n.dir.Release(o, j.driver.id); err != nil || j.lineage.Bytes() == 0 {
				t.Errorf("the lineage has %d bytes, error %v", j.lineage.Bytes(), err)
			}
			n.remote.trackHeld(l, &ownership.Object{ID: o.ID})
			n.applyEffects()
			if j.lineage.Bytes() != 0 {
				t.Errorf("%d bytes of lineage are left", j.lineage.Bytes())
			}
			n.remote.forget(o.ID)
		})
		c.members[0].awaitObjects(0)
		c.end()
	})
}
