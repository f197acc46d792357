package remoteobjects

import (
	"time"

	"github.com/mobula-dev/mobula/nodemanager/kernel"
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

// StoredValueFreed forgets where the copies of a freed object are. If its bytes were pulled for a borrowed object, it
// keeps them for a later reader and returns true.
func (ro *Table) StoredValueFreed(o *ownership.Object) (cached bool) {
	ro.locations.objectFreed(o)
	if b, ok := o.Producer.(*Borrowed); !ok || !b.pulled || ro.objects.HasSuccessor(o) {
		return false
	}
	ro.Store.Cache(time.Now(), o.ID, uint64(o.Value().Stamp))
	ro.scheduleSweep()
	return true
}

// scheduleSweep starts the timer that evicts expired copies, unless it is running.
func (ro *Table) scheduleSweep() {
	if ro.cache.armed || ro.Loop.Closing() {
		return
	}
	ro.cache.armed = true
	time.AfterFunc(cacheSweepInterval, func() {
		ro.Loop.Locked(func() {
			ro.cache.armed = false
			if _, left := ro.Store.EvictCached(time.Now().Add(-cacheLifetime)); left > 0 {
				ro.scheduleSweep()
			}
		})
	})
}

// EvictCache evicts all cached copies and returns their memory to the system. It reports whether there were any.
func (ro *Table) EvictCache() bool {
	dropped, _ := ro.Store.EvictCached(time.Now())
	if dropped > 0 {
		ro.locations.trim()
	}
	return dropped > 0
}

// cacheHit makes a borrowed object local if there is a cached copy of it, and reports whether there was.
func (ro *Table) cacheHit(o *ownership.Object) bool {
	if !kernel.IsBorrowed(o) || ro.locations.pulling(o) || !ro.Store.TakeCached(o.ID, uint64(o.Value().Stamp)) {
		return false
	}
	ro.locations.arrived(o)
	ro.madeLocal(o)
	return true
}
