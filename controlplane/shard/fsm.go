package shard

import (
	"errors"
	"io"

	"github.com/hashicorp/raft"

	"github.com/mobula-dev/mobula/controlplane/shardcore"
	"github.com/mobula-dev/mobula/controlplane/state"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// applied is what fsm.Apply answers.
type applied struct {
	results []*mobulav1.BatchResult
	err     error
}

// fsm connects the state machine to Raft. Raft calls Apply, Snapshot and Restore from one goroutine; everybody else
// reads views.
type fsm struct {
	*shardcore.Machine
	due chan struct{} // Holds a token when snapshotBytes of log have been applied.

	snapshotBytes, unsnapped int // Owned by Raft's goroutine.
}

var _ raft.FSM = (*fsm)(nil)

// newFSM returns an fsm whose state s includes the entries up to index.
func newFSM(s *state.State, index uint64, cfg *Config) *fsm {
	return &fsm{
		Machine:       shardcore.NewMachine(s, index, cfg.HistoryBytes, cfg.Changed),
		due:           make(chan struct{}, 1),
		snapshotBytes: cfg.SnapshotBytes,
	}
}

// Apply applies one committed entry.
func (f *fsm) Apply(l *raft.Log) any {
	results, err := f.Machine.Apply(l.Index, l.Data)
	if err != nil {
		return &applied{err: err}
	}
	if f.unsnapped += len(l.Data); f.unsnapped >= f.snapshotBytes && len(f.due) == 0 {
		f.due <- struct{}{} // It has room, and no other sender.
	}
	return &applied{results: results}
}

// Snapshot takes a view; writing it out runs beside Apply.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	if err := f.Halted(); err != nil {
		return nil, err // A snapshot would claim entries that were not applied.
	}
	if f.unsnapped == 0 { // The library would write the same again, and within a millisecond under the same name.
		return nil, raft.ErrNothingNewToSnapshot
	}
	f.unsnapped = 0
	select {
	case <-f.due:
	default:
	}
	return &snapshot{view: f.View()}, nil
}

// Restore replaces the state by a snapshot that the leader sent.
func (f *fsm) Restore(r io.ReadCloser) error {
	s, err := state.Restore(r)
	if err != nil {
		return err
	}
	f.Replace(s, indexOf(r))
	return nil
}

// snapshot is a view on its way to the disk.
type snapshot struct{ view *state.View }

// Persist writes the snapshot; Raft calls it beside Apply.
func (s *snapshot) Persist(sink raft.SnapshotSink) error {
	if err := s.view.WriteSnapshot(sink); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

// Release does nothing: the view goes with the last reference to it.
func (s *snapshot) Release() {}
