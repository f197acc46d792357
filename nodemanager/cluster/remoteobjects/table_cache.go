package remoteobjects

import (
	"time"

	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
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
func (rt *Table) StoredValueFreed(o *ownership.Object) (cached bool) {
	rt.locations.objectFreed(o)
	if b, ok := o.Producer.(*Borrowed); !ok || !b.pulled || rt.objects.HasSuccessor(o) {
		return false
	}
	rt.Store.Cache(time.Now(), o.ID, uint64(o.Value().Stamp))
	rt.scheduleSweep()
	return true
}

// scheduleSweep starts the timer that evicts expired copies, unless it is running.
func (rt *Table) scheduleSweep() {
	if rt.cache.armed || rt.Loop.Closing() {
		return
	}
	rt.cache.armed = true
	time.AfterFunc(cacheSweepInterval, func() {
		rt.Loop.Locked(func() {
			rt.cache.armed = false
			if _, left := rt.Store.EvictCached(time.Now().Add(-cacheLifetime)); left > 0 {
				rt.scheduleSweep()
			}
		})
	})
}

// EvictCache evicts all cached copies and returns their memory to the system. It reports whether there were any.
func (rt *Table) EvictCache() bool {
	dropped, _ := rt.Store.EvictCached(time.Now())
	if dropped > 0 {
		rt.locations.trim()
	}
	return dropped > 0
}

// cacheHit makes a borrowed object local if there is a cached copy of it, and reports whether there was.
func (rt *Table) cacheHit(o *ownership.Object) bool {
	if !kernel.IsBorrowed(o) || rt.locations.pulling(o) || !rt.Store.TakeCached(o.ID, uint64(o.Value().Stamp)) {
		return false
	}
	rt.locations.arrived(o)
	rt.madeLocal(o)
	return true
}
