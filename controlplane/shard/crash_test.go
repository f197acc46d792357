package shard

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// replicaIn returns the configuration of the server "a". If it is a founder, it is the only voter.
func replicaIn(dir string, founders ...string) Config {
	address, transport := raft.NewInmemTransport("a")
	transport.Connect(address, transport)
	return Config{
		Disk: disk, Dir: dir,
		Replica: &Replica{Server: "a", Founders: founders, Transport: transport, ElectionTimeout: time.Second},
	}
}

// logBeforeSnapshot leaves a directory whose log ends before its snapshot, and returns the snapshot's index.
// The key "k" is "old" in the log, and "new" in the snapshot.
func logBeforeSnapshot(t *testing.T, config func() Config) (index uint64) {
	t.Helper()
	path := filepath.Join(config().Dir, logFile)
	s := open(t, config())
	mustPut(t, s, 1, 1, "k", "old")
	closeShard(t, s)
	oldLog, err := os.ReadFile(path)
	check(t, err)
	s = open(t, config())
	mustPut(t, s, 1, 2, "k", "new")
	check(t, s.raft.Snapshot().Error())
	index = s.raft.LastIndex()
	closeShard(t, s)
	check(t, os.WriteFile(path, oldLog, 0o600))
	return index
}

// A replica can crash after it has stored a leader's snapshot, and before it has deleted the log that this replaces.
func TestAReplicaDeletesTheLogThatASnapshotHasReplaced(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	index := logBeforeSnapshot(t, func() Config { return replicaIn(dir, "a") })
	s := open(t, replicaIn(dir, "a"))
	mustPut(t, s, 1, 3, "later", "v")
	if first, err := s.store.FirstIndex(); err != nil || first != index+1 {
		t.Errorf("the log begins at entry %d (%v), and the snapshot ends at %d", first, err, index)
	}
	closeShard(t, s)
	if v := open(t, replicaIn(dir, "a")).fsm.View(); get(t, v, "k") != "new" || get(t, v, "later") != "v" {
		t.Error("a write is lost")
	}
}

// A standalone shard has no leader that sends snapshots, so its log has lost entries.
func TestAStandaloneShardRefusesALogThatEndsBeforeItsSnapshot(t *testing.T) {
	t.Parallel()
	cfg := Config{Disk: disk, Dir: t.TempDir()}
	logBeforeSnapshot(t, func() Config { return cfg })
	wantDamaged(t, cfg)
}

func wantDamaged(t *testing.T, cfg Config) {
	t.Helper()
	s, err := Open(t.Context(), cfg)
	if err == nil {
		closeShard(t, s)
	}
	if !errors.Is(err, ErrDamaged) {
		t.Errorf("Open returned %v, want ErrDamaged", err)
	}
}

func TestAnIncompleteSnapshotIsDeletedAndTheCompleteSnapshotIsUsed(t *testing.T) {
	t.Parallel()
	dir := filled(t, true)
	incomplete := filepath.Join(dir, snapshotDir, "99-999-1.tmp")
	check(t, os.Mkdir(incomplete, 0o700))
	check(t, os.WriteFile(filepath.Join(incomplete, "state.bin"), []byte("half"), 0o600))
	if s := open(t, Config{Disk: disk, Dir: dir}); get(t, s.fsm.View(), "key49") != "value49" {
		t.Error("a write is lost")
	}
	if _, err := os.Stat(incomplete); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the incomplete snapshot stays: %v", err)
	}
}

// After a restore or a leader's snapshot, all data is in the snapshot, and the log is as empty as at a first start.
func TestASnapshotWithoutAnIdentityIsNotTakenForAFirstStart(t *testing.T) {
	t.Parallel()
	source, err := Inspect(disk, filled(t, false), 0)
	check(t, err)
	for name, lost := range map[string][]string{
		"identity": {identityFile}, "identity and log": {identityFile, logFile},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			check(t, Create(disk, dir, "a", source.View))
			for _, file := range lost {
				check(t, os.Remove(filepath.Join(dir, file)))
			}
			wantDamaged(t, replicaIn(dir))
		})
	}
}
