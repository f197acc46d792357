package shardcore

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/mobula-dev/mobula/controlplane/state"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// Memory is a shard that has no disk and no other replica. It needs no log, so it applies each batch on the caller's
// goroutine.
type Memory struct {
	*Machine
	closing context.Context
	close   context.CancelFunc

	mu sync.Mutex // Gives the entries their order.
}

// NewMemory returns an empty shard 0 that keeps historyBytes of changes for watchers; 0 is DefaultHistoryBytes.
func NewMemory(historyBytes int) *Memory {
	m := &Memory{Machine: NewMachine(state.Empty(0), 0, cmp.Or(historyBytes, DefaultHistoryBytes), new(Signal))}
	m.closing, m.close = context.WithCancel(context.Background())
	return m
}

// Apply implements Local.
func (m *Memory) Apply(ctx context.Context, batch *mobulav1.Batch) (*mobulav1.BatchResult, error) {
	if err := state.ValidateBatch(batch); err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case m.closing.Err() != nil:
		return nil, ErrClosed
	}
	// The state keeps parts of the entry, so it gets a copy by way of the encoding.
	data, err := EncodeEntry(&mobulav1.LogEntry{
		Version: state.EntryVersion, TimeUnixNs: time.Now().UnixNano(), Batches: []*mobulav1.Batch{batch},
	})
	if err != nil {
		return nil, err
	}
	results, err := m.Machine.Apply(m.Applied()+1, data)
	if err != nil {
		return nil, err
	}
	return results[0], nil
}

// Stale implements Local.
func (m *Memory) Stale() *state.View { return m.View() }

// Linearizable implements Local.
func (m *Memory) Linearizable(context.Context) (*state.View, error) {
	if m.closing.Err() != nil {
		return nil, ErrClosed
	}
	if err := m.Halted(); err != nil {
		return nil, err
	}
	return m.Stale(), nil
}

// Status implements Local. A Memory leads in its first term until it is closed.
func (m *Memory) Status() Status {
	return Status{Applied: m.Applied(), Term: 1, Leader: m.closing.Err() == nil}
}

// Closing implements Local.
func (m *Memory) Closing() <-chan struct{} { return m.closing.Done() }

// Close makes later writes and linearizable reads fail with ErrClosed.
func (m *Memory) Close() { m.close() }
