// Package agent runs one node: a node manager and, on a server, the control plane, in one process. The mobula binary
// and the node that a user's program embeds both run an Agent.
//
// Each node has its own directory:
//
//	pid            the process that uses the directory; locked while the process runs
//	host           the name of the machine on which the node ran last; only on a persistent node
//	token          the secret for drivers and tools, created at every start
//	node.sock      the socket on which drivers open sessions
//	api.sock       the gRPC socket for the state of the node and for the control plane
//	runtime/       directories and modules that jobs have sent to their workers since the node started
//	programs/      the Go programs of restorable actors; only on a persistent node
//	checkpoints/   the large states of actors
//	metrics/       the metrics of programs, while metrics are served; see package metrics
//	dashboard.json the dashboard's address and tokens, while it is served; see package dashboard
//	logs/          the node's log (node.log) and worker output; see package logdir
//	node, control/ the node's id and epoch, and the control plane's data; only on a persistent node
//
// The node manager calls a local control plane over api.sock, just as it calls a remote one. A member is a node without
// a control plane. Package cluster handles everything that involves other nodes, and adds more files to the directory.
package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/mobula-dev/mobula/controlplane"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/cgroup"
	"github.com/mobula-dev/mobula/internal/dashboardconfig"
	"github.com/mobula-dev/mobula/internal/logdir"
	"github.com/mobula-dev/mobula/internal/machine"
	"github.com/mobula-dev/mobula/internal/registry"
	"github.com/mobula-dev/mobula/internal/telemetry"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/service"
	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
	"github.com/mobula-dev/mobula/nodemanager/system/oom"
	"github.com/mobula-dev/mobula/nodemanager/system/stateapi"
)

