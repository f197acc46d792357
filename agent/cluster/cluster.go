// Package cluster implements a node's membership in a cluster: joining, the port for other nodes, heartbeats and
// certificates. A server also serves the control plane on that port, and lets other nodes join.
//
// The package adds these files to the node's directory:
//
//	addresses   the addresses of the servers, and on a server the lease
//	authority   on a server: the key and the root certificate of the cluster
//	join-token  on a server: the cluster's first join token
//
// See package transport for the connections between nodes, package failover for how a node chooses a server, and
// package heartbeat for the lease.
package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/agent/failover"
	"github.com/mobula-dev/mobula/agent/heartbeat"
	"github.com/mobula-dev/mobula/agent/transport"
	"github.com/mobula-dev/mobula/controlplane/replica"
	clusterv1 "github.com/mobula-dev/mobula/gen/mobula/cluster/v1"
	serversv1 "github.com/mobula-dev/mobula/gen/mobula/servers/v1"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/platform"
	"github.com/mobula-dev/mobula/internal/registry"
	clusternode "github.com/mobula-dev/mobula/nodemanager/cluster"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/service"
	"github.com/mobula-dev/mobula/nodemanager/system/stateapi"
)

// DefaultPort is the port that a node prefers if its address names none.
const DefaultPort = transport.DefaultPort

// Every node of a cluster has these labels. The role is "head" for a server and "member" otherwise. The address is the
// host that other nodes dial.
const roleLabel, addressLabel = kernel.RoleLabel, "mobula.dev/address"

// cluster implements agent.Cluster.
type cluster struct {
	cfg         agent.Config
	id          id.Node
	ref         *mobulav1.NodeRef
	log         *slog.Logger
	lease       time.Duration // fixed for the epoch
	exitToken   string        // lets the guard process report that this epoch has exited
	identity    *transport.Identity
	server      *server  // nil on a member
	firstServer string   // the server that the node contacts first
	via         net.Addr // the local address of the connection on which the node joined, or nil
	known       addresses
	listener    net.Listener
	address     string // the address that other nodes dial
	port        *transport.Port
	near        *transport.Port // for nodes on this machine; nil when there is none
	control     *failover.Conn
	records     mobulav1.ControlPlaneServiceClient // uses control
	news        chan struct{}                      // signals that the list of servers has changed

	registration *registry.Registration // may be nil
	warnings     []string               // about the node's address
	files        backupFiles

	served  chan struct{} // closed when the three below are set
	node    *clusternode.Node
	answers *rpcServer // serves this node's state to other nodes
	holders *rpcServer // serves the machines that have the shared secret; nil unless acceptsSecret

	replaced atomic.Bool     // the head has a new cluster, which the shared secret may let this member join
	lost     atomic.Bool     // the node has lost its cluster
	ctx      context.Context // canceled by StopHeartbeats
	stop     context.CancelFunc
	running  sync.WaitGroup
}

// Open creates a cluster or joins one. It is an agent.OpenCluster.
func Open(ctx context.Context, host agent.Host) (agent.Cluster, error) {
	if err := cmp.Or(checkSecret(host.Config.SharedSecret), checkServerSecret(&host.Config)); err != nil {
		return nil, err
	}
	configured, err := configuredLease(&host.Config)
	if err != nil {
		return nil, err
	}
	if join := host.Config.Join; join != nil && !platform.Linux {
		if err := checkOneMachine(ctx, join.Address); err != nil {
			return nil, err
		}
	}
	c := &cluster{
		cfg:    host.Config,
		id:     id.Node(host.Ref.GetNodeId()),
		ref:    host.Ref,
		log:    host.Log,
		served: make(chan struct{}),
		news:   make(chan struct{}, 1),
	}
	c.registration, c.cfg.Lease = host.Registration, configured
	c.ctx, c.stop = context.WithCancel(context.Background())
	switch c.known, err = readAddresses(c.cfg.Dir); {
	case err != nil:
	case c.cfg.Serves():
		err = c.openServer(ctx, replicaConfig(host, &c.files))
	default:
		err = c.openMember(ctx, host.Control.Dir)
	}
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

func (c *cluster) path(name string) string { return filepath.Join(c.cfg.Dir, name) }

// openMember joins the cluster. By default, the member listens on the local address from which it reached the server.
func (c *cluster) openMember(ctx context.Context, control string) error {
	if len(replica.Peers(control)) > 0 {
		return errors.New("the directory belongs to a server: join with --control, or use another directory")
	}
	with, err := memberCredential(&c.cfg)
	if err != nil {
		return err
	}
	if err := c.keepTrying(ctx, func() error { return c.join(ctx, c.given(), with) }); err != nil {
		return err
	}
	c.known, c.lease = addresses{Joined: c.cfg.Join.Address}, firstLease(c.lease, c.cfg.Lease)
	return listenAndCheck(ctx, c)
}

// listen opens the cluster port. If no port is given, a server prefers the port that it used before its restart.
func (c *cluster) listen(ctx context.Context, where string) error {
	place, err := transport.ParseListenAddress(where)
	if err != nil {
		return fmt.Errorf("listen for other nodes: %w", err)
	}
	place.AnyPort = c.cfg.AnyPort
	name, loopback := place.Host, ownNameOnLoopback(place.Host)
	// Other machines know this one by that name, and local programs will still dial the loopback address.
	if loopback != "" {
		place.Host = ""
	}
	last, _ := transport.ParseListenAddress(c.known.Listen) // If this fails, no port is preferred.
	if c.listener, err = place.Listen(ctx, last.First); err != nil {
		return fmt.Errorf("listen for other nodes: %w", err)
	}
	if c.address, err = transport.Advertised(c.listener.Addr(), c.cfg.Advertise, c.via); err != nil {
		return fmt.Errorf("choose the address to advertise: %w", err)
	}
	if !platform.Linux && !isLoopback(c.address) {
		c.warn("Do not let other machines join this cluster, because " + oneMachine + ".")
	}
	if loopback != "" {
		c.warn(fmt.Sprintf("The name %s resolves to %s here, which other machines cannot reach. "+
			"So this node listens on all addresses, and advertises %s.",
			name, loopback, c.address))
	}
	return nil
}

// hostOf returns an address without its port.
func hostOf(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		return host
	}
	return address
}

