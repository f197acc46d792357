// Package head runs a head: a control plane and a node manager in one process. Both the mobula binary and the embedded node of a
// user's program are one.
//
// A head lives in a directory of its own:
//
//	pid            the process that has the directory; locked for as long as it lives
//	token          the secret of drivers and tools, made anew for each life
//	node.sock      where drivers open sessions
//	api.sock       gRPC: the state of the node, and the control plane
//	runtime/       directories and modules that jobs have sent to their workers, in this life of the node
//	metrics/       what programs count, while metrics are served; see package metrics
//	logs/          what the node says (node.log) and what its workers print; see package logdir
//	node, control/ who the node is, and what the control plane remembers; only of a durable head
//
// The node manager talks to the control plane as it would to one elsewhere, over api.sock. A member of a cluster is a head without a control plane.
// Package cluster has all that concerns other nodes, and adds files of its own.
package head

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
	"time"

	"google.golang.org/grpc"

	"github.com/mobula-dev/mobula/controlplane"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/logdir"
	"github.com/mobula-dev/mobula/internal/telemetry"
	"github.com/mobula-dev/mobula/nodemanager/resource"
	"github.com/mobula-dev/mobula/nodemanager/service"
)

// Config of a head. The zero value of each field but Dir is usable.
type Config struct {
	// Dir is the node's directory; it is made, for its owner only. One head at a time can have it.
	Dir string
	// DataDir is where what may be large goes, when Dir may be in memory: logs, and what jobs send to their workers. Empty: into Dir. A directory
	// of logs that Dir has already stays where it is.
	DataDir string
	// Durable keeps what the control plane knows in Dir, so that a later head there goes on with it. Otherwise it is kept in memory.
	Durable bool
	// CPUs is the number of CPUs that tasks may use; 0 is what the machine, or the container, gives this process.
	CPUs float64
	// NoCPUs gives the node none: tasks that need one run at other nodes.
	NoCPUs bool
	// GPUs is the number of GPUs; nil is what is found. A machine without GPUs may have some, for tests.
	GPUs *int
	// Memory is the memory that tasks may ask for in bytes; 0 is 70 % of what the machine, or the container, has.
	Memory int64
	// Resources are custom resources, in units.
	Resources map[string]float64
	// Labels are what tasks and actors may choose a node by.
	Labels map[string]string
	// MemoryThreshold is the part of the memory above which workers are ended; 0 is that of MOBULA_MEMORY_THRESHOLD, or 0.95, and 1 is never.
	MemoryThreshold float64
	// StoreBytes is the capacity of the object store; 0 is 30 % of that memory.
	StoreBytes uint64
	// SpillDir is where values go for which the store has no room; empty is where DataDir, Dir or the system's temporary files are, the first
	// that is on a disk. SpillBytes is how much may lie there: 0 keeps all in memory, nil leaves 5 % of the disk free.
	SpillDir   string
	SpillBytes *uint64
	// MetricsPort is the port of this machine at which Metrics serves what the node and the programs on it count, 0 any that is free; nil serves nothing.
	MetricsPort *int
	// Metrics is metrics.Serve. It is not called by name here, because every program in Go that embeds a node would then carry an HTTP server.
	Metrics func(port int, dir string, node mobulav1.NodeServiceServer, log *slog.Logger) (io.Closer, error) `json:"-"`
	// Shards is the least number of Raft groups that the control plane has; 0 leaves it, which is one at first.
	Shards int
	// Faults makes the node go wrong on purpose; nil does not.
	Faults Faults `json:"-"`
	// Cluster is cluster.Open, which Listen and Join need.
	Cluster OpenCluster `json:"-"`
	// Alone is cluster.OpenAlone, which a node without them needs for shards and backups.
	Alone func(context.Context, Host) (ControlPlane, error) `json:"-"`
	// Listen is where other nodes reach this one: "HOST", "HOST:PORT" or "HOST:FIRST-LAST". Empty: a head is alone, and a member listens at the
	// address from which it has reached its head.
	Listen string
	// Advertise is the address that other nodes are told, "HOST" or "HOST:PORT", where that is not where the node listens.
	Advertise string
	// Distant has the node treat others on its machine as if they were elsewhere: the bytes of values go over the network, too.
	Distant bool
	// Join makes the node a part of a cluster that exists.
	Join *Join
	// CertificateLifetime is for how long the certificates of a head's cluster are valid; they are renewed in time. 0 is a day.
	CertificateLifetime time.Duration
	// OutageTimeout is how long the node keeps its work while it is certain that its several servers have no leader. 0 is five minutes.
	OutageTimeout time.Duration
	// Lost is called once when the node has lost its cluster, and must end; it returns at once.
	Lost func(error) `json:"-"`
	// Build is the version that clients see.
	Build string
	// Logger takes the log; nil is slog.Default.
	Logger *slog.Logger `json:"-"`
	// OwnerGone is called when the driver on whose behalf the node was started has ended.
	OwnerGone func() `json:"-"`
	// LastWords has the node write to its standard error what workers have printed for a driver that ended without reading it.
	LastWords bool
	// Shutdown is called, maybe more than once, when somebody asks over the API that the node end; it returns at once, and the head
	// is closed by whoever opened it. Nil refuses: the node belongs to a driver and ends with it.
	Shutdown func(reason string) `json:"-"`
}

