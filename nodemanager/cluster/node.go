package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"

	"github.com/mobula-dev/mobula/internal/backupfiles"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/checkpointfiles"
	"github.com/mobula-dev/mobula/nodemanager/cluster/distribution"
	"github.com/mobula-dev/mobula/nodemanager/cluster/forward"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/cluster/recovery"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/service"
	"github.com/mobula-dev/mobula/nodemanager/system/artifact"
	"github.com/mobula-dev/mobula/nodemanager/system/channel"
	"github.com/mobula-dev/mobula/nodemanager/system/transfer"
)

// Node is a node manager with a cluster: it may have peers, and may keep its work when it stops. Its methods may
// be called from any goroutine.
type Node struct {
	*service.Node

	parts *Components
}

// Components are the components of a node and of its cluster, by package.
type Components struct {
	*kernel.Shared
	service.Components

	Distribution *distribution.Components
	Peers        *peers.Components
	Remote       *remoteobjects.Components
	Forwarding   *forward.Components
	Recovery     *recovery.Components

	CheckpointFiles *checkpointfiles.Components

	unreachable   *unreachableSearch
	orphanQueries *orphanQueries
	channels      *channel.Pool
	clients       service.ClientRoutes
}

// New starts a node that may have a Network, and may be Persistent. The caller must close it.
func New(cfg kernel.Config) (*Node, error) { return NewSimulated(cfg, nil, nil) }

// NewSimulated is New for a node with simulated workers. Unless inspect is nil, it gets the components before the node
// starts.
func NewSimulated(cfg kernel.Config, sim *service.Simulation, inspect func(*Components)) (*Node, error) {
	var c *Components
	join := func(core service.Components, clients service.ClientRoutes) (kernel.Cluster, error) {
		if c = newComponents(core, clients); inspect != nil {
			inspect(c)
		}
		return c.ports(), c.open()
	}
	n, err := service.New(cfg, service.Options{Join: join, Archiver: artifact.Tar{}, Simulation: sim})
	if err != nil {
		return nil, err
	}
	return &Node{Node: n, parts: c}, nil
}

// newComponents creates the cluster's components, lowest package first.
func newComponents(core service.Components, clients service.ClientRoutes) *Components {
	k, o, w, x := core.Kernel, core.Objects, core.Workers, core.Execution
	c := &Components{Shared: k.Shared, Components: core, clients: clients}
	c.Distribution = distribution.New(k)
	c.Peers = peers.New(k, o, x, c.Distribution.Reader, func(l *kernel.Link) {
		c.Forwarding.Spillback.OnLinkOpened(l)
	})
	c.Remote = remoteobjects.New(k, o, x, c.Peers, c.Distribution.Traffic)
	c.Forwarding = forward.New(k, o, core.Observation, x, c.Peers, c.Remote)
	c.Recovery = recovery.New(k, o, w, x, c.Peers, c.Remote, c.Forwarding, c.onNodes)
	c.CheckpointFiles = checkpointfiles.New(k, c.Peers, c.Remote)
	c.Recovery.RestorableFiles.Connect(c.CheckpointFiles.Programs, c.CheckpointFiles.Holds)
	c.Remote.Connect(c.Forwarding.Reconstruction, c.Forwarding.Spillback, c.Recovery.Renewer)
	c.unreachable = &unreachableSearch{
		Shared: k.Shared, queries: k.Queries, orphans: x.Orphans, reclaimer: x.Reclaimer, peers: c.Peers.Links,
		ownerTransfers: c.Recovery.OwnerTransfers,
	}
	c.orphanQueries = &orphanQueries{
		Shared: k.Shared, recorder: k.Recorder, jobs: k.Jobs, queries: k.Queries, groups: x.Groups,
		orphanedGroups: x.OrphanedGroups, names: x.Names, peers: c.Peers.Links,
	}
	return c
}

// open prepares the connections to peers, and the store's session for transfers and for the files of checkpoints.
func (c *Components) open() error {
	c.channels = c.Peers.Links.OpenPool(c.Peers.Server.ServeChannel)
	if c.Config.Network != nil {
		c.Sched.SetSpillback(true)
	}
	return c.Remote.Locations.Open()
}

// Membership returns what the node offers to the sender of its heartbeats.
func (n *Node) Membership() Membership { return Membership{n.parts} }

// ActorFiles returns the source from which a backup gets the files of actors.
func (n *Node) ActorFiles() backupfiles.Source { return n.parts.CheckpointFiles.Backups }

// ServeNode serves a connection from another node until it closes. The node must have a Network.
func (n *Node) ServeNode(nc net.Conn, from id.Node, protocol string) error {
	if kernel.LeaseIsOver(n.parts.Shared) {
		return errors.Join(kernel.ErrLeaseOver, nc.Close())
	}
	switch protocol {
	case kernel.ProtocolSession:
		return n.parts.channels.Accept(nc, from)
	case kernel.ProtocolBulk:
		stop := context.AfterFunc(n.parts.Ctx, func() { _ = nc.Close() }) // Closing makes Serve return.
		defer stop()
		return transfer.Serve(nc, n.parts.transferSource)
	case kernel.ProtocolFiles:
		return n.parts.Distribution.Origin.Serve(nc, from)
	default:
		return errors.Join(fmt.Errorf("a node does not speak %q", protocol), nc.Close())
	}
}

// transferSource finds the bytes for which another node asks. If an object must first be pulled or verified, it waits
// for that. The caller must not hold the lock.
func (c *Components) transferSource(ctx context.Context, key transfer.Key) (transfer.Source, error) {
	if key.Kind != transfer.KindObject && key.Stamp != 0 {
		return c.Distribution.Reader.Open(key)
	}
	switch key.Kind {
	case transfer.KindExecutable:
		job, program := key.ID[:len(id.Job{})], key.ID[len(id.Job{}):]
		return c.Kernel.Jobs.ExecutableSource(id.Job(job), artifact.ProgramKey(program))
	case transfer.KindSnapshot:
		return c.Kernel.Artifacts.OpenSnapshot(key)
	case transfer.KindCheckpoint:
		return c.CheckpointFiles.Copier.Open(key)
	case transfer.KindProgram:
		return c.CheckpointFiles.Programs.Open(key)
	case transfer.KindObject:
	}
	return c.Remote.Locations.AwaitSource(ctx, key)
}

// ports returns the cluster as the node sees it.
func (c *Components) ports() kernel.Cluster {
	return kernel.Cluster{
		Objects:   objectPort{c},
		Tasks:     taskPort{c},
		Placement: placementPort{c},
		Actors:    actorPort{c},
		Jobs:      jobPort{c},
		Events:    eventPort{c},

		Checkpoints: checkpointPort{c},
	}
}
