package head

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/head/link"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/service"
)

// Join says which cluster a node becomes a member of.
type Join struct {
	// Address is that of the cluster's head, "HOST" or "HOST:PORT".
	Address string
	// Token is what the head has printed.
	Token string
}

const (
	// lease is how long a member goes on without its head. The others take it for dead when it was silent for margin longer, by when its workers have
	// ended: nothing runs twice.
	lease, margin = 5 * time.Second, time.Second
	// leaseOfWorkers is how long its workers live without that, should the node be stopped or hang: a moment longer than it takes the node to end them itself.
	leaseOfWorkers = lease + margin/4
	// certificateLifetime is for how long the certificate of a node is valid; it is renewed after half of that.
	certificateLifetime = 24 * time.Hour
)

// cluster is the node's part in a cluster: its port for other nodes, and who it is there. A node that is alone has none.
type cluster struct {
	h        *Head
	identity *link.Identity
	founder  *founder // nil at a member
	listener net.Listener
	address  string // by which other nodes reach this one
	port     *link.Port
	near     *link.Port // for nodes on this machine; nil when there is none
	answers  *answers   // nil before serve
	stop     context.CancelFunc
	running  sync.WaitGroup
}

// openCluster opens the node's port, and has a member join. Nobody is served before serve.
func (h *Head) openCluster(ctx context.Context) error {
	if h.cfg.Listen == "" && h.cfg.Join == nil {
		if h.cfg.Advertise != "" {
			return errors.New("an address is to be advertised, and none to listen on is given")
		}
		return nil
	}
	c := &cluster{h: h}
	h.cluster = c
	var via net.Addr
	var err error
	if h.cfg.Join != nil {
		c.identity, via, err = h.join(ctx)
	} else if c.founder, err = h.found(); err == nil {
		c.identity = c.founder.identity
	}
	if err != nil {
		return err
	}
	place, err := h.place(via)
	if err != nil {
		return fmt.Errorf("listen for other nodes: %w", err)
	}
	if c.listener, err = place.Listen(ctx); err != nil {
		return fmt.Errorf("listen for other nodes: %w", err)
	}
	if c.address, err = link.Advertised(c.listener.Addr(), h.cfg.Advertise, via); err != nil {
		return fmt.Errorf("tell other nodes the address of this one: %w", err)
	}
	return nil
}

// place says where to listen. A member that is not told listens where it has reached its head from.
func (h *Head) place(via net.Addr) (link.Place, error) {
	if h.cfg.Listen != "" {
		return link.ParsePlace(h.cfg.Listen)
	}
	host, _, err := net.SplitHostPort(via.String())
	return link.Place{Host: host}, err
}

// connectControl makes the node manager's client of the control plane.
func (h *Head) connectControl() (*grpc.ClientConn, error) {
	if h.cfg.Join == nil {
		return connect(socketOf(h.cfg.Dir), h.api.nodeToken)
	}
	return grpc.NewClient("passthrough:///head",
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return h.cluster.identity.DialControl(ctx, h.cfg.Join.Address)
		}),
		grpc.WithTransportCredentials(link.Shaken{}),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff: backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 2, Jitter: 0.2, MaxDelay: time.Second}, MinConnectTimeout: lease,
		}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(answerMax)),
	)
}

// serve serves other nodes, which may ask for the node's state, and beats.
func (c *cluster) serve(state registrar) {
	c.answers = c.h.openAnswers(state, c.listener.Addr())
	c.accept()
	ctx, cancel := context.WithCancel(context.Background())
	c.stop = cancel
	c.running.Go(func() { c.beat(ctx) })
}

// accept serves other nodes.
func (c *cluster) accept() {
	protocols := []string{service.ProtocolSession, service.ProtocolBulk}
	if c.answers != nil {
		protocols = append(protocols, service.ProtocolState)
	}
	if c.founder != nil {
		c.founder.serve(c)
		protocols = append(protocols, link.ProtocolGRPC)
	}
	c.port = link.Serve(c.listener, c.identity, protocols, c.handle, c.h.log)
	if c.h.cfg.Distant {
		return
	}
	near, err := c.identity.ListenNeighbours(context.Background())
	if err != nil {
		c.h.log.Debug("nodes on this machine reach this one over the network", "error", err)
		return
	}
	c.near = link.Serve(near, c.identity, link.BareProtocols(service.ProtocolBulk), c.handle, c.h.log)
}

// handle serves a connection of another node until it ends.
func (c *cluster) handle(nc *link.Conn) {
	switch nc.Protocol {
	case link.ProtocolGRPC:
		c.founder.queue.Put(nc)
		return
	case service.ProtocolState:
		c.answers.queue.Put(nc)
		return
	}
	if err := c.h.node.ServeNode(nc, nc.Node, nc.Protocol); err != nil {
		c.h.log.Debug("a connection of another node ended", "node", nc.Node, "protocol", nc.Protocol, "error", err)
	}
}

// Dial implements service.Network.
func (c *cluster) Dial(ctx context.Context, node id.Node, address, protocol string) (net.Conn, error) {
	if protocol == service.ProtocolBulk && !c.h.cfg.Distant {
		if nc, err := c.identity.DialNeighbour(ctx, node, protocol); err == nil {
			return nc, nil
		}
	}
	return c.identity.Dial(ctx, node, address, protocol)
}

// roleLabel is a label that each node of a cluster has: "head" or "member".
const roleLabel = "mobula.dev/role"

// addressLabel is another: the host by which others reach it.
const addressLabel = "mobula.dev/address"

// labels adds the node's role and its address to its labels.
func (c *cluster) labels(given map[string]string) map[string]string {
	all := maps.Clone(given)
	if all == nil {
		all = make(map[string]string)
	}
	all[roleLabel] = "member"
	if c.founder != nil {
		all[roleLabel] = "head"
	}
	if host, _, err := net.SplitHostPort(c.address); err == nil {
		all[addressLabel] = host
	}
	return all
}

// hush ends the beats.
func (c *cluster) hush() {
	if c.stop != nil {
		c.stop()
	}
	c.running.Wait()
}

// close ends all connections of other nodes.
func (c *cluster) close() error {
	c.hush()
	if c.founder != nil {
		c.founder.close()
	}
	c.answers.close()
	var err error
	if c.near != nil {
		err = c.near.Close()
	}
	switch {
	case c.port != nil:
		err = errors.Join(err, c.port.Close())
	case c.listener != nil:
		err = errors.Join(err, c.listener.Close())
	}
	return err
}

// Invitation returns with what other nodes join the cluster of this head; nil where none can.
func (h *Head) Invitation() *Join {
	if h.cluster == nil || h.cluster.founder == nil {
		return nil
	}
	return &Join{Address: h.cluster.address, Token: h.cluster.founder.token.String()}
}

// JoinCommand returns the command with which another machine joins the cluster of this head; empty where none can.
func (h *Head) JoinCommand() string {
	join := h.Invitation()
	if join == nil {
		return ""
	}
	return fmt.Sprintf("mobula join %s --token %s", join.Address, join.Token)
}

// refOf names a life of the node.
func (h *Head) refOf() *mobulav1.NodeRef {
	return &mobulav1.NodeRef{NodeId: h.dir.node[:], Epoch: h.dir.epoch}
}
