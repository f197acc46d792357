// Package oom is the node's memory monitor. When the machine or the container is about to run out of memory, the
// monitor kills the workers that package victim chooses, before the kernel's OOM killer picks a process.
//
// The tasks of a killed worker are retried after a delay. These retries have their own budget and do not count against
// max_retries, because other tasks may have used the memory. Package lifecycle applies that budget.
//
// Invariants:
//   - The monitor reads the memory use only while the node has workers. At most one check is scheduled or running.
//   - It kills a worker only if no cached copy can be evicted, and only after the previous victims have exited.
//   - The reason for a kill does not say what other jobs run.
//
// Locking: the node's lock guards the monitor's state. Checks run on a timer's goroutine, and call the Source without
// that lock.
package oom

import (
	"cmp"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/pure/victim"
)

// Config says when workers are killed, and how their tasks are retried. The zero value is usable.
type Config struct {
	// Threshold is the fraction of the memory above which a worker is killed; 0 means 0.95. A value of 1 or more turns
	// the monitor off.
	Threshold float64
	// Interval is the time between two checks; 0 means 250 ms.
	Interval time.Duration
	// Retries is how often a task is retried after it was killed for lack of memory; 0 means 8, and a negative value
	// means no limit.
	Retries int
	// NoRetries means that such a task is never retried. It takes precedence over Retries.
	NoRetries bool
	// RetryDelay is the delay before the first such retry; 0 means one second. It doubles with each retry, up to a
	// minute.
	RetryDelay time.Duration
	// RetriableFirst selects the policy victim.ChooseRetriableFirst instead of victim.Choose.
	RetriableFirst bool
	// Source reports the memory use; nil means the operating system.
	Source Source
}

const (
	defaultThreshold = 0.95 // limits.md: memoryThreshold
	defaultRetries   = 8    // limits.md: memoryRetries
)

// WithDefaults returns the configuration with a default in each zero field.
func (c Config) WithDefaults() Config {
	c.Threshold, c.Interval = cmp.Or(c.Threshold, defaultThreshold), cmp.Or(c.Interval, 250*time.Millisecond)
	c.Retries, c.RetryDelay = cmp.Or(c.Retries, defaultRetries), cmp.Or(c.RetryDelay, time.Second)
	if c.NoRetries {
		c.Retries = 0
	}
	if c.Source == nil {
		c.Source = systemSource()
	}
	return c
}

// Source reports memory use, in bytes. Its methods are called from one goroutine at a time, without the node's lock.
type Source interface {
	// Use returns the use and the limit of the machine or the container, whichever is fuller. Reclaimable memory does
	// not count as used.
	Use() (used, total uint64, err error)
	// Groups returns the private memory of the process groups with these ids.
	Groups(pids []int) map[int]uint64
}

// Loop is the node's event loop. Lock and Unlock take and release the node's lock.
type Loop interface {
	sync.Locker
	// Event runs f under the node's lock, and then applies the effects that f has caused.
	Event(f func())
	// Closing reports whether the node is closing. It needs the node's lock.
	Closing() bool
}

// Host is the node whose memory is monitored. Its methods are called under the node's lock.
type Host interface {
	// HasWorkers reports whether the node has a ready worker. An idle worker counts, because a thread that a task has
	// left can still take memory.
	HasWorkers() bool
	// Workers returns the ready workers, in a deterministic order. It leaves their Bytes and Spared zero.
	Workers() []*victim.Worker
	// StoreBytes returns the memory of the object store.
	StoreBytes() uint64
	// Now returns the time on the node's clock.
	Now() int64
	// HasWorker reports whether a worker exists, which it does until the node has handled its exit.
	HasWorker(id.Worker) bool
	// EvictCache evicts cached copies of remote objects, and reports whether there were any.
	EvictCache() bool
	// Kill kills a worker, whose tasks then report the reason. It returns false if the worker has exited, is already
	// being killed, or is no longer idle although it was described so.
	Kill(worker *victim.Worker, reason string) bool
}

// Monitor checks the memory use of a node, and kills a worker when it is too high.
type Monitor struct {
	cfg  Config
	host Host
	log  *slog.Logger

	loop     Loop        // its lock guards the fields below
	watching bool        // a check is scheduled or running
	killed   []id.Worker // the victims of the latest check that had any
	history  victim.History
}

// New returns a monitor that is idle until Watch is called.
func New(cfg Config, loop Loop, host Host, log *slog.Logger) *Monitor {
	return &Monitor{cfg: cfg.WithDefaults(), host: host, log: log, loop: loop}
}

// Watch starts periodic checks, which continue until the node has no workers. The node calls it under its lock whenever
// it dispatches a task.
func (m *Monitor) Watch() {
	if m.watching || m.cfg.Threshold >= 1 || m.loop.Closing() {
		return
	}
	m.watching = true
	time.AfterFunc(m.cfg.Interval, m.check)
}

// Watching reports whether a check is scheduled or running. It needs the node's lock.
func (m *Monitor) Watching() bool { return m.watching }

// check frees memory if its use is above the threshold, and schedules the next check.
func (m *Monitor) check() {
	m.loop.Lock()
	closing := m.loop.Closing()
	m.loop.Unlock()
	if closing {
		return
	}
	used, total, err := m.cfg.Source.Use()
	var workers []*victim.Worker
	if err == nil && total > 0 && float64(used) > m.cfg.Threshold*float64(total) {
		workers = m.measureWorkers()
	}
	m.loop.Event(func() {
		m.watching = false
		if err != nil {
			m.log.Warn("cannot read the memory use, so the memory monitor is paused", "error", err)
			return // the next task calls Watch again
		}
		if len(workers) > 0 && !m.host.EvictCache() {
			m.kill(victim.Shortage{Used: used, Total: total, Threshold: m.cfg.Threshold, Store: m.host.StoreBytes()},
				workers)
		}
		if m.host.HasWorkers() {
			m.Watch()
		}
	})
}

// measureWorkers returns the workers with their memory use. It takes the node's lock.
func (m *Monitor) measureWorkers() []*victim.Worker {
	m.loop.Lock()
	workers := m.host.Workers()
	m.loop.Unlock()
	pids := make([]int, len(workers))
	for i, w := range workers {
		pids[i] = w.PID
	}
	bytes := m.cfg.Source.Groups(pids)
	for _, w := range workers {
		w.Bytes = bytes[w.PID]
	}
	return workers
}

// kill kills the idle workers and the chosen victim, unless an earlier victim has not exited yet.
func (m *Monitor) kill(s victim.Shortage, workers []*victim.Worker) {
	if slices.ContainsFunc(m.killed, m.host.HasWorker) {
		return
	}
	m.killed = m.killed[:0]
	m.history.Recall(workers, m.host.Now())
	choose := victim.Choose
	if m.cfg.RetriableFirst {
		choose = victim.ChooseRetriableFirst
	}
	chosen := choose(s, workers)
	for _, w := range workers {
		if w.Idle && m.host.Kill(w, "it was idle, and the node ran short of memory") {
			m.killed = append(m.killed, w.ID)
			m.log.Info("killed an idle worker because the node is low on memory", "pid", w.PID, "bytes", w.Bytes)
		}
	}
	if chosen != nil && m.host.Kill(chosen, victim.Reason(s, chosen, workers)) {
		m.killed = append(m.killed, chosen.ID)
		m.history.Killed(chosen, workers, m.host.Now())
		m.log.Warn("killed a worker because the node is low on memory", "worker", chosen.ID, "pid", chosen.PID,
			"ran", chosen.Running, "bytes", chosen.Bytes, "used", s.Used, "total", s.Total)
	}
}
