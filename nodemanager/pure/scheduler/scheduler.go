package scheduler

import (
	"fmt"
	"math"

	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
)

// Units of time in nanoseconds. Pure packages may not import package time, because it has a clock.
const (
	millisecond = int64(1_000_000)
	second      = 1000 * millisecond
	minute      = 60 * second
)

// Config holds the scheduler's limits. Times are in nanoseconds. A zero field means the stated default.
type Config struct {
	// MaxWorkers bounds the number of workers that have no blocked task; default 1024.
	MaxWorkers int
	// MaxStarting bounds the workers that are being started at a time; default 4.
	MaxStarting int
	// StartAttempts is how many consecutive starts of a group may fail before its queued tasks are returned; default 3.
	StartAttempts int
	// StartBackoffNs is the pause after a group's first failed start. It doubles with each further failure; default 100
	// ms.
	StartBackoffNs int64
	// StartBackoffMaxNs bounds that pause; default 10 s.
	StartBackoffMaxNs int64
	// IdleTimeoutNs is how long a worker may have no lane before it is stopped; default 60 s.
	IdleTimeoutNs int64
	// IdleGroups is how many groups with only idle workers a job may keep. Beyond that, the workers of the least
	// recently used group are stopped; default 4.
	IdleGroups int
	// WarmWorkers is how many workers of a job are never stopped for being idle; default 1, negative for none.
	WarmWorkers int
	// PipelineTargetNs is how much work a lane may have, estimated from the mean run time of its class; default 1 ms.
	PipelineTargetNs int64
	// BacklogPipelineNs replaces PipelineTargetNs for a class that has a long queue and no competitor; default 8 ms.
	BacklogPipelineNs int64
	// MaxDepth bounds the tasks of a lane; default 256.
	MaxDepth int
	// RevokeAfterNs is how long a head may run before the tasks behind it are revoked; default 10 ms.
	RevokeAfterNs int64
	// MaxZeroResourceLanes bounds the lanes of a class that needs no resources; default 1000.
	MaxZeroResourceLanes int
	// ReserveAfterNs is how long a class may be passed over by smaller ones before it gets a reservation; default 1 s,
	// negative for never.
	ReserveAfterNs int64
	// SpillbackAfterNs is the expected wait beyond which a task may be forwarded to another node; default 10 ms.
	SpillbackAfterNs int64
	// SpillbackEveryNs is the interval between the Spillback effects for a backlog that stays; default 50 ms.
	SpillbackEveryNs int64
	// OverdueCheckNs is the interval at which queued tasks of other nodes are checked for the effect Overdue; default
	// 10 ms.
	OverdueCheckNs int64
}

const (
	defaultStartAttempts = 3      // limits.md: startAttempts
	defaultIdleTimeoutNs = minute // limits.md: idleWorker
	defaultIdleGroups    = 4      // limits.md: idleEnvironments
)

// defaults fills the zero fields.
func (c *Config) defaults() {
	set(&c.MaxWorkers, 1024)
	set(&c.MaxStarting, 4)
	set(&c.StartAttempts, defaultStartAttempts)
	set(&c.StartBackoffNs, 100*millisecond)
	set(&c.StartBackoffMaxNs, 10*second)
	set(&c.IdleTimeoutNs, defaultIdleTimeoutNs)
	set(&c.IdleGroups, defaultIdleGroups)
	set(&c.WarmWorkers, 1)
	set(&c.PipelineTargetNs, millisecond)
	set(&c.BacklogPipelineNs, 8*millisecond)
	set(&c.MaxDepth, 256)
	set(&c.RevokeAfterNs, 10*millisecond)
	set(&c.MaxZeroResourceLanes, 1000)
	set(&c.ReserveAfterNs, second)
	set(&c.SpillbackAfterNs, 10*millisecond)
	set(&c.SpillbackEveryNs, 50*millisecond)
	set(&c.OverdueCheckNs, 10*millisecond)
}

