package kernel

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/telemetry"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/system/objectstore"
)

// Unit is one CPU, one GPU or one unit of a custom resource.
const Unit = resource.Unit

const (
	// RecordRetry is the delay before a failed call to the control plane is retried.
	RecordRetry = 20 * time.Millisecond
	// RecordRetryMax limits that delay, which doubles after each failure.
	RecordRetryMax = 2 * time.Second
)

// A node starts as many workers at a time as it has cores, and at least startingMin.
const startingMin = 4 // limits.md: concurrentStarts

// Shared is what every component may use: the node's configuration and its state machines. A component that needs
// it embeds a pointer to it. Its fields never change after the node has started. The state machines need the node's
// lock.
type Shared struct {
	Config  Config // with the defaults filled in
	ID      id.Node
	Log     *slog.Logger
	Tracer  *telemetry.Tracer
	CPUs    int
	Limits  Limits
	Labels  map[string]string
	Started time.Time
	Ctx     context.Context // cancelled when the node closes, which stops background work

	Loop    *Loop
	Cluster Cluster // set before the node starts

	Lease        Lease
	DialFailures chan id.Node // the peers to which a connection has failed, for peers.Prober

	Dir       *ownership.Directory // which objects exist, and who holds them
	Sched     *scheduler.Scheduler // which task runs next, and in which worker
	Lifecycle *lifecycle.Machine   // retries, restarts, and the order of an actor's calls
	Resources *resource.Set        // the names of the node's resources
	Store     *objectstore.Store   // where the bytes of large values are
}

// newShared checks the configuration, fills in its defaults, and creates the state machines.
func newShared(ctx context.Context, cfg Config) (*Shared, error) {
	if cfg.Logger == nil {
		return nil, errors.New("the field Logger is nil")
	}
	if cfg.ControlPlane == nil {
		return nil, errors.New("the field ControlPlane is nil")
	}
	cfg.JobBytes = cmp.Or(cfg.JobBytes, defaultJobBytes)
	cfg.JobTasks = cmp.Or(cfg.JobTasks, defaultJobTasks)
	cfg.Memory = cfg.Memory.WithDefaults()
	cfg.Scheduler.MaxStarting = cmp.Or(cfg.Scheduler.MaxStarting, max(startingMin, cfg.CPUs))
	cfg.Scheduler.MaxWorkers = cmp.Or(cfg.Scheduler.MaxWorkers, cfg.defaultWorkers())
	cfg.Scheduler.MaxZeroResourceLanes = cmp.Or(cfg.Scheduler.MaxZeroResourceLanes, cfg.Scheduler.MaxWorkers)
	set := resource.NewSet()
	ledger, err := set.NewLedger(cfg.Resources)
	if err != nil {
		return nil, err
	}
	sched, err := scheduler.New(cfg.Scheduler, ledger)
	if err != nil {
		return nil, err
	}
	limits := newLimits(cfg)
	store, err := objectstore.New(objectstore.Config{CapacityBytes: cfg.StoreBytes, DiskBytes: cfg.diskBytes()})
	if err != nil {
		return nil, err
	}
	cfg.StoreBytes = store.Stats().CapacityBytes
	sh := &Shared{
		Config:       cfg,
		Cluster:      alone(),
		ID:           cfg.NodeID,
		Log:          cfg.Logger,
		Tracer:       cfg.Tracer,
		CPUs:         max(1, cfg.CPUs),
		Labels:       nodeLabels(cfg),
		Ctx:          ctx,
		Started:      time.Now(),
		Limits:       limits,
		Dir:          ownership.New(newSeed()),
		Sched:        sched,
		Resources:    set,
		Store:        store,
		DialFailures: make(chan id.Node, SuspectsMax),
	}
	sh.Lifecycle = lifecycle.New(lifecycle.Config{
		Scheduler:         sched,
		OOMRetry:          oomRetryPolicy(cfg.Memory),
		LeftoverCallGrace: int64(limits.Cancel),
		StoreBytes:        cfg.StoreBytes,
		NewExtra:          newExtras,
		FromPeer:          func(t *lifecycle.Task) bool { return TaskBehind(t).CountedByPeer() },
		Recorded:          func(t *lifecycle.Task) bool { return sh.Cluster.Tasks.CountedInRecord(TaskBehind(t)) },
		RepeatsRestart: func(a *lifecycle.Actor, e *mobulav1.ErrorValue) bool {
			return ActorOf(a).repeatsRestart(sh, e)
		},
		Seed: func(t *lifecycle.Task) uint64 {
			tid := TaskBehind(t).IDBytes()
			return binary.LittleEndian.Uint64(tid) + binary.BigEndian.Uint64(tid[8:])
		},
	})
	return sh, nil
}

func newSeed() ownership.Seed {
	var b [16]byte
	_, _ = rand.Read(b[:]) // Read never returns an error.
	return ownership.Seed{binary.LittleEndian.Uint64(b[:8]), binary.LittleEndian.Uint64(b[8:])}
}

// NodeRef identifies this epoch of the node.
func (sh *Shared) NodeRef() *mobulav1.NodeRef {
	return &mobulav1.NodeRef{NodeId: sh.ID[:], Epoch: sh.Config.Epoch}
}

// NodeDir returns the node's directory, which holds its socket.
func (sh *Shared) NodeDir() string {
	if _, path, ok := strings.Cut(sh.Config.Address, ":"); ok && filepath.IsAbs(path) {
		return filepath.Dir(path)
	}
	return os.TempDir()
}

// Clock returns the time on the node's clock: monotonic nanoseconds since the node started.
func (sh *Shared) Clock() int64 { return int64(time.Since(sh.Started)) }

// Wall converts a time on the node's clock to Unix nanoseconds.
func (sh *Shared) Wall(at int64) int64 { return sh.Started.UnixNano() + at }

// EveryCheck waits for Limits.WaitCheck, without the lock. It returns false when the node closes.
func EveryCheck(sh *Shared) bool {
	select {
	case <-sh.Ctx.Done():
		return false
	case <-time.After(sh.Limits.WaitCheck):
		return true
	}
}

// KeepsDetached reports whether detached actors and placement groups can outlive this epoch of the node.
func KeepsDetached(sh *Shared) bool { return sh.Config.Network != nil || sh.Config.Persistent }

// SweepResources frees the demands and resource names that no class of the scheduler uses. The caller must not be
// between the creation of a shape and that of its class.
func SweepResources(sh *Shared) {
	if sh.Resources.SweepDue() {
		sh.Resources.Sweep(sh.Sched.Ledger(), sh.Sched.Shapes)
	}
}
