package service

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"runtime/debug"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/gcpace"
	"github.com/mobula-dev/mobula/nodemanager/node/checkpoints"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/node/observation"
	"github.com/mobula-dev/mobula/nodemanager/node/view"
	"github.com/mobula-dev/mobula/nodemanager/node/workers"
	"github.com/mobula-dev/mobula/nodemanager/system/artifact"
	"github.com/mobula-dev/mobula/nodemanager/system/stateapi"
	"github.com/mobula-dev/mobula/nodemanager/system/workerpool"
)

// Node is a node manager. Its methods may be called from any goroutine.
type Node struct {
	*kernel.Shared
	Components

	routes *router
}

// Components are the components of one node, by package. Their methods need the node's lock, unless their comments say
// otherwise.
type Components struct {
	Kernel      *kernel.Components
	Objects     *objects.Components
	Workers     *workers.Components
	Observation *observation.Components
	Execution   *execution.Components
	View        *view.Components
	Checkpoints *checkpoints.Components
}

// Options says what a node has beyond its own machine. The zero value describes an embedded node.
type Options struct {
	// Join creates the cluster's components on top of the node's, before the node starts. It may be nil.
	Join func(Components, ClientRoutes) (kernel.Cluster, error)
	// Archiver packs directories for peers. It is nil if there are none.
	Archiver artifact.Archiver
	// Simulation replaces the worker processes, unless it is nil.
	Simulation *Simulation
}

// Simulation replaces the worker processes of a node, so that a test, a benchmark or the cluster simulator can run many
// nodes in one process.
type Simulation struct {
	// OpenPool returns the node's workers. They call notify without the node's lock: with a nil exit when a worker is
	// ready, and again when it has exited.
	OpenPool func(notify func(p kernel.Process, exit *workerpool.ExitReason)) workers.Pool
	// Held is called under the node's lock whenever an event has applied its effects, with the time for which the
	// event has held that lock. The times do not overlap. It may be nil.
	Held func(time.Duration)
}

// NewEmbedded starts a node that has no peers and keeps nothing after it stops. The caller must close it.
func NewEmbedded(cfg kernel.Config) (*Node, error) { return New(cfg, Options{}) }

// NeedsCluster reports whether a configuration asks for more than an embedded node can do.
func NeedsCluster(cfg kernel.Config) bool {
	return cfg.Network != nil || cfg.Persistent || cfg.HeartbeatInterval > 0
}

// New starts a node. The caller must close it.
func New(cfg kernel.Config, o Options) (*Node, error) {
	if o.Join == nil && NeedsCluster(cfg) {
		return nil, errors.New("configure node: an embedded node can neither join a cluster nor be persistent")
	}
	routes := new(router)
	c, err := routes.assemble(cfg, o)
	if err != nil {
		return nil, fmt.Errorf("configure node: %w", err)
	}
	n := &Node{Shared: c.Kernel.Shared, Components: c, routes: routes}
	if err := n.start(o); err != nil {
		n.Loop.StopBackground()
		return nil, fmt.Errorf("configure node: %w", err)
	}
	return n, nil
}

