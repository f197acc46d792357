package shard

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"

	"github.com/mobula-dev/mobula/controlplane/shardcore"
	"github.com/mobula-dev/mobula/controlplane/state"
)

// OfflineState is the content of a stopped shard's directory.
type OfflineState struct {
	// View is the state after all entries, committed or not.
	View *state.View
	// Last and Term are those of the last entry.
	Last, Term uint64
	// Committed is the index up to which the log itself shows that entries were committed.
	Committed uint64
	// LastWrite is the leader's clock at the last command; zero if the log holds none.
	LastWrite time.Time
}

// Inspect reads the directory of a stopped shard.
func Inspect(disk *Disk, dir string, number uint32) (_ *OfflineState, err error) {
	id, known, err := readIdentity(dir, number)
	if err != nil {
		return nil, err
	}
	if !known {
		return nil, corrupt(filepath.Join(dir, identityFile), "it is missing")
	}
	lock, err := Lock(dir)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	snaps, err := offlineSnapshots(dir)
	if err != nil {
		return nil, err
	}
	from, last, err := disk.checkDir(dir, id, snaps)
	if err != nil {
		return nil, err
	}
	d, err := disk.openLog(dir, logFile, true)
	if err != nil {
		return nil, err
	}
	r, err := replayAll(d, from, last)
	return r, errors.Join(err, d.Close())
}

func offlineSnapshots(dir string) (raft.SnapshotStore, error) {
	snaps, err := raft.NewFileSnapshotStoreWithLogger(dir, keptSnapshots,
		&raftLogger{log: slog.New(slog.DiscardHandler)})
	if err != nil {
		return nil, fmt.Errorf("open snapshots: %w", err)
	}
	return snaps, nil
}

// replayAll applies the log after a snapshot.
func replayAll(logs raft.LogStore, from recovered, last uint64) (*OfflineState, error) {
	r := &OfflineState{Last: max(last, from.index), Term: from.term, Committed: from.index}
	var previous raft.Log
	for i := from.index + 1; i <= last; i++ {
		var l raft.Log
		if err := logs.GetLog(i, &l); err != nil {
			return nil, fmt.Errorf("log entry %d: %w", i, err)
		}
		if r.Term = l.Term; l.Type != raft.LogCommand {
			continue
		}
		entry, err := shardcore.DecodeEntry(l.Data)
		if err == nil {
			_, err = from.state.Apply(entry)
		}
		if err != nil {
			return nil, fmt.Errorf("log entry %d: %w", i, err)
		}
		if previous.Term == l.Term { // A leader proposes a command when the one before is committed.
			r.Committed = previous.Index
		}
		previous, r.LastWrite = l, time.Unix(0, entry.GetTimeUnixNs())
	}
	r.View = from.state.View()
	return r, nil
}

// Create creates the directory of a shard with an initial state and with server as its only voter.
func Create(disk *Disk, dir, server string, v *state.View) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("create directory: %w", err)
	}
	snaps, err := offlineSnapshots(dir)
	if err != nil {
		return err
	}
	const index, term = 1, 1
	_, trans := raft.NewInmemTransport(raft.ServerAddress(server)) // It is used only to encode addresses.
	sink, err := snaps.Create(raft.SnapshotVersionMax, index, term, configuration(server), index, trans)
	if err == nil {
		err = (&snapshot{view: v}).Persist(sink)
	}
	if err != nil {
		return fmt.Errorf("write first snapshot: %w", err)
	}
	d, err := disk.openLog(dir, logFile, false)
	if err != nil {
		return err
	}
	if err := errors.Join(d.SetUint64([]byte("CurrentTerm"), term), d.Close()); err != nil {
		return fmt.Errorf("write first term: %w", err)
	}
	return writeIdentity(dir, identity{Format: formatReplica, Shard: v.Shard(), ServerID: server})
}
