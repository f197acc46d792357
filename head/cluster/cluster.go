// Package cluster is a node's part in a cluster: how it joins, its port for other nodes, its beats and its certificates. A node that is a server has the
// control plane behind that port, and lets others join.
//
// It adds these files to the node's directory:
//
//	addresses   where the servers are
//	authority   of a server: the key and the certificate by which the cluster knows its nodes
//	join-token  of a server: the token that the cluster was founded with
//
// See package link for what nodes say to each other, and package failover for how a node chooses among the servers.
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

	"github.com/mobula-dev/mobula/controlplane/replica"
	clusterv1 "github.com/mobula-dev/mobula/gen/mobula/cluster/v1"
	serversv1 "github.com/mobula-dev/mobula/gen/mobula/servers/v1"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/head"
	"github.com/mobula-dev/mobula/head/authority"
	"github.com/mobula-dev/mobula/head/failover"
	"github.com/mobula-dev/mobula/head/link"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/service"
)

// Labels that each node of a cluster has: "head" for a server or else "member", and the host by which others reach it.
const roleLabel, addressLabel = "mobula.dev/role", "mobula.dev/address"

// cluster implements head.Cluster.
type cluster struct {
	cfg      head.Config
	id       id.Node
	ref      *mobulav1.NodeRef
	log      *slog.Logger
	identity *link.Identity
	server   *server  // nil at a member
	entrance string   // the server that is used first
	via      net.Addr // this machine's end of the connection by which it has joined, or nil
	known    addresses
	listener net.Listener
	address  string // by which other nodes reach this one
	port     *link.Port
	near     *link.Port // for nodes on this machine; nil when there is none
	control  *failover.Conn
	records  mobulav1.ControlPlaneServiceClient // on control
	news     chan struct{}                      // the servers have changed

	served  chan struct{} // closed when the two below are set
	node    *service.Node
	answers *rpcServer // tells other nodes of this one

	lost    atomic.Bool     // the cluster goes on without the node
	ctx     context.Context // ends with Hush
	stop    context.CancelFunc
	running sync.WaitGroup
}

// Open founds a cluster, or joins one. It is a head.OpenCluster.
func Open(ctx context.Context, host head.Host) (head.Cluster, error) {
	c := &cluster{cfg: host.Config, id: id.Node(host.Ref.GetNodeId()), ref: host.Ref, log: host.Log, served: make(chan struct{}), news: make(chan struct{}, 1)}
	c.ctx, c.stop = context.WithCancel(context.Background())
	var err error
	switch c.known, err = readAddresses(c.cfg.Dir); {
	case err != nil:
	case c.cfg.Serves():
		err = c.openServer(ctx, replicaConfig(host))
	default:
		err = c.openMember(ctx, host.Control.Dir)
	}
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

func (c *cluster) path(name string) string { return filepath.Join(c.cfg.Dir, name) }

// openMember joins, and listens where it has reached the server from unless it is told otherwise.
func (c *cluster) openMember(ctx context.Context, control string) error {
	if len(replica.Peers(control)) > 0 {
		return errors.New("the directory is that of a server: join with --control, or in another directory")
	}
	token, err := authority.ParseToken(c.cfg.Join.Token)
	if err != nil {
		return err
	}
	if err := c.join(ctx, token); err != nil {
		return err
	}
	c.known = addresses{}
	return c.listen(ctx, cmp.Or(c.cfg.Listen, hostOf(c.via.String())))
}

// listen opens the port. Where none is named, a server prefers that of its last life.
func (c *cluster) listen(ctx context.Context, where string) error {
	place, err := link.ParsePlace(where)
	if err != nil {
		return fmt.Errorf("listen for other nodes: %w", err)
	}
	last, _ := link.ParsePlace(c.known.Listen) // without one, no port is preferred
	if c.listener, err = place.Listen(ctx, last.First); err != nil {
		return fmt.Errorf("listen for other nodes: %w", err)
	}
	if c.address, err = link.Advertised(c.listener.Addr(), c.cfg.Advertise, c.via); err != nil {
		return fmt.Errorf("tell other nodes the address of this one: %w", err)
	}
	return nil
}

// hostOf leaves out the port of an address, if it has one.
func hostOf(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		return host
	}
	return address
}

// Register implements head.Cluster.
func (c *cluster) Register(r grpc.ServiceRegistrar) {
	if c.server != nil {
		c.server.Register(r)
		return
	}
	mobulav1.RegisterControlPlaneServiceServer(r, relay{cluster: c})
	serversv1.RegisterServersServiceServer(r, relay{cluster: c})
}

// Connect implements head.Cluster.
func (c *cluster) Connect(ctx context.Context, local *grpc.ClientConn) (_ grpc.ClientConnInterface, led bool, err error) {
	c.control, err = failover.Open(c.entrance, func(address string) (failover.Server, error) {
		if c.server != nil && address == c.address {
			return ownServer{local, c.server.control}, nil
		}
		return c.connect(address)
	})
	if err != nil {
		return nil, false, err
	}
	c.records = mobulav1.NewControlPlaneServiceClient(c.control)
	c.accept()
	if c.server == nil {
		c.meetServers(ctx)
		return c.control, true, nil
	}
	led, err = c.server.start(ctx)
	return c.control, led, err
}