// start joins the cluster, opens the worker pool, starts the node's goroutines, and registers the node with the control
// plane.
func (n *Node) start(o Options) error {
	n.Objects.Storage.Init()
	if o.Join != nil {
		cluster, err := o.Join(n.Components, n.routes)
		if err != nil {
			return err
		}
		n.Kernel.Join(cluster)
	}
	n.routes.initWake()
	pool, err := n.openPool(o.Simulation)
	if err != nil {
		return err
	}
	if n.Config.OfferTools != nil {
		n.Config.OfferTools(pool)
	}
	if n.Config.OwnProcess {
		// With a million queued tasks, Go would waste 400 MB.
		gcpace.Start(n.Ctx, gcpace.Garbage{Min: 24 << 20, Max: 96 << 20})
		// Go's default, and a thread that waits for each process.
		debug.SetMaxThreads(10_000 + n.Config.ProcessesMax())
	}
	n.Loop.Locked(func() {
		n.Workers.Table.UsePool(pool)
		n.Loop.GoBackground(n.Kernel.Recorder.Run)
		n.Loop.GoBackground(n.routes.runControlEffects)
		if !n.Config.InMemory {
			n.Loop.GoBackground(n.Observation.Usage.Run)
		}
		n.Loop.GoBackground(n.View.LimitWarner.Run)
		n.Loop.GoBackground(n.Kernel.Problems.Run)
		if n.Config.GPUMonitor != nil {
			n.Loop.GoBackground(func() { n.Observation.Usage.WatchGPUs(pool) })
		}
		n.Cluster.Events.Start()
		if n.Config.CollectHandles {
			n.Loop.GoBackground(n.Execution.Collector.Run)
		}
		n.Kernel.Events.AddRestart(n.Config.PreviousEpoch)
		n.Kernel.Status.Register()
	})
	return nil
}

// openPool opens the pool of worker processes, or the simulated one.
func (n *Node) openPool(sim *Simulation) (workers.Pool, error) {
	if sim != nil {
		return sim.OpenPool(n.routes.processEvent), nil
	}
	return n.Workers.OpenPool(n.routes.processEvent)
}

// AttachState makes s serve this node's state. The node's sessions can then call the state API too.
func (n *Node) AttachState(s *stateapi.Server) {
	s.Attach(&stateapi.Node{
		ID:           n.ID,
		Address:      cmp.Or(n.Config.NetworkAddress, n.Config.Address),
		Loop:         n.Loop.Lend(),
		Source:       n.View.Lister,
		Peers:        n.View.Fanout,
		Recorder:     n.Kernel.Recorder,
		ControlPlane: n.Config.ControlPlane,
		Logs:         n.Config.Logs,
		Explain:      n.View.Explainer.Explain,
		Drain:        n.Execution.Drainer.Drain,
		Inspect:      n.View.Inspector,
		Stop:         n.View.Stopper.Stop,
		Statuses:     n.View.StatusBoard.Statuses,
		Activity:     n.View.Reporter,
	})
	n.View.Lister.SetServer(s)
}

// Accept serves drivers that connect to the listener until it is closed.
func (n *Node) Accept(l net.Listener) error { return n.Execution.Sessions.AcceptDrivers(l) }

// ServeOwner serves the driver for which the node was started, on the connection that the node inherited. That driver
// needs no secret.
func (n *Node) ServeOwner(nc net.Conn) error { return n.Execution.Sessions.ServeOwner(nc) }

// Freeze makes a simulated node handle no event until thaw is called, as if its process were paused.
func (n *Node) Freeze() (thaw func()) {
	n.Loop.Lock()
	return n.Loop.Unlock
}

// Close closes all sessions, stops all workers, and waits for them. The worker pool limits how long that takes.
func (n *Node) Close() error {
	n.Checkpoints.Committer.Flush()
	n.Loop.BeginEvent() // If the lease is over, the peers get no Goodbye.
	open, first := n.Loop.BeginClose()
	n.routes.stopWake()
	n.Loop.Unlock()
	if !first {
		return nil
	}
	goodbye := &mobulav1.Goodbye{Reason: "the node is shutting down"}
	for _, s := range open {
		if s.Worker == nil && s.Conn.Send(mobulav1.FrameKind_FRAME_KIND_GOODBYE, goodbye) == nil {
			s.Conn.TryFlush()
		}
	}
	n.Loop.Dismiss()
	n.Workers.Table.AwaitExits()
	err := n.Workers.Table.ClosePool()
	n.Workers.Output.WriteLate()
	for _, s := range open {
		s.Conn.Fail(kernel.ErrShutdown)
	}
	n.Cluster.Events.Flush()
	n.Kernel.Jobs.FlushEnds()
	n.Loop.StopBackground()
	return errors.Join(err, n.Cluster.Events.Close(), n.Objects.Overflow.Close(), n.Kernel.Artifacts.Close())
}
