package objectstore

import (
	"time"

	"github.com/mobula-dev/mobula/internal/segment"
)

// Spilling cannot free the memory of pinned objects, or the segments that a busy writer has not given back. If a
// request still waits when nothing is being spilled, it gets a fallback segment, which is a file on disk:
//
//	waits ─(effect CreateFile)─► still waits ─FileCreated─► granted and registered
//	                                  └─ FileFailed ─► waits for memory, or is refused if it can never fit
//
// Its writer uses it like any other segment, and is asked to give it back whenever it is empty. To a reader, it is a
// spill file.

// fallbackAfter is how long a request waits for memory before it gets a file. For noGracePeriod after a fallback, it is
// collectGrace instead.
const fallbackAfter = time.Second

// pendingFile is a fallback segment that is being created.
type pendingFile struct {
	waiter *waiter
	number uint32
	length uint64
}

// tooLarge reports whether a request can never fit into memory.
func (s *Store) tooLarge(r *Request) bool {
	return r.Bytes > s.cfg.CapacityBytes || segment.RoundUp(r.Bytes) > s.cfg.CapacityBytes
}

// mayFallBack reports whether a request may get a file.
func (s *Store) mayFallBack(wt *waiter) bool {
	return wt.TakesFile && s.cfg.DiskBytes > 0 && wt.client.job.memoryOnly == 0 && wt.Bytes <= segment.LengthMax
}

// fallbackTime returns when a new request may get a file.
func (s *Store) fallbackTime(now time.Time, r *Request) time.Time {
	switch {
	case s.tooLarge(r):
		return now
	case now.Before(s.lastFallback.Add(noGracePeriod)):
		return now.Add(collectGrace)
	default:
		return now.Add(fallbackAfter)
	}
}

// nextFallback returns the request whose turn it is, if it may get a file and none is being created.
func (s *Store) nextFallback() *waiter {
	if s.waiting == 0 || s.newFile != nil {
		return nil
	}
	if wt := s.turns[0].waiters[0]; s.mayFallBack(wt) || s.tooLarge(&wt.Request) {
		return wt
	}
	return nil
}

// fallBack starts to create a file for the request whose turn it is, if that is due.
func (s *Store) fallBack(now time.Time) {
	wt := s.nextFallback()
	if wt == nil || now.Before(wt.fallbackAt) {
		return
	}
	tooLarge, length, room := s.tooLarge(&wt.Request), segment.RoundUp(wt.Bytes), s.cfg.DiskBytes-s.disk
	if !wt.Dedicated && wt.Bytes <= s.cfg.SegmentBytes/2 && s.cfg.SegmentBytes <= room {
		length = s.cfg.SegmentBytes
	}
	switch {
	case !tooLarge && len(s.spills) > 0:
		wt.fallbackAt = now.Add(collectGrace)
	case !s.mayFallBack(wt):
		s.noFile(now, wt, nil)
	case length > room:
		s.noFile(now, wt, s.diskLimitError())
	default:
		s.lastSegment++
		s.disk += length
		s.newFile = &pendingFile{waiter: wt, number: s.lastSegment, length: length}
		s.effects = append(s.effects, Effect{Kind: CreateFile, Segment: s.lastSegment, Length: length})
	}
}

func (s *Store) diskLimitError() *DiskError {
	return &DiskError{Full: true, Reason: "spilled values would exceed the limit of " + size(s.cfg.DiskBytes)}
}

// noFile lets a request that cannot get a file now wait for memory. If it can never fit, it is refused.
func (s *Store) noFile(now time.Time, wt *waiter, why *DiskError) {
	wt.diskErr, wt.fallbackAt = why, now.Add(s.cfg.CollectInterval)
	if s.tooLarge(&wt.Request) {
		s.dequeue(wt)
		s.refuse(wt, TooLarge)
		s.admit()
	}
}

// isWaiting reports whether a request has been neither answered nor withdrawn.
func (s *Store) isWaiting(wt *waiter) bool { return wt.client.waiters[wt.ID] == wt }

// FileCreated answers the effect CreateFile. The store owns the descriptor from then on.
func (s *Store) FileCreated(now time.Time, d Descriptor) {
	f, wt := s.newFile, s.newFile.waiter
	if s.newFile = nil; !s.isWaiting(wt) {
		s.disk -= f.length
		s.effects = append(s.effects, Effect{Kind: CloseDescriptor, Segment: f.number, Length: f.length, Descriptor: d})
		s.admit()
		return
	}
	s.endTurn(wt)
	c := wt.client
	sg := &seg{
		id: f.number, length: f.length, owner: c, job: c.job, descriptor: d,
		registered: true, giveBackHandled: true, file: true, fallback: true, disk: f.length,
	}
	s.segments[sg.id], c.segments[sg.id] = sg, sg
	c.job.segments++
	s.stuckSince, s.lastFallback = time.Time{}, now
	s.totals.granted++
	s.effects = append(s.effects, Effect{
		Kind: Granted, Session: c.id, Request: wt.ID, Segment: sg.id, Length: sg.length, Descriptor: d,
	})
	s.admit()
}

// FileFailed answers the effect CreateFile if the file could not be created.
func (s *Store) FileFailed(now time.Time, why *DiskError) {
	f := s.newFile
	s.newFile = nil
	if s.disk -= f.length; s.isWaiting(f.waiter) {
		s.noFile(now, f.waiter, why)
		f.waiter.fallbackAt = now.Add(s.cfg.DiskRetry)
	}
	s.admit()
}

// removeFromFile accounts for an object that has left a file.
func (s *Store) removeFromFile(f *seg, b segment.Block) {
	s.totals.diskBytes -= b.Size
	switch {
	case f.owner != nil:
		if s.queueFreed(f.owner, b); len(f.places) == 0 {
			s.queueGiveBack(f)
		}
	case len(f.places) == 0:
		s.drop(f)
	case !f.fallback: // The objects of a fallback segment may share pages.
		s.punch(f, b)
	}
}
