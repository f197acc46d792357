package objects

import (
	"errors"
	"fmt"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/pure/errorreason"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/system/objectstore"
	"github.com/mobula-dev/mobula/nodemanager/system/spill"
)

// spill writes values to a spill file. The store gets the outcome in a later event, even after an immediate error,
// because its effects are still being applied.
func (st *Storage) spill(e objectstore.Effect) {
	source, err := wire.Dup(FileOf(e.Descriptor)) // The segment may be closed during the write.
	parts := make([]spill.Part, len(e.Moves))
	for i, m := range e.Moves {
		parts[i] = spill.Part{From: m.From, To: m.To}
	}
	st.Loop.GoBackground(func() {
		var f *spill.File
		var sums []uint32
		if err == nil {
			f, sums, err = st.disk.Write(source, e.Length, parts)
			err = errors.Join(err, source.Close())
		}
		st.Loop.Locked(func() {
			if f != nil {
				st.Store.Spilled(e.Segment, f, sums)
				return
			}
			st.Store.SpillFailed(time.Now(), e.Segment, st.diskError(err))
		})
		if f != nil {
			st.disk.StartWriteback(f)
		}
	})
}

// punch frees the disk space of deleted values in a spill file.
func (st *Storage) punch(e objectstore.Effect) {
	f, ok := e.Descriptor.(*spill.File)
	if !ok {
		panic(fmt.Sprintf("invariant: a %T is not a spill file", e.Descriptor))
	}
	st.Loop.GoBackground(func() {
		if err := f.Punch(e.Blocks); err != nil {
			// The file may be closed already.
			st.Log.Debug("disk space will be freed when the spill file is closed", "error", err)
		}
	})
}

// Fetch makes sure that the bytes of a value are local, and that they are intact if they were spilled. That must happen
// before a client is told where the bytes are. If Fetch returns true, the caller must wait until then is called.
func (st *Storage) Fetch(o *ownership.Object, then func()) bool {
	if st.IsLocal(o.ID) {
		return st.VerifySpilled(o, then)
	}
	return st.Cluster.Objects.Pull(o, then)
}

// VerifySpilled checks a spilled value against its checksum, if that has not been done yet. In that case it returns
// true, and calls then when the check has finished.
func (st *Storage) VerifySpilled(o *ownership.Object, then func()) bool {
	p, unread := st.Store.Unverified(o.ID)
	if !unread {
		return false
	}
	if then == nil {
		then = func() {}
	}
	waiting, begun := st.reads[o.ID]
	st.reads[o.ID] = append(waiting, then)
	if begun {
		return true
	}
	f, ok := p.Descriptor.(*spill.File)
	if !ok {
		panic(fmt.Sprintf("invariant: a %T is not a spill file", p.Descriptor))
	}
	st.Dir.Retain(o) // The object must not be freed during the check.
	st.Loop.GoBackground(func() {
		intact, err := f.Intact(p.Block, p.Sum)
		st.Loop.Locked(func() {
			if !intact {
				st.Log.Warn("a spilled value is corrupt", "object", o.ID, "error", err)
			}
			st.Store.Verified(o.ID, intact)
			waiting := st.reads[o.ID]
			delete(st.reads, o.ID)
			for _, then := range waiting {
				then()
			}
			st.Dir.Drop(o)
		})
	})
	return true
}

// unreadable returns the error for a spilled value that a client cannot read.
func unreadable(oid id.Object, state objectstore.FileState) *mobulav1.ErrorValue {
	if state == objectstore.Damaged {
		e := errorreason.ObjectLost(oid, "was spilled to disk, and the file is corrupt")
		e.Hint = "see the node's log, then repair the disk or give the node another one"
		return e
	}
	return &mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE,
		Message: fmt.Sprintf("object %v was spilled to disk, and this program cannot read spilled values because it "+
			"was built with an earlier version of Mobula", oid),
		Hint: "build the program with the node's version of Mobula",
	}
}