// Register implements agent.Cluster.
func (c *cluster) Register(r grpc.ServiceRegistrar) {
	clusterv1.RegisterAutoscalerServiceServer(r, newAutoscalerKeys(c))
	if c.server != nil {
		c.server.Register(r)
		return
	}
	mobulav1.RegisterControlPlaneServiceServer(r, relay{cluster: c})
	serversv1.RegisterServersServiceServer(r, relay{cluster: c})
}

// Connect implements agent.Cluster.
func (c *cluster) Connect(
	ctx context.Context, local *grpc.ClientConn,
) (_ grpc.ClientConnInterface, hasLeader bool, err error) {
	c.control, err = failover.Open(c.firstServer, func(address string) (failover.Server, error) {
		if c.server != nil && address == c.address {
			return ownServer{ClientConnInterface: local, control: c.server.control, direct: c.cfg.Faults == nil}, nil
		}
		return c.connect(address)
	})
	if err != nil {
		return nil, false, err
	}
	c.records = mobulav1.NewControlPlaneServiceClient(c.control)
	c.accept()
	if c.server == nil {
		c.fetchServers(ctx)
		return c.control, true, nil
	}
	hasLeader, err = c.server.start(ctx)
	return c.control, hasLeader, err
}

// fetchServers asks for the addresses of all servers before a member becomes ready. If that fails, the first heartbeat
// supplies them.
func (c *cluster) fetchServers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, heartbeat.Timeout)
	defer cancel()
	if answer, err := clusterv1.NewAccessServiceClient(c.control).Probe(ctx, new(clusterv1.ProbeRequest)); err == nil {
		c.learn(answer.GetServers())
	}
}

// accept serves other nodes.
func (c *cluster) accept() {
	protocols := []string{kernel.ProtocolSession, kernel.ProtocolBulk, kernel.ProtocolFiles, kernel.ProtocolState}
	if c.server != nil {
		c.server.rpc = c.serveRPC(c.server.Register)
		protocols = append(protocols, transport.ProtocolGRPC, transport.ProtocolServers, transport.ProtocolExit)
	}
	if c.acceptsSecret() {
		protocols = append(protocols, transport.ProtocolSecret)
	}
	if c.server != nil && c.cfg.ServerSecret != "" {
		protocols = append(protocols, transport.ProtocolServerSecret)
	}
	c.port = transport.Serve(c.listener, c.identity, protocols, c.handle, c.log)
	if c.cfg.Distant {
		return
	}
	near, err := c.identity.ListenSameHost(c.ctx)
	if err != nil {
		c.log.Debug("nodes on this machine reach this one over the network", "error", err)
		return
	}
	c.near = transport.Serve(near, c.identity, transport.BareProtocols(kernel.ProtocolBulk), c.handle, c.log)
}

// handle serves a connection from another node until it closes. The control plane serves before the node manager does,
// because the node manager needs it.
func (c *cluster) handle(nc *transport.Conn) {
	switch {
	case nc.OtherVersion != nil:
		c.refuseOtherVersion(nc)
	case nc.Protocol == transport.ProtocolServers:
		c.server.control.ServePeer(nc)
	case nc.Protocol == transport.ProtocolGRPC:
		c.server.rpc.queue.Put(nc)
	case c.awaitServed(c.ctx) != nil:
	case nc.Protocol == transport.ProtocolExit:
		c.server.recordExit(nc)
	case nc.Protocol == transport.ProtocolSecret:
		c.handleSecret(nc)
	case nc.Protocol == transport.ProtocolServerSecret:
		c.answerServer(nc, c.server.invite)
	case nc.Protocol == kernel.ProtocolState:
		c.answers.queue.Put(nc)
	default:
		if c.applyLease(nc, nc.Protocol); nc.Protocol == kernel.ProtocolBulk {
			if err := transport.TuneForValues(nc); err != nil {
				c.log.Debug("a connection for values keeps the system's settings", "node", nc.Node, "error", err)
			}
		}
		if err := c.node.ServeNode(nc, nc.Node, nc.Protocol); err != nil {
			c.log.Debug("a connection of another node ended", "node", nc.Node, "protocol", nc.Protocol, "error", err)
		}
	}
}

