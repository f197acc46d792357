package checkpointfiles_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/actorfiles"
	"github.com/mobula-dev/mobula/internal/backupfiles"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

// heldFiles is a node with two files that no record names, and with the hold of a backup.
type heldFiles struct {
	*nodetest.World
	hold  backupfiles.Hold
	paths []string
}

func holdFiles(t *testing.T) *heldFiles {
	t.Helper()
	h := &heldFiles{World: nodetest.Open(t, func(c *kernel.Config) { c.Persistent = true })}
	h.hold = h.N.All.CheckpointFiles.Backups.Hold(t.Context())
	for sequence := range uint64(2) {
		actor, version := id.Actor{1}, &mobulav1.CheckpointVersion{Incarnation: 1, Sequence: 1 + sequence}
		h.paths = append(h.paths, actorfiles.CheckpointPath(actor[:], version))
		name := actorfiles.CheckpointName(actor[:], version)
		if err := h.N.Config.CheckpointDisk.Write(name, strings.NewReader("state")); err != nil {
			t.Fatal(err)
		}
	}
	return h
}

// sweepLeaves sweeps, and compares the paths of the remaining files.
func (h *heldFiles) sweepLeaves(when string, want ...string) {
	h.T.Helper()
	h.applyDeletions()
	h.N.All.CheckpointFiles.Sweeper.PrepareDrain(h.T.Context())
	names, _ := h.N.Config.CheckpointDisk.List() // A disk in memory never fails.
	if !slices.EqualFunc(want, names, strings.HasSuffix) {
		h.T.Errorf("%s, the node has the files %q, want %q", when, names, want)
	}
}

// applyDeletions deletes keys, which the fake control plane does not do by itself. It returns how many are left.
func (h *heldFiles) applyDeletions() (left int) {
	if err := h.N.Recorder.Flush(h.T.Context()); err != nil {
		h.T.Fatal(err)
	}
	sent := h.Control.Sent(func(c *mobulav1.Command) bool { return c.GetDeleteKey() != nil })
	h.Control.Locked(func() {
		for _, c := range sent {
			delete(h.Control.Keys, c.GetDeleteKey().GetNamespace()+"\x00"+c.GetDeleteKey().GetKey())
		}
		left = len(h.Control.Keys)
	})
	return left
}

func TestABackupHoldsAllFilesAndThenThoseOfItsRecords(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := holdFiles(t)
		h.sweepLeaves("before the backup has its records", h.paths...)
		h.hold.Narrow(t.Context(), h.paths[1:])
		h.sweepLeaves("while the backup reads a file", h.paths[1])
		h.hold.Release()
		h.sweepLeaves("after the backup")
	})
}

func TestTheHoldOfABackupThatHasCrashedExpires(t *testing.T) {
	t.Parallel()
	for _, limit := range []time.Duration{time.Minute, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			h := holdFiles(t)
			if limit == time.Hour {
				h.hold.Narrow(t.Context(), h.paths)
			}
			h.sweepLeaves("at first", h.paths...)
			time.Sleep(limit)
			h.sweepLeaves("at the limit", h.paths...)
			time.Sleep(time.Second)
			if h.sweepLeaves("after the limit"); h.applyDeletions() > 0 {
				t.Error("the key of the hold is left")
			}
		})
	}
}
