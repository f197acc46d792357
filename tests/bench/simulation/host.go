package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/mobula-dev/mobula/controlplane"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/deaths"
	"github.com/mobula-dev/mobula/internal/id"
	clusternode "github.com/mobula-dev/mobula/nodemanager/cluster"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/service"
	"github.com/mobula-dev/mobula/nodemanager/node/workers"
	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
	"github.com/mobula-dev/mobula/nodemanager/system/oom"
	"github.com/mobula-dev/mobula/nodemanager/system/workerpool"
)

const (
	// driverSecret admits the driver. Only this user can reach the sockets in the cluster's directory.
	driverSecret = "simulation"
	// The intervals of heartbeats and of a busy node's checks of its load are those of agent/cluster.
	heartbeatInterval, loadInterval = time.Second, 50 * time.Millisecond
	// lease is longer than a real one, because all nodes share a few cores.
	lease = time.Minute
)

// observer begins the user agent of the process that measures. Its requests are not counted.
const observer = "observer"

// serveControlPlane serves a control plane until the process exits.
func (h *host) serveControlPlane() error {
	control, err := controlplane.Open(context.Background(), controlplane.Config{InMemory: true, Lease: lease})
	if err != nil {
		return err
	}
	l, err := net.Listen("unix", filepath.Join(h.dir, h.role))
	if err != nil {
		return err
	}
	server := grpc.NewServer(grpc.UnaryInterceptor(h.countRequest))
	control.Register(server)
	go func() { _ = server.Serve(l) }() // The nodes notice a failure.
	return nil
}

func (h *host) countRequest(
	ctx context.Context, request any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler,
) (any, error) {
	if agent := metadata.ValueFromIncomingContext(ctx, "user-agent"); !strings.HasPrefix(agent[0], observer) {
		switch m := request.(type) {
		case *mobulav1.BeatRequest:
		case *mobulav1.ApplyCommandsRequest:
			h.commands.Add(int64(len(m.GetBatch().GetCommands())))
		default:
			h.reads.Add(1)
		}
	}
	return handle(ctx, request)
}

// host runs the control plane or some nodes until the process exits.
type host struct {
	dir, role string
	nodes     map[id.Node]*node // does not change after start
	stopped   int               // the number of the node that was stopped last

	commands, reads, workers atomic.Int64
	traffic                  traffic
}

// node is a node manager, and what it has used since it was last asked.
type node struct {
	*clusternode.Node
	held atomic.Int64 // nanoseconds
	used atomic.Bool
}

// stop stops a node as the end of its lease does, without a word to the control plane or to its peers.
func (n *node) stop() {
	n.Membership().EndLease()
	_ = n.Close() // Its peers notice if it keeps running.
}

// nodeID returns the id of a node. The driver's node has the number 0.
func nodeID(number int) id.Node {
	n := id.Node{1}
	binary.BigEndian.PutUint32(n[len(n)-4:], uint32(number))
	return n
}

// start starts count nodes, numbered from first, and returns when the control plane has a heartbeat of each.
func (h *host) start(first, count int, cpus int64) error {
	conn, err := grpc.NewClient("unix:"+filepath.Join(h.dir, controlRole),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithUnaryInterceptor(h.traffic.call), grpc.WithStreamInterceptor(h.traffic.watch))
	if err != nil {
		return err
	}
	control, address := mobulav1.NewControlPlaneServiceClient(conn), filepath.Join(h.dir, h.role)
	links, err := net.Listen("unix", address)
	if err != nil {
		return err
	}
	h.nodes = make(map[id.Node]*node)
	var known sync.WaitGroup
	for number := first; number < first+count; number++ {
		n, self := new(node), nodeID(number)
		var labels map[string]string
		if number == 0 { // Like the first node of a real cluster, the driver's node is a server.
			labels = map[string]string{kernel.RoleLabel: kernel.ServerRole}
		}
		n.Node, err = clusternode.NewSimulated(kernel.Config{
			Labels:            labels,
			NodeID:            self,
			Epoch:             1,
			Hostname:          "simulated",
			Build:             "simulated",
			Secret:            []byte(driverSecret),
			CPUs:              int(cpus),
			Address:           "unix:" + filepath.Join(h.dir, strconv.Itoa(number), "node.sock"),
			Network:           network{self},
			NetworkAddress:    address,
			HeartbeatInterval: heartbeatInterval,
			Resources:         resource.Request{CPUs: cpus * resource.Unit},
			StoreBytes:        64 << 20,
			ControlPlane:      control,
			Memory:            oom.Config{Threshold: 1},
			Logger:            slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})),
		}, &service.Simulation{
			OpenPool: func(notify func(kernel.Process, *workerpool.ExitReason)) workers.Pool {
				return &pool{notify: notify, used: &n.used, running: &h.workers, workers: make(map[id.Worker]*worker)}
			},
			Held: func(d time.Duration) { n.held.Add(int64(d)) },
		}, nil)
		if err != nil {
			return err
		}
		h.nodes[self] = n
		known.Add(1)
		go n.sendHeartbeats(control, &mobulav1.NodeRef{NodeId: self[:], Epoch: 1}, sync.OnceFunc(known.Done))
	}
	known.Wait()
	go h.acceptLinks(links)
	if owner := h.nodes[nodeID(0)]; owner != nil {
		drivers, err := net.Listen("unix", filepath.Join(h.dir, driverSocket))
		if err != nil {
			return err
		}
		go func() { _ = owner.Accept(drivers) }() // The driver notices a failure.
	}
	return nil
}

