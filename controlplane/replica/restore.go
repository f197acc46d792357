package replica

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/mobula-dev/mobula/controlplane/shard"
	"github.com/mobula-dev/mobula/controlplane/state"
	"github.com/mobula-dev/mobula/internal/actorfiles"
	"github.com/mobula-dev/mobula/internal/keyspace"
)

// Restore prepares an absent or empty directory as the only server of a new cluster, with the data from a backup. It
// puts the files of actors into nodeDir, which must exist. The backup may be from an older version.
//
// The old cluster may still be running, so its nodes, jobs and actors are recorded as ended, and the new cluster starts
// none of its submissions. Of the detached actors and placement groups, it keeps only the actors with a durable state
// and their groups, because only an explicit request may delete such a state. API tokens are left out, because they may
// have been revoked since.
func Restore(dir, nodeDir string, backup io.Reader) (*BackupInfo, error) {
	return restore(dir, nodeDir, backup, func(a storedActor) bool { return !a.durable }, keyspace.RestorableActors,
		keyspace.Snapshots, keyspace.Uploads, keyspace.DetachedGroups, keyspace.SubmissionOrigin,
		keyspace.SubmissionPackages)
}

// RestoreWithDetached is like Restore, but the new cluster restarts all restorable actors, reserves the detached
// placement groups, and takes over the unfinished submissions.
func RestoreWithDetached(dir, nodeDir string, backup io.Reader) (*BackupInfo, error) {
	return restore(dir, nodeDir, backup, func(storedActor) bool { return false })
}

// restore restores a backup without some actors, and without those keys of some namespaces that no other actor needs.
func restore(
	dir, nodeDir string, backup io.Reader, dropped func(storedActor) bool, without ...string,
) (_ *BackupInfo, err error) {
	dir = filepath.Clean(dir)
	if entries, err := os.ReadDir(dir); len(entries) > 0 {
		return nil, fmt.Errorf("restore into %s: it is not empty; move it away first", dir)
	} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("restore: %w", err)
	}
	b, err := openBackup(backup)
	if err != nil {
		return nil, fmt.Errorf("read backup: %w", err)
	}
	files := &restoredFiles{dir: nodeDir}
	defer func() {
		if err != nil {
			err = errors.Join(err, files.remove())
		}
	}()
	actors := slices.DeleteFunc(slices.Clone(b.actors), dropped)
	info, err := b.finish(actors, files.keep)
	if err != nil {
		return nil, fmt.Errorf("read backup: %w", err)
	}
	if err := files.sync(); err != nil {
		return nil, fmt.Errorf("restore: %w", err)
	}
	state.EndAllNodes(b.state, time.Now().UnixNano(), "it belongs to the cluster whose backup was restored",
		append(without, keyspace.Fences, keyspace.APITokens, keyspace.BackupHolds), neededBy(actors))
	if err := prepareNewCluster(dir, b.state, nil); err != nil {
		return nil, err
	}
	if err := os.Remove(dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("restore: %w", err)
	}
	return info, finishNewCluster(dir)
}

// restoredFiles writes the files of actors into a node's directory.
type restoredFiles struct {
	dir     string
	folders []string // those that have got a file
	created []string // the files that did not exist before
}

// keep is a fileKeeper. A file that a user has put there stays unless the backup has its content.
func (rf *restoredFiles) keep(path string, read func(io.Writer) (bool, error)) error {
	target := filepath.Join(rf.dir, path)
	folder, mode := filepath.Dir(target), fs.FileMode(0o600)
	if filepath.Base(folder) == actorfiles.Programs {
		mode = 0o700
	}
	if !slices.Contains(rf.folders, folder) {
		if err := os.MkdirAll(folder, 0o700); err != nil {
			return err
		}
		rf.folders = append(rf.folders, folder)
	}
	f, err := os.CreateTemp(folder, "new-")
	if err != nil {
		return err
	}
	complete, err := read(f)
	if err = errors.Join(err, f.Chmod(mode), f.Sync(), f.Close()); err != nil || !complete {
		return errors.Join(err, os.Remove(f.Name()))
	}
	if _, err := os.Lstat(target); err != nil {
		rf.created = append(rf.created, target)
	}
	return os.Rename(f.Name(), target)
}

// sync makes the names of the files survive a power cut.
func (rf *restoredFiles) sync() (err error) {
	for _, folder := range rf.folders {
		err = errors.Join(err, shard.SyncDir(folder), shard.SyncDir(rf.dir))
	}
	return err
}

// remove deletes the files of a restore that has failed.
func (rf *restoredFiles) remove() (err error) {
	for _, path := range rf.created {
		err = errors.Join(err, os.Remove(path))
	}
	return err
}
