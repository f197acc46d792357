package nodetest

import (
	"cmp"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/internal/machine"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/system/oom"
)

// FakeMemory is an oom.Source whose figures the test sets.
type FakeMemory struct {
	mu     sync.Mutex // guards the fields below
	used   uint64
	bytes  uint64
	byPID  map[int]uint64 // overrides bytes
	Checks chan struct{}
}

// Use implements oom.Source.
func (m *FakeMemory) Use() (used, total uint64, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	select {
	case m.Checks <- struct{}{}:
	default:
	}
	return m.used, 100 << 30, nil
}

// Groups implements oom.Source.
func (m *FakeMemory) Groups(pids []int) map[int]uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	out := make(map[int]uint64)
	for _, pid := range pids {
		out[pid] = cmp.Or(m.byPID[pid], m.bytes)
	}
	return out
}

// Set sets how many of the machine's 100 GiB are used.
func (m *FakeMemory) Set(used uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.used = used
}

// SetWorker sets how many bytes one worker uses.
func (m *FakeMemory) SetWorker(worker *Peer, bytes uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.byPID == nil {
		m.byPID = make(map[int]uint64)
	}
	m.byPID[worker.Process.PID()] = bytes
}

// OpenWithFakeMemory opens a node whose memory use the test sets.
func OpenWithFakeMemory(t *testing.T, retries int) (*World, *FakeMemory) {
	t.Helper()
	m := &FakeMemory{bytes: 7 << 30, Checks: make(chan struct{}, 1)}
	return Open(t, func(c *kernel.Config) {
		c.Memory = oom.Config{Interval: time.Millisecond, RetryDelay: time.Millisecond, Retries: retries, Source: m}
	}), m
}

// FakeProcesses is a kernel.ProcessMeter that gives every process the figures that the test sets.
type FakeProcesses struct {
	// Readings counts the calls of Measure.
	Readings atomic.Int64
	// The call of Measure with the number SpikeAt finds SpikeBytes instead of the memory that was set.
	SpikeAt    int64
	SpikeBytes uint64

	mu    sync.Mutex // guards the fields below
	bytes uint64
	cpus  float64
	cpu   time.Duration // until since
	since time.Time
}

// Use makes a node use the meter.
func (p *FakeProcesses) Use(c *kernel.Config) { c.Processes = p }

// Set sets the memory of each process, and how many CPUs it keeps busy from now on.
func (p *FakeProcesses) Set(bytes uint64, cpus float64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cpu, p.since, p.bytes, p.cpus = p.cpuTime(), time.Now(), bytes, cpus
}

func (p *FakeProcesses) cpuTime() time.Duration {
	return p.cpu + time.Duration(p.cpus*float64(time.Since(p.since)))
}

// Measure implements kernel.ProcessMeter.
func (p *FakeProcesses) Measure(leaders []int) map[int]machine.ProcessUse {
	p.mu.Lock()
	defer p.mu.Unlock()
	bytes := p.bytes
	if p.Readings.Add(1) == p.SpikeAt {
		bytes = p.SpikeBytes
	}
	uses := make(map[int]machine.ProcessUse)
	for _, pid := range leaders {
		uses[pid] = machine.ProcessUse{CPU: p.cpuTime(), Memory: bytes}
	}
	return uses
}
