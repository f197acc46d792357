package objectstore

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

const (
	// collectSessionsMax is how many sessions are asked to collect garbage at a time. Only the largest holders are
	// asked.
	collectSessionsMax = 4
	// scarceFactor multiplies the collection interval when memory is scarce but no request waits.
	scarceFactor = 10
	// activeFactor divides the collection interval when there was activity since the last collection.
	activeFactor = 10
)

// MostlyPinned reports whether pinned objects fill more than half of the store. Such objects cannot be spilled.
func (s *Store) MostlyPinned() bool { return s.totals.pinnedBytes > s.cfg.CapacityBytes/2 }

// recallEmptySegments asks writers to give back their empty segments if a request is waiting. A writer normally keeps
// an empty segment for its next object, to avoid allocating and clearing pages, but that pays only while there is
// space. Unlike garbage collection, a recall costs clients nothing else, so it happens at once, and once per segment.
func (s *Store) recallEmptySegments() {
	if s.waiting == 0 {
		return
	}
	for _, number := range slices.Sorted(maps.Keys(s.segments)) {
		if sg := s.segments[number]; sg.owner != nil && sg.registered && !sg.giveBackHandled && len(sg.places) == 0 {
			s.queueGiveBack(sg)
		}
	}
}

func (s *Store) queueGiveBack(sg *seg) {
	sg.giveBackHandled = true
	s.markDirty(sg.owner)
	sg.owner.giveBack = true
}

// collect asks the sessions that could give back the most memory to collect garbage. A client's garbage collector does
// not know that a small handle keeps a gigabyte alive.
func (s *Store) collect(now time.Time) {
	if s.waiting == 0 && s.used <= s.cfg.CapacityBytes/5*4 {
		return
	}
	if !s.lastCollect.IsZero() && now.Before(s.lastCollect.Add(s.collectInterval())) {
		return
	}
	s.lastCollect, s.activityBefore = now, s.activity()
	for _, c := range s.largest(collectSessionsMax) {
		s.effects = append(s.effects, Effect{Kind: Collect, Session: c.id, Length: c.reclaimable()})
	}
}

// collectInterval returns the current minimum time between two requests to collect garbage.
func (s *Store) collectInterval() time.Duration {
	switch {
	case s.waiting == 0:
		return s.cfg.CollectInterval * scarceFactor
	case s.activity() > s.activityBefore: // collecting is likely to help, so a waiter should not wait a full interval
		return s.cfg.CollectInterval / activeFactor
	default:
		return s.cfg.CollectInterval
	}
}

// activity counts the events that make another collection worthwhile. Frees and unpins show that collecting helps. New
// pins are ones that clients may drop when they are asked.
func (s *Store) activity() uint64 { return s.totals.freed + s.totals.unpinned + s.totals.pinned }

// reclaimable returns an upper bound of the memory that a session could give back: the objects that it holds, those
// that it pins, and the free space in its segments. An object that is both held and pinned counts twice, which is
// harmless for choosing whom to ask.
func (c *session) reclaimable() uint64 {
	return c.heldBytes + c.pinnedBytes + c.segmentBytes - c.liveBytes
}

// largest returns up to n sessions that could give back the most memory. It omits sessions that could give back none.
func (s *Store) largest(n int) []*session {
	all := make([]*session, 0, len(s.sessions))
	for _, c := range s.sessions {
		if c.reclaimable() > 0 {
			all = append(all, c)
		}
	}
	slices.SortFunc(all, func(a, b *session) int {
		return cmp.Or(cmp.Compare(b.reclaimable(), a.reclaimable()), cmp.Compare(a.id, b.id))
	})
	return all[:min(n, len(all))]
}