// counts returns the part of the usage that is counted.
func (h *host) counts() usage {
	return usage{
		Workers: int(h.workers.Load()), Commands: h.commands.Load(), Reads: h.reads.Load(),
		Records: h.traffic.records.Load(), Bytes: h.traffic.bytes.Load(), Watches: h.traffic.opened.Load(),
	}
}

// takeUsage returns what the role has used since the last call.
func (h *host) takeUsage() usage {
	u := h.counts()
	h.commands.Add(-u.Commands)
	h.reads.Add(-u.Reads)
	h.traffic.records.Add(-u.Records)
	h.traffic.bytes.Add(-u.Bytes)
	h.traffic.opened.Add(-u.Watches)
	for _, n := range h.nodes {
		held := time.Duration(n.held.Swap(0))
		u.Held, u.HeldMax = u.Held+held, max(u.HeldMax, held)
		if n.used.Swap(false) {
			u.NodesUsed++
		}
	}
	return u
}

// sendHeartbeats reports the node's load once a second. A busy node also reports every change that it sees, which is at
// least as often as a real node does.
func (n *node) sendHeartbeats(control mobulav1.ControlPlaneServiceClient, ref *mobulav1.NodeRef, known func()) {
	same := func(a, b []*mobulav1.Quantity) bool {
		return slices.EqualFunc(a, b, func(x, y *mobulav1.Quantity) bool { return x.GetUnits() == y.GetUnits() })
	}
	idle, _ := n.Membership().Load()
	var reported []*mobulav1.Quantity
	var sent time.Time
	for handled := deaths.Digest(0); !n.Membership().LeaseIsOver(); {
		free, queued := n.Membership().Load()
		latest, awaits := n.Membership().Deaths()
		if !same(free, reported) || latest != handled || awaits || time.Since(sent) >= heartbeatInterval {
			m := &mobulav1.BeatRequest{
				Ref: ref, Free: free, Queued: queued, HandledDeaths: uint64(latest), AwaitsSettlement: awaits,
			}
			if r, err := control.Beat(context.Background(), m); err == nil { // It fails until the node is registered.
				if reported, handled, sent = free, latest, time.Now(); r.GetSettled() {
					n.Membership().DeathsSettled(latest)
				}
				known()
			}
		}
		pause := loadInterval
		if same(free, idle) {
			pause = heartbeatInterval
		}
		select {
		case <-time.After(pause):
		case <-n.Membership().Reserved():
		}
	}
}

// network connects a node to the others. A connection begins with the ids of both nodes, which certificates would
// otherwise carry.
type network struct{ from id.Node }

// Dial implements kernel.Network.
func (w network) Dial(ctx context.Context, to id.Node, address, protocol string) (net.Conn, error) {
	if protocol != kernel.ProtocolSession {
		return nil, fmt.Errorf("simulated nodes do not speak %s", protocol)
	}
	nc, err := new(net.Dialer).DialContext(ctx, "unix", address)
	if err != nil {
		return nil, err
	}
	if _, err := nc.Write(slices.Concat(w.from[:], to[:])); err != nil {
		return nil, errors.Join(err, nc.Close())
	}
	return nc, nil
}

// acceptLinks passes each connection to the node that it names.
func (h *host) acceptLinks(l net.Listener) {
	for {
		nc, err := l.Accept()
		if err != nil {
			slog.Error("cannot accept links", "error", err)
			return
		}
		go func() {
			const size = len(id.Node{})
			var ids [2 * size]byte
			if _, err := io.ReadFull(nc, ids[:]); err != nil || h.nodes[id.Node(ids[size:])] == nil {
				_ = nc.Close() // The other node reports the failure.
				return
			}
			_ = h.nodes[id.Node(ids[size:])].ServeNode(nc, id.Node(ids[:size]), kernel.ProtocolSession) // Likewise.
		}()
	}
}
