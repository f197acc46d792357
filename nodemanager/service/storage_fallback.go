package service

import (
	"errors"
	"fmt"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/objectstore"
	"github.com/mobula-dev/mobula/nodemanager/spill"
)

// createFile creates the file for a value that finds no room in memory. The store gets the outcome in a later event.
func (sd *storeDriver) createFile(length uint64) {
	sd.loop.goBackground(func() {
		f, err := sd.disk.Create(length)
		sd.loop.locked(func() {
			if err != nil {
				sd.store.FileFailed(time.Now(), sd.diskError(err))
				return
			}
			sd.store.FileCreated(time.Now(), f)
		})
	})
}

// diskError reports that values cannot be written to disk, and converts the error for the store.
func (sd *storeDriver) diskError(err error) *objectstore.DiskError {
	sd.log.Warn("values cannot be spilled to disk", "error", err)
	full := errors.Is(err, spill.ErrFull)
	if full {
		sd.problems.report(&mobulav1.NodeProblem{
			Kind:    mobulav1.EventKind_EVENT_KIND_DISK_FULL,
			Message: fmt.Sprintf("has a full disk, and cannot spill objects: %v.", err),
		})
	}
	return &objectstore.DiskError{Full: full, Reason: err.Error()}
}
