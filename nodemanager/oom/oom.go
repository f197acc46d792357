// Package oom is the node's memory monitor. When the machine or the container is about to run out of memory, the
// monitor kills a worker of its choice, before the kernel's OOM killer picks a process.
//
// The tasks of a killed worker are retried after a delay. These retries have their own budget and do not count against
// max_retries, because other tasks may have used the memory. Package lifecycle applies that budget.
//
// Invariants:
//   - The monitor reads the memory use only while a worker has a task or an actor. At most one check is scheduled or
//     running.
//   - It kills a worker only if no cached copy can be evicted, and only after the previous victim has exited.
//   - The reason for a kill names only workers of the victim's job.
//
// Locking: the node's lock guards the monitor's state. Checks run on a timer's goroutine, and call the Source without
// that lock.
package oom

import (
	"cmp"
	"log/slog"
	"sync"
	"time"

	"github.com/mobula-dev/mobula/internal/id"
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
	// RetryDelay is the delay before the first such retry; 0 means one second. It doubles with each retry, up to a
	// minute.
	RetryDelay time.Duration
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
	// Busy reports whether any worker has a task or an actor.
	Busy() bool
	// BusyWorkers returns the ready workers that have a task or an actor, in a deterministic order. It leaves their
	// Bytes zero.
	BusyWorkers() []Worker
	// HasWorker reports whether a worker exists, which it does until the node has handled its exit.
	HasWorker(id.Worker) bool
	// EvictCache evicts cached copies of remote objects, and reports whether there were any.
	EvictCache() bool
	// Kill kills a worker, whose tasks then report the reason. It returns false if the worker has exited or is already
	// being killed.
	Kill(worker id.Worker, reason string) bool
}

// Monitor checks the memory use of a node, and kills a worker when it is too high.
type Monitor struct {
	cfg  Config
	host Host
	log  *slog.Logger

	loop       Loop // its lock guards the fields below
	watching   bool // a check is scheduled or running
	lastVictim id.Worker
}

// New returns a monitor that is idle until Watch is called.
func New(cfg Config, loop Loop, host Host, log *slog.Logger) *Monitor {
	return &Monitor{cfg: cfg.WithDefaults(), host: host, log: log, loop: loop}
}

// Watch starts periodic checks, which continue until no worker is busy. The node calls it under its lock whenever it
// dispatches a task.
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
	var workers []Worker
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
			m.killVictim(workers, used, total)
		}
		if m.host.Busy() {
			m.Watch()
		}
	})
}

// measureWorkers returns the busy workers with their memory use. It takes the node's lock.
func (m *Monitor) measureWorkers() []Worker {
	m.loop.Lock()
	workers := m.host.BusyWorkers()
	m.loop.Unlock()
	pids := make([]int, len(workers))
	for i, w := range workers {
		pids[i] = w.PID
	}
	bytes := m.cfg.Source.Groups(pids)
	for i := range workers {
		workers[i].Bytes = bytes[workers[i].PID]
	}
	return workers
}

// killVictim kills the worker that the policy chooses, unless the previous victim has not exited yet.
func (m *Monitor) killVictim(workers []Worker, used, total uint64) {
	if m.host.HasWorker(m.lastVictim) {
		return
	}
	i := chooseVictim(workers)
	if i < 0 {
		return
	}
	v := workers[i]
	if m.host.Kill(v.ID, killReason(v, workers, used, total, m.cfg.Threshold)) {
		m.lastVictim = v.ID
		m.log.Warn("killed a worker because the node is low on memory", "worker", v.ID, "pid", v.PID, "bytes", v.Bytes,
			"used", used, "total", total)
	}
}
