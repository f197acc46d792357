package nodetest

import (
	"sync"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/nodemanager/kernel"
	"github.com/mobula-dev/mobula/nodemanager/oom"
)

// FakeMemory is an oom.Source whose figures the test sets.
type FakeMemory struct {
	mu     sync.Mutex // guards the fields below
	used   uint64
	bytes  uint64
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
		out[pid] = m.bytes
	}
	return out
}

// Set sets how many of the machine's 100 GiB are used.
func (m *FakeMemory) Set(used uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.used = used
}

// OpenWithFakeMemory opens a node whose memory use the test sets.
func OpenWithFakeMemory(t *testing.T, retries int) (*World, *FakeMemory) {
	t.Helper()
	m := &FakeMemory{bytes: 7 << 30, Checks: make(chan struct{}, 1)}
	return Open(t, func(c *kernel.Config) {
		c.Memory = oom.Config{Interval: time.Millisecond, RetryDelay: time.Millisecond, Retries: retries, Source: m}
	}), m
}
