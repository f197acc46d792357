package objects

import (
	"fmt"
	"syscall"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/system/objectstore"
)

// ApplyEffects applies the store's pending effects, and reports whether there were any.
func (st *Storage) ApplyEffects() bool {
	effects := st.Store.Effects()
	var orphans []objectstore.Effect
	for _, e := range effects {
		if e.Kind == objectstore.Orphaned {
			orphans = append(orphans, e)
			continue
		}
		st.applyEffect(e)
	}
	for _, e := range orphans { // These come last, because Shrink invalidates the slice of effects.
		st.Store.Shrink(e.Segment, memoryOf(e.Descriptor, e.Length))
	}
	afterwards := st.afterwards
	st.afterwards = nil
	for _, then := range afterwards {
		then()
	}
	if next := st.Store.Next(); !next.IsZero() {
		st.timer.Reset(max(0, time.Until(next)))
	}
	return len(effects) > 0 || len(afterwards) > 0
}

// applyEffect applies one effect of the store.
func (st *Storage) applyEffect(e objectstore.Effect) {
	if st.Cluster.Events.StoreEffect(e) || st.overflow.storeEffect(e) {
		return
	}
	s := st.Loop.Session(ownership.Session(e.Session))
	switch e.Kind {
	case objectstore.Granted:
		if s == nil { // The session has ended, and the store has not been told yet.
			return
		}
		if s.Job != nil {
			s.Job.Budget.Progress.CountGrant()
		}
		st.grant(s, e)
	case objectstore.Refused:
		st.Loop.Send(s, mobulav1.FrameKind_FRAME_KIND_GRANT, &mobulav1.Grant{Id: e.Request, Error: &mobulav1.ErrorValue{
			Kind:      FullKind(e.Err),
			Message:   e.Err.Error(),
			CallSite:  e.Err.CallSite,
			Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
			Hint:      "release refs that are not needed, or start the node with a larger store (--store-bytes)",
		}})
	case objectstore.Freed:
		st.sendFreed(s, e.Blocks, e.GiveBack)
	case objectstore.SegmentGone:
		st.Loop.Send(s, mobulav1.FrameKind_FRAME_KIND_SEGMENT_GONE, &mobulav1.SegmentGone{Segment: e.Segment})
	case objectstore.CloseDescriptor:
		end := func() {
			if err := e.Descriptor.Close(); err != nil {
				st.Log.Error("close segment", "segment", e.Segment, "error", err)
			}
		}
		if !st.Loop.GoBackground(end) { // Closing may take long, because it returns the pages to the system.
			end()
		}
	case objectstore.Spill:
		st.spill(e)
	case objectstore.CreateFile:
		st.createFile(e.Length)
	case objectstore.Punch:
		st.punch(e)
	case objectstore.Collect:
		st.Loop.Send(s, mobulav1.FrameKind_FRAME_KIND_COLLECT, &mobulav1.Collect{HeldBytes: e.Length})
	default:
		panic(fmt.Sprintf("invariant: store effect %d", e.Kind))
	}
}

// FullKind returns the kind of error for a value that finds no room. It blames the disk if spilling failed because the
// disk was full.
func FullKind(e *objectstore.FullError) mobulav1.ErrorKind {
	if e.DiskErr != nil && e.DiskErr.Full && e.Reason != objectstore.TooLarge {
		return mobulav1.ErrorKind_ERROR_KIND_OUT_OF_DISK
	}
	return mobulav1.ErrorKind_ERROR_KIND_STORE_FULL
}

// memoryOf returns how much memory a segment occupies. It returns length if the system does not say.
func memoryOf(d objectstore.Descriptor, length uint64) uint64 {
	info, err := FileOf(d).Stat() // The file is in memory, so this takes a microsecond.
	if err != nil {
		return length
	}
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		return uint64(st.Blocks) * 512 // st_blocks counts units of 512 bytes on every file system.
	}
	return length
}