// meetServers has a member know all servers before it is ready. If that fails, its first beat tells.
func (c *cluster) meetServers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, beatTimeout)
	defer cancel()
	if answer, err := clusterv1.NewAccessServiceClient(c.control).Probe(ctx, new(clusterv1.ProbeRequest)); err == nil {
		c.learn(answer.GetServers())
	}
}

// accept serves other nodes.
func (c *cluster) accept() {
	protocols := []string{service.ProtocolSession, service.ProtocolBulk, service.ProtocolState}
	if c.server != nil {
		c.server.rpc = c.serveRPC(c.server.Register)
		protocols = append(protocols, link.ProtocolGRPC, link.ProtocolServers)
	}
	c.port = link.Serve(c.listener, c.identity, protocols, c.handle, c.log)
	if c.cfg.Distant {
		return
	}
	near, err := c.identity.ListenNeighbours(c.ctx)
	if err != nil {
		c.log.Debug("nodes on this machine reach this one over the network", "error", err)
		return
	}
	c.near = link.Serve(near, c.identity, link.BareProtocols(service.ProtocolBulk), c.handle, c.log)
}

// handle serves a connection of another node until it ends. The control plane serves before the node manager, which needs it.
func (c *cluster) handle(nc *link.Conn) {
	switch {
	case nc.Protocol == link.ProtocolServers:
		c.server.control.ServePeer(nc)
	case nc.Protocol == link.ProtocolGRPC:
		c.server.rpc.queue.Put(nc)
	case c.awaitServed(c.ctx) != nil:
	case nc.Protocol == service.ProtocolState:
		c.answers.queue.Put(nc)
	default:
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

// Configure implements head.Cluster.
func (c *cluster) Configure(cfg *service.Config) {
	labels := make(map[string]string)
	maps.Copy(labels, cfg.Labels)
	labels[roleLabel], labels[addressLabel] = "member", hostOf(c.address)
	if c.server != nil {
		labels[roleLabel] = "head"
	}
	cfg.Network, cfg.NetworkAddress, cfg.Labels = c, c.address, labels
}

// Dial implements service.Network.
func (c *cluster) Dial(ctx context.Context, node id.Node, address, protocol string) (net.Conn, error) {
	if protocol == service.ProtocolBulk && !c.cfg.Distant {
		if nc, err := c.identity.DialNeighbour(ctx, node, protocol); err == nil {
			return nc, nil
		}
	}
	return c.identity.Dial(ctx, node, address, protocol)
}

// Serve implements head.Cluster.
func (c *cluster) Serve(node *service.Node, state *service.State, led bool) {
	c.node, c.answers = node, c.serveRPC(state.Register)
	close(c.served)
	heard := make(chan struct{})
	c.running.Go(func() { c.beat(c.ctx, sync.OnceFunc(func() { close(heard) })) })
	c.running.Go(func() { c.keepCertified(c.ctx) })
	c.running.Go(c.keepAddresses)
	if led { // when a node says that it is ready, all others can see what it has
		select {
		case <-heard:
		case <-time.After(beatTimeout):
		}
	}
}

// learn takes note of who the servers are.
func (c *cluster) learn(servers []string) {
	news, err := c.control.Learn(servers)
	if err != nil {
		c.log.Warn("the addresses of the servers cannot be used", "servers", servers, "error", err)
	}
	if news && c.cfg.Durable {
		select {
		case c.news <- struct{}{}:
		default:
		}
	}
}

// keepAddresses writes down who the servers are. It has a goroutine of its own so that no beat waits for the disk.
func (c *cluster) keepAddresses() {
	for {
		select {
		case <-c.news:
		case <-c.ctx.Done():
			return
		}
		c.known.Servers = slices.DeleteFunc(slices.Clone(c.control.Voters()), func(address string) bool { return address == c.address })
		if err := c.known.write(c.cfg.Dir); err != nil {
			c.log.Warn("the next life of this node will not know where the servers are", "error", err)
		}
	}
}

// lose has the node end, because its cluster goes on without it.
func (c *cluster) lose(why error) {
	if c.lost.Swap(true) {
		return
	}
	c.log.Error("the node is cut off from its cluster and ends", "error", why)
	if c.cfg.Lost != nil {
		c.cfg.Lost(why)
	}
}

// Invitation implements head.Cluster.
func (c *cluster) Invitation() *head.Join {
	if c.server == nil || !c.server.invites {
		return nil
	}
	return &head.Join{Address: c.address, Token: c.server.token.String()}
}

// MayLeave implements head.Cluster.
func (c *cluster) MayLeave(ctx context.Context) error {
	if c.server == nil {
		return nil
	}
	return c.server.dispensable(ctx)
}

// Hush implements head.Cluster.
func (c *cluster) Hush() (lost bool) {
	c.stop()
	c.running.Wait()
	return c.lost.Load()
}

// Close implements head.Cluster.
func (c *cluster) Close() (err error) {
	c.Hush()
	if c.server != nil {
		err = c.server.control.Close() // while the port is open: it hands over what it leads
		c.server.rpc.close()
	}
	c.answers.close()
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
