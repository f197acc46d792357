package remoteobjects

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestThePullsOfABatchStartTogetherButWaitOnlyBrieflyForEachOther(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		locked := func(f func()) {
			mu.Lock()
			defer mu.Unlock()
			f()
		}
		started := 0
		newBatch := func(pulls int) *batch {
			b := &batch{locked: locked}
			for range pulls {
				b.join()
			}
			return b
		}
		// after lets some pulls of a batch get their room, and checks how many have started in all.
		after := func(b *batch, ready, want int) {
			t.Helper()
			locked(func() {
				for range ready {
					b.ready(func() { started++ })
				}
				if started != want {
					t.Errorf("%d pulls have started, want %d", started, want)
				}
			})
		}

		together := newBatch(3)
		after(together, 2, 0)
		after(together, 1, 3)

		delayed := newBatch(3)
		after(delayed, 1, 3)
		time.Sleep(batchDelayMax)
		synctest.Wait()
		after(delayed, 0, 4)
		after(delayed, 1, 5)
	})
}
