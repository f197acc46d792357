package objectstore

import (
	"slices"
	"time"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/segment"
)

// The store caches copies of remote objects for a while after their last hold is dropped, because the next task may
// need them again. Cached copies are evicted first when space is short.
const (
	// Cached copies may use 1/cacheShare of the capacity.
	cacheShare = 2
	// cacheEntriesMax bounds the number of cached copies.
	cacheEntriesMax = 1024
	// Cached copies that never had a cache hit, apart from the newest entry, may use 1/unreusedShare of the capacity
	// and at most unreusedMax bytes. Evicting them lets a writer reuse its old pages. Touching new pages costs as much
	// as pulling the value again.
	unreusedShare = 8
	unreusedMax   = 256 << 20
)

// cacheEntry is one cached copy.
type cacheEntry struct {
	object *object
	stamp  uint64
	since  time.Time
}

// Cache is like Free, but keeps the object as a cached copy if possible. Until the copy is evicted, TakeCached with the
// same stamp restores it.
func (s *Store) Cache(now time.Time, oid id.Object, stamp uint64) {
	o := s.objects[oid]
	if o == nil || o.freed {
		return
	}
	if s.waiting > 0 || o.seg.file || o.seg.owner == nil || o.block.Size > s.cfg.CapacityBytes/cacheShare {
		s.Free(oid)
		return
	}
	o.freed, o.cached = true, true
	s.cache = append(s.cache, cacheEntry{object: o, stamp: stamp, since: now})
	s.cachedBytes += o.block.Size
	for len(s.cache) > cacheEntriesMax || s.cachedBytes > s.cfg.CapacityBytes/cacheShare {
		s.evict(0)
	}
	s.evictUnreused()
}

// evictUnreused evicts the oldest copies that never had a cache hit, until they are within their limit.
func (s *Store) evictUnreused() {
	most := min(s.cfg.CapacityBytes/unreusedShare, unreusedMax)
	unreused := uint64(0)
	for i := len(s.cache) - 2; i >= 0; i-- {
		o := s.cache[i].object
		if o.reused {
			continue
		}
		if unreused += o.block.Size; unreused > most {
			s.evict(i)
		}
	}
}

// TakeCached turns a cached copy back into a held object, and reports whether there was a cache hit. A copy with a
// different stamp is stale and is evicted.
func (s *Store) TakeCached(oid id.Object, stamp uint64) bool {
	o := s.objects[oid]
	if o == nil || !o.cached {
		return false
	}
	i := s.cacheIndex(o)
	if s.cache[i].stamp != stamp {
		s.evict(i)
		return false
	}
	s.removeCacheEntry(i)
	o.freed, o.reused = false, true
	return true
}

// EvictCopy evicts the cached copy of an object, and reports whether that has removed the object.
func (s *Store) EvictCopy(oid id.Object) bool {
	o := s.objects[oid]
	if o == nil || !o.cached {
		return false
	}
	s.evict(s.cacheIndex(o))
	return o.pins == 0
}

// HasCached reports whether there is a cached copy with that stamp. Such a copy may be pinned.
func (s *Store) HasCached(oid id.Object, stamp uint64) bool {
	o := s.objects[oid]
	return o != nil && o.cached && s.cache[s.cacheIndex(o)].stamp == stamp
}

// EvictCached evicts the copies that were cached before the given time. It returns how many it evicted and how many
// remain.
func (s *Store) EvictCached(before time.Time) (dropped, left int) {
	for ; len(s.cache) > 0 && s.cache[0].since.Before(before); dropped++ {
		s.evict(0)
	}
	if dropped > 0 {
		s.admit()
	}
	return dropped, len(s.cache)
}

// makeRoom evicts cached copies until an object fits, or will fit once writers have given back their empty segments. It
// reports whether the cache had any copies.
func (s *Store) makeRoom(size uint64) bool {
	had := len(s.cache) > 0
	for len(s.cache) > 0 && s.projectedFree() < segment.RoundUp(size) {
		s.evict(0)
	}
	return had
}

func (s *Store) cacheIndex(o *object) int {
	return slices.IndexFunc(s.cache, func(sp cacheEntry) bool { return sp.object == o })
}

// uncache removes an object's cache entry, if it has one.
func (s *Store) uncache(o *object) {
	if o.cached {
		s.removeCacheEntry(s.cacheIndex(o))
	}
}

func (s *Store) evict(i int) {
	o := s.cache[i].object
	s.removeCacheEntry(i)
	if o.pins == 0 {
		s.remove(o)
	}
}

func (s *Store) removeCacheEntry(i int) {
	o := s.cache[i].object
	o.cached = false
	s.cachedBytes -= o.block.Size
	s.cache = slices.Delete(s.cache, i, i+1)
}