func set[T int | int64](field *T, value T) {
	if *field == 0 {
		*field = value
	}
}

// validate rejects an invalid configuration. Only WarmWorkers and ReserveAfterNs may be negative.
func (c *Config) validate() error {
	for _, f := range []struct {
		name  string
		value int64
	}{
		{"MaxWorkers", int64(c.MaxWorkers)}, {"MaxStarting", int64(c.MaxStarting)},
		{"StartAttempts", int64(c.StartAttempts)},
		{"StartBackoffNs", c.StartBackoffNs}, {"StartBackoffMaxNs", c.StartBackoffMaxNs},
		{"IdleTimeoutNs", c.IdleTimeoutNs}, {"PipelineTargetNs", c.PipelineTargetNs}, {"MaxDepth", int64(c.MaxDepth)},
		{"RevokeAfterNs", c.RevokeAfterNs}, {"MaxZeroResourceLanes", int64(c.MaxZeroResourceLanes)},
		{"IdleGroups", int64(c.IdleGroups)}, {"SpillbackAfterNs", c.SpillbackAfterNs},
		{"SpillbackEveryNs", c.SpillbackEveryNs}, {"OverdueCheckNs", c.OverdueCheckNs},
		{"BacklogPipelineNs", c.BacklogPipelineNs},
	} {
		if f.value < 0 {
			return fmt.Errorf("scheduler config: %s is negative", f.name)
		}
	}
	if longest := max(c.PipelineTargetNs, c.BacklogPipelineNs); longest > 60*minute {
		return fmt.Errorf("scheduler config: a pipeline of %d ns is above an hour", longest)
	}
	return nil
}

// EffectKind identifies the action that an Effect requests.
type EffectKind uint8

const (
	// Dispatch: send Task to Worker in Lane.
	Dispatch EffectKind = iota + 1
	// StartWorker: start a process for Worker (its Job, Kind, Env and Devices), then call WorkerStarted or
	// WorkerStartFailed.
	StartWorker
	// StopWorker: stop the process of Worker, which is idle or whose job is gone, then call WorkerGone.
	StopWorker
	// Revoke: ask Lane.Worker to give back the tasks in Lane that have not started, then call Revoked.
	Revoke
	// Infeasible: Task can never run; Scheduler.Reason says why. The task belongs to the caller again.
	Infeasible
	// Unplaceable: this node cannot run Task; Scheduler.Reason says why. The task waits for a node that can.
	//
	// If spillback is enabled, the Spillback effect of the task's class comes first, in the same event or up to
	// SpillbackEveryNs earlier. The exception is a task with missing arguments: Unplaceable comes when it is submitted,
	// and Spillback when it is queued.
	Unplaceable
	// BlockedByReservations: Task, the first in its queue, has waited a long time for resources that actors and pools
	// hold indefinitely. The task keeps waiting. A local class is reported once. A class of forwarded tasks is reported
	// sooner and repeatedly, with Class set.
	BlockedByReservations
	// StartFailed: no worker could be started for Task. The task belongs to the caller again.
	StartFailed
	// WakeAt: call Tick at Time. This replaces any earlier WakeAt.
	WakeAt
	// Warn: there are Count workers, which is more than MaxWorkers, because nested tasks are blocked.
	Warn
	// Spillback: Class has queued tasks that this node cannot run, or cannot start soon. Scheduler.Backlog counts them,
	// and TakeBacklog removes them for forwarding. The effect is emitted when the backlog appears and every
	// SpillbackEveryNs while it lasts, but only if SetSpillback has enabled it.
	Spillback
	// Overdue: Class has forwarded tasks that lack resources and will not start soon. Class.Surplus lists the tasks
	// that their owners may recall. The effect is repeated at growing intervals while there are such tasks, but only if
	// SetSpillback has enabled it.
	Overdue
)