// Config configures an Agent. Every field except Dir has a usable zero value.
type Config struct {
	// Dir is the node's directory. It is created if necessary, accessible only to its owner. Only one agent can use it
	// at a time.
	Dir string
	// DataDir holds the files that may be large, in case Dir is in memory: logs, and the files that jobs send to their
	// workers. If it is empty, they go into Dir. A log directory that already exists in Dir stays there.
	DataDir string
	// Persistent stores the control plane's data in Dir, so that it survives a restart. Otherwise the data is kept in
	// memory.
	Persistent bool
	// Discoverable lets programs of this user on this machine find the node by the address of its cluster, or by
	// "auto".
	Discoverable bool
	unlisted     bool // programs find the node only by the HOST:PORT of its cluster, as for a test cluster
	driver       int  // the process of the program for which alone the node runs, or 0
	// CPUs is the number of CPUs that tasks may use. 0 means the number that the machine or container allows this
	// process.
	CPUs float64
	// NoCPUs gives the node no CPUs, so that tasks that need one run on other nodes.
	NoCPUs bool
	// GPUs is the number of GPUs; nil detects them. For tests, it may be positive on a machine without GPUs.
	GPUs *int
	// Memory is the number of bytes that tasks may request. 0 means 70 % of the memory of the machine or container.
	Memory int64
	// Resources are custom resources, in units.
	Resources map[string]float64
	// Labels let tasks and actors select this node.
	Labels map[string]string
	// MinimalWorkerEnv makes workers inherit only a short list of variables, instead of this process's whole
	// environment.
	MinimalWorkerEnv bool
	// MemoryThreshold is the fraction of memory in use above which workers are killed. 0 means MOBULA_MEMORY_THRESHOLD,
	// or 0.95 if that is not set. 1 turns the memory monitor off.
	MemoryThreshold float64
	// Isolation gives workers their shares of the CPUs, and reserves CPUs and memory for the node.
	Isolation Isolation `json:",omitzero"`
	// StoreBytes is the capacity of the object store. 0 means 30 % of the memory of the machine or container.
	StoreBytes uint64
	// SpillDir is where objects are spilled when the store is full. If it is empty, the node uses the first of DataDir,
	// Dir and the system's temporary directories that is on a disk. SpillBytes limits the spilled bytes: 0 turns
	// spilling off, and nil leaves 1 GiB or 5 % of the disk free, whichever is less.
	SpillDir   string
	SpillBytes *uint64
	// Limits are the limits of jobs and workers.
	Limits Limits `json:",omitzero"`
	// MetricsPort is the local port on which Metrics serves the metrics of the node and its programs. 0 picks a free
	// port, and nil serves no metrics.
	MetricsPort *int
	// Metrics is metrics.Serve. It is passed in so that Go programs that embed a node do not link an HTTP server.
	Metrics func(port int, dir string, node mobulav1.NodeServiceServer, log *slog.Logger) (io.Closer, error) `json:"-"`
	// Dashboard says whether the node serves the dashboard and records jobs.
	Dashboard dashboardconfig.Settings `json:",omitzero"`
	// OpenDashboard is dashboard.Open. It is passed in so that only the Go programs that want a dashboard link it.
	OpenDashboard dashboardconfig.Open `json:"-"`
	// Shards is the minimum number of Raft groups in the control plane. 0 keeps the current number, which is 1 for a
	// new cluster.
	Shards int
	// Faults injects faults for tests. It may be nil.
	Faults Faults `json:"-"`
	// Cluster is cluster.Open, which Listen and Join need.
	Cluster OpenCluster `json:"-"`
	// Alone is cluster.OpenAlone. A node without Listen and Join needs it for Persistent, shards and backups.
	Alone func(context.Context, Host) (ControlPlane, error) `json:"-"`
	// Listen is the address on which the node listens for other nodes: "HOST", "HOST:PORT" or "HOST:FIRST-LAST". If it
	// is empty, a head runs standalone, and a member listens on the local address from which it reached its server.
	Listen string
	// AnyPort makes the system pick the port if Listen names none. Otherwise the node prefers port 6380.
	AnyPort bool `json:",omitzero"`
	// Advertise is the address that other nodes should dial, "HOST" or "HOST:PORT", if it differs from the listening
	// address.
	Advertise string
	// Distant makes the node treat nodes on the same machine as remote, so that objects are transferred over the
	// network too.
	Distant bool
	// Join makes the node join an existing cluster.
	Join *Join
	// SharedSecret makes a head also admit members that have this secret, and makes a member without a join token use
	// it. It may be nil.
	SharedSecret *SharedSecret `json:"-"`
	// ServerSecret makes a server admit further servers that have this secret, and makes a new server without a join
	// token use it. It may be empty.
	ServerSecret string `json:"-"`
	// Servers are the advertised addresses of the cluster's initial servers, including this node, in the same order on
	// each of them. They need ServerSecret. If its directory is empty, the node joins the cluster that one of them has.
	// The first of them creates a cluster only if all the others say that they have none.
	Servers []string `json:",omitempty"`
	// JoinTimeout is how long the node keeps trying to join while no server can admit it. With 0 it tries once.
	JoinTimeout time.Duration `json:",omitzero"`
	// Rejoining says that this process ran the node's previous epoch. The node then also waits while a server still
	// counts that epoch as running.
	Rejoining bool `json:"-"`
	// Waiting is called with the reason each time an attempt to join has failed and will be repeated. If it returns an
	// error, the node gives up. It may be nil.
	Waiting func(error) error `json:"-"`
	// Lease is how long a server, and the nodes that it admits, keep their work during an outage. 0 means MOBULA_LEASE,
	// or else the lease that the server had before or learns when it joins, or else 30 seconds.
	Lease time.Duration `json:",omitzero"`
	// CertificateLifetime is how long the certificates that a server issues are valid. They are renewed before they
	// expire. 0 means one day.
	CertificateLifetime time.Duration
	// OutageTimeout is how long the node keeps running while it is certain that a replicated control plane has no
	// leader. 0 means five minutes.
	OutageTimeout time.Duration
	// Lost is called once when the node has lost its cluster and must stop. It must not block.
	Lost func(error) `json:"-"`
	// Build is the version that clients see.
	Build string
	// Logger receives the log; nil means slog.Default.
	Logger *slog.Logger `json:"-"`
	// OwnerGone is called when the driver for which the node was started has exited.
	OwnerGone func() `json:"-"`
	// FinalOutput makes the node write to standard error the final worker output that its driver did not write before
	// it exited.
	FinalOutput bool `json:"FinalOutput"`
	// Shutdown is called, possibly more than once, when an API client asks the node to stop. It must not block, and the
	// caller of Open then closes the agent. If it is nil, such requests are refused: the node belongs to a driver and
	// stops with it.
	Shutdown func(reason string) `json:"-"`
}

// Agent is a running node.
type Agent struct {
	cfg       Config
	log       *slog.Logger
	dir       *directory
	control   ControlPlane // nil unless the node is standalone
	cluster   Cluster      // nil if the node is standalone
	api       *api
	client    *grpc.ClientConn // the node's own connection to its API
	records   mobulav1.ControlPlaneServiceClient
	tracer    *telemetry.Tracer
	logs      *logdir.Dir
	nodeLog   *logdir.File
	fileLog   *slog.Logger // writes to nodeLog only
	node      *service.Node
	groups    cgroup.Groups
	metrics   io.Closer // nil when none are served
	listener  net.Listener
	running   sync.WaitGroup
	closeOnce sync.Once
	closeErr  error

	registration  *registry.Registration // nil unless the node is discoverable, unlisted or embedded
	previousEpoch *mobulav1.NodeRecord   // the node's record from before this start, if it is known
	dashboard     io.Closer              // nil unless the node serves the dashboard or records jobs
	dashboardConn *grpc.ClientConn       // the dashboard's connection to the API

	tools atomic.Pointer[kernel.Tools] // for the dashboard, which is served before the node manager opens
}

