// Package seeded makes the Go runtime take all its random choices from a seed. These choices are the order of maps, the
// case that a select takes, the order of timers that expire together, the next goroutine to run, and the numbers of
// math/rand/v2.
//
// It needs the runtime that the command patchruntime writes. ADR 46 has the reasons.
package seeded

import (
	"runtime"
	"runtime/debug"
	_ "unsafe" // for go:linkname
)

//go:linkname patched runtime.simulationPatched
var patched bool

//go:linkname key runtime.simulationKey
var key uint64

//go:linkname stream runtime.simulationStream
var stream uint64

// Available reports whether this program was built with the patched runtime.
func Available() bool { return patched }

// Exclusive makes the process run one goroutine at a time, and turns off the garbage collector, which would interrupt
// goroutines. Run collects garbage instead.
func Exclusive() {
	runtime.GOMAXPROCS(1)
	debug.SetGCPercent(-1)
}

// runsPerCollection keeps the heap below about 100 MB.
const runsPerCollection = 4

var runs int

// Run calls f with a seeded runtime. No goroutine is preempted meanwhile, so goroutines need no locks between the
// points at which they block. The caller must have called Exclusive.
func Run(seed uint64, f func()) {
	if runs++; runs%runsPerCollection == 0 {
		runtime.GC()
	}
	key = seed<<1 | 1
	stream = key
	defer func() { key = 0 }()
	f()
}

// Advance changes the order of maps. That order is otherwise constant, because a package that initializes itself on
// first use creates maps in a process's first run only, which would shift a sequence of random numbers.
func Advance() { key = (key*0x5851f42d4c957f2d + 0x14057b7ef767814e) | 1 }