// awaitServed waits until the node has started.
func (c *cluster) awaitServed(ctx context.Context) error {
	select {
	case <-c.served:
		return nil
	case <-ctx.Done():
		return status.Error(codes.Unavailable, "the node is starting")
	}
}

// NewNode implements agent.Cluster.
func (c *cluster) NewNode(cfg kernel.Config) (*service.Node, error) {
	labels := make(map[string]string)
	maps.Copy(labels, cfg.Labels)
	labels[roleLabel], labels[addressLabel] = "member", hostOf(c.address)
	if c.server != nil {
		labels[roleLabel] = kernel.ServerRole
	}
	cfg.Network, cfg.NetworkAddress, cfg.Labels, cfg.ClusterID = c, c.address, labels, c.identity.ClusterID()
	cfg.CountServers = func() int { return len(c.control.Voters()) }
	heartbeat.Configure(&cfg, c.lease)
	node, err := clusternode.New(cfg)
	if err != nil {
		return nil, err
	}
	c.node = node
	c.files.node.Store(node)
	return node.Node, nil
}

// Dial implements kernel.Network.
func (c *cluster) Dial(ctx context.Context, node id.Node, address, protocol string) (net.Conn, error) {
	if protocol == kernel.ProtocolBulk && !c.cfg.Distant {
		if nc, err := c.identity.DialSameHost(ctx, node, protocol); err == nil {
			return nc, nil
		}
	}
	nc, err := c.identity.Dial(ctx, node, address, protocol)
	if err == nil {
		c.applyLease(nc, protocol)
	}
	return nc, err
}

// Serve implements agent.Cluster.
func (c *cluster) Serve(state *stateapi.Server, hasLeader bool) {
	c.answers = c.serveRPC(state.Register)
	c.serveSecretHolders(state)
	close(c.served)
	c.register()
	c.updateExitNotice()
	heard := make(chan struct{})
	c.running.Go(func() { c.runHeartbeats(c.ctx, sync.OnceFunc(func() { close(heard) })) })
	c.running.Go(func() { c.keepCertified(c.ctx) })
	c.running.Go(c.keepAddresses)
	if hasLeader { // When a node reports that it is ready, all other nodes must be able to see its resources.
		select {
		case <-heard:
		case <-time.After(heartbeat.Timeout):
		}
	}
}

// learn records the addresses of the servers.
func (c *cluster) learn(servers []string) {
	news, err := c.control.Learn(servers)
	if err != nil {
		c.log.Warn("the addresses of the servers cannot be used", "servers", servers, "error", err)
	}
	if news {
		select {
		case c.news <- struct{}{}:
		default:
		}
	}
}

// keepAddresses saves the addresses of the servers when they change. It runs on its own goroutine so that heartbeats
// never wait for the disk.
func (c *cluster) keepAddresses() {
	for {
		select {
		case <-c.news:
		case <-c.ctx.Done():
			return
		}
		if c.updateExitNotice(); !c.cfg.Persistent {
			continue
		}
		c.register()
		c.known.Servers = slices.DeleteFunc(slices.Clone(c.control.Voters()),
			func(address string) bool { return address == c.address })
		if err := c.known.write(c.cfg.Dir); err != nil {
			c.log.Warn("cannot save the addresses of the servers for the next start", "error", err)
		}
	}
}

// lose stops the node because it has lost its cluster.
func (c *cluster) lose(why error) {
	if c.lost.Swap(true) {
		return
	}
	c.log.Error("the node is cut off from its cluster and is stopping", "error", why)
	if c.cfg.Lost != nil {
		c.cfg.Lost(why)
	}
}

// JoinInfo implements agent.Cluster.
func (c *cluster) JoinInfo() *agent.Join {
	if c.server == nil || !c.server.tokenValid {
		return nil
	}
	return &agent.Join{Address: c.address, Token: c.server.token.String()}
}

// MayLeave implements agent.Cluster.
func (c *cluster) MayLeave(ctx context.Context) error {
	if c.server == nil {
		return nil
	}
	return c.server.canLeave(ctx)
}

// StopHeartbeats implements agent.Cluster.
func (c *cluster) StopHeartbeats() (lost bool) {
	c.stop()
	c.running.Wait()
	return c.lost.Load()
}

// Close implements agent.Cluster.
func (c *cluster) Close() (err error) {
	c.StopHeartbeats()
	if c.server != nil {
		err = c.server.control.Close() // The port must still be open, so that the server can transfer leadership.
		c.server.rpc.close()
	}
	c.answers.close()
	c.holders.close()
	if c.control != nil {
		err = errors.Join(err, c.control.Close())
	}
	if c.near != nil {
		err = errors.Join(err, c.near.Close())
	}
	switch {
	case c.port != nil:
		err = errors.Join(err, c.port.Close())
	case c.listener != nil:
		err = errors.Join(err, c.listener.Close())
	}
	return err
}
