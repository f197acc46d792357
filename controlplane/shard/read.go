package shard

import (
	"context"

	"github.com/mobula-dev/mobula/controlplane/shardcore"
	"github.com/mobula-dev/mobula/controlplane/state"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/topic"
)

// Stale returns what this server has applied. It works without a leader.
func (s *Shard) Stale() *state.View { return s.fsm.View() }

// Linearizable returns a view that holds everything that was acknowledged before the call, provided that the shard is
// alone. What it has acknowledged it had applied before, and nobody else can acknowledge anything: so this works with a
// disk that is full or hangs, too.
func (s *Shard) Linearizable(context.Context) (*state.View, error) {
	if s.closing.Err() != nil {
		return nil, shardcore.ErrClosed
	}
	if err := s.fsm.Halted(); err != nil {
		return nil, err
	}
	return s.Stale(), nil
}

// Changed returns a channel that is closed when the next entry is applied. Look at the state after calling it, not
// before.
func (s *Shard) Changed() <-chan struct{} { return s.fsm.Changed() }

// Closing returns a channel that is closed when Close begins.
func (s *Shard) Closing() <-chan struct{} { return s.closing.Done() }

// Changes returns the changes of a table after a revision whose keys begin with prefix (see [state.Prefix]), whole
// revisions up to about maxBytes, and the revision up to which they are complete. It returns ErrForgotten if the
// revision is too old, or from a state that never was.
func (s *Shard) Changes(
	after uint64, table mobulav1.Table, prefix string, maxBytes int,
) ([]*mobulav1.RecordEvent, uint64, error) {
	return s.fsm.Changes(after, table, prefix, maxBytes)
}

// Subscribe implements shardcore.Local.
func (s *Shard) Subscribe(topics []topic.Topic) (changed <-chan struct{}, cancel func()) {
	return s.fsm.Subscribe(topics)
}

// ChangesOf implements shardcore.Local.
func (s *Shard) ChangesOf(
	topics []topic.Topic, after, through uint64, maxBytes int,
) ([]*mobulav1.RecordEvent, uint64, error) {
	return s.fsm.ChangesOf(topics, after, through, maxBytes)
}
