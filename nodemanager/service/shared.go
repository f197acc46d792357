package service

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/lease"
	"github.com/mobula-dev/mobula/internal/telemetry"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/objectstore"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/resource"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/stateapi"
	"github.com/mobula-dev/mobula/nodemanager/transfer"
)

// shared is what every component may use: the node's configuration and its state machines. Each component embeds a
// pointer to it. Its fields never change after newShared. The state machines need the node's lock.
type shared struct {
	cfg     Config // with the defaults filled in
	id      id.Node
	log     *slog.Logger
	tracer  *telemetry.Tracer
	cpus    int
	limits  limits
	labels  map[string]string
	started time.Time
	ctx     context.Context // cancelled when the node closes, which stops background work

	peering      peeringMethods
	lease        nodeLease
	dialFailures chan id.Node // the peers to which a connection has failed, for reachabilityProber

	dir       *ownership.Directory // which objects exist, and who holds them
	sched     *scheduler.Scheduler // which task runs next, and in which worker
	lifecycle *lifecycle.Machine   // retries, restarts, and the order of an actor's calls
	resources *resource.Set        // the names of the node's resources
	store     *objectstore.Store   // where the bytes of large values are
	nodes     *nodeKinds           // which nodes of the cluster have accelerators
}

// A call to the control plane that fails is retried after recordRetry. The delay then doubles up to recordRetryMax.
const recordRetry, recordRetryMax = 20 * time.Millisecond, 2 * time.Second

// A node starts as many workers at a time as it has cores, and at least startingMin.
const startingMin = 4 // limits.md: concurrentStarts

// These constants limit what a client may send in a call.
const (
	nameBytesMax   = 256       // limits.md: name
	labelsMax      = 64        // limits.md: labels
	callArgsMax    = 10_000    // limits.md: callArguments
	callReturnsMax = 10_000    // limits.md: callArguments
	inlineBytesMax = 100 << 10 // limits.md: inlineValue
)

// These constants are the defaults of a job's budget.
const (
	defaultJobBytes = 512 << 20 // limits.md: jobBytes
	defaultJobTasks = 4 << 20   // limits.md: jobTasks
)

// limits are the bounds on what clients may send, and on how long the node waits for others. docs/reference/limits.md
// lists those that users can reach.
type limits struct {
	name, labels, templates, maxCallSite, callSites, args int
	returns                                               uint32
	backlog                                               int // see backlogMax

	claim     time.Duration // how long an actor waits for its name before it fails
	answer    time.Duration // how long a query waits for the control plane
	refusal   time.Duration // how long the first refusal of a template lasts
	hello     time.Duration // see helloTimeout
	cancel    time.Duration // see cancelGrace
	interrupt time.Duration // see interruptGrace
	lost      time.Duration // see lostGrace
	barrier   time.Duration // see barrierTimeout
	transfer  time.Duration // see transferTimeout
	settle    time.Duration // how long the holds of a dead node stay at most: two leases
	reserve   time.Duration // see reserveTimeout
	spread    time.Duration // see spreadWait
	peer      time.Duration // see stateapi.PeerTimeout
	collect   time.Duration // see objectstore.Config.CollectInterval
	stuck     time.Duration // see objectstore.Config.StuckMax
	waitCheck time.Duration // see waitCheckInterval
}

// newLimits returns the limits of a node.
func newLimits(cfg Config) limits {
	answer := queryTimeout + cfg.ExtraLease
	if cfg.Network == nil && !cfg.Persistent {
		answer = localQueryTimeout
	}
	l := limits{
		name:        nameBytesMax,
		labels:      labelsMax,
		templates:   65_535,
		maxCallSite: 4096,
		callSites:   65_535,
		args:        callArgsMax,
		returns:     callReturnsMax,
		backlog:     backlogMax,
		claim:       answer,
		answer:      answer,
		refusal:     refusalLifetime,
		cancel:      cancelGrace,
		interrupt:   interruptGrace,
		lost:        lostGrace,
		barrier:     barrierTimeout,
		transfer:    transferTimeout + cfg.ExtraLease,
		reserve:     reserveTimeout,
		spread:      spreadWait,
		waitCheck:   waitCheckInterval,
		settle:      2 * (lease.Shortest + cfg.ExtraLease),
		hello:       helloTimeout,
		peer:        stateapi.PeerTimeout,
		collect:     objectstore.DefaultCollectInterval,
		stuck:       objectstore.DefaultStuckMax,
	}
	if cfg.adjustLimits != nil {
		cfg.adjustLimits(&l)
	}
	return l
}

