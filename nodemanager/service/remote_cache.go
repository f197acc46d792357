package service

import (
	"time"

	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// The bytes of a borrowed object stay in the object store for a while after the object is freed, as a cached copy. If a
// program passes the same array to many consecutive tasks, the array is therefore pulled only once.

const (
	// cacheLifetime is the minimum time for which a cached copy is kept, unless its space is needed.
	cacheLifetime = 10 * time.Second
	// cacheSweepInterval is how often expired copies are evicted.
	cacheSweepInterval = 5 * time.Second
)

// copyCache is the node's state for cached copies. The copies themselves belong to the object store.
type copyCache struct {
	armed bool // a sweep is scheduled
}

// storedValueFreed frees the bytes of an object that nobody holds, or caches them if they were pulled for a borrowed
// object.
func (ro *remoteObjects) storedValueFreed(o *ownership.Object) {
	ro.locations.objectFreed(o)
	if next := ro.dir.Lookup(o.ID); next != nil && next.Value() != nil && next.Value().Stored &&
		ro.upstreamOf(next) == nil {
		return // A later run of the task has taken over the id, and the bytes with it.
	}
	if f, ok := o.Producer.(*borrowedObject); ok && f.pulled {
		ro.peering.cacheValue(ro, o)
		return
	}
	ro.store.Free(o.ID)
}

// cacheValue keeps the bytes of a borrowed object for a later reader.
func (ro *remoteObjects) cacheValue(o *ownership.Object) {
	ro.store.Cache(time.Now(), o.ID, uint64(o.Value().Stamp))
	ro.scheduleSweep()
}

// scheduleSweep starts the timer that evicts expired copies, unless it is running.
func (ro *remoteObjects) scheduleSweep() {
	if ro.cache.armed || ro.loop.closing() {
		return
	}
	ro.cache.armed = true
	time.AfterFunc(cacheSweepInterval, func() {
		ro.loop.locked(func() {
			ro.cache.armed = false
			if _, left := ro.store.EvictCached(time.Now().Add(-cacheLifetime)); left > 0 {
				ro.scheduleSweep()
			}
		})
	})
}

// evictCache evicts all cached copies and returns their memory to the system. It reports whether there were any.
func (ro *remoteObjects) evictCache() bool {
	dropped, _ := ro.store.EvictCached(time.Now())
	if dropped > 0 {
		ro.locations.trim()
	}
	return dropped > 0
}

// cacheHit makes a borrowed object local if there is a cached copy of it, and reports whether there was.
func (ro *remoteObjects) cacheHit(o *ownership.Object) bool {
	if !isBorrowed(o) || ro.locations.pulling(o) || !ro.store.TakeCached(o.ID, uint64(o.Value().Stamp)) {
		return false
	}
	ro.locations.arrived(o)
	ro.madeLocal(o)
	return true
}
