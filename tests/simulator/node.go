package simulator

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/agent/failover"
	"github.com/mobula-dev/mobula/agent/heartbeat"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/service"
	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
	"github.com/mobula-dev/mobula/nodemanager/system/oom"
	"github.com/mobula-dev/mobula/nodemanager/system/stateapi"
	"github.com/mobula-dev/mobula/tests/simulator/network"
	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

const (
	nodeCPUs = 2
	// slots is the resource that placement groups reserve. A node has so much of it that no work waits for it.
	slots, slotsPerNode, slotsPerBundle = "slots", 10_000, 100
)

// node is one epoch of a node. It takes the place of agent.Agent: it starts and stops the node manager and its
// heartbeats.
type node struct {
	name    string
	machine *machine
	ref     *mobulav1.NodeRef
	manager *cluster.Node
	parts   *cluster.Components
	state   *stateapi.Server
	client  *serverClient
	control *failover.Conn
	pool    *pool
	peers   *peerListener // nil until a peer has called the state API

	stopHeartbeats context.CancelFunc
	thaw           func()        // nil unless the node is paused
	paused         time.Duration // when its latest pause began

	heard, stopping, draining, forced, lostPower bool
	// lost is when a fault has killed the node or has let its lease expire. A node that exits without that was drained.
	lost, declaredDead, exited time.Duration
	started, drainBegan        time.Duration
	downtime                   time.Duration // how long it stays down after a reboot
	// leaseEnded is when its guard has killed its workers, or when its heartbeats have given up.
	leaseEnded time.Duration
	// toldDead says when the control plane has told this node that an epoch is dead.
	toldDead map[*node]time.Duration
	// toldGroups has the latest record of each group that a watch has delivered.
	toldGroups map[string]*mobulav1.GroupRecord
	// commands has the encoded commands that the control plane has got from this node.
	commands map[string]bool
}

// String returns the machine's name, followed by the epoch unless that is the first.
func (n *node) String() string { return n.name }

// isDown reports whether the node's workers are gone.
func (n *node) isDown() bool { return n.lost != 0 || n.declaredDead != 0 || n.exited != 0 }

// isLost reports whether the node is down for any other reason than a complete drain.
func (n *node) isLost() bool { return n.lost != 0 }

func (n *node) markLost() {
	if n.lost == 0 {
		n.lost = n.machine.world.clock.Now()
	}
}

func (n *node) endLease() {
	if n.markLost(); n.leaseEnded == 0 {
		n.leaseEnded = n.machine.world.clock.Now()
		n.machine.world.history.counts[leaseEnds]++
	}
}

func startNode(m *machine) *node {
	w, self := m.world, m.id()
	n := &node{
		name:     m.number.String(),
		machine:  m,
		started:  w.clock.Now(),
		ref:      &mobulav1.NodeRef{NodeId: self[:], Epoch: 1},
		toldDead: make(map[*node]time.Duration), toldGroups: make(map[string]*mobulav1.GroupRecord),
		commands: make(map[string]bool),
	}
	if m.node != nil {
		n.ref.Epoch = m.node.ref.GetEpoch() + 1
		n.name = fmt.Sprintf("%v.%d", m.number, n.ref.GetEpoch())
		w.history.event("%v starts", n)
	}
	w.history.nodes = append(w.history.nodes, n)
	n.client, n.pool = w.servers.connect(n), &pool{node: n}
	var err error
	n.control, err = failover.Open(serverAddresses[0], func(string) (failover.Server, error) { return n.client, nil })
	must(err)
	log := slog.New(logHandler{w.history.trace, n.name})
	drained := func(string) { n.stop() }
	cfg := kernel.Config{
		InMemory:       true,
		NodeID:         self,
		Epoch:          n.ref.GetEpoch(),
		Hostname:       "host",
		Build:          "simulated",
		Logger:         log,
		Labels:         make(map[string]string),
		Address:        "unix:/dev/null/node.sock", // No file can be created in that directory.
		Network:        n,
		NetworkAddress: m.number.String(),
		ControlPlane:   mobulav1.NewControlPlaneServiceClient(n.control),
		Shutdown:       drained,
		CPUs:           nodeCPUs,
		Resources: resource.Request{
			CPUs: nodeCPUs * resource.Unit, Custom: map[string]int64{slots: slotsPerNode * resource.Unit},
		},
		JobBytes:       w.scenario.JobBytes,
		StoreBytes:     64 << 20,
		Memory:         oom.Config{Threshold: 1, Source: idleMemory{}},
		CollectHandles: true,
		CheckpointDisk: &m.disk,
	}
	if cfg.CountServers = func() int { return w.scenario.Servers }; m.isServer() {
		cfg.Labels[kernel.RoleLabel] = kernel.ServerRole
	}
	heartbeat.Configure(&cfg, scenario.Lease)
	n.manager, err = cluster.NewSimulated(cfg, &service.Simulation{OpenPool: n.pool.open},
		func(parts *cluster.Components) { n.parts = parts })
	must(err)
	n.state = stateapi.New(stateapi.Config{Shutdown: drained, MayLeave: func(context.Context) error { return nil }})
	n.manager.AttachState(n.state)
	var ctx context.Context
	ctx, n.stopHeartbeats = context.WithCancel(context.Background())
	go n.sendHeartbeats(ctx, log)
	return n
}

