package objectstore

import (
	"time"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/segment"
)

// While requests wait for space, unpinned objects are spilled to disk one segment at a time, least recently used first:
//
//	Sealed ─(effect Spill)─► spilling ─Spilled─► Sealed, in a file that uses none of the store's memory
//	                            └─ SpillFailed, or pinned or freed in the meantime ─► unchanged
//
// To a reader, a spill file is a segment like any other, with the same descriptors, pins and notifications. It is read
// through the kernel's page cache, which uses memory while some is available. Objects are therefore never restored to
// the store, and a reader never waits for space.
const (
	// spillsMax is how many segments are spilled at a time. One is copied while another is written to disk.
	spillsMax = 2
	// While requests wait, spilling frees 1/headroomShare of the capacity beyond their need, so that the disk keeps
	// working while clients write.
	headroomShare = 16
	// collectGrace is how long clients get to collect garbage before spilling starts, so that unreferenced values are
	// not written to disk.
	collectGrace = 100 * time.Millisecond
	// noGracePeriod is how long collectGrace is skipped after a grace period that did not free enough.
	noGracePeriod = 10 * time.Second
	// DefaultDiskRetry is how long spilling pauses after a failed write.
	DefaultDiskRetry = 5 * time.Second
)

// Move describes the spilling of one object.
type Move struct {
	// Object is the object's id.
	Object id.Object
	// From is the object's location in memory, and To is its location in the file.
	From, To segment.Block
}

// DiskError is the reason why objects cannot be spilled.
type DiskError struct {
	// Full means that there is no space. Otherwise the disk has another problem.
	Full bool
	// Reason is the message for users.
	Reason string
}

// Error implements error.
func (e *DiskError) Error() string { return e.Reason }

// pendingSpill is a spill of one segment that is in progress.
type pendingSpill struct {
	from    *seg
	objects []*object
	moves   []Move
	length  uint64 // length of the file
	whole   bool   // the segment will be empty afterwards
}

// spill starts spills while requests wait for space, and afterwards until the headroom is free.
func (s *Store) spill() {
	if s.cfg.DiskBytes == 0 || !s.diskRetry.IsZero() || !s.spillFrom.IsZero() ||
		!s.recentPressure && !s.waitsForMemory() {
		return
	}
	goal := s.cfg.CapacityBytes / headroomShare
	if s.waitsForMemory() {
		s.recentPressure = true
		goal += segment.RoundUp(s.turns[0].waiters[0].Bytes)
	}
	s.diskErr = nil
	for len(s.spills) < spillsMax {
		if s.projectedFree() >= goal {
			s.recentPressure = s.waiting > 0
			return
		}
		if !s.spillOldest() {
			return
		}
	}
}

// UnderPressure reports whether memory is short or may soon be short. A session should then be given only the objects
// that it asks for, because an object that it has been given cannot be spilled until it is unpinned.
func (s *Store) UnderPressure() bool {
	return s.cfg.DiskBytes > 0 &&
		(s.recentPressure || s.waiting > 0 || s.totals.objectBytes-s.cachedBytes > s.cfg.CapacityBytes/2)
}

// startGrace starts the grace period for garbage collection, if no other request is waiting.
func (s *Store) startGrace(now time.Time) {
	switch {
	case s.waiting > 0 || s.cfg.DiskBytes == 0:
	case now.Before(s.noGrace):
		s.noGrace = now.Add(noGracePeriod)
	default:
		s.spillFrom = now.Add(collectGrace)
	}
}

// endGrace starts spilling if the grace period is over.
func (s *Store) endGrace(now time.Time) {
	if s.spillFrom.IsZero() || now.Before(s.spillFrom) {
		return
	}
	s.spillFrom = time.Time{}
	if s.waiting > 0 {
		s.noGrace = now.Add(noGracePeriod)
		s.admit()
	}
}

// projectedFree returns how much space will be free once empty segments are given back and pending spills have
// finished.
func (s *Store) projectedFree() uint64 {
	room := s.cfg.CapacityBytes - s.used
	for _, sg := range s.segments {
		if sg.owner != nil && sg.registered && len(sg.places) == 0 {
			room += sg.memory // its writer will give it back or reuse it
		}
	}
	for _, m := range s.spills {
		if m.whole {
			room += m.from.memory
		}
	}
	return room
}

// spillOldest starts spilling the least recently used segment, and reports whether it found one. A segment with pinned
// objects is skipped, unless its writer is the next waiter, which can reuse the space between the pinned objects.
func (s *Store) spillOldest() bool {
	for sg := s.oldest; sg != nil; sg = sg.newer {
		if sg.pinned == 0 && s.spillSegment(sg) {
			return true
		}
	}
	if s.waiting == 0 {
		return false
	}
	for _, sg := range s.turns[0].waiters[0].client.segments {
		if sg.pinned > 0 && s.spillSegment(sg) {
			return true
		}
	}
	return false
}