// closeTimeout limits each step of Close that waits for another party.
const closeTimeout = 2 * time.Second

// ownRecordTimeout limits a standalone node's last write to its own control plane. The control plane reports a hung
// disk earlier by itself, so only an overloaded machine takes this long.
const ownRecordTimeout = 20 * time.Second

// Open starts a node and returns when it is serving. It fails with a *LockedError if another agent uses the directory.
// ctx limits only the start.
func Open(ctx context.Context, cfg Config) (*Agent, error) {
	if cfg.Logger == nil {
		cfg.Logger = slog.Default()
	}
	dir, err := filepath.Abs(cfg.Dir)
	if err != nil || cfg.Dir == "" {
		return nil, errors.Join(errors.New("start node: no directory was given"), err)
	}
	cfg.Dir = dir
	a := &Agent{cfg: cfg, log: cfg.Logger}
	if cfg.Discoverable {
		a.registration = registry.New(dir)
	} else if cfg.unlisted {
		a.registration = registry.NewUnlisted(dir)
	}
	if err := a.open(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("start node in %s: %w", cfg.Dir, err), a.Close())
	}
	return a, nil
}

func (a *Agent) open(ctx context.Context) error {
	err := a.cfg.checkCluster()
	if err != nil {
		return err
	}
	if a.cfg.Limits, err = a.cfg.Limits.withEnvironment(); err != nil {
		return err
	}
	if a.dir, err = openDirectory(a.cfg.Dir, a.cfg.Persistent); err != nil {
		return err
	}
	if err := a.openLogs(); err != nil {
		return err
	}
	capacity, err := a.capacity()
	if err != nil {
		return err
	}
	if err := a.addAccelerators(ctx, &capacity); err != nil {
		return err
	}
	if capacity.memory, err = a.memoryMonitor(); err != nil {
		return err
	}
	if err := a.openGroups(&capacity); err != nil {
		return err
	}
	state, err := a.openControl(ctx)
	if err != nil {
		return err
	}
	hasLeader, err := a.connectControl(ctx)
	if err != nil {
		return err
	}
	if a.cfg.Persistent && hasLeader {
		a.reportPreviousEpoch(ctx)
		if err := a.forgetMembers(ctx); err != nil {
			a.log.Warn("members from the previous epoch are still listed", "error", err)
		}
	}
	if err := a.dropSnapshots(); err != nil {
		return err
	}
	if err := a.openDashboard(); err != nil {
		return err
	}
	if err := a.openNode(ctx, capacity); err != nil {
		return err
	}
	if err := a.openMetrics(state); err != nil {
		return err
	}
	a.node.AttachState(state)
	if a.cluster != nil {
		a.cluster.Serve(state, hasLeader)
	}
	if a.listener, err = listen(filepath.Join(a.cfg.Dir, nodeSocketName)); err != nil {
		return fmt.Errorf("listen for drivers: %w", err)
	}
	a.running.Go(func() {
		if err := a.node.Accept(a.listener); err != nil {
			a.log.Error("stopped accepting drivers", "error", err)
		}
	})
	if err := a.registration.Publish(ctx); err != nil {
		a.log.Warn("programs will find this node only by its directory", "error", err)
	}
	return nil
}

// openControl opens the standalone control plane or the node's cluster membership. It serves that and the node's state
// on the API socket.
func (a *Agent) openControl(ctx context.Context) (_ *stateapi.Server, err error) {
	control := controlplane.Config{
		Dir: filepath.Join(a.cfg.Dir, controlName), InMemory: !a.cfg.Persistent, Logger: a.log,
	}
	host := Host{Config: a.cfg, Ref: a.refOf(), Control: control, Log: a.log, Registration: a.registration}
	about := stateapi.Config{Shutdown: a.cfg.Shutdown}
	if a.cfg.Persistent && a.cfg.Serves() {
		about.ControlDir = control.Dir
	}
	var part registrar
	if a.cfg.alone() {
		if a.control, err = openAlone(ctx, host); err != nil {
			return nil, err
		}
		part = a.control
	} else {
		if a.cluster, err = a.cfg.Cluster(ctx, host); err != nil {
			return nil, err
		}
		part, about.MayLeave = a.cluster, a.cluster.MayLeave
	}
	state := stateapi.New(about)
	a.api, err = openAPI(a.cfg.Dir, a.dir.token, a.log, a.cfg.Faults, part, state)
	return state, err
}