// nodeRef identifies this epoch of the node.
func (sh *shared) nodeRef() *mobulav1.NodeRef {
	return &mobulav1.NodeRef{NodeId: sh.id[:], Epoch: sh.cfg.Epoch}
}

// directory returns the node's directory, which holds its socket.
func (sh *shared) directory() string {
	if _, path, ok := strings.Cut(sh.cfg.Address, ":"); ok && filepath.IsAbs(path) {
		return filepath.Dir(path)
	}
	return os.TempDir()
}

// sweepResources frees the demands and resource names that no class of the scheduler uses. The caller must not be
// between the creation of a shape and that of its class.
func sweepResources(sh *shared) {
	if sh.resources.SweepDue() {
		sh.resources.Sweep(sh.sched.Ledger(), sh.sched.Shapes)
	}
}

// clock returns the time on the node's clock: monotonic nanoseconds since the node started.
func (sh *shared) clock() int64 { return int64(time.Since(sh.started)) }

// wall converts a time on the node's clock to Unix nanoseconds.
func (sh *shared) wall(at int64) int64 { return sh.started.UnixNano() + at }

// newShared checks the configuration, fills in its defaults, and creates the state machines.
func newShared(ctx context.Context, cfg Config) (*shared, error) {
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
	store, err := objectstore.New(objectstore.Config{
		CapacityBytes:   cfg.StoreBytes,
		DiskBytes:       cfg.diskBytes(),
		CollectInterval: limits.collect,
		StuckMax:        limits.stuck,
	})
	if err != nil {
		return nil, err
	}
	cfg.StoreBytes = store.Stats().CapacityBytes
	return &shared{
		cfg:          cfg,
		id:           cfg.NodeID,
		log:          cfg.Logger,
		tracer:       cfg.Tracer,
		cpus:         max(1, cfg.CPUs),
		labels:       nodeLabels(cfg),
		ctx:          ctx,
		started:      time.Now(),
		nodes:        new(nodeKinds),
		limits:       limits,
		dir:          ownership.New(newSeed()),
		sched:        sched,
		resources:    set,
		store:        store,
		dialFailures: make(chan id.Node, suspectsMax),
		lifecycle: lifecycle.New(lifecycle.Config{
			Scheduler:         sched,
			OOMRetry:          oomRetryPolicy(cfg.Memory),
			LeftoverCallGrace: int64(limits.cancel),
			StoreBytes:        cfg.StoreBytes,
			NewExtra:          newExtras,
			FromPeer:          func(t *lifecycle.Task) bool { return taskBehind(t).countedByPeer() },
			Recorded:          func(t *lifecycle.Task) bool { return countedInRecord(taskBehind(t)) },
			Seed: func(t *lifecycle.Task) uint64 {
				tid := taskBehind(t).idBytes()
				return binary.LittleEndian.Uint64(tid) + binary.BigEndian.Uint64(tid[8:])
			},
		}),
	}, nil
}

func newSeed() ownership.Seed {
	var b [16]byte
	_, _ = rand.Read(b[:]) // Read never returns an error.
	return ownership.Seed{binary.LittleEndian.Uint64(b[:8]), binary.LittleEndian.Uint64(b[8:])}
}

// transferClient returns a client that pulls bytes from another node.
func (sh *shared) transferClient(node id.Node, address string) *transfer.Client {
	return newTransferClient(sh, node, address, transfer.Config{})
}

func newTransferClient(sh *shared, node id.Node, address string, cfg transfer.Config) *transfer.Client {
	return transfer.NewClient(func(ctx context.Context) (net.Conn, error) {
		return dialPeer(ctx, sh, node, address, ProtocolBulk)
	}, cfg)
}

// stateDialer returns the function that connects to the state API of a peer, or nil if the node is not in a cluster.
func (sh *shared) stateDialer() stateapi.Dialer {
	if sh.cfg.Network == nil {
		return nil
	}
	return func(ctx context.Context, node id.Node, address string) (net.Conn, error) {
		return dialPeer(ctx, sh, node, address, ProtocolState)
	}
}
