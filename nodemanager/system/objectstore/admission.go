package objectstore

import (
	"slices"
	"time"

	"github.com/mobula-dev/mobula/internal/segment"
)

// Request asks for a segment with space for one object.
type Request struct {
	// Session is the requesting session.
	Session Session
	// ID is the request's number within its session.
	ID uint64
	// Bytes is the size of the object.
	Bytes uint64
	// CallSite is the source location that made the request.
	CallSite string
	// Deadline is the time at which the request is refused. The zero time means no deadline.
	Deadline time.Time
	// Dedicated means that the object gets its own segment, however small it is.
	Dedicated bool
	// TakesFile means that the writer accepts a fallback segment; see fallback.go.
	TakesFile bool
}

// waiter is a request that could not be granted at once.
type waiter struct {
	Request
	client *session
	own    time.Time // the request's original deadline

	fallbackAt time.Time  // when it may next get a file
	diskErr    *DiskError // why it has got no file, or nil
}

// RequestGrant requests a segment. The effect Granted or Refused answers it, at once or later, unless the session
// closes or withdraws the request.
//
// Jobs take turns, and the requests of one job are served in order. Smaller requests do not overtake the request whose
// turn it is, because a large request could then starve. Its deadline bounds how long it can delay the others.
func (s *Store) RequestGrant(now time.Time, r Request) error {
	c, err := s.client(r.Session)
	if err != nil {
		return err
	}
	if r.Bytes == 0 {
		return protocolError(c.id, "request %d is for an object of 0 bytes", r.ID)
	}
	if c.waiters[r.ID] != nil {
		return protocolError(c.id, "request %d is already waiting", r.ID)
	}
	wt := &waiter{Request: r, client: c, own: r.Deadline, fallbackAt: s.fallbackTime(now, &r)}
	switch {
	case s.tooLarge(&r) && !s.mayFallBack(wt):
		s.refuse(wt, TooLarge)
	case !r.Deadline.IsZero() && !now.Before(r.Deadline):
		s.refuse(wt, TimedOut)
	case len(c.job.waiters) >= s.cfg.WaitersMax:
		s.refuse(wt, QueueFull)
	default:
		s.startGrace(now)
		s.enqueue(now, wt)
		s.admit()
		s.recallEmptySegments()
	}
	s.collect(now)
	return nil
}

// Withdraw cancels a waiting request. Withdrawing an answered request is not an error, because the answer may be in
// flight. The client then gives back the segment that it does not want.
func (s *Store) Withdraw(sid Session, request uint64) {
	if c := s.sessions[sid]; c != nil && c.waiters[request] != nil {
		s.dequeue(c.waiters[request])
		s.admit()
	}
}

// Waiting returns the number of waiting requests of a session.
func (s *Store) Waiting(sid Session) int {
	if c := s.sessions[sid]; c != nil {
		return len(c.waiters)
	}
	return 0
}

// Tick refuses expired requests, resumes spilling and repeats the request to collect garbage. The caller must call it
// at the time that Next returns.
func (s *Store) Tick(now time.Time) {
	if !s.earliest.IsZero() && !now.Before(s.earliest) {
		s.expire(now)
		s.admit()
	}
	if !s.diskRetry.IsZero() && !now.Before(s.diskRetry) {
		s.diskRetry = time.Time{}
		s.admit()
	}
	s.endGrace(now)
	s.fallBack(now)
	if s.waitsForMemory() && s.cfg.DiskBytes > 0 && s.diskRetry.IsZero() && s.spillFrom.IsZero() && len(s.spills) == 0 {
		s.spillOldest() // the projected free space has not come back, because its writer is busy
	}
	s.collect(now)
}

// Next returns the time at which to call Tick, or the zero time if no call is needed.
func (s *Store) Next() time.Time {
	if s.waiting == 0 {
		return time.Time{}
	}
	next := s.earliest
	if again := s.lastCollect.Add(s.collectInterval()); again.Before(next) {
		next = again
	}
	if !s.spillFrom.IsZero() && s.spillFrom.Before(next) {
		next = s.spillFrom
	}
	if wt := s.nextFallback(); wt != nil && wt.fallbackAt.Before(next) {
		next = wt.fallbackAt
	}
	return next
}

// Progress reports, before each Tick, whether any work is running that could free space. While such work runs, WaitMax
// does not expire requests, but their own deadlines still do.
//
// If nothing runs and nothing is freed for StuckMax, the waiters themselves hold the memory. The request whose turn it
// is is then refused. If that does not help, the next request is refused soon after.
func (s *Store) Progress(now time.Time, running bool) {
	switch {
	case s.waiting == 0:
		s.stuckSince = time.Time{}
	case running || len(s.spills) > 0 || s.newFile != nil:
		s.stuckSince, s.earliest = time.Time{}, time.Time{}
		for _, j := range s.turns {
			for _, wt := range j.waiters {
				wt.Deadline = s.effectiveDeadline(now, wt.own)
				s.noteDeadline(wt.Deadline)
			}
		}
	case s.stuckSince.IsZero():
		s.stuckSince = now
	case now.Sub(s.stuckSince) >= s.cfg.StuckMax:
		wt := s.turns[0].waiters[0]
		s.dequeue(wt)
		s.refuse(wt, Stuck)
		s.stuckSince = now.Add(s.cfg.CollectInterval - s.cfg.StuckMax)
		s.admit()
	}
}

