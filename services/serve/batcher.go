package serve

import (
	"sync"
	"time"
)

const (
	// batchWindow is the longest time for which a call waits for others.
	batchWindow = 2 * time.Millisecond
	// runningPerWaiting is how many calls a replica must have for each call that waits. The replica then has work until
	// the waiting calls arrive, and a replica with few calls gets each one immediately.
	runningPerWaiting = 4
	// batchBodyMax is the longest body of a batched request. Submitting a longer one may wait for the object store.
	batchBodyMax = 64 << 10
)

// batcher submits the calls for a busy replica in groups. A group takes one write to the node and one to the replica,
// and these writes and the wake-ups that they cause are most of what a small call costs. Each request remains a call of
// its own. It is safe for concurrent use.
type batcher struct {
	mu      sync.Mutex // guards the fields below
	calls   int        // added and not done, including the waiting ones
	waiting []func()
	sentAt  time.Time   // of the last group
	timer   *time.Timer // sends the waiting calls when the window ends
}

// add runs submit, either now or within batchWindow on another goroutine. The caller must call done when the replica
// has answered.
func (b *batcher) add(submit func()) {
	b.mu.Lock()
	b.calls++
	b.waiting = append(b.waiting, submit)
	left := batchWindow - time.Since(b.sentAt)
	waits := left > 0 && len(b.waiting)*runningPerWaiting < b.calls-len(b.waiting)
	if waits && b.timer == nil {
		b.timer = time.AfterFunc(left, b.send)
	}
	b.mu.Unlock()
	if !waits {
		b.send()
	}
}

func (b *batcher) done() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.calls--
}

// send submits the waiting calls.
func (b *batcher) send() {
	b.mu.Lock()
	group := b.waiting
	if b.timer != nil {
		b.timer.Stop()
	}
	b.waiting, b.timer, b.sentAt = nil, nil, time.Now()
	b.mu.Unlock()
	for _, submit := range group {
		submit()
	}
}
