package checkpointfiles

import (
	"context"
	"errors"
	"io"
	"path"
	"time"

	"github.com/mobula-dev/mobula/internal/actorfiles"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/backupfiles"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/system/artifact"
	"github.com/mobula-dev/mobula/nodemanager/system/transfer"
)

// programWait is how long a backup looks for a program that no node has. A node writes it just after the actor's spec.
const programWait = 3 * time.Second

// BackupSource is the backupfiles.Source of a server. It streams a file from this node's disk if it can. Otherwise it
// fetches the file into memory.
//
// It has no state, and runs without the lock.
type BackupSource struct {
	*kernel.Shared
	disk      kernel.CheckpointDisk
	artifacts *artifact.Cache
	others    *nodeLister
	fetcher   *fetcher
	holds     *Holds
}

// Hold implements backupfiles.Source.
func (bs *BackupSource) Hold(ctx context.Context) backupfiles.Hold {
	h, err := bs.holds.holdAll(ctx)
	if err != nil {
		bs.Log.Warn("a backup cannot keep the nodes from deleting the files that it needs", "error", err)
	}
	return h
}

// Read implements backupfiles.Source.
func (bs *BackupSource) Read(ctx context.Context, f backupfiles.File, w io.Writer) error {
	if path.Dir(f.Path) == actorfiles.Programs {
		return bs.readProgram(ctx, f, w)
	}
	state, ok := parseName(path.Base(f.Path))
	if !ok || len(f.Digest) == 0 {
		return errors.New("the state was too large to be written to a file")
	}
	src, err := bs.disk.Open(state.name())
	if err == nil {
		if found, err := copyIfUndamaged(w, src, f.Digest); found {
			return err
		}
	}
	others, err := bs.others.list(ctx, f.Digest)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, bs.Limits.Transfer)
	defer cancel()
	data, err := bs.fetcher.fromAny(ctx, others.serversAnd(f.Places), state.wanted(f.Size, f.Digest))
	if err == nil {
		_, err = w.Write(data)
	}
	return err
}

func (bs *BackupSource) readProgram(ctx context.Context, f backupfiles.File, w io.Writer) error {
	ctx, cancel := context.WithTimeout(ctx, programTimeout)
	defer cancel()
	waiting, stop := context.WithTimeout(ctx, programWait)
	defer stop()
	for retry := backoff.New(kernel.RecordRetry, kernel.RecordRetryMax); ; {
		if src, err := openProgram(bs.artifacts, f.Digest); err == nil {
			if found, err := copyIfUndamaged(w, src, f.Digest); found {
				return err
			}
		}
		others, err := bs.others.list(ctx, f.Digest)
		if err != nil {
			return err
		}
		data, err := bs.fetcher.fromAny(ctx, others.all, wantedProgram(f.Digest))
		if err == nil {
			_, err = w.Write(data)
			return err
		}
		if !retry.Wait(waiting) {
			return err
		}
	}
}

// copyIfUndamaged copies a source if it has a digest, and closes it.
func copyIfUndamaged(w io.Writer, src transfer.Source, digest []byte) (undamaged bool, err error) {
	defer src.Close()
	if undamaged = verify(contentOf(src), digest) == nil; undamaged {
		_, err = io.Copy(w, contentOf(src))
	}
	return undamaged, err
}
