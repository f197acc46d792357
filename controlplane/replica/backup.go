package replica

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/mobula-dev/mobula/controlplane/state"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/keyspace"
)

// A backup is a header, followed by the snapshot of one shard into which all shards were merged. It contains no Raft
// state. The header is a magic number, the version (4 bytes), the time (Unix nanoseconds, 8 bytes) and the CRC-32 of
// those fields, all little-endian.
const (
	backupMagic   = "mobula/b"
	backupVersion = 1
	backupHead    = len(backupMagic) + 4 + 8 + 4
)

// Contents counts the records, including those of dead nodes, finished jobs and dead actors.
type Contents struct {
	Nodes  uint64 `json:"nodes"`
	Jobs   uint64 `json:"jobs"`
	Actors uint64 `json:"actors"`
	Names  uint64 `json:"names"`
	Keys   uint64 `json:"keys"`
}

func contentsOf(v *state.View) Contents {
	count := func(t mobulav1.Table) uint64 { return v.Counts()[t-mobulav1.Table_TABLE_NODES] }
	return Contents{
		Nodes:  count(mobulav1.Table_TABLE_NODES),
		Jobs:   count(mobulav1.Table_TABLE_JOBS),
		Actors: count(mobulav1.Table_TABLE_ACTORS),
		Names:  count(mobulav1.Table_TABLE_NAMES),
		Keys:   count(mobulav1.Table_TABLE_KEYS),
	}
}

// String lists the counts.
func (c Contents) String() string {
	return fmt.Sprintf("nodes: %d, jobs: %d, actors: %d, names: %d, keys: %d", c.Nodes, c.Jobs,
		c.Actors, c.Names, c.Keys)
}

// BackupInfo describes a backup.
type BackupInfo struct {
	// Taken is when it began: it holds everything that was acknowledged before.
	Taken time.Time `json:"taken"`
	// Shards is the number of shards that the control plane had, and has again after a restore.
	Shards int `json:"shards"`
	// Contents counts the records in the backup.
	Contents Contents `json:"contents"`
	// Files lists what its detached actors need beside the backup.
	Files []ActorFile `json:"files,omitempty"`
}

// String describes the backup in a line.
func (b *BackupInfo) String() string {
	return fmt.Sprintf("backup of %s (shards: %d, %v)", b.Taken.UTC().Format(time.RFC3339), b.Shards, b.Contents)
}

// Backup writes everything that was acknowledged before the call. Writes continue meanwhile. A server writes one backup
// at a time.
func (s *Server) Backup(ctx context.Context, w io.Writer) error {
	if !s.backing.CompareAndSwap(false, true) {
		return errors.New("this server is writing another backup")
	}
	defer s.backing.Store(false)
	now := time.Now().UnixNano()
	views, err := s.router.Read(ctx, true)
	if err != nil {
		return err
	}
	head := binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint32([]byte(backupMagic), backupVersion),
		uint64(now))
	if _, err := w.Write(binary.LittleEndian.AppendUint32(head, crc32.ChecksumIEEE(head))); err != nil {
		return fmt.Errorf("write backup: %w", err)
	}
	return state.Merge(views, now).View().WriteSnapshot(w)
}

func readBackup(r io.Reader) (*state.State, *BackupInfo, error) {
	head := make([]byte, backupHead)
	if _, err := io.ReadFull(r, head); err != nil {
		return nil, nil, fmt.Errorf("read backup: %w", err)
	}
	fields := head[len(backupMagic):]
	switch version := binary.LittleEndian.Uint32(fields); {
	case string(head[:len(backupMagic)]) != backupMagic:
		return nil, nil, errors.New("read backup: it is not a backup of a control plane")
	case binary.LittleEndian.Uint32(fields[12:]) != crc32.ChecksumIEEE(head[:backupHead-4]):
		return nil, nil, errors.New("read backup: its header is damaged")
	case version != backupVersion:
		return nil, nil, fmt.Errorf("read backup: it has version %d, this build knows %d: run a newer mobula",
			version, backupVersion)
	}
	s, err := state.Restore(r)
	if err != nil {
		return nil, nil, fmt.Errorf("read backup: %w", err)
	}
	v := s.View()
	if v.Shard() != 0 || v.Slots() != state.AllSlots() {
		return nil, nil, errors.New("read backup: it holds only a part of a control plane")
	}
	files, err := actorFilesOf(v)
	if err != nil {
		return nil, nil, fmt.Errorf("read backup: %w", err)
	}
	return s, &BackupInfo{
		Taken:    time.Unix(0, int64(binary.LittleEndian.Uint64(fields[4:]))),
		Shards:   1 + len(v.Layout().GetShards()),
		Contents: contentsOf(v),
		Files:    files,
	}, nil
}

// CheckBackup reads a whole backup, and describes it.
func CheckBackup(backup io.Reader) (*BackupInfo, error) {
	_, info, err := readBackup(backup)
	return info, err
}

// Restore prepares an absent or empty directory as the only server of a new cluster, with the data from a backup. The
// backup may be from an older version. The old cluster may still be running, so its nodes, jobs and actors are recorded
// as ended, and the new cluster starts none of its detached actors, placement groups and submissions. API tokens are
// left out, because they may have been revoked since.
func Restore(dir string, backup io.Reader) (*BackupInfo, error) {
	return restore(dir, backup, keyspace.Fences, keyspace.APITokens, keyspace.RestorableActors, keyspace.Snapshots,
		keyspace.Uploads, keyspace.DetachedGroups, keyspace.SubmissionOrigin, keyspace.SubmissionPackages)
}

// RestoreWithDetached is like Restore, but the new cluster restarts the restorable actors, reserves the detached
// placement groups, and takes over the unfinished submissions.
func RestoreWithDetached(dir string, backup io.Reader) (*BackupInfo, error) {
	return restore(dir, backup, keyspace.Fences, keyspace.APITokens)
}

// restore restores a backup without the keys of some namespaces.
func restore(dir string, backup io.Reader, without ...string) (*BackupInfo, error) {
	dir = filepath.Clean(dir)
	if entries, err := os.ReadDir(dir); len(entries) > 0 {
		return nil, fmt.Errorf("restore into %s: it is not empty; move it away first", dir)
	} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("restore: %w", err)
	}
	s, info, err := readBackup(backup)
	if err != nil {
		return nil, err
	}
	state.EndAllNodes(s, time.Now().UnixNano(), "it belongs to the cluster whose backup was restored", without)
	if err := prepareNewCluster(dir, s, nil); err != nil {
		return nil, err
	}
	if err := os.Remove(dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("restore: %w", err)
	}
	return info, finishNewCluster(dir)
}