// spillSegment starts spilling the objects of a segment that are neither pinned nor freed, and reports whether it
// started a spill.
func (s *Store) spillSegment(sg *seg) bool {
	if sg.file || sg.spilling || sg.job.memoryOnly > 0 {
		return false
	}
	m := &pendingSpill{from: sg}
	number := s.lastSegment + 1
	for o := sg.first; o != nil; o = o.next {
		if o.pins > 0 || o.freed {
			continue
		}
		to := segment.Block{Segment: number, Offset: m.length, Size: o.block.Size}
		m.objects, m.moves = append(m.objects, o), append(m.moves, Move{Object: o.id, From: o.block, To: to})
		m.length += segment.RoundUp(o.block.Size)
	}
	if len(m.objects) == 0 {
		return false
	}
	if s.disk+m.length > s.cfg.DiskBytes {
		s.diskErr = s.diskLimitError()
		return false
	}
	s.lastSegment = number
	m.whole = len(m.objects) == len(sg.places)
	sg.spilling = true
	s.disk += m.length
	sg.job.segments++ // count the file, so that the job is kept
	s.spills[number] = m
	s.effects = append(s.effects, Effect{
		Kind: Spill, Segment: number, Length: m.length, Descriptor: sg.descriptor, Moves: m.moves,
	})
	return true
}

// Spilled answers the effect Spill. The objects are in the file d, and sums are their checksums in the order of the
// moves. Objects that were freed or pinned in the meantime are left unchanged. The store owns the descriptor from then
// on.
func (s *Store) Spilled(number uint32, d Descriptor, sums []uint32) {
	m := s.spills[number]
	delete(s.spills, number)
	m.from.spilling = false
	s.diskErr = nil
	f := &seg{
		id: number, length: m.length, job: m.from.job, registered: true, file: true, disk: m.length, descriptor: d,
	}
	s.segments[number] = f
	var unused []segment.Block
	for i, o := range m.objects {
		if s.objects[o.id] != o || o.freed || o.pins > 0 {
			unused = append(unused, m.moves[i].To)
			continue
		}
		s.removeFromSegment(o)
		o.seg, o.block, o.sum = f, m.moves[i].To, sums[i]
		f.places = append(f.places, place{offset: o.block.Offset, end: o.block.End()})
		f.link(o)
		s.totals.diskBytes += o.block.Size
		s.totals.spilled += o.block.Size
	}
	s.stuckSince = time.Time{}
	if len(f.places) == 0 {
		s.drop(f)
	} else if len(unused) > 0 {
		s.punch(f, unused...)
	}
	s.admit()
}

// SpillFailed answers the effect Spill if the file could not be written. Spilling resumes after Config.DiskRetry.
func (s *Store) SpillFailed(now time.Time, number uint32, diskErr *DiskError) {
	m := s.spills[number]
	delete(s.spills, number)
	m.from.spilling = false
	s.disk -= m.length
	m.from.job.segments--
	s.removeJobIfEmpty(m.from.job)
	s.diskErr, s.diskRetry = diskErr, now.Add(s.cfg.DiskRetry)
	s.admit()
}

// Unverified returns the placement of a spilled object whose checksum has not been checked. It returns false for any
// other object.
func (s *Store) Unverified(oid id.Object) (p Placement, ok bool) {
	o := s.objects[oid]
	if o == nil || !o.seg.file || o.file != Unverified {
		return Placement{}, false
	}
	return Placement{Block: o.block, Length: o.seg.length, Descriptor: o.seg.descriptor, File: true, Sum: o.sum}, true
}

// IsSpilled reports whether an object is in a spill file.
func (s *Store) IsSpilled(oid id.Object) bool {
	o := s.objects[oid]
	return o != nil && o.seg.file
}

// FileState returns the verification state of a spilled object. For any other object it returns Unverified.
func (s *Store) FileState(oid id.Object) FileState {
	if o := s.objects[oid]; o != nil {
		return o.file
	}
	return Unverified
}

// Verified records whether the checksum of a spilled object matches.
func (s *Store) Verified(oid id.Object, intact bool) {
	if o := s.objects[oid]; o != nil && o.seg.file {
		o.file = Intact
		if !intact {
			o.file = Damaged
		}
	}
}

// punch releases the disk space of blocks in a spill file.
func (s *Store) punch(f *seg, blocks ...segment.Block) {
	for _, b := range blocks {
		f.disk -= segment.RoundUp(b.Size)
		s.disk -= segment.RoundUp(b.Size)
	}
	s.effects = append(s.effects, Effect{Kind: Punch, Segment: f.id, Descriptor: f.descriptor, Blocks: blocks})
}

// markUsed makes a segment the most recently used one.
func (s *Store) markUsed(sg *seg) {
	if sg.file || s.newest == sg {
		return
	}
	s.unlink(sg)
	sg.older = s.newest
	if s.newest != nil {
		s.newest.newer = sg
	} else {
		s.oldest = sg
	}
	s.newest = sg
}

// unlink removes a segment from the LRU list, if it is in the list.
func (s *Store) unlink(sg *seg) {
	if sg.older != nil {
		sg.older.newer = sg.newer
	} else if s.oldest == sg {
		s.oldest = sg.newer
	}
	if sg.newer != nil {
		sg.newer.older = sg.older
	} else if s.newest == sg {
		s.newest = sg.older
	}
	sg.older, sg.newer = nil, nil
}
