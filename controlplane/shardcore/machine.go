// Package shardcore has the parts of a shard that need neither Raft nor a disk: the state with its history of changes
// ([Machine]), the format of log entries, and the errors of writes.
//
// Package shard replicates a Machine with Raft. [Memory] runs a Machine alone, so that the node inside a user's program
// links no Raft.
package shardcore

import (
	"fmt"
	"sync"

	"github.com/mobula-dev/mobula/controlplane/state"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/topic"
)

// Machine applies log entries to a shard's state. One goroutine at a time calls Apply and Replace, and any goroutine
// may read.
type Machine struct {
	changed *Signal // Fires after each entry.
	history *history

	mu     sync.Mutex   // It is taken before the history's mutex.
	state  *state.State // guarded by mu, as are the fields below.
	view   *state.View  // Of the state as it is now; nil if nobody has asked since it changed.
	index  uint64       // Of the last entry applied.
	halted error        // Why no more entries are applied.
}

// NewMachine returns a Machine whose state s includes the entries up to index. It keeps historyBytes of changes for
// watchers.
func NewMachine(s *state.State, index uint64, historyBytes int, changed *Signal) *Machine {
	h := &history{limit: historyBytes}
	h.reset(s.Revision())
	return &Machine{changed: changed, history: h, state: s, index: index}
}

// Apply applies one committed entry. An entry that cannot be understood halts the machine: whatever is committed after
// it stays in the log, for a newer build to apply.
func (m *Machine) Apply(index uint64, data []byte) ([]*mobulav1.BatchResult, error) {
	var out state.Outcome
	defer func() { m.changed.FireFor(out.Topics) }()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.halted != nil {
		return nil, m.halted
	}
	entry, err := DecodeEntry(data)
	if err != nil {
		m.halted = fmt.Errorf("log entry %d: %w", index, err)
		return nil, m.halted
	}
	if out, err = m.state.Apply(entry); err != nil {
		m.halted = fmt.Errorf("log entry %d: %w", index, err)
		return nil, m.halted
	}
	m.index, m.view = index, nil
	m.history.append(out.Changes, m.state.Revision())
	return out.Results, nil
}

// Replace replaces the state by one that includes the entries up to index.
func (m *Machine) Replace(s *state.State, index uint64) {
	defer m.changed.Fire()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.state, m.view, m.index = s, nil, index
	m.history.reset(s.Revision())
}

// View returns a view of the state as it is.
func (m *Machine) View() *state.View {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.view == nil {
		m.view = m.state.View()
	}
	return m.view
}

// Applied returns the index of the last entry in the state. It takes no view, after which the next entry would have to
// copy what it changes.
func (m *Machine) Applied() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.index
}

// Halted returns why no more entries are applied, or nil.
func (m *Machine) Halted() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.halted
}

// Changed implements the method of Local.
func (m *Machine) Changed() <-chan struct{} { return m.changed.Wait() }

// Changes implements the method of Local.
func (m *Machine) Changes(
	after uint64, table mobulav1.Table, prefix string, maxBytes int,
) ([]*mobulav1.RecordEvent, uint64, error) {
	return m.history.after(after, table, prefix, maxBytes)
}

// Subscribe implements the method of Local.
func (m *Machine) Subscribe(topics []topic.Topic) (changed <-chan struct{}, cancel func()) {
	return m.changed.Subscribe(topics)
}

// ChangesOf implements the method of Local.
func (m *Machine) ChangesOf(
	topics []topic.Topic, after, through uint64, maxBytes int,
) ([]*mobulav1.RecordEvent, uint64, error) {
	return m.history.ofTopics(topics, after, through, maxBytes)
}
