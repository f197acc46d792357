// Package gcpace adapts GOGC to the size of the heap. By default, Go collects whenever the heap has doubled. That is
// too often for a small heap, because each collection has a fixed cost, and it wastes much memory in a large heap.
package gcpace

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

const (
	defaultPercent = 100
	// percentMin limits the cost of a large heap: the collector reads at most 4 bytes of the heap for each byte that is
	// allocated.
	percentMin = 25
	// heapMin is the heap below which Go does not collect by default. Go scales it with GOGC.
	heapMin = 4 << 20
	// A process is busy after busyStreak collections in a row, each within busyInterval of the previous one. The start
	// of a process causes fewer collections than that.
	busyStreak, busyInterval = 5, time.Second
)

// Garbage bounds how many bytes may be allocated between two collections. Min applies only to a busy process, so an
// idle process stays small. A Max of 0 sets no upper bound.
type Garbage struct{ Min, Max uint64 }

// percent returns the GOGC value for a heap that has the given number of live bytes.
func (g Garbage) percent(live uint64, busy bool) int {
	live = max(live, heapMin)
	garbage := live
	if busy {
		garbage = max(garbage, g.Min)
	}
	if g.Max > 0 {
		garbage = min(garbage, g.Max)
	}
	return int(max(percentMin, garbage*100/live))
}

// Start adjusts GOGC after each collection, until ctx is done. It leaves GOGC alone if the environment sets it, and
// while the program has set another value.
func Start(ctx context.Context, g Garbage) {
	if os.Getenv("GOGC") == "" {
		p := &pacer{garbage: g, percent: defaultPercent}
		p.afterCollections(ctx)
	}
}

// pacer is used by one cleanup at a time.
type pacer struct {
	garbage Garbage
	percent int       // the value that the pacer has set
	last    time.Time // the time of the previous collection
	streak  int
}

// afterCollections arranges for adjust to run after the next collection, and after every later one.
func (p *pacer) afterCollections(ctx context.Context) {
	type marker struct{ _ *marker } // The next collection frees it, which runs the cleanup.
	runtime.AddCleanup(new(marker), func(p *pacer) {
		if ctx.Err() == nil {
			p.adjust()
			p.afterCollections(ctx)
		}
	}, p)
}

func (p *pacer) adjust() {
	if p.streak++; time.Since(p.last) > busyInterval {
		p.streak = 0
	}
	p.last = time.Now()
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/gogc:percent"}}
	metrics.Read(samples)
	next := p.garbage.percent(samples[0].Value.Uint64(), p.streak >= busyStreak)
	if next != p.percent && samples[1].Value.Uint64() == uint64(p.percent) {
		debug.SetGCPercent(next)
		p.percent = next
	}
}
