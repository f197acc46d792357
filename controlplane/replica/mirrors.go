package replica

import (
	"math"
	"sync"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// mirrorNodes copies each change of a node to the other shards at once, while this server leads shard 0. The router
// updates a mirror before each command anyway. But a command may be on its way for a long time, and the shard would
// accept it from a dead node. If an attempt fails, the reconciler repeats it.
func (s *Server) mirrorNodes() {
	for seen := uint64(0); ; {
		zero := s.zero().Local()
		changed := zero.Changed()
		events, through, err := zero.Changes(seen, mobulav1.Table_TABLE_NODES, "", math.MaxInt)
		if seen = through; err != nil || len(events) > 0 { // The error says that a snapshot has replaced the changes.
			view := zero.Stale()
			seen = view.Revision()
			var wg sync.WaitGroup
			for number := 1; number < min(view.Shards(), len(s.groups())) && s.zero().Leads(); number++ {
				// The reconciler logs the error if it persists.
				wg.Go(func() { _ = s.router.Mirror(s.running, view, number) })
			}
			wg.Wait()
		}
		select {
		case <-changed:
		case <-s.running.Done():
			return
		}
	}
}