// connectControl creates the node's control plane client, and reports whether the control plane has a leader.
func (a *Agent) connectControl(ctx context.Context) (hasLeader bool, err error) {
	if a.client, err = connect(socketOf(a.cfg.Dir), a.api.nodeToken); err != nil {
		return false, err
	}
	conn, hasLeader := grpc.ClientConnInterface(a.client), true
	if a.cluster != nil {
		conn, hasLeader, err = a.cluster.Connect(ctx, a.client)
	}
	a.records = mobulav1.NewControlPlaneServiceClient(conn)
	return hasLeader, err
}

// openLogs creates the log directory and starts writing the node's log to it.
func (a *Agent) openLogs() error {
	if err := linkData(a.cfg.Dir, a.cfg.DataDir, logsName); err != nil {
		return err
	}
	var err error
	if a.logs, err = logdir.Open(filepath.Join(a.cfg.Dir, logsName), logdir.Limits{}); err != nil {
		return err
	}
	a.nodeLog = a.logs.Create(nodeLogName)
	a.fileLog = slog.New(slog.NewTextHandler(a.nodeLog, nil))
	a.fileLog.Info("node started", "node", a.dir.node, "epoch", a.dir.epoch, "pid", os.Getpid(), "version", a.cfg.Build)
	a.log = slog.New(slog.NewMultiHandler(a.cfg.Logger.Handler(), a.fileLog.Handler()))
	return nil
}

// dropSnapshots removes the files that jobs sent to their workers in a previous epoch and that were left behind.
func (a *Agent) dropSnapshots() error {
	dirs := []string{a.cfg.Dir}
	if a.cfg.DataDir != "" {
		dirs = append(dirs, a.cfg.DataDir)
	}
	for _, dir := range dirs {
		old := filepath.Join(dir, "runtime.old")
		err := os.Rename(filepath.Join(dir, snapshotsName), old)
		// The node was killed before it finished the previous removal.
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			err = errors.Join(os.RemoveAll(old), os.Rename(filepath.Join(dir, snapshotsName), old))
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("drop old snapshots: %w", err)
		}
		a.running.Go(func() {
			if err := os.RemoveAll(old); err != nil {
				a.log.Warn("old snapshots could not be removed", "error", err)
			}
		})
	}
	return linkData(a.cfg.Dir, a.cfg.DataDir, snapshotsName)
}

// openNode starts the node manager.
func (a *Agent) openNode(ctx context.Context, capacity capacity) error {
	var err error
	a.tracer, err = telemetry.Open(ctx, telemetry.Config{
		Service: "mobula", Version: a.cfg.Build, Role: "node", NodeID: a.dir.node,
	})
	if err != nil {
		a.log.Warn("tracing is off", "error", err)
	}
	hostname, err := os.Hostname()
	if err != nil {
		hostname = "unknown"
	}
	var finalOutput io.Writer
	if a.cfg.FinalOutput {
		finalOutput = os.Stderr
	}
	spillDir, spillBytes := a.spilling()
	cfg := kernel.Config{
		NodeID:           a.dir.node,
		Epoch:            a.dir.epoch,
		Hostname:         hostname,
		PID:              os.Getpid(),
		Build:            a.cfg.Build,
		Address:          a.Address(),
		Secret:           a.dir.token,
		CPUs:             runtime.GOMAXPROCS(0),
		Resources:        capacity.request,
		StoreBytes:       capacity.storeBytes,
		Labels:           capacity.labels,
		Memory:           capacity.memory,
		Logs:             a.logs,
		SpillDir:         spillDir,
		SpillBytes:       spillBytes,
		Logger:           a.log,
		Tracer:           a.tracer,
		OwnerGone:        a.cfg.OwnerGone,
		FinalOutput:      finalOutput,
		ControlPlane:     a.records,
		OwnProcess:       true,
		MinimalWorkerEnv: a.cfg.MinimalWorkerEnv,
		Shutdown:         a.cfg.Shutdown,
		Persistent:       a.cfg.Persistent,
		PreviousEpoch:    a.previousEpoch,
		GPUVariable:      capacity.gpuVariable,
		GPUMonitor:       capacity.gpuMonitor,
		JobBytes:         a.cfg.Limits.JobBytes,
		JobTasks:         a.cfg.Limits.JobTasks,
		RemovedGroups:    a.cfg.Limits.RemovedGroups,
	}
	cfg.Scheduler.MaxWorkers = a.cfg.Limits.MaxWorkers
	cfg.CollectHandles = true
	cfg.Processes, cfg.Groups = processMeter(), a.groups
	cfg.CheckMachine = newMachineCheck(a.cfg.Dir, spillDir).problems
	cfg.OfferTools = func(tools kernel.Tools) { a.tools.Store(&tools) }
	start := service.NewEmbedded
	if a.cluster != nil {
		start = a.cluster.NewNode
	} else if persistent, ok := a.control.(nodeStarter); ok {
		start = persistent.NewNode
	}
	a.node, err = start(cfg)
	return err
}