// effectiveDeadline returns the earlier of a request's own deadline and WaitMax from now.
func (s *Store) effectiveDeadline(now, own time.Time) time.Time {
	if latest := now.Add(s.cfg.WaitMax); own.IsZero() || latest.Before(own) {
		return latest
	}
	return own
}

func (s *Store) expire(now time.Time) {
	s.earliest = time.Time{}
	for _, j := range slices.Clone(s.turns) {
		for _, wt := range slices.Clone(j.waiters) {
			if now.Before(wt.Deadline) {
				s.noteDeadline(wt.Deadline)
				continue
			}
			s.dequeue(wt)
			s.refuse(wt, TimedOut)
		}
	}
}

func (s *Store) noteDeadline(d time.Time) {
	if s.earliest.IsZero() || d.Before(s.earliest) {
		s.earliest = d
	}
}

func (s *Store) enqueue(now time.Time, wt *waiter) {
	wt.Deadline = s.effectiveDeadline(now, wt.own)
	s.noteDeadline(wt.Deadline)
	j := wt.client.job
	if len(j.waiters) == 0 {
		s.turns = append(s.turns, j)
	}
	j.waiters = append(j.waiters, wt)
	wt.client.waiters[wt.ID] = wt
	s.waiting++
}

// dequeue removes a waiter from its job's queue. If the queue becomes empty, it removes the job from turns.
func (s *Store) dequeue(wt *waiter) {
	j := wt.client.job
	i := slices.Index(j.waiters, wt)
	j.waiters = slices.Delete(j.waiters, i, i+1)
	delete(wt.client.waiters, wt.ID)
	s.waiting--
	if len(j.waiters) == 0 {
		i := slices.Index(s.turns, j)
		s.turns = slices.Delete(s.turns, i, i+1)
	}
	if s.waiting == 0 {
		s.earliest = time.Time{}
	}
}

// admit grants the requests that fit, and starts spilling to make space for the rest.
func (s *Store) admit() {
	s.grantWaiting()
	s.spill()
}

// grantWaiting grants requests for as long as the request whose turn it is fits.
func (s *Store) grantWaiting() {
	for len(s.turns) > 0 {
		wt := s.turns[0].waiters[0]
		if s.tooLarge(&wt.Request) {
			return
		}
		length, ok := s.lengthFor(wt.Request)
		if !ok && s.makeRoom(wt.Bytes) {
			length, ok = s.lengthFor(wt.Request)
		}
		if !ok {
			return
		}
		s.endTurn(wt)
		s.grant(wt, length)
	}
}

// endTurn dequeues the request whose turn it is, and moves its job to the back.
func (s *Store) endTurn(wt *waiter) {
	s.dequeue(wt)
	if j := wt.client.job; len(j.waiters) > 0 {
		copy(s.turns, s.turns[1:])
		s.turns[len(s.turns)-1] = j
	}
}

// waitsForMemory reports whether a request waits, and spilling could help the one whose turn it is.
func (s *Store) waitsForMemory() bool {
	return s.waiting > 0 && s.newFile == nil && !s.tooLarge(&s.turns[0].waiters[0].Request)
}

// lengthFor returns the length of the segment for a request, and whether it fits. A small object gets a shared segment
// if there is space for one. Otherwise the segment is just large enough for the object.
func (s *Store) lengthFor(r Request) (uint64, bool) {
	room, need := s.cfg.CapacityBytes-s.used, segment.RoundUp(r.Bytes)
	if !r.Dedicated && r.Bytes <= s.cfg.SegmentBytes/2 && s.cfg.SegmentBytes <= room {
		return s.cfg.SegmentBytes, true
	}
	return need, need <= room
}

func (s *Store) grant(wt *waiter, length uint64) {
	s.lastSegment++
	sg := &seg{id: s.lastSegment, length: length, memory: length, owner: wt.client, job: wt.client.job}
	s.segments[sg.id] = sg
	wt.client.segments[sg.id] = sg
	wt.client.segmentBytes += length
	sg.job.segments++
	sg.job.segmentBytes += length
	s.used += length
	s.stuckSince = time.Time{}
	s.totals.granted++
	s.effects = append(s.effects, Effect{
		Kind: Granted, Session: wt.client.id, Request: wt.ID, Segment: sg.id, Length: length,
	})
}

func (s *Store) refuse(wt *waiter, why Reason) {
	s.totals.refused++
	s.effects = append(s.effects, Effect{
		Kind: Refused, Session: wt.client.id, Request: wt.ID, Err: s.fullError(wt, why),
	})
}