// Head is a running head.
type Head struct {
	cfg       Config
	log       *slog.Logger
	dir       *directory
	control   ControlPlane // nil unless the node is alone
	cluster   Cluster      // nil when the node is alone
	api       *api
	client    *grpc.ClientConn // the node's own to the API
	records   mobulav1.ControlPlaneServiceClient
	tracer    *telemetry.Tracer
	logs      *logdir.Dir
	nodeLog   *logdir.File
	diary     *slog.Logger // writes to nodeLog only
	node      *service.Node
	metrics   io.Closer // nil when none are served
	listener  net.Listener
	running   sync.WaitGroup
	closeOnce sync.Once
	closeErr  error
}

// closeTimeout bounds each of the steps of Close that wait for somebody else.
const closeTimeout = 2 * time.Second

// Open starts a head and returns when it serves. It fails with a *LockedError if a head has the directory. ctx bounds the start.
func Open(ctx context.Context, cfg Config) (*Head, error) {
	if cfg.Logger == nil {
		cfg.Logger = slog.Default()
	}
	dir, err := filepath.Abs(cfg.Dir)
	if err != nil || cfg.Dir == "" {
		return nil, errors.Join(errors.New("open head: no directory is given"), err)
	}
	cfg.Dir = dir
	h := &Head{cfg: cfg, log: cfg.Logger}
	if err := h.open(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("open head in %s: %w", cfg.Dir, err), h.Close())
	}
	return h, nil
}

func (h *Head) open(ctx context.Context) error {
	err := h.cfg.checkCluster()
	if err != nil {
		return err
	}
	if h.dir, err = openDirectory(h.cfg.Dir, h.cfg.Durable); err != nil {
		return err
	}
	if err := h.openLogs(); err != nil {
		return err
	}
	capacity, err := h.capacity()
	if err != nil {
		return err
	}
	if err := h.addAccelerators(ctx, &capacity); err != nil {
		return err
	}
	if capacity.memory, err = h.memoryMonitor(); err != nil {
		return err
	}
	state, err := h.openControl(ctx)
	if err != nil {
		return err
	}
	led, err := h.connectControl(ctx)
	if err != nil {
		return err
	}
	if h.cfg.Durable && led {
		h.reportPast(ctx)
		if err := h.forgetMembers(ctx); err != nil {
			h.log.Warn("members of an earlier life are still listed", "error", err)
		}
	}
	if err := h.dropSnapshots(); err != nil {
		return err
	}
	if err := h.openNode(ctx, capacity); err != nil {
		return err
	}
	state.Attach(h.node)
	if h.cluster != nil {
		h.cluster.Serve(h.node, state, led)
	}
	if err := h.openMetrics(state); err != nil {
		return err
	}
	if h.listener, err = listen(filepath.Join(h.cfg.Dir, nodeSocketName)); err != nil {
		return fmt.Errorf("listen for drivers: %w", err)
	}
	h.running.Go(func() {
		if err := h.node.Accept(h.listener); err != nil {
			h.log.Error("no more drivers are accepted", "error", err)
		}
	})
	return nil
}

