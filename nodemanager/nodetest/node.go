package nodetest

import (
	"log/slog"
	"net"
	"strings"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster"
	"github.com/mobula-dev/mobula/nodemanager/cluster/forward"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/cluster/recovery"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/checkpoints"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/node/observation"
	"github.com/mobula-dev/mobula/nodemanager/node/service"
	"github.com/mobula-dev/mobula/nodemanager/node/view"
	"github.com/mobula-dev/mobula/nodemanager/node/workers"
	"github.com/mobula-dev/mobula/nodemanager/system/oom"
	"github.com/mobula-dev/mobula/nodemanager/system/recorder"
)

// Node is a node whose components a test can reach. Those that many tests use have a field here. The others are in the
// fields of service.Node, such as View, and in All.
type Node struct {
	*service.Node
	*kernel.Shared

	Recorder    *recorder.Recorder
	Running     *kernel.RunningTasks
	Events      *kernel.EventLog
	Jobs        *kernel.JobTable
	Problems    *kernel.ProblemBoard
	Overflow    *objects.Overflow
	Storage     *objects.Storage
	Workers     *workers.Table
	Envs        *workers.EnvBuilder
	Output      *workers.Output
	OOM         *oom.Monitor
	History     *observation.TaskHistory
	Activity    *observation.ActivityRecorder
	Usage       *observation.UsageSampler
	Templates   *execution.TemplateTable
	Tasks       *execution.TaskTable
	Actors      *execution.ActorTable
	Groups      *execution.GroupTable
	Orphans     *execution.OrphanTable
	Dispatcher  *execution.Dispatcher
	Drainer     *execution.Drainer
	Sessions    *execution.SessionServer
	Explainer   *view.Explainer
	Lister      *view.Lister
	Reporter    *view.Reporter
	LimitWarner *view.LimitWarner
	StatusBoard *view.StatusBoard

	// The fields below are nil on an embedded node.

	All             *cluster.Components // also has the components that have no field here
	Follower        *peers.JobFollower
	Peers           *peers.Links
	Shipper         *peers.Shipper
	Settler         *peers.DeathSettler
	Barrier         *peers.Barrier
	Locations       *remoteobjects.Locations
	Lenders         *remoteobjects.Lenders
	Remote          *remoteobjects.Table
	Keeper          *remoteobjects.HoldKeeper
	LineageRecords  *remoteobjects.Lineage
	Locator         *forward.ActorLocator
	Router          *forward.CallRouter
	Spillback       *forward.Spillback
	OwnerTransfers  *recovery.OwnerTransfers
	Renewer         *recovery.HoldRenewer
	RestorableFiles *recovery.RestorableFiles

	clustered *cluster.Node
}

// startEmbedded starts the node without the cluster's components.
func (n *Node) startEmbedded(cfg kernel.Config, sim *service.Simulation) error {
	core, err := service.New(cfg, service.Options{Simulation: sim})
	if err != nil {
		return err
	}
	core.Loop.Lock() // The node's goroutines already run, and the checks after their events read n.
	defer core.Loop.Unlock()
	n.Node = core
	n.nameComponents(core.Components)
	return nil
}

// startWithCluster starts the node with the cluster's components.
func (n *Node) startWithCluster(cfg kernel.Config, sim *service.Simulation) error {
	clustered, err := cluster.NewSimulated(cfg, sim, func(c *cluster.Components) {
		n.nameComponents(c.Components)
		n.nameClusterComponents(c)
	})
	if err != nil {
		return err
	}
	n.Node, n.clustered = clustered.Node, clustered
	return nil
}

func (n *Node) nameComponents(c service.Components) {
	k, o, w, ob, x, v := c.Kernel, c.Objects, c.Workers, c.Observation, c.Execution, c.View
	n.Shared, n.Recorder, n.Running = k.Shared, k.Recorder, k.Running
	n.Events, n.Jobs, n.Problems = k.Events, k.Jobs, k.Problems
	n.Overflow, n.Storage = o.Overflow, o.Storage
	n.Workers, n.Envs, n.Output, n.OOM = w.Table, w.Envs, w.Output, w.OOM
	n.History, n.Activity, n.Usage, n.Templates = ob.History, ob.Activity, ob.Usage, x.Templates
	n.Tasks, n.Actors, n.Groups, n.Orphans = x.Tasks, x.Actors, x.Groups, x.Orphans
	n.Dispatcher, n.Drainer, n.Sessions = x.Dispatcher, x.Drainer, x.Sessions
	n.Explainer, n.Lister, n.Reporter = v.Explainer, v.Lister, v.Reporter
	n.LimitWarner, n.StatusBoard = v.LimitWarner, v.StatusBoard
}

func (n *Node) nameClusterComponents(c *cluster.Components) {
	p, o, f, r := c.Peers, c.Remote, c.Forwarding, c.Recovery
	n.All = c
	n.Follower, n.Peers, n.Shipper, n.Settler, n.Barrier = p.Follower, p.Links, p.Shipper, p.Settler, p.Barrier
	n.Locations, n.Lenders, n.Remote, n.Keeper, n.LineageRecords = o.Locations, o.Lenders, o.Table, o.Keeper, o.Lineage
	n.Locator, n.Router, n.Spillback = f.Locator, f.Router, f.Spillback
	n.OwnerTransfers, n.Renewer, n.RestorableFiles = r.OwnerTransfers, r.Renewer, r.RestorableFiles
}

// ServeDriver serves a connection as Accept does, and returns when its session has closed.
func (n *Node) ServeDriver(nc net.Conn) error { return n.Sessions.ServeDriver(nc) }

// ServeNode serves a connection from another node. The node must have a network.
func (n *Node) ServeNode(nc net.Conn, from id.Node, protocol string) error {
	return n.clustered.ServeNode(nc, from, protocol)
}

// Membership returns what the node offers to the sender of its heartbeats. The node must not be embedded.
func (n *Node) Membership() cluster.Membership { return n.clustered.Membership() }

// Leftovers describes the state that the node still keeps. It is empty if the node is in its initial state.
func (n *Node) Leftovers() string {
	n.Loop.Lock()
	defer n.Loop.Unlock()
	left := service.Leftovers(n.Components)
	if n.All != nil {
		left = cluster.Leftovers(n.All)
	}
	if len(left) > 0 {
		return strings.Join(left, "; ")
	}
	if err := n.Activity.CheckSettled(); err != nil {
		return err.Error()
	}
	return ""
}

// BareNode returns a node that has the components of an embedded node, but no goroutines and no workers. It applies no
// effects, and it must not be closed.
func BareNode() *Node {
	routes := idleRouter{}
	k, err := kernel.New(kernel.Config{Logger: slog.New(slog.DiscardHandler), ControlPlane: newControl()}, routes, nil)
	if err != nil {
		panic(err)
	}
	c := service.Components{Kernel: k, Objects: objects.New(k, func() bool { return false }), Workers: workers.New(k)}
	c.Observation = observation.New(k, c.Workers)
	c.Execution = execution.New(k, c.Objects, c.Workers, c.Observation, routes, func(*kernel.Task) {})
	c.Checkpoints = checkpoints.New(k, c.Objects, c.Execution)
	c.View = view.New(k, c.Objects, c.Workers, c.Observation, c.Execution)
	n := &Node{Node: &service.Node{Shared: k.Shared, Components: c}}
	n.nameComponents(c)
	return n
}

// idleRouter is the router of a bare node, which gets no frames.
type idleRouter struct{ kernel.Router }

// ApplyEffects implements kernel.Router.
func (idleRouter) ApplyEffects() {}
