package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"google.golang.org/grpc"

	"github.com/mobula-dev/mobula/controlplane"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/registry"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/service"
	"github.com/mobula-dev/mobula/nodemanager/system/stateapi"
)

// Join says which cluster a node joins.
type Join struct {
	// Address is the address of a server, "HOST" or "HOST:PORT", or a comma-separated list of such addresses.
	Address string
	// Token is a join token that a server printed.
	Token string
	// Control makes the node an additional server of the control plane.
	Control bool
}

// SharedSecret is a secret that a head and its members have before any of them starts. It admits members, but no
// servers.
type SharedSecret struct {
	// Value is the secret. It must have at least 22 characters.
	Value string
	// Disabled turns authentication off, in place of a Value: the head admits every machine, and the member trusts any
	// such head.
	Disabled bool
}

// Cluster is a node's membership in a cluster. Package cluster has the only implementation; the interface keeps it out
// of programs that only embed a node. The agent calls the methods in this order, from one goroutine. After a failure it
// continues with StopHeartbeats.
type Cluster interface {
	// Register adds the services of the control plane to the API's socket.
	Register(grpc.ServiceRegistrar)
	// Connect opens the cluster port and returns the node's connection to the control plane. local is the connection to
	// the API socket. hasLeader is false if the control plane has no quorum yet.
	Connect(ctx context.Context, local *grpc.ClientConn) (control grpc.ClientConnInterface, hasLeader bool, err error)
	// NewNode starts the node manager with its network.
	NewNode(kernel.Config) (*service.Node, error)
	// Serve lets other nodes reach the node manager, and starts the heartbeats. If hasLeader is true, it waits up to a
	// few seconds for the first heartbeat.
	Serve(state *stateapi.Server, hasLeader bool)
	// JoinInfo returns the address and token with which other nodes can join, or nil. Any goroutine may call it.
	JoinInfo() *Join
	// Warnings returns what the user should know about the node's address, as sentences. Any goroutine may call it.
	Warnings() []string
	// MayLeave returns an error if the cluster cannot continue without this node. Any goroutine may call it.
	MayLeave(context.Context) error
	// StopHeartbeats stops the heartbeats, and reports whether the node has already lost its cluster.
	StopHeartbeats() (lost bool)
	// Close closes all connections and stops the control plane.
	Close() error
}

// Host describes the agent for which a Cluster is opened.
type Host struct {
	// Config is the agent's configuration.
	Config Config
	// Ref identifies the node and its current epoch.
	Ref *mobulav1.NodeRef
	// Control is the configuration with which a server opens the control plane, without the cluster settings.
	Control controlplane.Config
	// Log is the node's logger.
	Log *slog.Logger
	// Registration takes the addresses by which programs on this machine find the node. It may be nil.
	Registration *registry.Registration
}

// OpenCluster is the type of cluster.Open.
type OpenCluster func(context.Context, Host) (Cluster, error)

// ControlPlane is the control plane of a standalone node.
type ControlPlane interface {
	// Register makes a gRPC server serve it.
	Register(grpc.ServiceRegistrar)
	// Close stops it.
	Close() error
}

// nodeStarter is the ControlPlane of a persistent node, which needs more than an embedded node manager.
type nodeStarter interface {
	NewNode(kernel.Config) (*service.Node, error)
}

// openAlone opens the control plane of a standalone node.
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

// Faults injects faults into a node; see package fault.
type Faults interface {
	// ServerOptions are added to each gRPC server of the node.
	ServerOptions() []grpc.ServerOption
	// Disk is called around each write of the control plane.
	Disk(operation string) error
}

// alone reports whether the node is standalone: it neither joins a cluster nor lets other nodes join.
func (c *Config) alone() bool { return c.Listen == "" && c.Join == nil }

// Serves reports whether the node runs the control plane.
func (c *Config) Serves() bool { return c.Join == nil || c.Join.Control }

// checkCluster rejects settings that do not fit the node's role in a cluster.
func (c *Config) checkCluster() error {
	switch {
	case c.alone() && c.Advertise != "":
		return errors.New("an address to advertise was given, but no address to listen on")
	case !c.alone() && c.Cluster == nil:
		return errors.New("this program has no code for clusters: Config.Cluster is nil")
	case c.Shards > 1 && (!c.Serves() || c.alone() && c.Alone == nil):
		return errors.New("this node cannot have shards: it is a member, or Config.Alone is nil")
	case c.Persistent && c.alone() && c.Alone == nil:
		return errors.New("this program has no code to store the control plane on disk: Config.Alone is nil")
	case c.Join != nil && c.Join.Control && !c.Persistent:
		return errors.New("a server of a replicated control plane must store its data on disk")
	}
	return nil
}

// JoinInfo returns the address and token with which other nodes can join this node's cluster, or nil if this node
// cannot provide them.
func (a *Agent) JoinInfo() *Join {
	if a.cluster == nil {
		return nil
	}
	return a.cluster.JoinInfo()
}

// JoinCommand returns the command with which another machine joins this node's cluster. It is empty if JoinInfo is nil.
func (a *Agent) JoinCommand() string {
	join := a.JoinInfo()
	if join == nil {
		return ""
	}
	return fmt.Sprintf("mobula join %s --token %s", join.Address, join.Token)
}

// Warnings returns the paragraphs that a command should print when the node has started. It is usually empty.
func (a *Agent) Warnings() string {
	var text strings.Builder
	if a.cluster != nil {
		for _, warning := range a.cluster.Warnings() {
			text.WriteString("Warning: " + warning + "\n\n")
		}
	}
	return text.String()
}

// refOf identifies the node and its current epoch.
func (a *Agent) refOf() *mobulav1.NodeRef {
	return &mobulav1.NodeRef{NodeId: a.dir.node[:], Epoch: a.dir.epoch}
}