func (n *node) sendHeartbeats(ctx context.Context, log *slog.Logger) {
	sender := heartbeat.Sender{
		Ref:      n.ref,
		Node:     n.manager.Membership(),
		Control:  n.control,
		Lease:    scenario.Lease,
		Log:      log,
		Replaced: func() bool { return false },
		Learn: func(servers []string) {
			_, err := n.control.Learn(servers)
			must(err)
		},
	}
	if why := sender.Run(ctx, func() { n.heard = true }); why != nil && n.exited == 0 {
		n.machine.world.history.event("%v has lost its cluster: %v", n, why)
		n.endLease()
		n.stop()
	}
}

// stop shuts the node down in the order in which an agent does. A node that has lost its lease then joins again, unless
// it was draining.
func (n *node) stop() {
	if n.stopping || n.exited != 0 {
		return
	}
	n.stopping = true
	m, w := n.machine, n.machine.world
	go func() {
		// An agent closes its other parts first.
		time.Sleep(time.Duration(w.wiring.rand.Int64N(int64(5 * time.Millisecond))))
		w.history.event("%v shuts down", n)
		must(n.manager.Close())
		if n.stopHeartbeats(); !n.isLost() || n.forced && n.leaseEnded == 0 {
			ctx, cancel := context.WithTimeout(context.Background(), heartbeat.Timeout)
			defer cancel()
			// Otherwise its lease expires.
			_ = agent.RecordShutdown(ctx, mobulav1.NewControlPlaneServiceClient(n.control), n.ref, true)
		}
		if n.exited == 0 {
			if n.exit(); !n.draining {
				m.booting = true
				w.clock.After(max(50*time.Millisecond, n.downtime), m.boot)
			}
		}
	}()
}

// exit ends the node's process. What the node manager does while it is closed here no longer reaches anybody.
func (n *node) exit() {
	w := n.machine.world
	n.exited = w.clock.Now()
	w.history.event("%v has exited", n)
	w.wiring.disconnect(n)
	for _, p := range slices.Clone(w.history.processes) {
		if p.node == n {
			p.exit(withNode)
			p.nodeEnd.Abort(net.ErrClosed)
		}
	}
	n.client.breakStreams()
	n.resume()
	n.stopHeartbeats()
	go func() {
		must(n.manager.Close())
		must(n.control.Close())
		if n.peers != nil {
			n.peers.server.Stop()
		}
	}()
}

// pause stops the node's process. Its timers still expire, as they would at the moment when the process continues.
func (n *node) pause() { n.thaw, n.paused = n.manager.Freeze(), n.machine.world.clock.Now() }

func (n *node) resume() {
	if thaw := n.thaw; thaw != nil {
		n.thaw = nil
		thaw()
		n.machine.world.clock.Reopen()
	}
}

// drain asks the node to leave, as "mobula drain" does.
func (n *node) drain() {
	n.draining, n.drainBegan = true, n.machine.world.clock.Now()
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), cleanUpTime)
		defer cancel()
		_, _ = n.state.Drain(ctx, &mobulav1.DrainRequest{NodeId: n.ref.GetNodeId()}) // Another fault may make it fail.
	}()
}

// force ends a drain, as "mobula drain --force" does. The work that the node still has is lost.
func (n *node) force() {
	if n.isDown() || n.stopping || n.thaw != nil {
		return
	}
	n.forced = true
	n.markLost()
	go func() {
		_, err := n.state.Drain(context.Background(), &mobulav1.DrainRequest{NodeId: n.ref.GetNodeId(), Force: true})
		must(err)
	}()
}

// reboot shuts the node down without a drain, as a signal does, and starts it again after some time. The work that the
// node has is lost.
func (n *node) reboot(downtime time.Duration) {
	n.forced, n.downtime = true, downtime
	n.markLost()
	n.stop()
}

// Dial implements kernel.Network.
func (n *node) Dial(ctx context.Context, to id.Node, _, protocol string) (net.Conn, error) {
	w := n.machine.world
	return w.wiring.dial(ctx, n,
		w.machines[slices.IndexFunc(w.machines, func(m *machine) bool { return m.id() == to })], protocol)
}

// serve serves a connection from another node until it closes.
func (n *node) serve(nc *network.Conn, from *node, protocol string) {
	if protocol != kernel.ProtocolState {
		var served net.Conn = nc
		if protocol == kernel.ProtocolBulk {
			served = limit(nc, n.machine, from.machine)
		}
		_ = n.manager.ServeNode(served, from.machine.id(), protocol) // The trace shows why the connection has ended.
		_ = nc.Close()                                               // It cannot fail.
		return
	}
	if n.peers == nil {
		n.peers = &peerListener{server: grpc.NewServer(), conns: make(chan net.Conn), closed: make(chan struct{})}
		n.state.Register(n.peers.server)
		go func() { _ = n.peers.server.Serve(n.peers) }() // It returns when the node exits.
	}
	select {
	case n.peers.conns <- nc:
	case <-n.peers.closed:
	}
}

// peerListener passes the connections of peers to the gRPC server of the state API.
type peerListener struct {
	server *grpc.Server
	conns  chan net.Conn
	closed chan struct{}
}

func (l *peerListener) Accept() (net.Conn, error) {
	select {
	case nc := <-l.conns:
		return nc, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *peerListener) Close() error {
	close(l.closed)
	return nil
}

func (*peerListener) Addr() net.Addr { return &net.UnixAddr{Name: "simulated"} }

// idleMemory implements oom.Source.
type idleMemory struct{}

func (idleMemory) Use() (used, total uint64, err error) { return 0, 1 << 30, nil }
func (idleMemory) Groups([]int) map[int]uint64          { return nil }