// capacity holds the resources, labels and memory limits of a node.
type capacity struct {
	request     resource.Request
	storeBytes  uint64
	labels      map[string]string
	memory      oom.Config
	gpuVariable string            // selects among the detected GPUs; empty if there are none
	gpuMonitor  kernel.GPUMonitor // nil unless the load of the GPUs can be measured
}

// capacity takes the values that the configuration leaves open from the machine, and validates the others.
func (a *Agent) capacity() (capacity, error) {
	m := machine.This()
	memory, err := m.MemoryLimit()
	if err != nil {
		a.log.Warn("cannot read the machine's memory size; assuming 8 GiB", "error", err)
	}
	c := capacity{storeBytes: a.cfg.StoreBytes}
	if c.storeBytes == 0 {
		c.storeBytes = memory / 10 * 3
	}
	cpus := a.cfg.CPUs
	if cpus == 0 && !a.cfg.NoCPUs {
		cpus = m.CPUs()
	}
	units, err := resource.Units(cpus)
	if err != nil {
		return c, fmt.Errorf("CPUs %v: %w", cpus, err)
	}
	c.request = resource.Request{CPUs: units, Memory: a.cfg.Memory, Custom: make(map[string]int64)}
	if a.cfg.Memory == 0 {
		c.request.Memory = int64(min(memory/10*7, resource.MaxMemory))
	}
	for name, q := range a.cfg.Resources {
		if c.request.Custom[name], err = resource.Units(q); err != nil {
			return c, fmt.Errorf("resource %s: %w", name, err)
		}
	}
	return c, nil
}

// Address returns the address that drivers connect to.
func (a *Agent) Address() string { return addressScheme + filepath.Join(a.cfg.Dir, nodeSocketName) }

// ServeOwner serves the driver for which the node was started, on the connection between the two, until the driver
// exits.
func (a *Agent) ServeOwner(nc net.Conn) error { return a.node.ServeOwner(nc) }

// Close stops everything that the agent started, workers first, and releases the directory. It is idempotent and may be
// called from any goroutine.
func (a *Agent) Close() error {
	a.closeOnce.Do(func() { a.closeErr = a.close() })
	return a.closeErr
}

func (a *Agent) close() error {
	var errs []error
	a.registration.Close()
	if a.listener != nil {
		if err := a.listener.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
			errs = append(errs, err)
		}
	}
	errs = append(errs, a.closeDashboard())
	if a.metrics != nil {
		errs = append(errs, a.metrics.Close())
	}
	if a.node != nil {
		errs = append(errs, a.node.Close())
	}
	if a.groups != nil {
		if err := a.groups.Close(); err != nil { // Another node may run in a group below this node's.
			a.log.Warn("some control groups stay until the next node starts", "error", err)
		}
	}
	a.running.Wait()
	if a.cluster != nil {
		if lost := a.cluster.StopHeartbeats(); !lost && a.node != nil {
			// This fails for the last servers of a cluster, which have no quorum.
			if err := a.recordShutdown(closeTimeout); err != nil {
				a.log.Warn("cannot record the shutdown; the cluster will declare this node dead", "error", err)
			}
		}
		errs = append(errs, a.cluster.Close())
	} else if a.node != nil && a.cfg.Persistent {
		errs = append(errs, a.recordShutdown(ownRecordTimeout))
	}
	if a.tracer != nil {
		ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
		errs = append(errs, a.tracer.Close(ctx))
		cancel()
	}
	if a.client != nil {
		errs = append(errs, a.client.Close())
	}
	if a.api != nil {
		a.api.close()
	}
	if a.control != nil {
		errs = append(errs, a.control.Close())
	}
	if a.nodeLog != nil {
		a.fileLog.Info("node stopped")
		errs = append(errs, a.nodeLog.Close())
	}
	if a.dir != nil {
		errs = append(errs, a.dir.close())
	}
	return errors.Join(errs...)
}