// openControl opens the control plane, or the node's part in its cluster, and serves that and the state of the node on the API's socket.
func (h *Head) openControl(ctx context.Context) (_ *service.State, err error) {
	control := controlplane.Config{Dir: filepath.Join(h.cfg.Dir, controlName), InMemory: !h.cfg.Durable, Logger: h.log}
	host := Host{Config: h.cfg, Ref: h.refOf(), Control: control, Log: h.log}
	about := service.StateConfig{Shutdown: h.cfg.Shutdown}
	if h.cfg.Durable && h.cfg.Serves() {
		about.ControlDir = control.Dir
	}
	var part registrar
	if h.cfg.alone() {
		if h.control, err = openAlone(ctx, host); err != nil {
			return nil, err
		}
		part = h.control
	} else {
		if h.cluster, err = h.cfg.Cluster(ctx, host); err != nil {
			return nil, err
		}
		part, about.MayLeave = h.cluster, h.cluster.MayLeave
	}
	state := service.NewState(about)
	h.api, err = openAPI(h.cfg.Dir, h.dir.token, h.log, h.cfg.Faults, part, state)
	return state, err
}

// connectControl makes the node's client of the control plane, and reports whether that has a leader.
func (h *Head) connectControl(ctx context.Context) (led bool, err error) {
	if h.client, err = connect(socketOf(h.cfg.Dir), h.api.nodeToken); err != nil {
		return false, err
	}
	conn, led := grpc.ClientConnInterface(h.client), true
	if h.cluster != nil {
		conn, led, err = h.cluster.Connect(ctx, h.client)
	}
	h.records = mobulav1.NewControlPlaneServiceClient(conn)
	return led, err
}

// openLogs makes the directory of logs, and writes the node's own there too.
func (h *Head) openLogs() error {
	if err := linkData(h.cfg.Dir, h.cfg.DataDir, logsName); err != nil {
		return err
	}
	var err error
	if h.logs, err = logdir.Open(filepath.Join(h.cfg.Dir, logsName), logdir.Limits{}); err != nil {
		return err
	}
	h.nodeLog = h.logs.Create(nodeLogName)
	h.diary = slog.New(slog.NewTextHandler(h.nodeLog, nil))
	h.diary.Info("node begins", "node", h.dir.node, "life", h.dir.epoch, "pid", os.Getpid(), "version", h.cfg.Build)
	h.log = slog.New(slog.NewMultiHandler(h.cfg.Logger.Handler(), h.diary.Handler()))
	return nil
}

// dropSnapshots removes what the jobs of an earlier life of the node have sent to their workers, which took no care of it.
func (h *Head) dropSnapshots() error {
	dirs := []string{h.cfg.Dir}
	if h.cfg.DataDir != "" {
		dirs = append(dirs, h.cfg.DataDir)
	}
	for _, dir := range dirs {
		old := filepath.Join(dir, "runtime.old")
		err := os.Rename(filepath.Join(dir, snapshotsName), old)
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // the node was killed before it had removed those of the life before
			err = errors.Join(os.RemoveAll(old), os.Rename(filepath.Join(dir, snapshotsName), old))
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("drop old snapshots: %w", err)
		}
		h.running.Go(func() {
			if err := os.RemoveAll(old); err != nil {
				h.log.Warn("old snapshots could not be removed", "error", err)
			}
		})
	}
	return linkData(h.cfg.Dir, h.cfg.DataDir, snapshotsName)
}

