package objects

import (
	"errors"
	"fmt"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/system/objectstore"
	"github.com/mobula-dev/mobula/nodemanager/system/spill"
)

// createFile creates the file for a value that finds no room in memory. The store gets the outcome in a later event.
func (st *Storage) createFile(length uint64) {
	st.Loop.GoBackground(func() {
		f, err := st.disk.Create(length)
		st.Loop.Locked(func() {
			if err != nil {
				st.Store.FileFailed(time.Now(), st.diskError(err))
				return
			}
			st.Store.FileCreated(time.Now(), f)
		})
	})
}

// diskError reports that values cannot be written to disk, and converts the error for the store.
func (st *Storage) diskError(err error) *objectstore.DiskError {
	st.Log.Warn("values cannot be spilled to disk", "error", err)
	full := errors.Is(err, spill.ErrFull)
	if full {
		st.problems.Report(&mobulav1.NodeProblem{
			Kind:    mobulav1.EventKind_EVENT_KIND_DISK_FULL,
			Message: fmt.Sprintf("has a full disk, and cannot spill objects: %v.", err),
		})
	}
	return &objectstore.DiskError{Full: full, Reason: err.Error()}
}