// String returns the name of the kind.
func (k EffectKind) String() string {
	switch k {
	case Dispatch:
		return "dispatch"
	case StartWorker:
		return "start worker"
	case StopWorker:
		return "stop worker"
	case Revoke:
		return "revoke"
	case Infeasible:
		return "infeasible"
	case Unplaceable:
		return "unplaceable"
	case BlockedByReservations:
		return "blocked by reservations"
	case StartFailed:
		return "start failed"
	case WakeAt:
		return "wake at"
	case Warn:
		return "warn"
	case Spillback:
		return "spillback"
	case Overdue:
		return "overdue"
	default:
		return "unknown effect"
	}
}

// Effect is an action that the caller must perform. Fields that its kind does not mention are zero.
type Effect struct {
	Kind   EffectKind
	Task   *Task
	Lane   *Lane
	Worker *Worker
	Class  *Class
	// Time is in nanoseconds, on the clock of the events.
	Time  int64
	Count int
}

// never is a time later than any event.
const never = int64(math.MaxInt64)

// Scheduler is the local scheduler of a node. The package comment explains how it works and who may call it.
type Scheduler struct {
	cfg    Config
	ledger *resource.Ledger

	jobs       []*Job // oldest first
	ring       list[Job, *Job]
	active     int   // number of classes with queued tasks
	shortUntil int64 // no pipeline is long before this time; see laneLimit
	pipelined  laneSet
	leased     laneSet
	idle       list[Worker, *Worker] // workers without lanes, longest idle first
	newLanes   []*Lane               // lanes that the current event has opened
	reserve    reservation
	claims     claims

	poolChanges uint64 // counts the events that may have changed the ledgers of a pool

	// By priority: a job that enters the ring is charged at least this usage.
	minUsed [MaxPriority - MinPriority + 1]float64

	spillback bool     // tasks may be forwarded to other nodes
	watched   []*Class // classes that may have a backlog; empty unless spillback is enabled

	workers        int // number of workers that were started and are not gone
	blockedWorkers int // number of workers with a blocked task
	starting       int
	startsFinished uint64 // number of starts that have succeeded or failed
	stopping       int
	warnAt         int

	wake    int64 // the earliest time of an outstanding WakeAt, or never
	effects []Effect
	drained []Effect // the buffer that Effects returned last
}

// New returns a scheduler for a node's ledger. From then on, only the scheduler may change the ledger.
func New(cfg Config, ledger *resource.Ledger) (*Scheduler, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	cfg.defaults()
	s := &Scheduler{cfg: cfg, ledger: ledger, wake: never, warnAt: cfg.MaxWorkers + 1}
	s.pipelined.place, s.leased.place = pipelined, leased
	return s, nil
}

// Effects returns the effects of the events since the last call, in order. The slice is valid until the next call, so
// the caller may report events while it iterates.
func (s *Scheduler) Effects() []Effect {
	out := s.effects
	clear(s.drained) // so that finished tasks are not kept alive
	if cap(s.drained) > effectsKept {
		s.drained = nil
	}
	s.effects, s.drained = s.drained[:0], out
	return out
}

// effectsKept is the largest capacity of an effect buffer that is reused, so that one burst does not hold memory
// forever.
const effectsKept = 1 << 14

func (s *Scheduler) emit(e Effect) { s.effects = append(s.effects, e) }

// wakeAt requests a Tick at the given time, unless an earlier Tick is already requested.
func (s *Scheduler) wakeAt(at int64) {
	if at < s.wake {
		s.wake = at
		s.emit(Effect{Kind: WakeAt, Time: at})
	}
}

// Tick performs the work that is due. The caller must call it at the time of WakeAt. Extra calls are harmless.
func (s *Scheduler) Tick(now int64) {
	s.wake = never
	s.poolChanges++ // The caller may have added bundles to a pool.
	s.revokeOverdue(now)
	s.stopIdle(now)
	s.dispatch(now)
	s.reportBlocked(now)
	s.checkBacklog(now)
}

// Ledger returns the node's ledger. The caller must not change it.
func (s *Scheduler) Ledger() *resource.Ledger { return s.ledger }
