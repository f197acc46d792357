package shard

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"time"

	"github.com/hashicorp/raft"
)

// Raft returns the shard's instance of Raft, for whoever supplies its transport.
func (s *Shard) Raft() *raft.Raft { return s.raft }

// Entry reads an entry of the log.
func (s *Shard) Entry(index uint64) (l raft.Log, err error) {
	err = s.log.GetLog(index, &l)
	return l, err
}

// Members returns the servers of the newest configuration in this server's log, which may not be committed.
func (s *Shard) Members() (voters, learners []string) {
	for _, server := range s.raft.GetConfiguration().Configuration().Servers { // It does not wait for anybody.
		if server.Suffrage == raft.Voter {
			voters = append(voters, string(server.ID))
		} else {
			learners = append(learners, string(server.ID))
		}
	}
	return voters, learners
}

// Writing returns for how long Raft has been waiting for the disk; 0 if it is not.
func (s *Shard) Writing() time.Duration {
	if began := s.store.began.Load(); began != nil {
		return time.Since(*began)
	}
	return 0
}

// Full returns ErrDiskFull if the disk has no room for an entry.
func (s *Shard) Full() error { return s.room(entryBytes) }

// Broken says why this replica cannot go on: it has met damage, or an entry of a newer version. It is nil while it can.
func (s *Shard) Broken() error {
	if err := s.store.damage.Load(); err != nil {
		return &CorruptError{Path: s.cfg.Dir, Err: *err}
	}
	return s.fsm.Halted()
}

// snapshots tells the state machine up to which entry a snapshot reaches, which Raft does not, and notes one that is
// damaged: Raft would try for ever to send it.
type snapshots struct {
	raft.SnapshotStore
	store *store
}

// source is a snapshot that is being read.
type source struct {
	io.ReadCloser
	index uint64
}

// Open opens a snapshot.
func (s *snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, r, err := s.SnapshotStore.Open(id)
	if err == nil {
		return meta, &source{r, meta.Index}, nil
	}
	// An error of the system says nothing of the content: the snapshot may just have been replaced.
	_, onDisk := s.SnapshotStore.(*raft.FileSnapshotStore)
	if _, system := errors.AsType[*fs.PathError](err); onDisk && !system {
		s.store.damage.CompareAndSwap(nil, new(fmt.Errorf("snapshot %s: %w", id, err)))
	}
	return nil, nil, err
}

// indexOf returns the last entry of a snapshot that Raft has opened.
func indexOf(r io.ReadCloser) uint64 {
	switch r := r.(type) {
	case raft.ReadCloserWrapper:
		return indexOf(r.WrappedReadCloser())
	case *source:
		return r.index
	default:
		return 0
	}
}
