package checkpointfiles

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/keyspace"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/system/recorder"
)

const (
	// holdAllMax is how long a backup may keep all files from being deleted. Each commit adds a file meanwhile.
	holdAllMax = time.Minute // limits.md: backupHoldAll
	// holdListedMax is how long a backup may keep the files that its records name.
	holdListedMax = time.Hour // limits.md: backupHoldListed
	// holdTimeout limits a write of a hold. A control plane that takes no writes can still be backed up.
	holdTimeout = 5 * time.Second
	// pathsPerKey keeps the value of a key below 256 KiB, because a path has less than 128 bytes.
	pathsPerKey = 2048
)

// Holds keeps all nodes from deleting the files that a running backup needs.
//
// Before a backup reads the records, it writes the empty key BACKUP to keyspace.BackupHolds, which holds all files. It
// then writes the paths that its records name to the keys BACKUP/NUMBER, and deletes the empty key. A node reads the
// keys in that order, after the record that makes a file obsolete. So either the backup has that record too, or the
// node finds a hold.
//
// A backup that has crashed leaves its keys. Any node deletes a key that it has known for too long.
//
// Its methods run without the lock.
type Holds struct {
	*kernel.Shared
	recorder *recorder.Recorder

	firstSeen map[uint64]time.Time // by the version of a key; guarded by the lock
}

// Held reads the holds, and returns a function that reports whether a path is held.
func (hs *Holds) Held(ctx context.Context) (func(path string) bool, error) {
	keys, err := kernel.KeysOf(ctx, hs.Shared, keyspace.BackupHolds, true)
	if err != nil {
		return nil, fmt.Errorf("read which files backups need: %w", err)
	}
	hs.Loop.Locked(func() { keys = hs.dropExpired(keys, time.Now()) })
	all, listed := false, make(map[string]bool)
	for _, key := range keys {
		all = all || holdsAll(key)
		for path := range strings.FieldsSeq(string(key.GetValue())) {
			listed[path] = true
		}
	}
	return func(path string) bool { return all || listed[path] }, nil
}

func holdsAll(key *mobulav1.KeyRecord) bool { return len(key.GetValue()) == 0 }

// dropExpired deletes the keys that are too old, and returns the others. It needs the lock.
func (hs *Holds) dropExpired(keys []*mobulav1.KeyRecord, now time.Time) (valid []*mobulav1.KeyRecord) {
	known := hs.firstSeen
	hs.firstSeen = make(map[uint64]time.Time)
	for _, key := range keys {
		since, ok := known[key.GetVersion()]
		if !ok {
			since = now
		}
		hs.firstSeen[key.GetVersion()] = since
		if age := now.Sub(since); age > holdListedMax || holdsAll(key) && age > holdAllMax {
			hs.recorder.Record(kernel.DeleteKeyCommand(keyspace.BackupHolds, key.GetKey(), key.GetVersion()), nil)
		} else {
			valid = append(valid, key)
		}
	}
	return valid
}

func (hs *Holds) put(ctx context.Context, name, value string) error {
	ctx, cancel := context.WithTimeout(ctx, holdTimeout)
	defer cancel()
	return kernel.ApplyKeyCommand(ctx, hs.recorder,
		kernel.PutKeyCommand(keyspace.BackupHolds, name, []byte(value), 0))
}

func (hs *Holds) delete(names ...string) {
	hs.Loop.Locked(func() {
		for _, name := range names {
			hs.recorder.Record(kernel.DeleteKeyCommand(keyspace.BackupHolds, name, 0), nil)
		}
	})
}

// hold is the backupfiles.Hold of one backup.
type hold struct {
	holds *Holds
	name  string
	lists []string // the names of its keys with paths
}

// holdAll holds all files. The hold must be released even after an error, because its write may still take effect.
func (hs *Holds) holdAll(ctx context.Context) (*hold, error) {
	h := &hold{holds: hs, name: rand.Text()}
	return h, hs.put(ctx, h.name, "")
}

// Narrow implements backupfiles.Hold.
func (h *hold) Narrow(ctx context.Context, paths []string) {
	for part := range slices.Chunk(paths, pathsPerKey) {
		name := fmt.Sprintf("%s/%d", h.name, len(h.lists))
		if h.lists = append(h.lists, name); h.holds.put(ctx, name, strings.Join(part, " ")) != nil {
			return // All files stay held for as long as that is allowed.
		}
	}
	h.holds.delete(h.name)
}

// Release implements backupfiles.Hold.
func (h *hold) Release() { h.holds.delete(append(h.lists, h.name)...) }
