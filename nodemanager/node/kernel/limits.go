package kernel

import (
	"time"

	"github.com/mobula-dev/mobula/internal/lease"
	"github.com/mobula-dev/mobula/nodemanager/system/stateapi"
)

// These constants limit what a client may send in a call.
const (
	nameBytesMax   = 256       // limits.md: name
	labelsMax      = 64        // limits.md: labels
	callArgsMax    = 10_000    // limits.md: callArguments
	callReturnsMax = 10_000    // limits.md: callArguments
	InlineBytesMax = 100 << 10 // limits.md: inlineValue
)

// These constants are the defaults of a job's budget.
const (
	defaultJobBytes = 512 << 20 // limits.md: jobBytes
	defaultJobTasks = 4 << 20   // limits.md: jobTasks
)

// QueryTimeout limits how long a query waits for the control plane.
const QueryTimeout = 10 * time.Second // limits.md: query

// localQueryTimeout replaces QueryTimeout if the control plane is in the node's memory. Only an overloaded machine
// can delay the answer.
const localQueryTimeout = time.Minute // limits.md: localQuery

// helloTimeout is how long a client may take to send Hello. A client that exits is noticed at once, so the limit can
// allow for an overloaded machine.
const helloTimeout = time.Minute

// backlogMax is how many bytes may wait for a session before the node postpones the inline values that it can send
// later. It is an eighth of wire.DefaultOutMax, which leaves room for pushed results (64 MiB) and for the inline
// arguments of 1,024 calls (100 MiB).
const backlogMax = 32 << 20 // limits.md: driverBacklog

// cancelGrace is how long a cancelled task may keep running before it is abandoned.
const cancelGrace = time.Second // limits.md: cancelGrace

// interruptGrace replaces cancelGrace for Python, where the function gets a KeyboardInterrupt and may clean up.
const interruptGrace = 5 * time.Second // limits.md: interruptGrace

// lostGrace is how long a process may take to exit by itself after its session has closed.
const lostGrace = time.Second

// waitCheckInterval is the time between two checks for work that waits for a limit, and for problems of the machine.
const waitCheckInterval = 2 * time.Second

// barrierTimeout is how long the frames behind a commit barrier wait for the control plane. After that they are sent,
// and no frame is held until the control plane has caught up.
const barrierTimeout = time.Second

// reserveTimeout is how long a node may take to reserve its bundles of a placement group, unless they wait for running
// tasks.
const reserveTimeout = 3 * time.Second

// TransferTimeout is how long the transfer of objects to a new owner waits for the control plane. It allows for an
// election, because the lost node may have been the leader, and for a slow machine. It is shorter than
// execution.LookupTimeout, for which other borrowers wait for the new owner.
const TransferTimeout = 25 * time.Second // limits.md: ownerTransfer

const (
	// refusalLifetime is how long a node remembers at first which peers have refused the tasks of a template.
	refusalLifetime = 5 * time.Second
	// RefusalLifetimeMax limits that time, which doubles with each expiry. So even nodes that need minutes to refuse
	// have all refused at some point, and the tasks fail.
	RefusalLifetimeMax = 30 * time.Minute
)

// spreadWait is how long the first tasks that are spread over the cluster wait for their job's links to other nodes.
const spreadWait = time.Second

// Limits are the bounds on what clients may send, and on how long the node waits for others. docs/reference/limits.md
// lists those that users can reach.
type Limits struct {
	Name        int    // see nameBytesMax
	Labels      int    // see labelsMax
	Templates   int    // how many templates a session may register
	MaxCallSite int    // the size of a call site, in bytes
	CallSites   int    // how many call sites a session may register
	Args        int    // see callArgsMax
	Returns     uint32 // see callReturnsMax
	Backlog     int    // see backlogMax

	Claim     time.Duration // how long an actor waits for its name before it fails
	Answer    time.Duration // how long a query waits for the control plane
	Refusal   time.Duration // see refusalLifetime
	Hello     time.Duration // see helloTimeout
	Cancel    time.Duration // see cancelGrace
	Interrupt time.Duration // see interruptGrace
	Lost      time.Duration // see lostGrace
	Barrier   time.Duration // see barrierTimeout
	Transfer  time.Duration // see TransferTimeout
	Settle    time.Duration // how long each wait before the release of a dead node's holds may last: two leases
	Reserve   time.Duration // see reserveTimeout
	Spread    time.Duration // see spreadWait
	Peer      time.Duration // see stateapi.PeerTimeout
	WaitCheck time.Duration // see waitCheckInterval
}

// newLimits returns the limits of a node.
func newLimits(cfg Config) Limits {
	answer := QueryTimeout + cfg.ExtraLease
	if cfg.Network == nil && !cfg.Persistent {
		answer = localQueryTimeout
	}
	l := Limits{
		Name:        nameBytesMax,
		Labels:      labelsMax,
		Templates:   65_535,
		MaxCallSite: 4096,
		CallSites:   65_535,
		Args:        callArgsMax,
		Returns:     callReturnsMax,
		Backlog:     backlogMax,
		Claim:       answer,
		Answer:      answer,
		Refusal:     refusalLifetime,
		Cancel:      cancelGrace,
		Interrupt:   interruptGrace,
		Lost:        lostGrace,
		Barrier:     barrierTimeout,
		Transfer:    TransferTimeout + cfg.ExtraLease,
		Reserve:     reserveTimeout,
		Spread:      spreadWait,
		WaitCheck:   waitCheckInterval,
		Settle:      2 * (lease.Shortest + cfg.ExtraLease),
		Hello:       helloTimeout,
		Peer:        stateapi.PeerTimeout,
	}
	if cfg.AdjustLimits != nil {
		cfg.AdjustLimits(&l)
	}
	return l
}
