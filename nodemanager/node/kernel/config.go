package kernel

import (
	"io"
	"log/slog"
	"maps"
	"math"
	"os/exec"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/cgroup"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/logdir"
	"github.com/mobula-dev/mobula/internal/machine"
	"github.com/mobula-dev/mobula/internal/telemetry"
	"github.com/mobula-dev/mobula/internal/topic"
	"github.com/mobula-dev/mobula/nodemanager/pure/activity"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/system/oom"
	"github.com/mobula-dev/mobula/nodemanager/system/transfer"
)

// Config configures a node. NodeID, Epoch, Resources, ControlPlane and Logger are required.
type Config struct {
	// NodeID identifies the node.
	NodeID id.Node
	// Epoch counts how often the node has started in its directory, from 1.
	Epoch uint64
	// PreviousEpoch is the control plane's record of the node from before this start. It is nil if there is none, or if
	// it is not known.
	PreviousEpoch *mobulav1.NodeRecord
	// Hostname and PID are for state listings.
	Hostname string
	PID      int
	// Build is the version that clients see.
	Build string
	// Address is how clients reach the node, for state listings.
	Address string
	// Network connects to other nodes, and NetworkAddress is where they connect to this node. Network is nil outside a
	// cluster.
	Network        Network
	NetworkAddress string
	// CountServers returns how many servers the control plane has, or 0 if that is not known. It does not block, and
	// may be nil.
	CountServers func() int
	// HeartbeatInterval is the time between the heartbeats of the cluster's nodes. It is 0 if nodes send none.
	HeartbeatInterval time.Duration
	// ExtraLease is the time by which the node's lease exceeds the shortest lease. It is added to each timeout that
	// must outlast an outage, or that waits until a node is declared dead.
	ExtraLease time.Duration
	// Persistent says that the node's directory, and the control plane's data if this node has it, are used again after
	// a restart.
	Persistent bool
	// ClusterID is the same on all nodes of a cluster. It is nil outside a cluster.
	ClusterID []byte
	// Secret is what a driver on the socket must present. If it is empty, only the driver that owns the node is
	// admitted.
	Secret []byte
	// CPUs is the number of CPUs that shared Go workers use.
	CPUs int
	// Resources is what the node has.
	Resources resource.Request
	// GPUVariable is the variable that selects among the detected GPUs. It is empty if none were detected.
	GPUVariable string
	// GPUMonitor measures the load of the node's GPUs. If it is nil, that load is not measured.
	GPUMonitor GPUMonitor
	// CheckMachine returns the current problems of the machine. It is called every few seconds, without the lock. It
	// may be nil.
	CheckMachine func() []*mobulav1.NodeProblem
	// Scheduler holds the scheduler's limits; zero fields have defaults.
	Scheduler scheduler.Config
	// Labels are what label selectors match.
	Labels map[string]string
	// Logs stores the output of workers. If it is nil, no output is stored. The caller closes it.
	Logs *logdir.Dir
	// JobBytes bounds the specs and inline values of a job; 0 is 512 MiB.
	JobBytes uint64
	// JobTasks bounds the unfinished tasks of a job; 0 is 4 million.
	JobTasks int
	// RemovedGroups bounds the removed placement groups that are listed until their jobs end; 0 is 10,000.
	RemovedGroups int
	// StoreBytes is the capacity of the object store; 0 is 30 % of the memory.
	StoreBytes uint64
	// SpillDir is where values are spilled when the store is full; "" disables spilling. SpillBytes limits the spilled
	// bytes; 0 means no limit.
	SpillDir   string
	SpillBytes uint64
	// Logger receives the node's log.
	Logger *slog.Logger
	// Tracer receives the node's spans; nil disables tracing.
	Tracer *telemetry.Tracer
	// OwnerGone is called when the driver that owns the node has exited.
	OwnerGone func()
	// Shutdown is called when a drained node can leave. It starts to stop the process, and returns at once. It may be
	// nil.
	Shutdown func(reason string)
	// FinalOutput receives the output of workers that the driver that owns the node had not written when it exited; nil
	// drops that output.
	FinalOutput io.Writer
	// ControlPlane is where jobs, actors, names and keys are recorded.
	ControlPlane mobulav1.ControlPlaneServiceClient
	// Memory says when workers are killed because memory is short.
	Memory oom.Config
	// Processes measures the workers. If it is nil, tasks and actors are not measured, and memory limits are refused.
	Processes ProcessMeter
	// Groups gives workers their control groups. It may be nil. The caller closes it after the node.
	Groups cgroup.Groups
	// OwnProcess says that this process starts no children but workers: see workerpool.Config.
	OwnProcess bool
	// OfferTools is called once while the node is created, with the only way in which such a process may start other
	// children. It may be nil.
	OfferTools func(Tools)
	// MinimalWorkerEnv makes workers inherit only workerpool.MinimalInheritEnv, instead of this process's whole
	// environment.
	MinimalWorkerEnv bool
	// CollectHandles makes the node ask Go programs to collect garbage while work waits, so that the actors that they
	// have dropped stop.
	CollectHandles bool

	// InMemory says that the node's clients are in this process, and that its connections are not sockets. The node
	// then sends no descriptors to a client that refuses them, does not check a client's user, and does not sample the
	// machine's load. Only simulations set it.
	InMemory bool
	// CheckpointDisk has the copies of large checkpoints. If it is nil, they are files in the node's directory.
	CheckpointDisk CheckpointDisk
	// AdjustLimits lets a test change the limits before the node starts; nil changes nothing.
	AdjustLimits func(*Limits)
}

