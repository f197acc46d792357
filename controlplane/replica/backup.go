package replica

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"time"

	"github.com/mobula-dev/mobula/controlplane/state"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backupfiles"
	"github.com/mobula-dev/mobula/internal/keyspace"
)

// A backup is a header, the snapshot of one shard into which all shards were merged, and the files of the detached
// actors. It contains no Raft state. The header is a magic number, the version (4 bytes), the time (Unix nanoseconds, 8
// bytes) and the CRC-32 of those fields, all little-endian.
//
// In version 1, the snapshot follows, and there are no files. In version 2, sections follow (backup_sections.go). The
// first has the snapshot, and the others have the files (backup_files.go).
const (
	backupMagic   = "mobula/b"
	backupVersion = 2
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
	c := Contents{
		Nodes:  count(mobulav1.Table_TABLE_NODES),
		Jobs:   count(mobulav1.Table_TABLE_JOBS),
		Actors: count(mobulav1.Table_TABLE_ACTORS),
		Names:  count(mobulav1.Table_TABLE_NAMES),
		Keys:   count(mobulav1.Table_TABLE_KEYS),
	}
	holds, _ := v.Records(&mobulav1.RecordKey{Table: mobulav1.Table_TABLE_KEYS, Namespace: keyspace.BackupHolds})
	for range holds { // The prefix is valid. These keys exist only because of the backup.
		c.Keys--
	}
	return c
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
	// Included is the number of programs and large states in the backup. After a restore, this field and the next two
	// concern only the actors that the new cluster restarts.
	Included int `json:"included"`
	// Files lists what its detached actors need beside the backup.
	Files []ActorFile `json:"files,omitempty"`
	// Durable has the names of the detached actors that have a durable state.
	Durable []string `json:"durable,omitempty"`
}

// String describes the backup in a line.
func (b *BackupInfo) String() string {
	return fmt.Sprintf("backup of %s (shards: %d, %v)", b.Taken.UTC().Format(time.RFC3339), b.Shards, b.Contents)
}

// IsIncomplete reports whether the server has tried to include a file of a durable actor, and has failed. Other actors
// have no promise that their states last, so their missing files must not stop all backups.
func (b *BackupInfo) IsIncomplete() bool {
	return slices.ContainsFunc(b.Files, func(f ActorFile) bool { return f.Problem != "" && f.Durable })
}

// Backup writes everything that was acknowledged before the call, and the files that its detached actors need. Writes
// continue meanwhile. If a file cannot be read, the backup has the reason instead. A server writes one backup at a
// time.
func (s *Server) Backup(ctx context.Context, w io.Writer) error {
	if !s.backing.CompareAndSwap(false, true) {
		return errors.New("this server is writing another backup")
	}
	defer s.backing.Store(false)
	now, source := time.Now().UnixNano(), s.cfg.actorFiles()
	hold := source.Hold(ctx)
	defer hold.Release()
	views, err := s.router.Read(ctx, true)
	if err != nil {
		return err
	}
	merged := state.Merge(views, now).View()
	actors, err := storedActorsOf(merged)
	if err != nil {
		return err
	}
	files := filesOf(actors)
	hold.Narrow(ctx, pathsOf(files))
	head := binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint32([]byte(backupMagic), backupVersion),
		uint64(now))
	if _, err := w.Write(binary.LittleEndian.AppendUint32(head, crc32.ChecksumIEEE(head))); err != nil {
		return fmt.Errorf("write backup: %w", err)
	}
	sections := &sectionWriter{w: w}
	if err := merged.WriteSnapshot(sections); err != nil {
		return err
	}
	sections.end()
	return writeFiles(ctx, sections, source, files)
}

// openedBackup is a backup that has been read up to its files.
type openedBackup struct {
	state  *state.State
	taken  time.Time
	actors []storedActor
	files  io.Reader // nil in version 1
}

func openBackup(r io.Reader) (*openedBackup, error) {
	head := make([]byte, backupHead)
	if _, err := io.ReadFull(r, head); err != nil {
		return nil, err
	}
	fields := head[len(backupMagic):]
	b := &openedBackup{taken: time.Unix(0, int64(binary.LittleEndian.Uint64(fields[4:])))}
	switch version := binary.LittleEndian.Uint32(fields); {
	case string(head[:len(backupMagic)]) != backupMagic:
		return nil, errors.New("it is not a backup of a control plane")
	case binary.LittleEndian.Uint32(fields[12:]) != crc32.ChecksumIEEE(head[:backupHead-4]):
		return nil, errors.New("its header is damaged")
	case version == backupVersion:
		b.files = bufio.NewReader(r)
		r = &sectionReader{r: b.files}
	case version != 1:
		return nil, fmt.Errorf("it has version %d, this build knows %d: run a newer mobula", version, backupVersion)
	}
	var err error
	if b.state, err = state.Restore(r); err != nil {
		return nil, err
	}
	if b.files != nil {
		if _, err := io.Copy(io.Discard, r); err != nil { // The end of the section may be unread.
			return nil, err
		}
	}
	v := b.state.View()
	if v.Shard() != 0 || v.Slots() != state.AllSlots() {
		return nil, errors.New("it holds only a part of a control plane")
	}
	b.actors, err = storedActorsOf(v)
	return b, err
}

// finish reads the rest of the backup, and describes it as far as it concerns some of its actors. It passes their files
// to keep, which may be nil.
func (b *openedBackup) finish(actors []storedActor, keep fileKeeper) (*BackupInfo, error) {
	v := b.state.View()
	info := &BackupInfo{Taken: b.taken, Shards: 1 + len(v.Layout().GetShards()), Contents: contentsOf(v)}
	var problems map[string]string
	if b.files != nil {
		var err error
		if problems, err = readFiles(b.files, filesOf(b.actors), pathsOf(filesOf(actors)), keep); err != nil {
			return nil, err
		}
	}
	lacks := func(f backupfiles.File) bool { return b.files == nil || problems[f.Path] != "" }
	info.Included = len(slices.DeleteFunc(filesOf(actors), lacks))
	for _, a := range actors {
		if a.durable {
			info.Durable = append(info.Durable, a.name)
		}
		for _, f := range a.files {
			if lacks(f) {
				info.Files = append(info.Files, ActorFile{
					Path: f.Path, Actor: a.name, Problem: problems[f.Path], Durable: a.durable,
				})
			}
		}
	}
	return info, nil
}

// CheckBackup reads a whole backup, and describes it.
func CheckBackup(backup io.Reader) (info *BackupInfo, err error) {
	b, err := openBackup(backup)
	if err == nil {
		info, err = b.finish(b.actors, nil)
	}
	if err != nil {
		return nil, fmt.Errorf("read backup: %w", err)
	}
	return info, nil
}
