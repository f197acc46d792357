package serve

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestCallsWaitForOthersOnlyBrieflyAndAtABusyReplica(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var b batcher
		var added, submitted atomic.Int64
		add := func(n int) {
			for range n {
				added.Add(1)
				b.add(func() { submitted.Add(1) })
			}
		}
		expect := func(waiting int64, when string) {
			t.Helper()
			synctest.Wait()
			if got := added.Load() - submitted.Load(); got != waiting {
				t.Fatalf("%s, %d calls wait, want %d", when, got, waiting)
			}
		}

		for range 5 {
			add(1)
			expect(0, "within the default of max_ongoing_requests")
		}
		add(1)
		expect(1, "at a busy replica")
		time.Sleep(batchWindow)
		expect(0, "after the window")

		for added.Load() < 32 {
			time.Sleep(batchWindow)
			add(1)
			expect(0, "when calls are rare")
		}
		add(7)
		expect(7, "in a burst")
		add(1)
		expect(0, "when a quarter as many wait as run")

		for range added.Load() {
			b.done()
		}
		add(1)
		expect(0, "after all answers")
	})
}