// CheckpointDisk stores files under names without a slash. Its methods may be called from any goroutine.
type CheckpointDisk interface {
	// Write replaces a file. The file is either complete or absent, and it survives a power cut once Write has
	// returned.
	Write(name string, content io.Reader) error
	// Open returns the bytes of a file. The caller closes the source.
	Open(name string) (transfer.Source, error)
	// Remove deletes a file.
	Remove(name string) error
	// List returns the names of the files in order.
	List() ([]string, error)
}

// GPUMonitor knows the program that reports the load of the node's GPUs. The node runs that program, because it must
// know all its children.
type GPUMonitor interface {
	// Command returns the program's path and its arguments.
	Command() (path string, args []string)
	// Parse reads the program's output. It returns false if that does not have the load of all of the node's GPUs.
	Parse(output []byte) (activity.GPULoad, bool)
}

// ProcessMeter measures processes. It is called from any goroutine, without the node's lock.
type ProcessMeter interface {
	// Measure returns what each of these leaders of a process group uses together with its subprocesses. It leaves out
	// those that have exited.
	Measure(leaders []int) map[int]machine.ProcessUse
}

// Tools starts child processes that are not workers.
type Tools interface {
	// StartTool is workerpool.Pool.StartTool.
	StartTool(cmd *exec.Cmd) (wait func() error, err error)
}

// defaultWorkers returns the default of Scheduler.MaxWorkers: 16 for each core or one for each 64 MiB of the node's
// memory resource, whichever is more. The memory monitor, and not this limit, protects a machine from workers that are
// too large.
func (c *Config) defaultWorkers() int {
	const (
		perCore   = 16       // limits.md: workersPerCore
		bytesEach = 64 << 20 // limits.md: memoryPerWorker
		least     = 1024     // limits.md: workersLeast
		most      = 1 << 16  // limits.md: workersMost
	)
	return min(max(least, perCore*c.CPUs, int(c.Resources.Memory/bytesEach)), most)
}

// ProcessesMax returns the limit of the worker pool, which follows from Scheduler.MaxWorkers. The scheduler does not
// count blocked workers, so that nested tasks cannot deadlock. The pool has room for those too, but stops a recursion
// that never ends.
func (c *Config) ProcessesMax() int { return c.Scheduler.MaxWorkers + c.defaultWorkers() }

// diskBytes returns how many bytes the object store may spill.
func (c *Config) diskBytes() uint64 {
	switch {
	case c.SpillDir == "":
		return 0
	case c.SpillBytes == 0:
		return math.MaxInt64
	default:
		return c.SpillBytes
	}
}

// oomRetryPolicy returns the retry budget of a task that was killed for lack of memory.
func oomRetryPolicy(cfg oom.Config) lifecycle.OOMRetryPolicy {
	return lifecycle.OOMRetryPolicy{Retries: int32(cfg.Retries), Backoff: int64(cfg.RetryDelay)}
}

const (
	// NodeIDLabel is the label whose value is the node's id.
	NodeIDLabel = "mobula.dev/node-id"
	// RayNodeIDLabel is Ray's name for NodeIDLabel.
	RayNodeIDLabel = "ray.io/node-id"
	// RoleLabel is a label of every node of a cluster. Its value is ServerRole if the node runs the control plane.
	RoleLabel = topic.RoleLabel
	// ServerRole is the value of that label on a server.
	ServerRole = topic.ServerRole
)

// IsServer reports whether the node is in a cluster, and runs its control plane.
func (c *Config) IsServer() bool { return c.Network != nil && c.Labels[RoleLabel] == ServerRole }

// nodeLabels returns the configured labels of a node, together with the labels that every node has.
func nodeLabels(cfg Config) map[string]string {
	all := map[string]string{RayNodeIDLabel: cfg.NodeID.String(), NodeIDLabel: cfg.NodeID.String()}
	maps.Copy(all, cfg.Labels)
	return all
}