// openNode starts the node manager.
func (h *Head) openNode(ctx context.Context, capacity capacity) error {
	var err error
	h.tracer, err = telemetry.Open(ctx, telemetry.Config{Service: "mobula", Version: h.cfg.Build, Role: "node", NodeID: h.dir.node})
	if err != nil {
		h.log.Warn("tracing is off", "error", err)
	}
	hostname, err := os.Hostname()
	if err != nil {
		hostname = "unknown"
	}
	var lastWords io.Writer
	if h.cfg.LastWords {
		lastWords = os.Stderr
	}
	spillDir, spillBytes := h.spilling()
	cfg := service.Config{
		NodeID: h.dir.node, Epoch: h.dir.epoch, Hostname: hostname, PID: os.Getpid(), Build: h.cfg.Build, Address: h.Address(),
		Secret: h.dir.token, CPUs: runtime.GOMAXPROCS(0), Resources: capacity.request, StoreBytes: capacity.storeBytes,
		Labels: capacity.labels, Memory: capacity.memory, Logs: h.logs, SpillDir: spillDir, SpillBytes: spillBytes,
		Logger: h.log, Tracer: h.tracer, OwnerGone: h.cfg.OwnerGone, LastWords: lastWords, ControlPlane: h.records, OwnProcess: true,
	}
	if h.cluster != nil {
		h.cluster.Configure(&cfg)
	}
	h.node, err = service.New(cfg)
	return err
}

// capacity is what a node has.
type capacity struct {
	request    resource.Request
	storeBytes uint64
	labels     map[string]string
	memory     service.MemoryMonitor
}

// capacity fills in what the configuration leaves to the machine, and checks the rest.
func (h *Head) capacity() (capacity, error) {
	m := thisMachine(h.log)
	c := capacity{storeBytes: h.cfg.StoreBytes}
	if c.storeBytes == 0 {
		c.storeBytes = m.memory / 10 * 3
	}
	cpus := h.cfg.CPUs
	if cpus == 0 && !h.cfg.NoCPUs {
		cpus = m.cpus
	}
	units, err := resource.Units(cpus)
	if err != nil {
		return c, fmt.Errorf("CPUs %v: %w", cpus, err)
	}
	c.request = resource.Request{CPUs: units, Memory: h.cfg.Memory, Custom: make(map[string]int64)}
	if h.cfg.Memory == 0 {
		c.request.Memory = int64(min(m.memory/10*7, resource.MaxMemory))
	}
	for name, q := range h.cfg.Resources {
		if c.request.Custom[name], err = resource.Units(q); err != nil {
			return c, fmt.Errorf("resource %s: %w", name, err)
		}
	}
	return c, nil
}

// Address returns what drivers connect to.
func (h *Head) Address() string { return addressScheme + filepath.Join(h.cfg.Dir, nodeSocketName) }

// ServeOwner serves the driver on whose behalf the head was started, on the descriptor between the two, until it ends.
func (h *Head) ServeOwner(nc net.Conn) error { return h.node.ServeOwner(nc) }

// Close ends everything that the head has started, workers first, and gives the directory back. It is idempotent and may be called
// from any goroutine.
func (h *Head) Close() error {
	h.closeOnce.Do(func() { h.closeErr = h.close() })
	return h.closeErr
}

func (h *Head) close() error {
	var errs []error
	if h.listener != nil {
		if err := h.listener.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
			errs = append(errs, err)
		}
	}
	if h.metrics != nil {
		errs = append(errs, h.metrics.Close())
	}
	if h.node != nil {
		errs = append(errs, h.node.Close())
	}
	h.running.Wait()
	if h.cluster != nil {
		if lost := h.cluster.Hush(); !lost && h.node != nil {
			if err := h.recordEnd(); err != nil { // the last servers of a cluster have nobody to tell
				h.log.Warn("the cluster will take this node for lost", "error", err)
			}
		}
		errs = append(errs, h.cluster.Close())
	} else if h.node != nil && h.cfg.Durable {
		errs = append(errs, h.recordEnd())
	}
	if h.tracer != nil {
		ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
		errs = append(errs, h.tracer.Close(ctx))
		cancel()
	}
	if h.client != nil {
		errs = append(errs, h.client.Close())
	}
	if h.api != nil {
		h.api.close()
	}
	if h.control != nil {
		errs = append(errs, h.control.Close())
	}
	if h.nodeLog != nil {
		h.diary.Info("node ends")
		errs = append(errs, h.nodeLog.Close())
	}
	if h.dir != nil {
		errs = append(errs, h.dir.close())
	}
	return errors.Join(errs...)
}
