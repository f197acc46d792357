package service

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

const (
	// garbageMax is how many bytes of garbage may accumulate in a node's process before a collection. By default Go lets the heap
	// double, which wastes up to 400 MB when a million tasks are queued.
	garbageMax = 96 << 20
	// percentMin limits the cost of that: the collector reads at most 4 bytes of the heap for each byte that is allocated.
	percentMin = 25
)

// collectorPercent returns the GOGC value for a heap that has the given number of live bytes.
func collectorPercent(live uint64) int {
	return int(max(percentMin, min(100, garbageMax*100/max(live, 1))))
}

// tuneCollector adjusts GOGC to the heap after each collection, until ctx is done. Only a node that has its process to itself calls it.
// It does nothing if the operator has set GOGC.
func tuneCollector(ctx context.Context) {
	if os.Getenv("GOGC") == "" {
		afterCollection(ctx, 100)
	}
}

// afterCollection arranges for GOGC to be adjusted after the next collection, and after every later one. percent is the current value.
func afterCollection(ctx context.Context, percent int) {
	type garbage struct{ _ *garbage } // The next collection frees it, which runs the cleanup.
	runtime.AddCleanup(new(garbage), func(percent int) {
		if ctx.Err() != nil {
			return
		}
		live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
		metrics.Read(live)
		next := collectorPercent(live[0].Value.Uint64())
		if next != percent {
			debug.SetGCPercent(next)
		}
		afterCollection(ctx, next)
	}, percent)
}
