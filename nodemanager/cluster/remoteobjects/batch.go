package remoteobjects

import "time"

// batchDelayMax is how long a pull that has room waits for the other pulls of its batch.
const batchDelayMax = 20 * time.Millisecond

// batch lets pulls that have started together ask for their sources together, although each gets its room in a
// goroutine of its own. The upstream then hears from one reader after the other, and puts the readers of all those
// values into the same chain. Its methods need the node's lock.
type batch struct {
	locked  func(func()) // calls a function with the node's lock
	unready int          // the pulls that wait for room
	starts  []func()     // those of the pulls that have room
	timer   *time.Timer
	closed  bool // it takes no further pulls, and delays none
}

// join adds a pull, which must call ready later.
func (b *batch) join() { b.unready++ }

// ready records that a pull no longer waits for room. It calls start when no other pull does, or after batchDelayMax.
func (b *batch) ready(start func()) {
	b.unready--
	b.starts = append(b.starts, start)
	switch {
	case b.unready == 0 || b.closed:
		b.close()
	case b.timer == nil:
		b.timer = time.AfterFunc(batchDelayMax, func() { b.locked(b.close) })
	}
}

func (b *batch) close() {
	if b.timer != nil {
		b.timer.Stop()
	}
	starts := b.starts
	b.starts, b.closed = nil, true
	for _, start := range starts {
		start()
	}
}
