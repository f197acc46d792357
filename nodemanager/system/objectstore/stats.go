package objectstore

import (
	"iter"
	"maps"
	"slices"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/segment"
)

// totals are counters that each event keeps up to date.
type totals struct {
	granted, refused, sealed, freed uint64
	objectBytes, pinnedBytes        uint64
	diskBytes, spilled              uint64
	// unpinned counts how often a session dropped the last pin of a held object. pinned counts how often a session took
	// its first pin of an object.
	unpinned, pinned uint64
}

// Stats is a snapshot of the store.
type Stats struct {
	// CapacityBytes is the limit, and UsedBytes is the accounted size of all segments. ObjectBytes is the size of the
	// objects in them, excluding cached copies. PinnedBytes is the size of the pinned objects in memory.
	CapacityBytes, UsedBytes, ObjectBytes, PinnedBytes uint64
	// Segments, Objects and Waiting are the current numbers of segments, objects and waiting requests.
	Segments, Objects, Waiting int
	// Granted, Refused, Sealed and Freed count events since the start.
	Granted, Refused, Sealed, Freed uint64
	// DiskBytes is the size of the objects on disk, and DiskMaxBytes is its limit. SpilledBytes is the total size of
	// all objects ever spilled.
	DiskBytes, DiskMaxBytes, SpilledBytes uint64
}

// Stats returns a snapshot of the store.
func (s *Store) Stats() Stats {
	return Stats{
		CapacityBytes: s.cfg.CapacityBytes,
		UsedBytes:     s.used,
		ObjectBytes:   s.totals.objectBytes - s.cachedBytes,
		PinnedBytes:   s.totals.pinnedBytes,
		Segments:      len(s.segments),
		Objects:       len(s.objects) - len(s.cache),
		Waiting:       s.waiting,
		Granted:       s.totals.granted,
		Refused:       s.totals.refused,
		Sealed:        s.totals.sealed,
		Freed:         s.totals.freed,
		DiskBytes:     s.totals.diskBytes,
		DiskMaxBytes:  s.cfg.DiskBytes,
		SpilledBytes:  s.totals.spilled,
	}
}

// State is the state of an object.
type State uint8

const (
	// Sealed: the object is complete and held.
	Sealed State = iota + 1
	// Draining: the object has no holds but is still pinned.
	Draining
)

// String returns the name of the state.
func (s State) String() string {
	switch s {
	case Sealed:
		return "sealed"
	case Draining:
		return "draining"
	default:
		return "unknown"
	}
}

// ObjectInfo describes an object.
type ObjectInfo struct {
	// ID is the object's id, and Job is the job of its segment.
	ID  id.Object
	Job id.Job
	// Block is the object's location.
	Block segment.Block
	// State is the object's state.
	State State
	// Pins counts the pins of all sessions.
	Pins uint64
	// Writer is the session that wrote the object's segment, or 0 if that session is closed.
	Writer Session
	// File means that the object is spilled to disk.
	File bool
	Meta
}

func (o *object) info() ObjectInfo {
	i := ObjectInfo{
		ID: o.id, Job: o.seg.job.id, Block: o.block, State: Sealed, Pins: o.pins, File: o.seg.file, Meta: o.meta,
	}
	if o.freed {
		i.State = Draining
	}
	if o.seg.owner != nil {
		i.Writer = o.seg.owner.id
	}
	return i
}

// Lookup describes one object.
func (s *Store) Lookup(oid id.Object) (ObjectInfo, bool) {
	o := s.objects[oid]
	if o == nil {
		return ObjectInfo{}, false
	}
	return o.info(), true
}

// Objects yields all objects except unpinned cached copies, in order of id. The store must not change during the
// iteration.
func (s *Store) Objects() iter.Seq[ObjectInfo] {
	return func(yield func(ObjectInfo) bool) {
		for _, o := range sortedObjects(maps.Values(s.objects)) {
			if o.cached && o.pins == 0 {
				continue
			}
			if !yield(o.info()) {
				return
			}
		}
	}
}

// WritableAfter returns the largest segment that a request for an object of some size can get. It also returns the most
// memory that the segments of a session can have once that request and its waiting ones have been granted.
func (s *Store) WritableAfter(sid Session, bytes uint64) (largest, writable uint64) {
	length := func(bytes uint64) uint64 {
		return max(segment.RoundUp(min(bytes, s.cfg.CapacityBytes)), s.cfg.SegmentBytes)
	}
	sum := length(bytes)
	if c := s.sessions[sid]; c != nil {
		sum += c.segmentBytes
		for _, wt := range c.waiters {
			sum += length(wt.Bytes)
		}
	}
	return length(bytes), min(sum, s.cfg.CapacityBytes)
}

// Sessions returns the memory use of each session, in order of session number.
func (s *Store) Sessions() []SessionUse {
	uses := make([]SessionUse, 0, len(s.sessions))
	for _, id := range slices.Sorted(maps.Keys(s.sessions)) {
		uses = append(uses, s.sessions[id].use())
	}
	return uses
}
