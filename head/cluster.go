package head

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"google.golang.org/grpc"

	"github.com/mobula-dev/mobula/controlplane"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/service"
)

// Join says which cluster a node becomes a part of.
type Join struct {
	// Address is that of a server of the cluster, "HOST" or "HOST:PORT", or several with commas between.
	Address string
	// Token is what a server has printed.
	Token string
	// Control makes the node one more server of the control plane.
	Control bool
}

// Cluster is a node's part in a cluster. Package cluster has the one that there is: behind this interface, a program that only embeds a node
// does not carry it. The head calls the methods in this order, from one goroutine; after a failure it goes on with Hush.
type Cluster interface {
	// Register adds the services of the control plane to the API's socket.
	Register(grpc.ServiceRegistrar)
	// Connect opens the port, and returns the node's way to the control plane; local is that to the API's socket. Without led there is no majority yet.
	Connect(ctx context.Context, local *grpc.ClientConn) (control grpc.ClientConnInterface, led bool, err error)
	// Configure gives the node manager its network.
	Configure(*service.Config)
	// Serve lets other nodes reach the node manager, and begins to beat. With led it waits for the first beat, a few seconds at most.
	Serve(node *service.Node, state *service.State, led bool)
	// Invitation returns with what others join, or nil. Any goroutine may call it.
	Invitation() *Join
	// MayLeave says why the cluster cannot go on without this node, or nil. Any goroutine may call it.
	MayLeave(context.Context) error
	// Hush ends the beats, and reports whether the cluster goes on without the node already.
	Hush() (lost bool)
	// Close ends all connections, and the control plane.
	Close() error
}

// Host is the head for which a Cluster is opened.
type Host struct {
	// Config is the head's.
	Config Config
	// Ref names this life of the node.
	Ref *mobulav1.NodeRef
	// Control is how a server opens the control plane, but for what concerns the cluster.
	Control controlplane.Config
	// Log is the node's.
	Log *slog.Logger
}

// OpenCluster is the type of cluster.Open.
type OpenCluster func(context.Context, Host) (Cluster, error)

// ControlPlane is that of a node that is alone.
type ControlPlane interface {
	// Register makes a gRPC server serve it.
	Register(grpc.ServiceRegistrar)
	// Close stops it.
	Close() error
}

// openAlone opens the control plane of a node that is alone.
func openAlone(ctx context.Context, host Host) (ControlPlane, error) {
	if open := host.Config.Alone; open != nil {
		return open(ctx, host)
	}
	s, err := controlplane.Open(ctx, host.Control)
	if err != nil {
		return nil, err // a nil pointer in an interface would not be nil
	}
	return s, nil
}

// Faults makes a node go wrong on purpose: see package fault.
type Faults interface {
	// ServerOptions are added to each gRPC server of the node.
	ServerOptions() []grpc.ServerOption
	// Disk is called around each write of the control plane.
	Disk(operation string) error
}

// alone reports whether the node is no part of a cluster.
func (c *Config) alone() bool { return c.Listen == "" && c.Join == nil }

// Serves reports whether the node runs the control plane.
func (c *Config) Serves() bool { return c.Join == nil || c.Join.Control }

// checkCluster refuses what does not go with the node's part in a cluster.
func (c *Config) checkCluster() error {
	switch {
	case c.alone() && c.Advertise != "":
		return errors.New("an address is to be advertised, and none to listen on is given")
	case !c.alone() && c.Cluster == nil:
		return errors.New("this program has no code for clusters: Config.Cluster is nil")
	case c.Shards > 1 && (!c.Serves() || c.alone() && c.Alone == nil):
		return errors.New("this node cannot have shards: it is a member, or Config.Alone is nil")
	case c.Join != nil && c.Join.Control && !c.Durable:
		return errors.New("one of several servers must keep what it knows on disk")
	}
	return nil
}

// Invitation returns with what other nodes join the cluster of this head; nil where none can.
func (h *Head) Invitation() *Join {
	if h.cluster == nil {
		return nil
	}
	return h.cluster.Invitation()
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
